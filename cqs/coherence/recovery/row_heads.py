"""Finds a queue's oldest free messages in the store, for receives that can't use the cache.

The store spreads a queue over partitions called rows, each ordered by address (a message's time-ordered id). A row's
head is its first messages. A message is free if it is deliverable and no receive holds it. Messages that reached their
maximum receive count are left to the cache: the next receive from it moves them to the dead-letter queue.

    row 3   ·aa·b·bb|            a, b free, · held, | end of what was read
    row 7   a·b|
    row 9   ·a·a·a               the whole row
             ─────► age          only messages older than the first | are certain to be the oldest: row 7 is read on

A row is read further until enough messages are certain, or HEAD_MAX have been read: then it holds up no other row.

A head without a free message, such as one of scheduled jobs, is skipped, and later reads begin behind it. They go back
to the row's beginning after a pause that grows with what was skipped, so that skipping takes only part of the time.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from cachetools import LRUCache
from msgspec.structs import replace

from cqs import ids
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.shared import Mechanism
from cqs.pool import tenant_of
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Stored
from cqs.util.aio import run_concurrently

READ_AHEAD = 20
"""Messages read for each one wanted, since the first ones may be hidden."""
HEAD_MAX = 1_000
_ROWS_AT_ONCE = 10
_FURTHER = 4
SKIPPED_MAX = 200_000
"""How many messages one receive skips, in all rows together; the next one goes on from there."""
PAUSE_S_MIN, PAUSE_S_PER_MESSAGE = 1.0, 0.0001
_REMEMBERED_MAX = 10_000


@dataclass(slots=True)
class _Skipped:
    """Records that reads skip the `count` messages of a row below the address `start`. The pause begins when a read has
    got past them."""

    start: int = 0
    count: int = 0
    until_s: float | None = None


@dataclass(frozen=True, slots=True)
class Head:
    """Holds what was read from the beginning of a row. `free` are the messages that nobody holds, with their last
    leases. `end` is the address up to which everything is known, or None if that is the row's end or as far as rows are
    read."""

    row: int
    limit: int
    free: list[Stored]
    end: int | None


@dataclass(eq=False)
class RowHeads(Mechanism):
    """Finds the oldest deliverable messages in a shard's rows, for receives from the store. Methods raise
    StoreUnavailable."""

    leases: FallbackLeases

    def __post_init__(self) -> None:
        super().__post_init__()
        self._skipped: LRUCache[tuple[int, int], _Skipped] = LRUCache(_REMEMBERED_MAX)
        self._unreadable: LRUCache[int, None] = LRUCache(_REMEMBERED_MAX)
        self._listing: dict[int, asyncio.Future[list[int]]] = {}

    async def list_occupied(self, queue: Queue) -> list[int]:
        """Returns the rows that may hold messages. Looking at all rows is a receive's costliest read, and one for each
        receive would keep a store busy that has only been slow. So concurrent callers share it, and may miss a row that
        has got its first message since it began."""
        while (listing := self._listing.get(queue.storage_id)) is not None:
            await asyncio.wait((listing,))
            if not listing.cancelled():
                return list(listing.result())
        listing = self._listing[queue.storage_id] = asyncio.get_running_loop().create_future()
        try:
            listing.set_result(await self.store.occupied(queue, range(self.store.rows)))
        except Exception as error:
            listing.set_exception(error)
        finally:
            del self._listing[queue.storage_id]
            listing.cancel()  # If this caller was cancelled, another one reads.
        return list(listing.result())

    def pass_over(self, addresses: Sequence[int]) -> None:
        """Records that these messages could not be read. They are deleted or damaged, and no longer count as free."""
        self._unreadable.update(dict.fromkeys(addresses))

    async def read(self, queue: Queue, row: int, limit: int) -> Head:
        """Reads the row in pages, starting with `limit` messages, and returns the free messages of the first page that
        has any. This node's own leases are checked last, and may have grown when the caller resumes after other
        awaits."""
        key, rows = (queue.storage_id, row), self.store.rows
        skipped = self._skipped.get(key) or _Skipped()
        if skipped.until_s is not None and skipped.until_s <= self.clock.monotonic_s():
            del self._skipped[key]
            skipped = _Skipped()
        for _ in range(1 + SKIPPED_MAX // rows // HEAD_MAX):
            head = await self.store.head(queue, row, limit, skipped.start)
            free, is_last = await self._filter_free(queue, head), len(head) < limit
            passed = [one for one in head if skipped.start <= one.address < (free[0].address if free else ids.END)]
            if passed and (skipped.count or len(passed) == limit):
                skipped.start, skipped.count = passed[-1].address + 1, skipped.count + len(passed)
                self._skipped[key] = skipped
            if free or is_last:
                pause_s = max(PAUSE_S_MIN, skipped.count * rows * PAUSE_S_PER_MESSAGE)
                skipped.until_s = skipped.until_s or self.clock.monotonic_s() + pause_s
                return Head(row, limit, free, None if is_last or limit >= HEAD_MAX else head[-1].address)
            limit = HEAD_MAX
        return Head(row, limit, [], None)

    async def _filter_free(self, queue: Queue, head: Sequence[Stored]) -> list[Stored]:
        now_ms, retention_ms = self.clock.now_ms(), queue.settings.retention_ms
        due = [one for one in head if one.visible_ms <= now_ms < one.sent_ms + retention_ms]
        if (pool := queue.pool) is not None:
            due = [one for one in due if not pool.get_limits(tenant_of(one.group)).is_paused]
        stored = await self.store.leases(queue, [one.address for one in due]) if due else []
        ours = self.leases.get_active(shard_of(queue), now_ms)
        receives_max = self.registry.get_receives_max(queue) or sys.maxsize
        return [
            replace(one, lease=lease)
            for one, lease in zip(due, stored, strict=True)
            if one.address not in ours
            and one.address not in self._unreadable
            and (lease is None or (lease.hidden_until_ms <= now_ms and lease.receive_count < receives_max))
        ]

    async def read_oldest(self, queue: Queue, rows: Sequence[int], wanted: int) -> list[Stored]:
        """Returns the `wanted` oldest free messages or a few more, oldest first; fewer if there are no more, or if they
        lie behind HEAD_MAX others in their row."""
        if not rows:
            return []
        hidden = len(self.leases.get_active(shard_of(queue), self.clock.now_ms()))
        heads: dict[int, Head] = {}
        limits = dict.fromkeys(rows, min(HEAD_MAX, READ_AHEAD + (wanted + hidden) // len(rows)))
        while limits:
            reads = [partial(self.read, queue, row, limit) for row, limit in limits.items()]
            heads |= {head.row: head for head in await run_concurrently(reads, _ROWS_AT_ONCE)}
            short = find_too_short(list(heads.values()), wanted)
            limits = {head.row: min(HEAD_MAX, head.limit * _FURTHER) for head in short}
        return merge_heads(list(heads.values()))


def merge_heads(heads: Sequence[Head]) -> list[Stored]:
    """Returns the messages that are certain to be the oldest, oldest first."""
    ends = [head.end for head in heads if head.end is not None]
    free = sorted((one for head in heads for one in head.free), key=lambda one: one.address)
    return [one for one in free if one.address <= min(ends)] if ends else free


def find_too_short(heads: Sequence[Head], wanted: int) -> list[Head]:
    """Returns the heads that must be read further to make the `wanted` oldest messages certain."""
    if len(merge_heads(heads)) >= wanted:
        return []
    addresses = sorted(message.address for head in heads for message in head.free)
    last = addresses[wanted - 1] if len(addresses) >= wanted else None
    return [head for head in heads if head.end is not None and (last is None or head.end < last)]
