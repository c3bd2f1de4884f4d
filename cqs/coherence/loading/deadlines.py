"""Corrects the deadlines of a standalone node's messages when its clock has been set back (`clock_guard`).

Deadlines are the ends of delays and of leases (visibility timeouts). They are times of the wall clock, so each would be
late by the whole step. The corrections are stored as leases, and the shards are then filled anew, which also ends
whatever else a cache measures by the clock, such as a pool's rates.

    a lease                           keeps the time that it had left
    a message sent "in the future"    counts as sent now: it gets a lease without a receive, for its own delay

The clock may have been right before and be wrong now, as on a machine that starts in 1970. What is corrected then comes
early once the clock is put right. So a pool's long delays keep their dates, unless the step undoes a doubted jump.

Leases by the new time can't be told from those by the old. So none is given or changed before the correction is done.
"""

import asyncio

from msgspec.structs import replace

from cqs.coherence.loading.fill import Filler
from cqs.coherence.retention.clock_guard import ClockGuard
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.idle import IdleQueues
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Lease, Stored
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import Loop

CHECK_S = 1.0
SAVE_MS = 60_000
SETTLE_S = 0.1
"""By then, receives that were under way have handed their leases to the store."""


class Deadlines(Mechanism):
    """Moves leases and delays back after the clock was set back, so that they do not end late. Coroutines raise
    StoreUnavailable, OutcomeUnknown; the next call goes on where this one failed."""

    guard: ClockGuard
    idle: IdleQueues
    filler: Filler
    fallback_leases: FallbackLeases
    has_new_leases: bool = False
    """Whether a lease was given or changed since the time was last stored; callers set it. After a restart, leases are
    corrected by the stored time, so that must be as new as they are."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._correcting = asyncio.Lock()
        self._starts: dict[int, int] = {}
        """By storage id: the address below which the current step has been corrected."""
        self._stale: set[int] = set()
        """The storage ids whose shards still have the old deadlines."""

    def build_loop(self) -> Loop:
        effect = "If the clock is set back, delays and visibility timeouts may end late."
        return Loop("deadlines", effect, self.check, CHECK_S, self.clock)

    async def check(self) -> None:
        """Corrects what is left, and stores the time."""
        await self.correct()
        every_ms, self.has_new_leases = 0 if self.has_new_leases else SAVE_MS, False
        await self.guard.save(every_ms)

    async def correct(self) -> None:
        """Stores the corrected deadlines, and refills the shards. While `guard.look` says so, await this before a lease
        is given or changed. A shard whose cache is unreachable is left to the next call."""
        async with self._correcting:
            while self.guard.look():
                by_ms = self.guard.set_back_ms
                await self.clock.sleep(SETTLE_S)
                for queue in self.registry.list_shards():
                    if shard_of(queue) not in self.idle:
                        await self._correct_leases(queue, by_ms)
                await self._reload()
                self._starts.clear()
                self.guard.set_back_ms -= by_ms
            await self._reload()

    async def _correct_leases(self, queue: Queue, by_ms: int) -> None:
        report_progress()
        self._stale.add(queue.storage_id)
        await self.store.lease(queue, [])  # Leases that were handed over earlier are written by then.
        async for page in self.store.scan(queue, self._starts.get(queue.storage_id, 0)):
            report_progress()
            now_ms = self.clock.now_ms()
            if leases := [lease for one in page if (lease := self._correct(queue, one, now_ms, by_ms))]:
                await self.store.lease(queue, leases)
                self.fallback_leases.discard(shard_of(queue), [lease.address for lease in leases])
                self._starts[queue.storage_id] = leases[-1].address + 1

    def _correct(self, queue: Queue, stored: Stored, now_ms: int, by_ms: int) -> Lease | None:
        if (lease := stored.lease) is not None:
            is_near = now_ms < lease.hidden_until_ms <= now_ms + by_ms + limits.VISIBILITY_S_MAX * 1_000
            return replace(lease, hidden_until_ms=max(0, lease.hidden_until_ms - by_ms)) if is_near else None
        is_fifo = queue.settings.is_fifo
        delay_ms = queue.settings.delay_ms if is_fifo else max(0, stored.visible_ms - stored.sent_ms)
        is_near = delay_ms <= limits.DELAY_S_MAX * 1_000 or self.guard.is_jump_undone
        has_deadline = delay_ms or is_fifo or queue.pool  # A pool's order, and any later delay of a FIFO queue.
        is_due = stored.sent_ms > now_ms and is_near and has_deadline
        return Lease(stored.address, now_ms + delay_ms, 0, 0, 0) if is_due else None

    async def _reload(self) -> None:
        for storage_id in sorted(self._stale):
            with isolate(storage_id):
                if (queue := self.registry.of_storage(storage_id)) is not None:
                    await self.filler.reload(queue)
                self._stale.discard(storage_id)
