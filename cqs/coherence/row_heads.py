"""The oldest messages of a queue that nobody holds, according to the store, across all its rows. Messages that reached
their maximum receive count are left to the cache: the next receive from it moves them to the dead-letter queue.

    row 3   ·aa·b·bb|            a, b free, · held, | end of what was read
    row 7   a·b|
    row 9   ·a·a·a               the whole row
             ─────► age          only messages older than the first | are certain to be the oldest: row 7 is read on

A row is read further until enough messages are certain, or HEAD_MAX have been read: then it holds up no other row.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from cqs.clock import Clock
from cqs.coherence.fallback_leases import FallbackLeases
from cqs.coherence.registry import Registry
from cqs.message import Message
from cqs.pool import tenant_of
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Lease, Store
from cqs.util.aio import run_concurrently

READ_AHEAD = 20
"""Messages read for each one wanted, since the first ones may be hidden."""
HEAD_MAX = 1_000
_ROWS_AT_ONCE = 10
_FURTHER = 4

Free = tuple[Message, Lease | None]
"""A message that nobody holds, and its last lease."""


@dataclass(frozen=True, slots=True)
class Head:
    """The beginning of a row. `end` = the address up to which everything is known; None = up to the row's end, or as
    far as rows are read. A head slightly shorter than `limit` need not be the end: damaged messages are left out."""

    row: int
    limit: int
    free: list[Free]
    end: int | None


@dataclass(eq=False, kw_only=True)
class RowHeads:
    """Reads heads of rows. Methods raise StoreUnavailable."""

    clock: Clock
    store: Store
    registry: Registry
    leases: FallbackLeases

    async def read(self, queue: Queue, row: int, limit: int) -> Head:
        """The free ones among the row's `limit` oldest messages, in order. This node's own leases are checked last, and
        may have grown when the caller resumes after other awaits."""
        now_ms, retention_ms = self.clock.now_ms(), queue.settings.retention_ms
        head = await self.store.head(queue, row, limit)
        due = [one for one in head if one.visible_ms <= now_ms < one.sent_ms + retention_ms]
        if (pool := queue.pool) is not None:
            due = [one for one in due if not pool.get_limits(tenant_of(one.group)).is_paused]
        stored = await self.store.leases(queue, [one.address for one in due]) if due else []
        ours = self.leases.get_active(shard_of(queue), now_ms)
        receives_max = self.registry.get_receives_max(queue) or sys.maxsize
        free = [
            (message, lease)
            for message, lease in zip(due, stored, strict=True)
            if message.address not in ours
            and (lease is None or (lease.hidden_until_ms <= now_ms and lease.receive_count < receives_max))
        ]
        is_whole = limit >= HEAD_MAX or len(head) <= limit // 2
        return Head(row, limit, free, None if is_whole else head[-1].address)

    async def read_oldest(self, queue: Queue, rows: Sequence[int], wanted: int) -> list[Free]:
        """The `wanted` oldest free messages or a few more, oldest first; fewer if there are no more, or if they lie
        behind HEAD_MAX others in their row."""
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


def merge_heads(heads: Sequence[Head]) -> list[Free]:
    """The messages that are certain to be the oldest, oldest first."""
    ends = [head.end for head in heads if head.end is not None]
    free = sorted((one for head in heads for one in head.free), key=lambda one: one[0].address)
    return [one for one in free if one[0].address <= min(ends)] if ends else free


def find_too_short(heads: Sequence[Head], wanted: int) -> list[Head]:
    """Heads that must be read further to make the `wanted` oldest certain."""
    if len(merge_heads(heads)) >= wanted:
        return []
    addresses = sorted(message.address for head in heads for message, _ in head.free)
    last = addresses[wanted - 1] if len(addresses) >= wanted else None
    return [head for head in heads if head.end is not None and (last is None or head.end < last)]
