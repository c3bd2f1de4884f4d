"""Checks and changes the leases of received messages: in the cache, and by the store where the cache can't tell.

A ticket identifies a lease. A cache is suspect while it may have missed a change.

A lease is extended in the cache first, and shortened in the store first. A receive that checks the cache against the
store would otherwise take a shortened lease for an extension that the cache has missed:

    this node                    cache              store            a receive          with the cache first
    ─────────                    ─────              ─────            ─────────          ────────────────────
    `hide`: fences lease 5 ────► m stays hidden     lease 5: 1 h     finds nothing      takes m, hides it for 1 h
    `store_leases`: ends it ──────────────────────► lease 5: ended
    ends it in the cache ──────► m is ready ───────────────────────► takes m
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from cqs.cache.interface import Outcome, State, Ticket
from cqs.coherence.entries import to_changed_lease
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.loading.deadlines import Deadlines
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.epochs import UNKNOWN, Epochs
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Lease
from cqs.telemetry.audit.faults import STORE_OUTAGE
from cqs.util.aio import run_concurrently

SUSPECT_HOLD_MS = 10_000
"""The least time for which a suspect cache hides a message while a change is stored: its lease may end sooner than the
store's."""
_AT_ONCE = 100


class QueuePurged(Exception):
    """Raised when another node purged the queue, so the call looked at an old generation. Repeat it on `queue`."""

    def __init__(self, queue: Queue) -> None:
        super().__init__(queue.name)
        self.queue = queue


