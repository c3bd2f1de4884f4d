"""Caches the topics that this node has used, each with its compiled filters.

A node with peers reads a topic's version from the store at every use. That is one small read beside the writes of a
publish, and in return a change counts on all nodes once it is stored, with no announcement that could be late:

    node A                          store                       node B
    ──────                          ─────                       ──────
    subscribes ═══════════════════► version 7, was 4            has version 4
    responds                                      ◄──────────── a publish: reads 7, so reads the topic again
"""

import asyncio
import math
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from cachetools import LRUCache
from msgspec.structs import replace

from cqs.errors import StoreUnavailable
from cqs.model.filters import documents, parser
from cqs.model.filters.index import TRY_COST, PatternIndex
from cqs.model.topic import Notification, Subscription, Topic, TopicName
from cqs.service.descriptions import describe_topic
from cqs.service.topics.admission import Admission
from cqs.service.topics.dead_letter_index import DeadLetterIndex
from cqs.service.topics.recipient import Recipient
from cqs.store.interface import TopicCatalog
from cqs.telemetry.changes.notes import note_write
from cqs.util.coalescer import SerialCoalescer
from cqs.util.locks import KeyedLocks
from cqs.util.steps import StepRunner, Steps

CACHED_MAX = 10_000
ATTEMPTS_MAX = 20
LARGE_PORTIONS_MAX = 16


class CompiledTopic:
    """Holds one version of a topic, with what its publishes share."""

    def __init__(self, topic: Topic) -> None:
        self.topic, self.is_fifo = topic, topic.is_fifo
        self.copy_bytes_max = 7 * topic.message_size_max * len(topic.subscriptions)
        """More bytes than the copies of any call count as: in an envelope, each byte of a message may take six."""
        self.logged: set[str] = set()
        """The subscriptions whose queue was logged as not taking a message."""
        self.admission = Admission()
        self.matcher = Matcher(topic.subscriptions)
        self.history = topic.as_history() if topic.history else None
        self.has_history_queue = False
        """Whether the catalogue is known to have `history`."""
        self.joined_ms = topic.last_joined_ms
        self.is_catching_up = any(one.is_active and not one.joined_ms for one in topic.replays)


@dataclass(slots=True)
class KeptCount:
    """Caches how many copies are kept for a subscription, with the monotonic times of the last count and of the last
    drop that was logged."""

    count: int = 0
    counted_s: float = -math.inf
    logged_s: float = -math.inf


class VersionCheck:
    """Asks the store whether another node has changed a topic."""

    def __init__(self, store: TopicCatalog) -> None:
        self._store, self._reads = store, SerialCoalescer()

    async def is_current(self, topic: Topic) -> bool:
        """Returns whether the store has this version. Concurrent calls share a read, or those of publishes that are
        then refused would take most of a slow store's time."""
        version, _ = await self._reads.call(topic.key, (), lambda _: self._store.read_topic_version(topic.key))
        return topic.version == version


