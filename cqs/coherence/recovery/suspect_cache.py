"""Checks the messages that a receive took from the cache against the store, while the cache is suspect.

A cache is suspect if it may have missed a delete, a purge or a lease."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from cqs.cache.interface import Entry, Received, State
from cqs.coherence.entries import compute_free_ms, to_entry, to_state
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.recovery.lost_leases import LostLeases
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.releases import Releases
from cqs.errors import CacheUnavailable, CqsError, ServiceUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Lease, Stored


class SuspectCache(Mechanism):
    """Filters out of a take the messages that the store shows as deleted, purged or leased to another receiver. Methods
    raise StoreUnavailable, OutcomeUnknown."""

    peers: ClusterRegistrySync | None
    marks: DirtyMarks | None
    fallback_leases: FallbackLeases
    updates: CacheUpdates
    releases: Releases
    lost_leases: LostLeases

    async def drop_stale(self, queue: Queue, taken: list[Received], attempt_id: str, began_s: float) -> list[Received]:
        """Returns the messages that exist and that nobody else holds. `began_s` is from before the take, by the
        monotonic clock. While the cache is suspect, or if a mark may have gone since the take, the store decides:

        node A, partitioned from the cache                node B, or A itself when the cache is back
        ──────────────────────────────────                ──────────────────────────────────────────
        deletes m: the cache still has it ready           takes m ── the store has no m ──► removed, not delivered
        delivers n from the store, for 30 s               takes n ── n is leased ──► hidden until that lease ends
        """
        shard = shard_of(queue)
        now_ms = self.clock.now_ms()
        leases = self.fallback_leases.get_active(shard, now_ms)
        is_suspect = self.marks and self.marks.is_suspect(shard, began_s)
        try:
            if self.peers and self.peers.is_stale(queue.key) and not await self.peers.is_current(queue):
                return []
            if not (leases or is_suspect):
                return taken
            own = [leases[one.address] for one in taken if one.address in leases]
            gone, stored = await self._read_store(queue, taken) if is_suspect or own else (set[int](), {})
            leases = self._forget_ended(queue, own, stored, now_ms) if own else leases
            superseded = await self._renumber(queue, taken, stored) if stored and not shard.is_fifo else set[int]()
            left = [one for one in taken if one.address not in gone and one.address not in superseded]
            replaced = [one for one in left if _is_being_replaced(one, stored, leases)]
            for one in replaced:
                del stored[one.address]
            hidden = (one.address for one in left if _is_hidden(queue, one, stored.get(one.address), now_ms))
            leases = {**leases, **{address: stored[address] for address in hidden}}
            foreign = [one for one in left if _is_foreign(one, leases.get(one.address))]
            await self._hide_foreign(queue, foreign, leases)
            await self.fallback_leases.withdraw(queue, replaced, [])
        except CqsError as error:
            if not attempt_id:  # Not `release`: the lease that it stores would replace another receiver's.
                await self.releases.give_back(queue, taken)
            if not isinstance(error, CacheUnavailable):
                raise
            if attempt_id:
                raise ServiceUnavailable from error
            return []
        await self.updates.remove_taken(queue, [one for one in taken if one.address in gone])
        return await self.lost_leases.skip(queue, left, {one.address for one in foreign}, attempt_id)

    async def _hide_foreign(self, queue: Queue, foreign: Sequence[Received], leases: Mapping[int, Lease]) -> None:
        """Keeps messages hidden for as long as another receiver's lease lasts. After a lease that has already ended,
        the cache begins the back-off anew."""
        shard, adopted = shard_of(queue), []
        for one in foreign:
            lease = leases[one.address]
            if to_state(queue, lease) is State.DELAYED:
                await self.cache.postpone(shard, one.ticket, lease.hidden_until_ms, False)
            elif shard.is_fifo:
                await self.cache.hide(shard, one.ticket, lease.hidden_until_ms)
            else:
                entry = replace(self._to_entry(queue, one, lease), visible_ms=lease.hidden_until_ms)
                adopted.append((one.receive_number, entry))
        await self.fallback_leases.adopt(queue, adopted)

    async def _read_store(self, queue: Queue, taken: Sequence[Received]) -> tuple[set[int], dict[int, Lease]]:
        """Returns the addresses that the store does not have, and the leases of the others. Leases are read first,
        since a delete removes both:

            in the other order              a rival that holds m
            ──────────────────              ────────────────────
            m is stored
                                            deletes m, and its lease with it
            m has no lease: delivered
        """
        addresses = [one.address for one in taken]
        leases = await self.store.leases(queue, addresses)
        stored = await self.store.filter_stored(queue, addresses)
        return set(addresses) - stored, {one.address: one for one in leases if one and one.address in stored}

    def _forget_ended(
        self, queue: Queue, own: Sequence[Lease], stored: Mapping[int, Lease], now_ms: int
    ) -> dict[int, Lease]:
        """Forgets those of this node's fallback leases that were ended through another node, and returns all that are
        left. `own` is from before the store was read, so a lease that was changed here since then stays."""
        shard = shard_of(queue)
        active = self.fallback_leases.get_active(shard, now_ms)
        for old in own:
            new = stored.get(old.address)
            is_ended = new is not None and new.receive_number == old.receive_number and new.hidden_until_ms <= now_ms
            if is_ended and active.get(old.address) == old:
                self.fallback_leases.discard(shard, [old.address])
        return self.fallback_leases.get_active(shard, now_ms)

    async def _renumber(self, queue: Queue, taken: Sequence[Received], stored: Mapping[int, Lease]) -> set[int]:
        """Gives back the messages whose stored lease has a higher number than this take's, and returns their addresses.
        The store keeps the lease with the highest number, so it would ignore this one. The next take numbers them
        higher."""
        known = [(one, stored[one.address]) for one in taken if one.address in stored]
        superseded = [(one, lease) for one, lease in known if lease.receive_number > one.receive_number]
        if superseded:
            entries = [self._to_entry(queue, one, lease) for one, lease in superseded]
            await self.metrics.cache.of("put").measure(self.cache.put(shard_of(queue), entries))
            await self.cache.give_back(shard_of(queue), [one.ticket for one, _ in superseded])
        return {one.address for one, _ in superseded}

    def _to_entry(self, queue: Queue, taken: Received, lease: Lease) -> Entry:
        stored = Stored(taken.address, taken.sent_ms, 0, taken.group, taken.sequence, lease)
        return to_entry(queue, stored, self.clock.now_ms())


def _is_hidden(queue: Queue, received: Received, lease: Lease | None, now_ms: int) -> bool:
    """Returns whether the stored lease lasts, or the back-off after a receive that the cache has missed. The cache
    itself times the back-off after a receive that it knows."""
    if lease is None:
        return False
    is_missed = lease.receive_count >= received.receive_count
    return (compute_free_ms(queue, lease) if is_missed else lease.hidden_until_ms) > now_ms


def _is_being_replaced(received: Received, stored: Mapping[int, Lease], own: Mapping[int, Lease]) -> bool:
    """Returns whether the store has this receive's lease, but this node is about to write a higher one over it. The
    receive then gives way, and withdraws its lease in case the other gives way too.

        a receive from the cache         store          a receive from the store, on the same node
        ────────────────────────         ─────          ──────────────────────────────────────────
        takes m: lease 3                 no lease ────► chooses m: lease 5, which is slow to be written
        writes, reads again ───────────► lease 3
        without the check: delivers m    lease 5 ◄───── delivers m too, or releases it while it is held
    """
    current, coming = stored.get(received.address), own.get(received.address)
    if current is None or coming is None:
        return False
    return current.receive_number == received.receive_number < coming.receive_number


def _is_foreign(received: Received, lease: Lease | None) -> bool:
    own = received.receive_number, received.replaced_number or received.receive_number
    return lease is not None and lease.receive_number not in own