class LeasePath(Mechanism):
    """Checks leases before deletes, and changes the visibility timeouts of received messages. Unless stated otherwise,
    methods raise StoreUnavailable if nothing was changed, and OutcomeUnknown if that is not known."""

    registry_sync: RegistrySync
    epochs: Epochs
    marks: DirtyMarks | None
    fallback: Fallback
    fallback_leases: FallbackLeases
    deadlines: Deadlines
    updates: CacheUpdates
    faults: FaultRecorder
    intents: Intents

    @contextmanager
    def changing(
        self, queue: Queue, asked: Sequence[Receipt], changes: Sequence[tuple[Receipt, int]]
    ) -> Iterator[None]:
        """Reports changed leases to the event listener after the block has stored them. The block may change those that
        are `asked` for, and adds each that it did to `changes`, with its new end in ms. If they can't be stored, or
        this process is killed, their messages may return at any time, and the journal says that."""
        now_ms = self.clock.now_ms()
        with self.intents.changing_leases(queue, asked):
            try:
                yield
            except StoreUnavailable, OutcomeUnknown, asyncio.CancelledError:
                for receipt, _ in changes:
                    self.listener.hidden(queue, receipt, now_ms)
                raise
            for receipt, until_ms in changes:
                self.listener.hidden(queue, receipt, until_ms)

    async def fence(self, queue: Queue, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        """Checks these leases, and makes the valid ones last for `hold_ms` at least. Where the cache does not know a
        message, which it may have lost, or refuses a lease while it is suspect, the store's leases decide."""
        await self._prepare_lease()
        try:
            outcomes = await self.cache.fence(shard_of(queue), tickets, hold_ms)
        except CacheUnavailable:
            outcomes = [Outcome.GONE] * len(tickets)
        if outcomes.count(Outcome.DONE) == len(outcomes):
            return outcomes
        doubted = [Outcome.GONE]
        if Outcome.STALE in outcomes and self.marks and self.marks.is_suspect(shard_of(queue)):
            await self.marks.read()  # If the mark has gone, the cache may be giving the message to another receiver.
            if not self.marks.is_suspect(shard_of(queue)):
                return await self.fence(queue, tickets, hold_ms)
            doubted.append(Outcome.STALE)
        unknown = [ticket for ticket, outcome in zip(tickets, outcomes, strict=True) if outcome in doubted]
        stored = iter(await self.fallback.check_leases(queue, unknown) if unknown else ())
        return [next(stored) if outcome in doubted else outcome for outcome in outcomes]

    async def hide(self, queue: Queue, ticket: Ticket, until_ms: int) -> Outcome:
        """Begins to change the end of a lease: checks it, and extends it if need be. `store_leases` makes the change
        durable, and shortens the lease. Where the cache does not know the message, the store's leases decide. If they
        do not know it either, the queue is read again, as in a delete: raises QueuePurged, QueueDoesNotExist."""
        await self._prepare_lease()
        shard, backoff = shard_of(queue), self.registry.build_backoff(queue)
        held_ms = self.clock.now_ms() + SUSPECT_HOLD_MS if self.marks and self.marks.is_suspect(shard) else 0
        try:
            outcome = await self.cache.hide(shard, ticket, max(until_ms, held_ms), may_shorten=False, backoff=backoff)
        except CacheUnavailable:
            outcome = Outcome.GONE
        if outcome is Outcome.STALE and not queue.settings.is_fifo:
            (entry,) = await self.updates.look_up(queue, [ticket.address])
            if entry is not None and entry.receive_number < ticket.receive_number:
                outcome = Outcome.GONE  # The cache has missed this lease, which was given from the store.
        if outcome is not Outcome.GONE:
            self.fallback_leases.discard(shard, [ticket.address])
            return outcome
        began_ms = self.clock.now_ms()
        try:
            outcome = await self.fallback.hide(queue, ticket, until_ms)
        except StoreUnavailable, OutcomeUnknown:  # The change may have taken effect, and no event says so.
            self.faults.note(STORE_OUTAGE, "", min(began_ms, until_ms), shard)
            raise
        if outcome is Outcome.GONE:
            current = await self.registry_sync.reread(queue)
            if current.storage_id != queue.storage_id:
                raise QueuePurged(current)
        return outcome

    async def _prepare_lease(self) -> None:
        if self.deadlines.guard.look():
            await self.deadlines.correct()
        self.deadlines.has_new_leases = True

    async def find_lease(self, queue: Queue, address: int) -> Ticket | None:
        """Returns the message's newest lease, by the cache or, where that does not know the message, by the store.
        Returns None if it has none, or is gone."""
        (entry,) = await self.updates.look_up(queue, [address])
        found = entry or (await self.store.leases(queue, [address]))[0]
        return Ticket(address, found.receive_number) if found and found.receive_number else None

    async def store_leases(self, queue: Queue, changes: Sequence[tuple[Receipt, int]]) -> None:
        """Stores the new ends (ms) of leases that `hide` has accepted, and then shortens those that last longer in the
        cache. The cache may be lost before the store has the change:

            this node                      cache                       a filler
            ─────────                      ─────                       ────────
            hides m until 60 s ──────────► lost                        reads the store: m until 30 s
            stores m until 60 s            m until 30 s ◄───────────── fills
            asks again: the cache is behind, so the lease is changed as if there were no cache

        A cache that had the change and was not lost is behind only because somebody has changed the lease again.
        """
        epoch = self.epochs.observe(shard_of(queue)).epoch
        last = {receipt.address: (receipt.receive_number, until_ms) for receipt, until_ms in changes}
        cached = await self.updates.look_up(queue, list(last))
        leases = [
            to_changed_lease(entry, until_ms)
            for entry, (number, until_ms) in zip(cached, last.values(), strict=True)
            if entry is not None and entry.receive_number == number
        ]
        held = {one.address for one in cached if one and (one.receive_number, one.visible_ms) == last[one.address]}
        ends_ms = {one.address: one.visible_ms for one in cached if one and one.state is not State.READY}
        longer = [one for one in leases if ends_ms.get(one.address, 0) > one.hidden_until_ms]
        unknown = {address for address, entry in zip(last, cached, strict=True) if entry is None}
        if leases:
            await self.store.lease(queue, leases)
            for address in await self._shorten_all(queue, longer):
                del last[address]
            cached = await self.updates.look_up(queue, list(last)) if last else []
        for entry, (address, (number, until_ms)) in zip(cached, last.items(), strict=True):
            if until_ms <= self.clock.now_ms():
                if address in unknown:
                    await self.fallback.hide(queue, Ticket(address, number), until_ms)
                self.waiters.wake(queue.uid, 1, queue.shard)
                continue
            is_behind = entry is None or (entry.receive_number, entry.visible_ms) < (number, until_ms)
            is_lost = is_behind or address in unknown
            if is_lost and entry is not None and address in held:
                is_lost = not await self._has_epoch(queue, epoch)
            if is_lost and await self.fallback.hide(queue, Ticket(address, number), until_ms) is Outcome.STALE:
                raise OutcomeUnknown(
                    "The cache was lost while the visibility timeout was changed, so the change may not have "
                    "taken effect. Try again."
                )

    async def _shorten_all(self, queue: Queue, stored: Sequence[Lease]) -> list[int]:
        """Gives the cache the earlier ends of leases that the store has. Returns the addresses of those it changed."""
        if not stored:
            return []
        try:
            outcomes = await run_concurrently([partial(self._shorten, queue, one) for one in stored], _AT_ONCE)
        except (CacheUnavailable, ServiceUnavailable) as error:
            raise OutcomeUnknown(
                "The visibility timeout was stored, but the cache did not confirm it, so the message may stay hidden "
                "for longer. Try again."
            ) from error
        return [one.address for one, outcome in zip(stored, outcomes, strict=True) if outcome is Outcome.DONE]

    async def _shorten(self, queue: Queue, stored: Lease) -> Outcome:
        ticket, backoff = Ticket(stored.address, stored.receive_number), self.registry.build_backoff(queue)
        outcome = await self.cache.hide(shard_of(queue), ticket, stored.hidden_until_ms, backoff=backoff)
        if stored.hidden_until_ms <= self.clock.now_ms():
            self.waiters.wake(queue.uid, 1, queue.shard)
        return outcome

    async def _has_epoch(self, queue: Queue, epoch: int) -> bool:
        try:
            return epoch == (await self.cache.state(shard_of(queue))).epoch != UNKNOWN
        except CacheUnavailable:
            return False
