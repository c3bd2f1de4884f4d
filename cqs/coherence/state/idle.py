"""Keeps idle queues, which are empty and not in use, out of the cache, so that they take no memory there.

Only a standalone node, one outside a cluster, does this. "Shard" here means a queue's state in the cache.

    start: the store has no messages of it ──► idle ── before a write: an empty shard ──► active ◄── start: it has some
    created, purged ─────────────────────────►  ▲                                           │
                                                └──── empty and unwritten for IDLE_S ───────┘

Only this node writes to its store, so it knows that an idle queue is empty: a receive or a count need not read the
store. Writes wait until the shard is ready. Otherwise the new shard could miss a message:

    send A                          send B, without waiting
    ──────                          ───────────────────────
    drops what Redis may have
                                    appends m, puts m: absent, so left to the fill
    creates the shard, empty        m is in no cache

A node with peers can't know that a queue is empty, and none is idle here (`cqs.coherence.queues.cluster_activity`).
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from weakref import WeakValueDictionary

from cqs.cache.interface import RESERVATION_MS, SURVEYED_MAX, Counts, QueueCache, Residency, ShardState, ShardSummary
from cqs.coherence.queues.activity import Activity
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs
from cqs.errors import CacheUnavailable
from cqs.model.flow import RATE_MIN
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.util.failures import report_failure, report_progress
from cqs.util.loops import Loop

IDLE_S = RESERVATION_MS / 1_000
"""How long a queue must be empty and unwritten to become idle. Nothing that an empty shard remembers lasts longer:
tombstones, rate windows, reservations of keys. The exception is the last slot of a low rate, which is waited for."""
DROPPED_AT_ONCE = 500
_EMPTY = ShardSummary(ShardState(Residency.READY, 0), Counts())


class IdleQueues(Mechanism):
    """Drops the shards of empty, unused queues from the cache, and recreates them before a write. No queue is idle
    before `begin`."""

    activity: Activity
    epochs: Epochs
    dirty: DirtySet

    def __post_init__(self) -> None:
        super().__post_init__()
        self.written: set[Shard] = set()
        """Active shards that were written to since the last `evict`. Before a write to any other, call `activate`."""
        self.active: set[Shard] | None = None
        """The shards that are not idle, or None if no queue may be idle."""
        self._empty: set[Shard] = set()
        """The shards that the last `evict` found empty."""
        self._locks: WeakValueDictionary[Shard, asyncio.Lock] = WeakValueDictionary()

    def __contains__(self, shard: Shard) -> bool:
        return self.active is not None and shard not in self.active

    def begin(self, active: Iterable[Queue]) -> None:
        """Makes all queues idle but these."""
        self.active = set(map(shard_of, active))

    async def drop_leftovers(self) -> None:
        """Drops what a cache server still has of idle queues. Tries all before it raises CacheUnavailable."""
        queues, failure = self.registry.list_shards(), None
        for start in range(0, len(queues), DROPPED_AT_ONCE):
            shards = [shard for shard in map(shard_of, queues[start : start + DROPPED_AT_ONCE]) if shard in self]
            try:
                summaries = zip(shards, await self.cache.survey(shards), strict=True)
                present = [shard for shard, summary in summaries if summary is not None and summary.state.epoch]
                await asyncio.gather(*map(self.cache.drop, present))
            except CacheUnavailable as error:
                failure = error
        if failure is not None:
            raise failure

    async def activate(self, queue: Queue) -> None:
        """Gives an idle queue an empty, ready shard, and keeps any queue active for IDLE_S. Never raises: a cache that
        fails now is filled later."""
        shard = shard_of(queue)
        if shard in self:
            async with self._get_lock(shard):
                if shard in self:
                    with suppress(CacheUnavailable):
                        await self.cache.drop(shard, keeps_pops=True)
                        if newest := self.registry.of_storage(shard.storage_id):  # Not purged or deleted meanwhile.
                            await create_empty_shard(self.cache, self.epochs, newest)
        if self.active is not None:
            self.activity.add(queue)
            self.mark_written(shard)

    def mark_written(self, shard: Shard) -> None:
        """Records that the store may have messages of the shard, even if it was evicted during a slow write."""
        if self.active is not None:
            self.active.add(shard)
            self.written.add(shard)

    def forget(self, shard: Shard) -> None:
        """Forgets a shard that the cache has dropped because its queue was purged or deleted."""
        for shards in (self.active or set(), self.written, self._empty):
            shards.discard(shard)
        self.epochs.forget(shard)

    async def survey(self, shards: Sequence[Shard]) -> list[ShardSummary | None]:
        """Returns the cache's summary of each shard. An idle queue counts as ready and empty, without an epoch."""
        summaries = await self.cache.survey(shards)
        return [
            _EMPTY if summary and shard in self else summary for shard, summary in zip(shards, summaries, strict=True)
        ]

    def build_loop(self) -> Loop:
        return Loop("idle queues", "Idle queues keep their memory in the cache.", self._try_evict, IDLE_S, self.clock)

    async def _try_evict(self) -> None:
        try:
            await self.evict()
        except Exception as error:  # An earlier retry would evict shards that have not been empty for IDLE_S.
            report_failure(error)

    async def evict(self) -> None:
        """Drops the shards that have been empty and unwritten since the last call, and those of purged or deleted
        queues. Raises CacheUnavailable."""
        active = self.active or set()
        unwritten = list(active - self.written)
        was_empty, self._empty, self.written = self._empty, set(), set()
        for start in range(0, len(unwritten), SURVEYED_MAX):
            for shard in await self._filter_empty(unwritten[start : start + SURVEYED_MAX]):
                async with self._get_lock(shard):
                    if shard in self.written or shard in self.dirty:
                        continue
                    if shard not in was_empty:
                        self._empty.add(shard)
                        continue
                    active.discard(shard)
                    self.epochs.forget(shard)
                    await self.cache.drop(shard, keeps_pops=True)
            report_progress()
            await asyncio.sleep(0)

    async def _filter_empty(self, shards: Sequence[Shard]) -> list[Shard]:
        return [
            shard
            for shard, summary in zip(shards, await self.cache.survey(shards), strict=True)
            if (queue := self.registry.of_storage(shard.storage_id)) is None
            or (summary is not None and self._is_blank(queue, summary))
        ]

    def _is_blank(self, queue: Queue, summary: ShardSummary) -> bool:
        is_slow = queue.flow is not None and queue.flow.is_slow
        is_paced = is_slow and summary.paced_us / 1e6 + 1 / RATE_MIN > self.clock.now_ms() / 1_000
        return summary.state.residency is Residency.READY and summary.counts == _EMPTY.counts and not is_paced

    def _get_lock(self, shard: Shard) -> asyncio.Lock:
        return self._locks.setdefault(shard, asyncio.Lock())


async def create_empty_shard(cache: QueueCache, epochs: Epochs, queue: Queue) -> None:
    """Makes an absent shard ready without reading the store. Raises CacheUnavailable."""
    shard = shard_of(queue)
    epoch = await cache.begin_fill(shard, queue.settings.retention_ms, queue.pool)
    if epoch is not None:
        epochs.record(shard, epoch)
        await cache.fill(shard, epoch, [], is_last=True)
