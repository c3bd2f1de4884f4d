"""Repairs the cache after an outage. A message is dirty if the cache did not confirm its last change. The repair looks
up each dirty message's address in the store, and makes the cache agree:

    in the store      ──► put (if unknown there)          unreachable      ──► later
    not in the store  ──► remove (see `remove_gone`)      shard absent     ──► nothing: the next fill reads the store
    leased in the store but ready in the cache            filling          ──► when it is ready
                      ──► adopt the lease                 refused (full)   ──► later; on a FIFO queue drop and refill

A shard serves again only after its repair:

    node A                         Redis                          without that order
    ──────                         ─────
    store.delete(m) ══ acknowledged
    cache.remove(m) … partitioned  m ready
                                   reachable again: "ready"       A takes m: a deleted message returns
    repair: remove(m)              m gone
    A serves from Redis again
"""

import asyncio
from collections.abc import Container, Sequence
from copy import copy
from functools import partial

import structlog

from cqs.cache.interface import Entry, Outcome, Residency, State, Ticket
from cqs.coherence.entries import Entries
from cqs.coherence.evidence.missing import MissingMessages
from cqs.coherence.loading.fill import Filler
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs, ObservedEpoch
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.windows import Windows
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.util.aio import run_concurrently
from cqs.util.failures import isolate, report_failure, report_progress, report_success
from cqs.util.loops import Loop, Sleep
from cqs.util.retry import Backoff

PAUSE_MS, PAUSE_MS_MAX = 100, 3_000
"""The pause between two steps, and its maximum. It grows while a reachable cache refuses them because it is full."""
EXPIRY_MS = 1_000
BATCH = 500
SHARDS_AT_ONCE = 16
"""A dirty shard does not serve from the cache, and the loss of a server may leave thousands."""
_log = structlog.get_logger("cqs.repair")


