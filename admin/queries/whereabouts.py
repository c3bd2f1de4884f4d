"""Finds what became of a message from any id that a client was given: that of a send, a publish or a job.

    the id ──► its trail: the addresses of its copies and moves ──► looked up in each queue
                                                                    └─ none is there: the queues' messages are read

The trail comes from this node's recent events and from the journal. No index leads from an id to a moved message, so
without a trail only a limited number of messages is read.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from cqs.cache.interface import State
from cqs.model import ids
from cqs.model.envelopes import read_envelope
from cqs.model.message import Message
from cqs.model.message_filter import Filter, list_ids
from cqs.model.queue import Queue
from cqs.service import peek
from cqs.service.counts import filter_nonempty
from cqs.service.engine import Engine

SEARCH_S_MAX = 5.0
FOUND_MAX = 200
SKEW_MS = 1_000
"""How long before the time in an id its message may have arrived, by another node's clock."""


class Location(NamedTuple):
    """Says where a message is, and which id its receivers see."""

    queue: Queue
    state: State
    message_id: str


@dataclass
class Whereabouts:
    """Holds where messages are, and how far the search went."""

    found: dict[int, Location] = field(default_factory=dict)
    """By address."""
    looked_up: int = 0
    """In how many queues the trail's addresses were looked up."""
    is_read: bool = False
    """Whether the queues' messages were read, too."""
    unfinished: list[Queue] = field(default_factory=list)
    """The queues that were not read to their end."""

    def add(self, queue: Queue, found: Iterable[peek.Peeked]) -> None:
        self.found |= {one.message.address: Location(queue, one.state, one.message.message_id) for one in found}


class _Named(Filter, frozen=True, kw_only=True):
    """Selects the messages that have one of these ids, or whose envelope has one as that of its publish."""

    names: frozenset[str]

    def matches(self, message: Message) -> bool:
        envelope = read_envelope(message.body)
        return bool(self.names & list_ids(message)) or (envelope is not None and str(envelope.message_id) in self.names)


async def locate(engine: Engine, queues: Sequence[Queue], wanted: str, trail: Sequence[int]) -> Whereabouts:
    """Searches these queues in their order, for about SEARCH_S_MAX. Raises CacheUnavailable, StoreUnavailable."""
    result, until_s = Whereabouts(), engine.clock.monotonic_s() + SEARCH_S_MAX
    for queue in queues if trail else ():
        if engine.clock.monotonic_s() >= until_s:
            break
        for shard in queue.list_readable():
            for address in await engine.store.filter_stored(shard, trail):
                if entry := await peek.look_up(engine, shard, address):
                    result.add(queue, (await peek.load(engine, queue, [(entry, shard.shard)])).values())
        result.looked_up += 1
    if result.found:
        return result
    result.is_read = True
    made_ms = ids.read_time_ms(wanted)
    names = frozenset([wanted, *ids.texts_of(trail)])
    named = _Named(names=names, since_ms=max(0, made_ms - SKEW_MS) if made_ms else None)
    for queue in await filter_nonempty(engine, queues):
        is_whole = engine.clock.monotonic_s() < until_s and len(result.found) < FOUND_MAX
        for state in State if is_whole else ():
            page = await peek.peek(engine, queue, state, scan_max=peek.SCAN_MAX, wanted=named)
            result.add(queue, page.found)
            is_whole &= page.after is None
        if not is_whole:
            result.unfinished.append(queue)
    return result
