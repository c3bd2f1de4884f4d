"""Finds and counts the ready messages of a queue that meet a condition: those that a redrive would move. Functions
raise as `cqs.service.peek.peek`.

    stored messages in the range of times ──► FIFO: sorted by sequence ──► their bodies ──► the condition

In a FIFO queue, a match is held back if it would overtake a damaged message, or a match that is in flight, delayed or
beyond the cutoff. Other messages of its group do not hold it back.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from itertools import batched
from typing import NamedTuple

from cqs.cache.interface import Entry, State
from cqs.coherence.sequence_order import Batch, sort_by_sequence
from cqs.model import ids
from cqs.model.cutoff import Cutoff
from cqs.model.message import Message
from cqs.model.message_filter import Filter
from cqs.model.queue import Queue
from cqs.service import arrivals, peek
from cqs.service.engine import Engine
from cqs.service.peek import COUNT_MAX, SCAN_DEFAULT, Peeked, load
from cqs.service.shards import pages as shard_pages
from cqs.store.interface import READ_AT_ONCE

PAGES_MAX, BYTES_MAX, COUNT_S_MAX = 200, 32_000_000, 3.0
"""A count ends with the page that reaches one of these limits."""
TURN_BYTES = 100_000
"""Bytes examined before other tasks get a turn. A condition may parse the body."""

Condition = Callable[[Message], bool]


class Page(NamedTuple):
    """Holds the matches among `scanned` messages of `size` bytes. It also counts the matches that are `held` back, and
    those that are `hidden`, which means in flight or delayed. `damaged` has the addresses of the messages that can't be
    read."""

    found: list[Peeked]
    scanned: int
    size: int
    held: int
    hidden: int
    damaged: list[int]


class Matches(NamedTuple):
    """Says how many of `scanned` messages match and are ready. Unless `is_whole`, others were not examined."""

    found: int
    scanned: int
    is_whole: bool


class _Placed(NamedTuple):
    sequence: int
    address: int
    entry: Entry
    shard: int


async def take_cutoff(engine: Engine, queue: Queue) -> Cutoff:
    """Returns the cutoff behind the messages that the queue holds now. In a cluster, it reads the addresses of the last
    seconds."""
    now, skew_ms = engine.addresses.next(engine.store.partition_count), engine.cluster.skew_ms
    if not skew_ms:
        return Cutoff(now)
    cutoff, end = Cutoff(ids.first_at(engine.clock.now_ms() - skew_ms)), now + ids.first_at(skew_ms)
    for shard in queue.list_readable():
        async for page in engine.store.scan(shard, cutoff.floor):
            cutoff = cutoff.extend(one.address for one in page)
            if page and page[-1].address >= end:
                break
    return cutoff


async def scan(
    engine: Engine, queue: Queue, is_wanted: Condition, within: Filter, cutoff: Cutoff
) -> AsyncGenerator[Page]:
    """Yields the matches before the cutoff page by page, the oldest first. It reads only the messages that `within`
    admits."""
    is_fifo, end = queue.settings.is_fifo, min(await arrivals.find_end(engine, queue, within), cutoff.end)
    stuck: set[str | None] = set()
    async for listed in (_list_by_sequence if is_fifo else _list_by_address)(engine, queue, within, within.start, end):
        found, damaged = list[Peeked](), list[int]()
        scanned = size = held = hidden = 0
        for part in batched(listed.messages, READ_AT_ONCE, strict=False):
            loaded = await load(engine, queue, [(one.entry, one.shard) for one in part])
            for one in part:
                if scanned == COUNT_MAX or size >= peek.PAGE_BYTES_MAX:
                    yield Page(found, scanned, size, held, hidden, damaged)
                    found, scanned, size, held, hidden, damaged = [], 0, 0, 0, 0, []
                if (peeked := loaded.get(one.address)) is None:
                    if (queue.with_shard(one.shard).storage_id, one.address) in engine.store.damage:
                        damaged.append(one.address)
                        if is_fifo:
                            stuck.add(one.entry.group)
                    continue
                if is_wanted(peeked.message):
                    if peeked.state is not State.READY or one.address not in cutoff:
                        hidden += one.address in cutoff
                        if is_fifo:
                            stuck.add(one.entry.group)
                    elif one.entry.group in stuck:
                        held += 1
                    else:
                        found.append(peeked)
                scanned, size = scanned + 1, size + peeked.message.weight
                if size // TURN_BYTES > (size - peeked.message.weight) // TURN_BYTES:
                    await asyncio.sleep(0)
        yield Page(found, scanned, size, held, hidden, damaged)
        await asyncio.sleep(0)


async def count(engine: Engine, queue: Queue, is_wanted: Condition, within: Filter, cutoff: Cutoff) -> Matches:
    """Counts the ready matches, also those that are held back, within the limits of this module."""
    until_s = engine.clock.monotonic_s() + COUNT_S_MAX
    found = scanned = size = pages = 0
    async with aclosing(scan(engine, queue, is_wanted, within, cutoff)) as scanning:
        async for page in scanning:
            if pages and (pages >= PAGES_MAX or size >= BYTES_MAX or engine.clock.monotonic_s() >= until_s):
                return Matches(found, scanned, is_whole=False)
            found += len(page.found) + page.held
            scanned, size, pages = scanned + page.scanned, size + page.size, pages + 1
    return Matches(found, scanned, is_whole=True)


async def is_any(engine: Engine, queue: Queue, is_wanted: Condition, within: Filter, cutoff: Cutoff) -> bool:
    """Returns whether a match is there in any state, or may be among the messages that COUNT_S_MAX leaves unread."""
    until_s = engine.clock.monotonic_s() + COUNT_S_MAX
    async with aclosing(scan(engine, queue, is_wanted, within, cutoff)) as scanning:
        async for page in scanning:
            if page.found or page.held or page.hidden or engine.clock.monotonic_s() >= until_s:
                return True
    return False


async def _list_by_address(
    engine: Engine, queue: Queue, within: Filter, start: int, end: int
) -> AsyncIterator[Batch[_Placed]]:
    await peek.fill_shards(engine, queue)
    while start < end:
        page, shards = await shard_pages.peek(engine, queue, None, start - 1 if start else None, SCAN_DEFAULT)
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
