"""Forgets the leases that this node gave from the store, once they have ended or the cache has them.

Such a lease keeps its shard marked, and every receive from a marked shard reads the store (`dirty_marks`). The repair
gives the cache most of them, but no requeue, and none whose message has a higher receive number there. So each lease
is looked up before it is forgotten:

    the cache hides the message under this lease ──► forgotten
    the store no longer hides the message        ──► forgotten: it was deleted or released through another node
    otherwise                                    ──► the stored lease is copied, and looked up at the next step
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from cqs.cache.interface import Entry, QueueCache, Residency, State, Ticket
from cqs.clock import Clock
from cqs.cluster.cluster import Cluster
from cqs.coherence.entries import Entries
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.recovery.lease_copies import LeaseCopies
from cqs.coherence.recovery.repair import Repair
from cqs.coherence.registry import Registry
from cqs.queue import Queue
from cqs.sharding.shard import Shard, shard_of
from cqs.store.interface import Lease
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import Loop

EXPIRY_MS = 1_000
BATCH = 500


@dataclass(eq=False, kw_only=True)
class LeaseExpiry:
    """Forgets the fallback leases that have expired, and those that keep a shard marked needlessly."""

    clock: Clock
    cache: QueueCache
    cluster: Cluster
    registry: Registry
    entries: Entries
    marks: DirtyMarks
    leases: FallbackLeases
    copies: LeaseCopies
    repair: Repair

    def build_loop(self) -> Loop:
        effect = "Receives stay slow after an outage of the cache."
        return Loop("lease expiry", effect, self.step, EXPIRY_MS / 1_000, self.clock)

    async def step(self) -> None:
        """Forgets what can be forgotten now. A shard waits for a later step while it is dirty, being filled or served
        from the store, and if its cache or store does not respond."""
        self.leases.expire(self.clock.now_ms())
        for shard in list(self.marks.own):
            if shard in self.marks.dirty or not (leases := self.leases.list_stored(shard, self.clock.now_ms())):
                continue
            if (queue := self.registry.of_storage(shard.storage_id)) is None:
                self._forget(shard, leases)
                continue
            with isolate(shard.storage_id, "lease_expiry_postponed"):
                await self._forget_cached(queue, leases)

    async def _forget_cached(self, queue: Queue, leases: Sequence[Lease]) -> None:
        """Forgets the leases that the cache has, or that its next fill will read. With several data centres, a shard
        also seems absent while its home is in doubt, and may then serve again without a fill."""
        shard = shard_of(queue)
        residency = (await self.cache.state(shard)).residency
        if residency is Residency.ABSENT and self.cluster.homes is None:
            self._forget(shard, leases)
        elif residency is Residency.READY:
            for start in range(0, len(leases), BATCH):
                batch = leases[start : start + BATCH]
                missing = await self._copy_missing(queue, batch)
                self._forget(shard, [one for one in batch if one.address not in missing])
                report_progress()

    async def _copy_missing(self, queue: Queue, leases: Sequence[Lease]) -> set[int]:
        """Copies the stored leases that the cache lacks, and returns their addresses. The store is read after the
        cache, since a lease is shortened in the store first."""
        shard, addresses = shard_of(queue), [one.address for one in leases]
        cached = {
            lease.address: entry
            for lease, entry in zip(leases, await self.cache.lookup(shard, addresses), strict=True)
            if not _is_hidden(entry, lease.receive_number, lease.hidden_until_ms)
        }
        stored = {one.address: one for one in await self.entries.load(queue, list(cached))}
        missing = [
            one
            for one in stored.values()
            if one.state is not State.READY and not _is_hidden(cached[one.address], one.receive_number, one.visible_ms)
        ]
        for one in missing:
            if (entry := cached[one.address]) is not None:
                await self._copy(queue, one, entry)
        unknown = [one.address for one in missing if cached[one.address] is None]
        gone = [address for address, entry in cached.items() if entry is not None and address not in stored]
        if unknown or gone:
            await self.repair.reconcile(queue, unknown + gone)
        return {one.address for one in missing}

    async def _copy(self, queue: Queue, stored: Entry, cached: Entry) -> None:
        await self.copies.adopt(queue, [(cached.receive_number, stored)])
        if stored.state is State.DELAYED:
            number = 0 if cached.state is State.DELAYED else stored.receive_number
            await self.cache.postpone(shard_of(queue), Ticket(stored.address, number), stored.visible_ms)

    def _forget(self, shard: Shard, leases: Sequence[Lease]) -> None:
        """Forgets those of the leases that have not been changed meanwhile."""
        active = self.leases.get_active(shard, self.clock.now_ms())
        self.leases.discard(shard, [one.address for one in leases if active.get(one.address) is one])
        self.marks.prolong(shard)


def _is_hidden(cached: Entry | None, receive_number: int, until_ms: int) -> bool:
    """Returns whether the cache hides the message for so long. Another receive's lease does not count, since that
    receive may give it back."""
    if cached is None or cached.state is State.READY or cached.visible_ms < until_ms:
        return False
    return cached.state is State.DELAYED or cached.receive_number == receive_number
