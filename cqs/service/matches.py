"""Finds and counts the ready messages of a queue that meet a condition, so that an action on many messages can first
say how many it will touch. Functions raise as `cqs.service.peek.peek`.

    entries in the range of times ──► FIFO: sorted by sequence ──► their bodies ──► the condition

In a FIFO queue, a match is held back if it would overtake a match that is in flight, or a damaged message. Other
messages of its group do not hold it back.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from itertools import batched
from typing import NamedTuple

from cqs.cache.interface import Entry, State
from cqs.coherence.sequence_order import Batch, sort_by_sequence
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.message_filter import EVERYTHING, Filter
from cqs.model.queue import Queue
from cqs.service import peek
from cqs.service.engine import Engine
from cqs.service.peek import COUNT_MAX, SCAN_DEFAULT, Peeked, list_entries, load
from cqs.store.interface import READ_AT_ONCE

PAGES_MAX, BYTES_MAX, COUNT_S_MAX = 200, 32_000_000, 3.0
"""A count ends with the page that reaches one of these limits."""
TURN_BYTES = 100_000
"""Bytes examined before other tasks get a turn. A condition may parse the body."""
HELD = "Some matches stay, since an earlier message of their group is in flight or damaged."

Condition = Callable[[Message], bool]


class Page(NamedTuple):
    """Holds the matches among `scanned` messages of `size` bytes, and says how many more were `held` back."""

    found: list[Peeked]
    scanned: int
    size: int
    held: int


class Matches(NamedTuple):
    """Says how many of `scanned` messages match. Unless `is_whole`, others were not examined."""

    found: int
    scanned: int
    is_whole: bool


class _Placed(NamedTuple):
    sequence: int
    address: int
    entry: Entry
    shard: int


async def scan(
    engine: Engine, queue: Queue, is_wanted: Condition, within: Filter = EVERYTHING, end: int | None = None
) -> AsyncGenerator[Page]:
    """Yields the matches page by page, the oldest first. It reads only the messages that `within` admits. It leaves
    out the addresses from `end` on, by default what arrives after its start, so it ends even if the caller's work
    brings messages back."""
    end = min(within.end, end or engine.addresses.next(engine.store.partition_count))
    is_fifo = queue.settings.is_fifo
    stuck = await _list_busy_groups(engine, queue, is_wanted, within) if is_fifo else set()
    async for listed in (_list_by_sequence if is_fifo else _list_by_address)(engine, queue, within, within.start, end):
        found: list[Peeked] = []
        scanned = size = held = 0
        for part in batched(listed.messages, READ_AT_ONCE, strict=False):
            loaded = await load(engine, queue, [(one.entry, one.shard) for one in part])
            for one in part:
                if scanned == COUNT_MAX or size >= peek.PAGE_BYTES_MAX:
                    yield Page(found, scanned, size, held)
                    found, scanned, size, held = [], 0, 0, 0
                if (peeked := loaded.get(one.address)) is None:
                    if is_fifo and (queue.with_shard(one.shard).storage_id, one.address) in engine.store.damage:
                        stuck.add(one.entry.group)
                    continue
                if is_wanted(peeked.message):
                    if one.entry.group in stuck:
                        held += 1
                    else:
                        found.append(peeked)
                scanned, size = scanned + 1, size + peeked.message.weight
                if size // TURN_BYTES > (size - peeked.message.weight) // TURN_BYTES:
                    await asyncio.sleep(0)
        yield Page(found, scanned, size, held)
        await asyncio.sleep(0)


async def count(engine: Engine, queue: Queue, is_wanted: Condition, within: Filter = EVERYTHING) -> Matches:
    """Counts what `scan` yields, within the limits of this module."""
    until_s = engine.clock.monotonic_s() + COUNT_S_MAX
    found = scanned = size = pages = 0
    async with aclosing(scan(engine, queue, is_wanted, within)) as scanning:
        async for page in scanning:
            if pages and (pages >= PAGES_MAX or size >= BYTES_MAX or engine.clock.monotonic_s() >= until_s):
                return Matches(found, scanned, is_whole=False)
            found, scanned, size, pages = found + len(page.found), scanned + page.scanned, size + page.size, pages + 1
    return Matches(found, scanned, is_whole=True)


async def _list_by_address(
    engine: Engine, queue: Queue, within: Filter, start: int, end: int
) -> AsyncIterator[Batch[_Placed]]:
    while start < end:
        page, shards = await list_entries(engine, queue, State.READY, start - 1 if start else None, SCAN_DEFAULT)
        start = ids.END if page.after is None or page.after + 1 >= end else page.after + 1
        placed = [_Placed(one.sequence, one.address, one, at) for one, at in zip(page.entries, shards, strict=True)]
        yield Batch([one for one in placed if one.address < end and within.admits(one.address, one.entry.group)], start)


async def _list_by_sequence(
    engine: Engine, queue: Queue, within: Filter, start: int, end: int
) -> AsyncIterator[Batch[_Placed]]:
    """Lists in the order of delivery, which differs from that of the addresses if the nodes' clocks differ. A sort that
    stops early is followed by another, of the messages that it has not yielded."""
    last = (-1, -1)

    async def list_rest(start: int, last: tuple[int, int]) -> AsyncIterator[Batch[_Placed]]:
        async for batch in _list_by_address(engine, queue, within, start, end):
            yield Batch([one for one in batch.messages if one[:2] > last], batch.next)

    while start < end:
        async for batch in sort_by_sequence(list_rest(start, last)):
            start, last = batch.next, batch.messages[-1][:2] if batch.messages else last
            yield batch


async def _list_busy_groups(engine: Engine, queue: Queue, is_wanted: Condition, within: Filter) -> set[str | None]:
    """Returns the groups that have a match in flight."""
    groups: set[str | None] = set()
    for shard in queue.list_readable():
        await engine.coherence.filler.fill_for_peek(shard)
        async for page in engine.coherence.transfer.scan_in_flight(shard):
            admitted = [(one, shard.shard) for one in page if within.admits(one.address, one.group)]
            for part in batched(admitted, READ_AT_ONCE, strict=False):
                loaded = await load(engine, queue, part)
                groups.update(one.message.group for one in loaded.values() if is_wanted(one.message))
    return groups