class Repair(Mechanism):
    """Corrects the cache from the store for each dirty address, so that its shard can serve again."""

    entries: Entries
    filler: Filler
    missing: MissingMessages
    epochs: Epochs
    windows: Windows
    dirty: DirtySet
    marks: DirtyMarks | None
    leases: FallbackLeases

    def build_loop(self) -> Loop:
        backoff = Backoff(2 * PAUSE_MS / 1_000, PAUSE_MS_MAX / 1_000)

        async def repair() -> Sleep | None:
            if len(self.dirty) > 0 and await self.step():
                return Sleep(backoff.take_s())
            backoff.reset()
            return None

        effect = "Queues stay slow after an outage of the cache, and FIFO queues may deliver nothing."
        return Loop("repair", effect, repair, PAUSE_MS / 1_000, self.clock, is_urgent=True)

    def build_lease_loop(self) -> Loop:
        """The loop is urgent, or the checks that its marks cause would leave it no turn in the store."""
        effect = "Receives stay slow after an outage of the cache."
        return Loop("lease expiry", effect, self.forget_leases, EXPIRY_MS / 1_000, self.clock, is_urgent=True)

    async def forget_leases(self) -> None:
        """Forgets the fallback leases that have expired, and those that keep a shard marked needlessly. A shard waits
        while it is dirty, being filled or served from the store, and if its cache or store does not respond."""
        self.leases.expire(self.clock.now_ms())
        if marks := self.marks:
            steps = [partial(self._forget_cached, shard, marks) for shard in marks.own if shard in self.leases.by_shard]
            await run_concurrently(steps, SHARDS_AT_ONCE)

    async def _forget_cached(self, shard: Shard, marks: DirtyMarks) -> None:
        if shard not in self.dirty:
            with isolate(shard.storage_id, "lease_expiry_postponed"):
                await self.leases.forget_cached(shard, self.reconcile, marks.prolong)

    async def step(self) -> bool:
        """Repairs what can be repaired now. Returns True if messages were read from the store but the cache refused
        them. Reading them again at once would keep store and node busy for as long as the cache is full."""
        shards, is_refused = self._list_reachable(), False
        for start in range(0, len(shards), SHARDS_AT_ONCE):
            is_refused |= any(await asyncio.gather(*map(self._try_repair, shards[start : start + SHARDS_AT_ONCE])))
        return is_refused

    def _list_reachable(self) -> list[Shard]:
        """Returns the dirty shards, without those of existing queues on a server that this node can't use."""
        lost = set(self.cluster.router.list_lost()) if self.cluster.router is not None else ()
        return [
            shard
            for shard in self.dirty.list_shards()
            if self.cluster.locate(shard) not in lost or self.registry.of_storage(shard.storage_id) is None
        ]

    async def _try_repair(self, shard: Shard) -> bool:
        """Makes a `step` for one shard. Never raises."""
        queue, sequence = self.registry.of_storage(shard.storage_id), self.dirty.sequence
        if queue is None:
            self.dirty.clean_shard(shard, sequence)
            return False
        try:
            residency = (await self.cache.state(shard)).residency
        except Exception as error:
            _log.debug("repair_postponed", queue=queue.name, reason=report_failure(error, shard.storage_id))
            return False
        try:
            await self._repair(queue, shard, sequence, residency)
        except Exception as error:
            _log.debug("repair_postponed", queue=queue.name, reason=report_failure(error, shard.storage_id))
            is_full = self.cluster.locate(shard) in self.cluster.low_on_memory()
            if shard.is_fifo and is_full and isinstance(error, CacheUnavailable):
                await self._free_memory(queue, shard)
            return True
        report_success(shard.storage_id)
        return False

    async def _free_memory(self, queue: Queue, shard: Shard) -> None:
        """Drops a FIFO shard that a full cache can't complete. A FIFO queue delivers nothing while its shard is
        incomplete, so it would never free memory in a full cache. A refill brings no contents, and may fit."""
        sequence = self.dirty.sequence
        with isolate(queue.name, "repair_postponed"):
            await self.cache.drop(shard, keeps_pops=True)
            self.dirty.clean_shard(shard, sequence)
            reason = "the cache refused the missing messages"
            _log.warning("shard_dropped_to_be_filled", queue=queue.name, reason=reason)

    async def _repair(self, queue: Queue, shard: Shard, sequence: int, residency: Residency) -> None:
        """Repairs one shard, or drops it if it is dirty as a whole. `residency` was read after the dirty set's
        `sequence`."""
        if residency is Residency.ABSENT:
            if self.cluster.homes is not None:  # It also seems absent while its home is in doubt, and may serve again.
                await self.cache.drop(shard, keeps_pops=True)
            elif self.waiters or self.background.count_waiting():  # It is in use, and its polls may be asleep.
                self.filler.start(queue)
            self.dirty.clean_shard(shard, sequence)
            return
        if residency is Residency.INITIALIZING:
            return
        if self.dirty.is_whole(shard):
            await self.cache.drop(shard, keeps_pops=True)
            self.dirty.clean_shard(shard, sequence)
            _log.warning("shard_dropped_to_be_filled", queue=queue.name)
            return
        count = 0
        while addresses := self.dirty.list_addresses(shard, BATCH):
            sequence = self.dirty.sequence
            await self.reconcile(queue, addresses, self.dirty.filter_deleted(shard, addresses))
            self.dirty.clean(shard, addresses, sequence)
            count += len(addresses)
            report_progress()
        self.waiters.wake_all(queue.uid)
        _log.info("shard_repaired", queue=queue.name, addresses=count)

    async def reconcile(self, queue: Queue, addresses: Sequence[int], deleted: Container[int] = ()) -> None:
        """Reconciles these addresses: adds to the cache the messages that the store has, and passes the others to
        `remove_gone`. A shard that is refilled meanwhile reads the store itself. Idempotent. Raises CacheUnavailable,
        StoreUnavailable."""
        shard = shard_of(queue)
        observed = self.epochs.record(shard, (await self.cache.state(shard)).epoch)
        wanted = addresses
        if queue.settings.is_fifo:
            intact = await self.entries.filter_intact(queue, addresses)
            damaged = [one for one in addresses if (queue.storage_id, one) in self.store.damage]
            wanted = sorted(await self.scans.filter_confirmed(queue, [*intact, *damaged]))
        stored = {entry.address: entry for entry in await self.entries.load(queue, wanted)}
        gone = [address for address in addresses if address not in stored]
        if stored and not await self._put(queue, shard, list(stored.values()), observed):
            await self.cache.drop(shard, keeps_pops=True)
            _log.warning("shard_dropped_to_be_filled", queue=queue.name, reason="it differs from the store")
            return
        self.missing.report(queue, await self.remove_gone(shard, gone, deleted))

    async def remove_gone(self, shard: Shard, gone: Sequence[int], deleted: Container[int] = ()) -> list[int]:
        """Removes messages that the store lacks. A message in flight is left to the node that deleted it, unless that
        node has failed to remove it (`deleted`): a pop delivers only what its own remove finds. Returns those that the
        cache had and that are not `deleted`. Raises CacheUnavailable.

            a pop                        Redis              a repair, for the send of m       without the lookup
            ─────                        ─────              ───────────────────────────       ──────────────────
            takes m ───────────────────► m in flight
            store.delete(m) ══ done                         the store has no m
                                                            m is in flight: left              removes m
            removes m: delivers it ────► m gone                                               m is lost
        """
        others = [address for address in gone if address not in deleted]
        cached = await self.cache.lookup(shard, others) if others else []
        held = {entry.address for entry in cached if entry and entry.state is State.IN_FLIGHT}
        if due := [address for address in gone if address not in held]:
            await self.metrics.cache.of("remove").measure(self.cache.remove(shard, due))
        return [entry.address for entry in cached if entry]

    async def _put(self, queue: Queue, shard: Shard, entries: Sequence[Entry], observed: ObservedEpoch) -> bool:
        """Puts the messages with their stored leases, and extends those that were extended in the store. Returns False
        if the cache refused a lease, or a FIFO message is kept out by a tombstone. Only a refill corrects these.

            append m … no response      repair: the store has no m, so it is removed      a late replica has m after all
        """
        held = [copy(entry) for entry in entries if entry.state is State.IN_FLIGHT]  # A cache may change its entries.
        if self.epochs.validate(observed) != observed.epoch:
            raise CacheUnavailable(
                "The cache was not repaired, because what was read from the store may be out of date."
            )
        window = self.windows.choose_size(queue, bool(entries[0].group))
        residency = await self.metrics.cache.of("put").measure(self.cache.put(shard, entries, observed.epoch, window))
        self.waiters.wake(queue.uid, len(entries), queue.shard)
        if shard.is_fifo and residency is not Residency.ABSENT and await self._is_any_kept_out(queue, entries):
            return False
        return not held or await self._copy_leases(queue, held)

    async def _copy_leases(self, queue: Queue, held: Sequence[Entry]) -> bool:
        """Gives the cache the stored leases and extensions that it has missed. Returns False if it can't take one of
        them."""
        shard, missed = shard_of(queue), []
        for entry, stored in zip(await self.cache.lookup(shard, [one.address for one in held]), held, strict=True):
            if entry is None or (entry.receive_number, entry.visible_ms) >= (stored.receive_number, stored.visible_ms):
                continue
            if entry.receive_number < stored.receive_number and not shard.is_fifo and entry.state is not State.DELAYED:
                missed.append((entry.receive_number, stored))
                continue
            ticket = Ticket(stored.address, stored.receive_number)
            if await self.cache.hide(shard, ticket, stored.visible_ms, may_shorten=False) is Outcome.STALE:
                return False
        if not await self.leases.adopt(queue, missed):
            raise CacheUnavailable("The cache was not repaired, because a message was received meanwhile.")
        return True

    async def _is_any_kept_out(self, queue: Queue, entries: Sequence[Entry]) -> bool:
        removed = await self.cache.filter_removed(shard_of(queue), [entry.address for entry in entries])
        return bool(await self.entries.filter_intact(queue, removed))