class TopicRegistry:
    """Reads and changes topics in the store, and caches those that were used recently. Methods raise what the store
    raises. Belongs to one event loop. A node with peers needs `versions`."""

    def __init__(self, store: TopicCatalog, rng: random.Random, versions: VersionCheck | None = None) -> None:
        self._store, self._rng, self._versions = store, rng, versions
        self._cached: LRUCache[TopicName, CompiledTopic] = LRUCache(CACHED_MAX)
        self._matching = StepRunner("cqs-filters")
        self.dead_letter_queues = DeadLetterIndex(store)
        self.locks = KeyedLocks()
        """The locks of work on topics. A topic's name is locked while it is read or changed, and a FIFO topic's uid and
        group while that group is published to."""
        self.large_portions = asyncio.Semaphore(LARGE_PORTIONS_MAX)
        """Limits how many large batches of copies all publishes together send at once, which bounds their memory."""
        self.attempt_ends: dict[bytes, asyncio.Event] = {}
        """The end of the latest attempt at each publish that is under way, by its invocation's key."""
        self.kept_counts: LRUCache[int, KeptCount] = LRUCache(CACHED_MAX)
        """The number of undeliverable copies that are kept for each subscription, by the storage id of the queue that
        holds them."""
        self.orphan_counts: LRUCache[str, tuple[object, int]] = LRUCache(CACHED_MAX)
        """For each account, how many subscriptions keep copies for a missing queue, after the state of the catalogue in
        which they were counted."""
        self.has_new_webhook = asyncio.Event()
        """Signals that this node has created a webhook's queue, so that its sender starts at once."""

    async def find(self, key: TopicName) -> CompiledTopic | None:
        """Returns the topic with every change that was acknowledged before this call."""
        cached = self._cached.get(key)
        if cached is not None and (self._versions is None or await self._versions.is_current(cached.topic)):
            return cached
        async with self.locks[key]:
            return await self._load(key)

    async def match(self, compiled: CompiledTopic, notifications: Sequence[Notification]) -> list[list[Recipient]]:
        """Returns the recipients of each checked message. A topic's costly messages are matched one call at a time,
        and hold up nothing else. Raises Overloaded if too many are waiting."""
        return await self._matching.run(compiled.topic.key, compiled.matcher.match(notifications))

    async def edit(self, key: TopicName, change: Callable[[Topic | None], Topic | None]) -> Topic | None:
        """Stores and returns what `change` makes of the topic; None stands for no topic. `change` is called again if
        another node was faster, and may raise."""
        async with self.locks[key]:
            for _ in range(ATTEMPTS_MAX):
                loaded = await self._load(key)
                old = loaded.topic if loaded else None
                new = change(old)
                if new == old:
                    return old
                new = new and replace(new, version=self._rng.randrange(1, 1 << 63))
                self._cached.pop(key, None)  # If the write fails, nobody knows what the store has.
                if await note_write(self._store.replace_topic(old, new), describe_topic(old, new)):
                    self.dead_letter_queues.put(key, old, new)
                    if new is not None:
                        self._cached[key] = CompiledTopic(new)
                    return new
        raise StoreUnavailable(f"Topic {key.name} is being changed through too many nodes at once. Try again.")

    async def _load(self, key: TopicName) -> CompiledTopic | None:
        cached = self._cached.get(key)
        if cached is not None and (self._versions is None or await self._versions.is_current(cached.topic)):
            return cached
        topic = await self._store.read_topic(key)
        if topic is None:
            self._cached.pop(key, None)
            return None
        loaded = self._cached[key] = CompiledTopic(topic)
        return loaded


class _Filters(NamedTuple):
    """Holds a topic's recipients, and their positions by what their filters look at."""

    recipients: list[Recipient]
    unfiltered: list[int]
    by_attributes: PatternIndex
    by_body: PatternIndex


class Matcher:
    """Matches messages against the filters of some subscriptions, which it compiles for the first message.

    The work grows with both, so it is done in steps (see `cqs.util.steps`).
    """

    def __init__(self, subscriptions: Sequence[Subscription]) -> None:
        self._subscriptions = subscriptions
        self._filters: _Filters | None = None

    @cached_property
    def everyone(self) -> list[Recipient] | None:
        """The recipients of every message, or None if a subscription has a filter."""
        if any(one.filter_policy for one in self._subscriptions):
            return None
        return [Recipient(one) for one in self._subscriptions if one.is_receiving]

    def match(self, notifications: Sequence[Notification]) -> Steps[list[list[Recipient]]]:
        """Returns the recipients of each checked message, in the order of their subscriptions."""
        if self._filters is None:
            yield sum(len(one.filter_policy) for one in self._subscriptions)
        if self._filters is None:  # Another call may have compiled them while this one waited for its turn.
            self._filters = yield from self._compile()
        (recipients, unfiltered, by_attributes, by_body), matches = self._filters, []
        for one in notifications:
            numbers = unfiltered.copy()
            if by_attributes:
                yield sum(TRY_COST + len(each.value) for each in one.attributes)
                width = 1 + sum(each.value.count(b",") for each in one.attributes)
                numbers += yield from by_attributes.find(documents.read_attributes(one.attributes), width)
            if by_body:
                yield len(one.message)
                width = 1 + (one.message.count(",") if "[" in one.message else 0)
                numbers += yield from by_body.find(documents.read_body(one.message), width)
            matches.append([recipients[number] for number in sorted(numbers)])
        return matches

    def _compile(self) -> Steps[_Filters]:
        recipients, unfiltered, on_attributes, on_body = [], [], {}, {}
        for number, one in enumerate(one for one in self._subscriptions if one.is_receiving):
            yield 0  # The caller has announced the cost of all.
            recipients.append(Recipient(one))
            pattern = parser.parse(one.filter_policy, one.is_body_filtered) if one.filter_policy else None
            if pattern is None:
                unfiltered.append(number)
            elif one.is_body_filtered:
                on_body[number] = pattern
            else:
                on_attributes[number] = pattern
        return _Filters(recipients, unfiltered, PatternIndex(on_attributes), PatternIndex(on_body))
