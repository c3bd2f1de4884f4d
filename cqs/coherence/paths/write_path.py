"""Every change to a message: the store first, the cache second.

    store.append ═══► success from here on ──► listener ──► cache.put ──► wake waiters
     durable here

A crash between the two loses nothing: the next fill finds the message in the store. In the other order, a message could
be delivered that a crash then un-sends. Once the store has a change, a cache failure is not an error, or clients would
retry and duplicate their messages. The addresses become dirty instead, and are repaired later. So do those of an append
whose outcome is unknown, which would otherwise wait in the store until their shard is refilled.

Receives that wait on this node are woken here; the cache notifies only the other nodes (`cqs.cache.wakeups`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from typing import cast

import msgspec

from cqs.cache.interface import Entry, Outcome, QueueCache, Residency, Ticket
from cqs.cache.long_poll import Waiters
from cqs.clock import Clock
from cqs.cluster.cluster import Cluster
from cqs.coherence.activity import Activity
from cqs.coherence.datacenters.cross_dc import CrossDatacenter
from cqs.coherence.deadlines import Deadlines
from cqs.coherence.deletion import delete_from_store
from cqs.coherence.entries import Entries, to_changed_lease
from cqs.coherence.expiry import SKEW_MS_MAX
from cqs.coherence.idle import IdleQueues
from cqs.coherence.loading.epochs import UNKNOWN, Epochs, ObservedEpoch
from cqs.coherence.loading.fill import Filler
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.coherence.recovery.dirty_set import DirtySet
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.registry_sync import RegistrySync
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable, after_a_write
from cqs.event_listener import EventListener
from cqs.ids import Addresses
from cqs.message import Message
from cqs.queue import Queue
from cqs.receipt import Receipt
from cqs.sharding.shard import shard_of
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.store.interface import Claim, LocalStore, Store, Wanted
from cqs.store.scans import StoreScans

_STORED = (
    "The message was stored, but it is not certain that it can be received. Sending it again may cause a duplicate."
)


class QueuePurged(Exception):
    """Another node purged the queue, so the call looked at an old generation. Repeat it on `queue`."""

    def __init__(self, queue: Queue) -> None:
        super().__init__(queue.name)
        self.queue = queue


@dataclass(eq=False, kw_only=True)
class WritePath:
    """Unless stated otherwise, methods raise StoreUnavailable if nothing was changed, and OutcomeUnknown if that is not
    known."""

    clock: Clock
    store: Store
    cache: QueueCache
    cluster: Cluster
    scans: StoreScans
    waiters: Waiters
    listener: EventListener
    addresses: Addresses
    activity: Activity
    registry_sync: RegistrySync
    entries: Entries
    epochs: Epochs
    dirty: DirtySet
    marks: DirtyMarks
    filler: Filler
    fallback: Fallback
    fallback_leases: FallbackLeases
    cross_dc: CrossDatacenter
    idle: IdleQueues
    deadlines: Deadlines

    def allocate_addresses(self, queue: Queue, count: int) -> list[int]:
        """Addresses for new messages: in the common row while the cache serves the queue (`cqs.ids`). Raises
        ServiceUnavailable if this node may not accept messages."""
        self.cluster.membership.check()
        shard = shard_of(queue)
        is_cached = shard in self.epochs and shard not in self.dirty
        return self.addresses.take(count, self.store.rows, is_common=is_cached)

    async def append(self, queue: Queue, messages: Sequence[Message]) -> None:
        """Adds messages to a standard queue; durable when it returns. Raises ServiceUnavailable or QueueDoesNotExist if
        another node purged or deleted the queue meanwhile."""
        shard = shard_of(queue)
        if shard not in self.idle.written:
            await self._activate(queue)
        epoch = self.epochs.observe(shard)
        try:
            await self.store.append(queue, messages)
        except (OutcomeUnknown, asyncio.CancelledError):
            self._record_in_doubt(queue, [message.address for message in messages])
            raise
        await self._publish(queue, messages, epoch)

    def is_active(self, queue: Queue) -> bool:
        """Whether an append that begins in this step needs no preparation."""
        return shard_of(queue) in self.idle.written

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        """As `append`, in one commit of a `LocalStore`, for active queues."""
        epochs = [self.epochs.observe(shard_of(queue)) for queue, _ in parts]
        try:
            await cast(LocalStore, self.store).append_all(parts)
        except (OutcomeUnknown, asyncio.CancelledError):
            for queue, messages in parts:
                self._record_in_doubt(queue, [message.address for message in messages])
            raise
        for queue, messages in parts:
            self.listener.sent(queue, messages)
        for (queue, messages), epoch in zip(parts, epochs, strict=True):
            await self.put_in_cache(queue, self.entries.build_new(queue, messages), epoch)

    async def append_deduplicated(
        self, queue: Queue, messages: Sequence[Message], requests: Sequence[Wanted], window_ms: int
    ) -> list[Claim]:
        """As `append`, for a FIFO queue: claims each message's deduplication id, which also assigns its sequence
        number, and adds those that are no duplicates. A message sent after this returns never overtakes them:

            node A                                     store           node B
            ──────                                     ─────           ──────
            append 7, put 7 … no response
            mark ════════════════════════════════════► marked          reads the marks at r
            waits FRESH_S: by then B has read them                     delivers until r + FRESH_S, and no longer;
            again, or delivers nothing                                 sees the mark: delivers nothing
            responds: 7 is sent
                                            the client sends 8 ──────► append 8, put 8 … not delivered before 7 is there

        Only the first sends of an outage wait. Messages that two senders send concurrently have no order.
        """
        self._check_fifo_cache(queue)
        await self.cross_dc.check_fifo_sender(queue)
        shard = shard_of(queue)
        if shard not in self.idle.written:
            await self._activate(queue)
        claims = await self.store.claim(queue, requests, window_ms)
        fresh = [
            msgspec.structs.replace(message, sequence=claim.sequence)
            for message, claim in zip(messages, claims, strict=True)
            if claim.is_new
        ]
        if fresh and queue.settings.delay_ms and window_ms:  # An import has no window, and brings its own times.
            fresh = self._date_by_sequence(fresh, queue.settings.delay_ms)
        if fresh:
            epoch = self.epochs.observe(shard)
            await self._append_claimed(queue, fresh)
            await self._publish(queue, fresh, epoch)
        duplicates = [claim.address for claim in claims if not claim.is_new]
        if duplicates:
            with after_a_write(_STORED) if fresh else nullcontext():
                await self.complete_originals(queue, duplicates)
            self.listener.deduplicated(queue, duplicates)
        with after_a_write(_STORED):
            if shard not in self.marks.own and self.dirty.has_any(shard, [claim.address for claim in claims]):
                await self.marks.publish(shard)
            await self.marks.wait_until_visible(shard)
        return claims

    async def _activate(self, queue: Queue) -> None:
        """Before an append: each one on a node with peers, the first in a while on a standalone node."""
        await self.activity.mark(queue)
        await self.idle.activate(queue)

    def _date_by_sequence(self, messages: Sequence[Message], delay_ms: int) -> list[Message]:
        """Delays must end in the order of the messages, whichever node's clock is behind. A sequence number holds a
        time that never goes back."""
        latest_ms = self.clock.now_ms() + (0 if self.cluster.is_standalone else SKEW_MS_MAX)
        claimed_ms = min(messages[-1].sequence >> SEQUENCE_MS_SHIFT, latest_ms)
        sent_ms = max(messages[-1].sent_ms, claimed_ms)
        return [msgspec.structs.replace(one, sent_ms=sent_ms, visible_ms=sent_ms + delay_ms) for one in messages]

    def _check_fifo_cache(self, queue: Queue) -> None:
        """A message missing in the cache stops the whole FIFO queue. So sends are refused if the cache is full, or if
        only this node can't reach it: the mark then ends within a few heartbeats, once another node has put what is
        missing. If no node reaches the cache, none delivers anything."""
        cluster, server = self.cluster, self.cluster.locate(shard_of(queue))
        if server in cluster.low_on_memory():
            raise ServiceUnavailable(
                f"The Redis server of {queue.name} is full. Send again once messages have been deleted."
            )
        if not cluster.is_standalone and cluster.membership.is_partitioned_from(server):
            raise ServiceUnavailable(
                f"This node can't reach the cache of {queue.name}. Send again, if possible through another node."
            )

    async def _append_claimed(self, queue: Queue, messages: Sequence[Message]) -> None:
        """Appends, or releases the claims, so that no retry is answered with a message that does not exist. A message
        that may exist in only one data centre keeps its claim: the retry stores it again (`complete_originals`). If
        this node was suspended before it claimed, the home may have moved, and granted the same claims to a retry."""
        addresses = [message.address for message in messages]
        try:
            await self.cross_dc.check_fifo_sender(queue)
            await self.store.append(queue, messages)
        except (StoreUnavailable, ServiceUnavailable):
            await self.store.release(queue, addresses)
            raise
        except asyncio.CancelledError:
            self._record_in_doubt(queue, addresses)
            raise
        except OutcomeUnknown:
            self._record_in_doubt(queue, addresses)
            stored = await self.entries.filter_intact(queue, addresses)
            if len(await self.scans.filter_confirmed(queue, stored)) < len(addresses):
                await self.store.release(queue, addresses)
                raise
            if not self.store.reads_confirm:
                raise

    async def complete_originals(self, queue: Queue, addresses: Sequence[int]) -> None:
        """A duplicate may be the retry of a send whose node died between append and put, so the original is put again.
        Where sends must reach every data centre it is stored again too, or the other one could deliver later messages
        without it. Idempotent; a concurrent delete wins. Raises as `append` if the original is in a purged generation,
        as is that of a send that was refused for this reason."""
        if self.cluster.is_standalone:
            return
        await self._check_not_purged(queue)
        epoch = self.epochs.observe(shard_of(queue))
        messages = await self.store.read(queue, addresses)
        if missing := sorted(set(addresses) - {message.address for message in messages}):
            messages += await self.scans.read_underreplicated(queue, missing)
        if messages and not self.store.reads_confirm:
            await self.activity.mark(queue)
            await self.store.append(queue, messages)
        stored = [message.address for message in messages]
        cached = await self._look_up(queue, stored) if stored else []
        uncached = [address for address, entry in zip(stored, cached, strict=True) if entry is None]
        entries = await self.entries.load(queue, uncached)
        if await self.put_in_cache(queue, entries, epoch, is_repeat=True) and await self._is_kept_out(queue, uncached):
            await self.marks.record_unconfirmed(shard_of(queue), uncached)

    async def _is_kept_out(self, queue: Queue, addresses: Sequence[int]) -> bool:
        """Whether a tombstone may keep one of them out of a FIFO shard; see `Repair._put`."""
        if not (queue.settings.is_fifo and addresses):
            return False
        try:
            return bool(await self.cache.filter_removed(shard_of(queue), addresses))
        except CacheUnavailable:
            return True

    def _record_in_doubt(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.idle.mark_written(shard_of(queue))
        self.dirty.add(shard_of(queue), addresses)
        self.listener.doubtful(queue, addresses)

    async def _publish(self, queue: Queue, messages: Sequence[Message], epoch: ObservedEpoch) -> None:
        """Makes appended messages receivable. Nobody would ever read them if another node has purged or deleted the
        queue, so it is read again when there is a sign of that (`cqs.coherence.registry_sync`)."""
        self.listener.sent(queue, messages)
        is_ready = await self.put_in_cache(queue, self.entries.build_new(queue, messages), epoch)
        if not self.cluster.is_standalone and (not is_ready or self.registry_sync.is_stale(queue.key)):
            with after_a_write(_STORED):
                await self._check_not_purged(queue)

    async def _check_not_purged(self, queue: Queue) -> None:
        if (await self.registry_sync.reread(queue)).storage_id != queue.storage_id:
            raise ServiceUnavailable(f"{queue.name} was purged while this was sent. Send it again.")

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> Queue:
        """Deletes messages; when it returns, no node delivers them any more. Idempotent. A crash between store and
        cache causes at most one redelivery.

        Returns the queue as it is now, or raises QueueDoesNotExist. If another node purged it, the messages of its new
        generation have not been touched, and the caller must repeat the call:

            node A                        node B, which has not learned of it      without reading the queue again
            ──────                        ───────────────────────────────────      ───────────────────────────────
            purges: generation 4
            sends m, delivers it
                                          deletes m in generation 3: nothing
                                          generation 4: deletes m there            acknowledged, and m is redelivered
        """
        begun_ms = self.clock.now_ms() if queue.settings.is_fifo else 0
        await delete_from_store(self.store, self.listener, queue, addresses)
        current = queue
        try:
            removed = await self.remove_from_cache(queue, addresses)
            if removed != len(addresses):
                with after_a_write(
                    "The delete was stored, but the queue could not be checked for a purge at the same time. "
                    "It is safe to delete again."
                ):
                    current = await self.registry_sync.reread(queue)
                await self.registry_sync.finish_purge(queue)
        finally:
            if current.storage_id == queue.storage_id:
                self.listener.deleted(queue, addresses, begun_ms)
        if removed is None:
            try:
                await self.marks.publish(shard_of(queue))
            except StoreUnavailable as error:
                raise OutcomeUnknown(
                    "The message was deleted, but the other nodes could not be told and may still deliver "
                    f"it. Delete it again. {error}"
                ) from error
        return current

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> None:
        """As `delete`, in one commit of a `LocalStore`, for standard queues."""
        try:
            await cast(LocalStore, self.store).delete_all(parts)
        except (OutcomeUnknown, asyncio.CancelledError):
            for queue, addresses in parts:
                self.listener.doubtful(queue, addresses)
            raise
        for queue, addresses in parts:
            await self.remove_from_cache(queue, addresses)
            self.listener.deleted(queue, addresses)

    async def fence(self, queue: Queue, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        """Checks these leases, and makes the valid ones last for `hold_ms` at least. Where the cache does not know a
        message, which it may have lost, or refuses a lease while it is suspect, the store's leases decide."""
        await self._prepare_lease()
        try:
            outcomes = await self.cache.fence(shard_of(queue), tickets, hold_ms)
        except CacheUnavailable:
            outcomes = [Outcome.GONE] * len(tickets)
        if Outcome.STALE in outcomes and self.marks.is_suspect(shard_of(queue)):
            await self.marks.read()  # If the mark has gone, the cache may be giving the message to another receiver.
            if not self.marks.is_suspect(shard_of(queue)):
                return await self.fence(queue, tickets, hold_ms)
        doubted = (Outcome.GONE, Outcome.STALE) if self.marks.is_suspect(shard_of(queue)) else (Outcome.GONE,)
        unknown = [ticket for ticket, outcome in zip(tickets, outcomes, strict=True) if outcome in doubted]
        stored = iter(await self.fallback.check_leases(queue, unknown) if unknown else ())
        return [next(stored) if outcome in doubted else outcome for outcome in outcomes]

    async def hide(self, queue: Queue, ticket: Ticket, until_ms: int) -> Outcome:
        """Changes the end of a lease; `store_leases` makes that durable. Where the cache does not know the message, the
        store's leases decide. If they do not know it either, the queue is read again, as in `delete`: raises
        QueuePurged, QueueDoesNotExist."""
        await self._prepare_lease()
        shard = shard_of(queue)
        try:
            outcome = await self.cache.hide(shard, ticket, until_ms)
        except CacheUnavailable:
            outcome = Outcome.GONE
        if outcome is Outcome.STALE and not queue.settings.is_fifo:
            (entry,) = await self._look_up(queue, [ticket.address])
            if entry is not None and entry.receive_number < ticket.receive_number:
                outcome = Outcome.GONE  # The cache has missed this lease, which was given from the store.
        if outcome is not Outcome.GONE:
            self.fallback_leases.discard(shard, [ticket.address])
            return outcome
        outcome = await self.fallback.hide(queue, ticket, until_ms)
        if outcome is Outcome.GONE:
            current = await self.registry_sync.reread(queue)
            if current.storage_id != queue.storage_id:
                raise QueuePurged(current)
        return outcome

    async def _prepare_lease(self) -> None:
        if self.deadlines.is_outdated():
            await self.deadlines.correct()
        self.deadlines.has_new_leases = True

    async def find_lease(self, queue: Queue, address: int) -> Ticket | None:
        """The message's newest lease, by the cache or, where that does not know the message, by the store. None: it has
        none, or is gone."""
        (entry,) = await self._look_up(queue, [address])
        found = entry or (await self.store.leases(queue, [address]))[0]
        return Ticket(address, found.receive_number) if found and found.receive_number else None

    async def store_leases(self, queue: Queue, changes: Sequence[tuple[Receipt, int]]) -> None:
        """Stores the new ends (ms) of leases that `hide` changed in the cache. A message that has been received again
        since is skipped: its new receiver stores the lease. The cache may be lost before the store has the change:

            this node                      cache                       a filler
            ─────────                      ─────                       ────────
            hides m until 60 s ──────────► lost                        reads the store: m until 30 s
            stores m until 60 s            m until 30 s ◄───────────── fills
            asks again: the cache is behind, so the lease is changed as if there were no cache

        A cache that had the change and was not lost is behind only because somebody has changed the lease again.
        """
        epoch = self.epochs.observe(shard_of(queue)).epoch
        last = {receipt.address: (receipt.receive_number, until_ms) for receipt, until_ms in changes}
        cached = await self._look_up(queue, list(last))
        leases = [
            to_changed_lease(entry, until_ms)
            for entry, (number, until_ms) in zip(cached, last.values(), strict=True)
            if entry is not None and entry.receive_number == number
        ]
        held = {one.address for one in cached if one and (one.receive_number, one.visible_ms) == last[one.address]}
        if leases:
            await self.store.lease(queue, leases)
            cached = await self._look_up(queue, list(last))
        for entry, (address, (number, until_ms)) in zip(cached, last.items(), strict=True):
            is_behind = entry is None or (entry.receive_number, entry.visible_ms) < (number, until_ms)
            is_lost = is_behind and until_ms > self.clock.now_ms()
            if is_lost and entry is not None and address in held:
                is_lost = not await self._has_epoch(queue, epoch)
            if is_lost and await self.fallback.hide(queue, Ticket(address, number), until_ms) is Outcome.STALE:
                raise OutcomeUnknown(
                    "The cache was lost while the visibility timeout was changed, so the change may not have "
                    "taken effect. Try again."
                )

    async def _has_epoch(self, queue: Queue, epoch: int) -> bool:
        try:
            return epoch == (await self.cache.state(shard_of(queue))).epoch != UNKNOWN
        except CacheUnavailable:
            return False

    async def _look_up(self, queue: Queue, addresses: Sequence[int]) -> Sequence[Entry | None]:
        """An unreachable cache knows none of them."""
        try:
            return await self.cache.lookup(shard_of(queue), addresses)
        except CacheUnavailable:
            return [None] * len(addresses)

    async def put_in_cache(
        self, queue: Queue, entries: Sequence[Entry], epoch: ObservedEpoch, *, is_repeat: bool = False
    ) -> bool:
        """Adds stored messages to their shard, or starts its fill. `epoch` was observed before the store was written or
        read. Never raises. False: the shard was not ready or did not confirm, so another node may have purged or
        deleted the queue."""
        if not entries:
            return True
        try:
            residency = await self.epochs.put_fenced(queue, entries, epoch, is_repeat)
        except (CacheUnavailable, StoreUnavailable, OutcomeUnknown):
            self.idle.mark_written(shard_of(queue))
            await self.marks.record_unconfirmed(shard_of(queue), [entry.address for entry in entries])
            return False
        finally:
            if queue.layout is not None:
                self.waiters.ready_shards.add(queue)
            self.waiters.wake(queue.uid, len(entries), queue.shard)
        if residency is Residency.ABSENT:
            self.idle.mark_written(shard_of(queue))
            self.filler.start(queue)
        return residency is Residency.READY

    async def remove_from_cache(self, queue: Queue, addresses: Sequence[int]) -> int | None:
        """Removes messages that the store no longer has from their shard. Never raises. Returns how many the shard had;
        None: it did not confirm."""
        if not addresses:
            return 0
        shard = shard_of(queue)
        removed: int | None = None
        try:
            removed = await self.cache.remove(shard, addresses)
        except CacheUnavailable:
            await self.marks.record_unconfirmed(shard, addresses)
        finally:
            if queue.settings.is_fifo or (queue.pool is not None and queue.pool.may_block):
                self.waiters.wake(queue.uid, len(addresses), queue.shard)
        self.fallback_leases.discard(shard, addresses)
        return removed
