"""Forgets the leases that this node gave from the store, once they have ended.

Such a lease keeps its shard marked as dirty, and every receive from a marked shard reads the store (`dirty_marks`). A
node is not told of a delete through another node, so it looks for itself:

    node A                                 node B                     without the look
    ──────                                 ──────                     ────────────────
    delivers m from the store, for 12 h
                                           deletes m
    the store has no m: forgets its lease
    removes its mark ────────────────────► trusts the cache again     no node trusts the cache for 12 h
"""

from __future__ import annotations

from dataclasses import dataclass

import structlog

from cqs.clock import Clock
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.recovery.repair import Repair
from cqs.coherence.registry import Registry
from cqs.errors import CqsError
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Store

EXPIRY_MS = 60_000
BATCH = 500
_log = structlog.get_logger("cqs.marks")


@dataclass(eq=False, kw_only=True)
class LeaseExpiry:
    """Forgets the fallback leases that have expired, and those of deleted messages that keep a shard marked."""

    clock: Clock
    store: Store
    registry: Registry
    marks: DirtyMarks
    leases: FallbackLeases
    repair: Repair

    async def run(self) -> None:
        """Makes a step every EXPIRY_MS, for ever."""
        while True:
            await self.clock.sleep(EXPIRY_MS / 1_000)
            await self.step()

    async def step(self) -> None:
        """Forgets the leases that have ended. A shard whose cache or store does not respond waits for the next step."""
        self.leases.expire(self.clock.now_ms())
        for shard in list(self.marks.own):
            if (queue := self.registry.of_storage(shard.storage_id)) is not None:
                try:
                    await self._forget_deleted(queue)
                except CqsError as error:
                    _log.debug("lease_expiry_postponed", queue=queue.name, reason=str(error))

    async def _forget_deleted(self, queue: Queue) -> None:
        """Forgets the leases of deleted messages, unless they expire by the next step anyway. It stops at a batch in
        which a message still exists, since that one needs the mark."""
        shard, now_ms = shard_of(queue), self.clock.now_ms()
        active = self.leases.get_active(shard, now_ms)
        addresses = [one.address for one in active.values() if one.hidden_until_ms > now_ms + EXPIRY_MS]
        for start in range(0, len(addresses), BATCH):
            batch = addresses[start : start + BATCH]
            stored = await self.store.filter_stored(queue, batch)
            gone = [address for address in batch if address not in stored]
            await self.repair.remove_gone(shard, gone)  # The node that deleted them may have died before it did so.
            self.leases.discard(shard, gone)
            if stored:
                return
