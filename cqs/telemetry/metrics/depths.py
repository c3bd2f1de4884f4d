"""Keeps each queue's depth: its message counts, as `cqs.node.statistics` takes them every few seconds.

Scrapes, charts and the console read them here, so that they need not ask the cache for every queue. An idle queue may
have no depth, which means that it is empty.
"""

from collections.abc import Collection

import msgspec

from cqs.cache.holds import Hold
from cqs.cache.interface import Counts
from cqs.model.queue import QueueName


class Scale(msgspec.Struct, frozen=True, kw_only=True):
    """Describes how a queue's shards compare with its load."""

    wanted: int
    """How many shards the load asks for, even if that is more than the queue may have."""
    writable: int
    readable: int
    is_at_cap: bool
    """Whether the queue has as many shards as it may, and needs more."""
    needs_servers: bool
    """It needs, and may have, more shards than there are Redis servers."""


class Depth(msgspec.Struct, frozen=True, kw_only=True):
    """Holds one queue's message counts, with the settings that its gauges show."""

    name: QueueName
    uid: int
    counts: Counts
    retention_ms: int
    is_dead_letter: bool
    is_archive: bool = False
    is_pool: bool = False
    paused_tenants: int = 0
    shards: tuple[Counts, ...] = ()
    """The counts of each readable shard, in order. `counts` is their sum."""
    scale: Scale | None = None
    """How the shards compare with the load. It is set only in a scrape, and only for a sharded queue."""

    @property
    def messages(self) -> int:
        """Ready, in flight and delayed messages together."""
        return self.counts.ready + self.counts.in_flight + self.counts.delayed


class Depths:
    """Keeps the last depth of each queue by uid, and adds them up. The cost of totals depends on the number of queues
    that hold messages; empty ones cost nothing."""

    def __init__(self) -> None:
        self._by_uid: dict[int, Depth] = {}
        self._held: dict[int, Depth] = {}
        """Queues that hold messages."""
        self.stored_oldest_ms: dict[int, int] = {}
        """By storage id, the sent time of the oldest message that `cqs.node.ages` has found in the store."""
        self.holds: dict[int, dict[Hold, bool]] = {}
        """By uid, the limits of each queue that has any, and whether they held it back at the last attempt to count."""
        self.uncounted: set[int] = set()
        """The uids of the queues that could not be counted at the last attempt. Their depths are old or missing."""
        self.sampled_ms = 0
        """When the last pass over the queues ended; 0 = none has ended yet."""

    def __len__(self) -> int:
        return len(self._by_uid)

    def get(self, uid: int) -> Depth | None:
        return self._by_uid.get(uid)

    def put(self, depth: Depth) -> None:
        self._by_uid[depth.uid] = depth
        if depth.messages:
            self._held[depth.uid] = depth
        else:
            self._held.pop(depth.uid, None)

    def held(self) -> list[Depth]:
        """Returns the queues that hold messages, in no order."""
        return list(self._held.values())

    def list_archives(self) -> list[Depth]:
        """Returns the archives that hold messages, in no order."""
        return [one for one in self._held.values() if one.is_archive]

    def keep_only(self, uids: Collection[int]) -> None:
        """Forgets deleted queues."""
        for uid in [uid for uid in self._by_uid if uid not in uids]:
            self.forget(uid)
        self.holds = {uid: holds for uid, holds in self.holds.items() if uid in uids}
        self.uncounted = {uid for uid in self.uncounted if uid in uids}

    def forget(self, uid: int) -> None:
        self._by_uid.pop(uid, None)
        self._held.pop(uid, None)

    def totals(self, without: Collection[int] = (), account: str = "") -> Counts:
        """Returns the totals of all queues, or those of one account, except those with these uids."""
        counted = [one.counts for one in self.held() if one.uid not in without and account in ("", one.name.account)]
        return Counts(
            ready=sum(one.ready for one in counted),
            in_flight=sum(one.in_flight for one in counted),
            delayed=sum(one.delayed for one in counted),
            oldest_ms=min((one.oldest_ms for one in counted if one.oldest_ms is not None), default=None),
            head_ms=min((one.head_ms for one in counted if one.head_ms is not None), default=None),
            groups_in_flight=sum(one.groups_in_flight for one in counted),
            noisy_groups=sum(one.noisy_groups for one in counted),
        )


def age_s(oldest_ms: int | None, now_ms: int) -> float:
    """Returns the age of a message sent at that time; 0 when there is none."""
    return 0.0 if oldest_ms is None else max(0, now_ms - oldest_ms) / 1_000
