"""Sends and deletes, like every change to a message: the store first, the cache second.

    store.append ═══► success from here on ──► listener ──► cache.put ──► wake waiters
     durable here

A crash between the two loses nothing: the next fill finds the message in the store. In the other order, a message could
be delivered that a crash then un-sends. Once the store has a change, a cache failure is not an error, or clients would
retry and duplicate their messages. Instead, the messages' addresses (ids) are recorded as dirty, and the cache is
repaired for them later. The same happens after an append whose outcome is unknown, whose messages would otherwise wait
in the store until their shard is refilled.

Receives that wait on this node are woken here; the cache notifies only the other nodes (`cqs.cache.wakeups`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from operator import attrgetter

from cqs.cache.interface import Entry
from cqs.coherence.entries import Entries
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.queues.activity import Activity
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.retries.interface import Appends, Retries
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import UNKNOWN, Epochs, ObservedEpoch
from cqs.coherence.state.idle import IdleQueues
from cqs.errors import CqsError, OutcomeUnknown, after_a_write
from cqs.events import Write
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.telemetry.audit.intent import Intent
from cqs.util.coalescer import Coalescer

STORED = (
    "The message was stored, but it is not certain that it can be received. Sending it again may cause a duplicate."
)


@dataclass(eq=False, kw_only=True)
class WritePath(Mechanism):
    """Writes sends and deletes to the store, and then to the cache. Unless stated otherwise, methods raise
    StoreUnavailable if nothing was changed, and OutcomeUnknown if that is not known."""

    intents: Intents
    activity: Activity
    registry_sync: RegistrySync
    entries: Entries
    epochs: Epochs
    dirty: DirtySet
    marks: DirtyMarks
    idle: IdleQueues
    updates: CacheUpdates
    retries: Retries

    def __post_init__(self) -> None:
        super().__post_init__()
        self._puts = Coalescer()
        self._put_fifo: Callable[[Queue, Sequence[Entry], ObservedEpoch], Awaitable[bool]] = self._put_together

    def allocate_addresses(self, queue: Queue, count: int) -> list[int]:
        """Returns addresses for new messages. Raises ServiceUnavailable if this node may not accept messages."""
        membership = self.cluster.membership
        membership.check()
        return self.shared.addresses.take(count, self.store.partition_count, queue.storage_id, len(membership.nodes))

    def append(self, queue: Queue, messages: Sequence[Message]) -> Awaitable[None]:
        """Adds messages to one standard queue; see `append_all`."""
        return self.append_all([(queue, messages)])

    async def append_all(self, parts: Appends) -> None:
        """Adds messages to standard queues in one commit; durable when it returns. Several parts need a local store.
        Raises ServiceUnavailable or QueueDoesNotExist if another node purged or deleted a queue meanwhile."""
        for queue, _ in parts:
            if shard_of(queue) not in self.idle.written:
                await self.activate(queue)
        epochs = [self.epochs.observe(shard_of(queue)) for queue, _ in parts]
        is_recorded = self.retries.is_recording and len(parts) == 1 and any([one.invocation for one in parts[0][1]])
        try:
            opened = await self.append_to_store(parts)
        except CqsError as error:
            if is_recorded:
                await self.retries.record_failed(*parts[0], error)
            raise
        await self.publish(parts, epochs, opened, is_recorded=is_recorded)

    async def append_to_store(self, parts: Appends) -> Sequence[Intent]:
        """Stores the messages, and returns their open intents for `publish`. If the outcome is unknown, the cache is
        repaired from the store later."""
        opened = self.intents.begin_append(parts)
        try:
            await (self.store.append(*parts[0]) if len(parts) == 1 else self.store.append_all(parts))
        except BaseException as error:
            self.intents.fail(opened, error)
            if isinstance(error, OutcomeUnknown | asyncio.CancelledError):
                for queue, messages in parts:
                    self._record_in_doubt(queue, [message.address for message in messages])
            raise
        return opened

    async def activate(self, queue: Queue) -> None:
        """Marks the queue as active, and gives it a shard if it is idle. A node with peers does so before each append,
        and a standalone node before the first in a while."""
        await self.activity.mark(queue)
        await self.idle.activate(queue)

    def _record_in_doubt(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.idle.mark_written(shard_of(queue))
        self.dirty.add(shard_of(queue), addresses)
        self.listener.doubtful(queue, addresses)

    async def publish(
        self, parts: Appends, epochs: Sequence[ObservedEpoch], opened: Sequence[Intent], *, is_recorded: bool = False
    ) -> None:
        """Makes appended messages receivable. Nobody would ever read them if another node has purged or deleted the
        queue, so it is read again if that may have happened. With `is_recorded`, there is one part, whose messages are
        recorded for their retries, and may be withdrawn for an earlier attempt."""
        kept = stored = parts
        try:
            if is_recorded:
                kept, stored = await self.retries.drop_second_copies(*parts[0])
        finally:
            for queue, messages in stored:
                self.listener.sent(queue, messages)
            self.intents.end(opened)
        for (queue, messages), epoch in zip(kept, epochs, strict=True):
            put = self._put_fifo if queue.settings.is_fifo else self.updates.put
            is_ready = await put(queue, self.entries.build_new(queue, messages, is_send=is_recorded), epoch)
            if is_recorded and (not is_ready or epoch.epoch == UNKNOWN):
                await self.retries.record_stored(queue, messages)
            if self._may_be_purged(queue, is_ready):
                with after_a_write(STORED):
                    await self.registry_sync.check_not_purged(queue)

    def _may_be_purged(self, queue: Queue, is_ready: bool) -> bool:
        """Returns whether a send must read its queue again, since this node's view does not rule a purge out
        (`cqs.coherence.queues.registry_sync`). A shard that is not ready is a sign of one too, since a purge drops the
        shard. An unreachable cache is no such sign, and causes no reads."""
        return self.registry_sync.may_be_retired(queue) or not (is_ready or shard_of(queue) in self.dirty)

    async def _put_together(self, queue: Queue, entries: Sequence[Entry], epoch: ObservedEpoch) -> bool:
        """Adds stored FIFO messages to the cache, and returns whether the shard was ready and confirmed them. A
        cluster's FIFO sends claim their ids one by one, but those that the store confirms together share a call to the
        cache."""

        def put(joined: Sequence[tuple[Entry, ObservedEpoch]]) -> Awaitable[bool]:
            oldest = min((observed for _, observed in joined), key=attrgetter("at_s"))
            return self.updates.put(queue, sorted((entry for entry, _ in joined), key=attrgetter("sequence")), oldest)

        key = queue.storage_id, queue.version, epoch.epoch
        is_ready, _ = await self._puts.call(key, [(entry, epoch) for entry in entries], put)
        return is_ready

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> Queue:
        """Deletes messages of one shard as `delete_all` does. Returns the queue as it is now, or raises its error."""
        (current,) = await self.delete_all([(queue, addresses)])
        if isinstance(current, CqsError):
            raise current
        return current

    async def delete_unreported(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Deletes messages that may yet be stored, and reports them as doubtful instead of deleted."""
        self.listener.doubtful(queue, addresses)
        self.intents.doubt(await self.intents.delete(Write.DELETE, [(queue, addresses)]))
        await self.updates.remove(queue, addresses)

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> list[Queue | CqsError]:
        """Deletes messages in one commit; when it returns, no node delivers them any more. Several parts need a
        local store. Idempotent. A crash between store and cache causes at most one redelivery.

        Returns each queue as it is now, or what failed for it alone after the commit, such as QueueDoesNotExist. If
        another node purged it, the messages of its new generation have not been touched, and the caller must repeat the
        call:

            node A                        node B, which has not learned of it      without reading the queue again
            ──────                        ───────────────────────────────────      ───────────────────────────────
            purges: generation 4
            sends m, delivers it
                                          deletes m in generation 3: nothing
                                          generation 4: deletes m there            acknowledged, and m is redelivered
        """
        begun_ms = self.clock.now_ms()
        opened = await self.intents.delete(Write.DELETE, parts)
        results: list[Queue | CqsError] = []
        try:
            for queue, addresses in parts:
                try:
                    results.append(await self._finish_delete(queue, addresses, begun_ms))
                except CqsError as error:
                    results.append(error)
        finally:
            if opened:
                self._close_deletes(opened, results)
        return results

    def _close_deletes(self, opened: Sequence[Intent], results: Sequence[Queue | CqsError]) -> None:
        """Ends the intents if all deletes were reported. One that met a purge, an error or a stop may not have been."""
        finished = [current.storage_id for current in results if isinstance(current, Queue)]
        if finished == [intent.queue.storage_id for intent in opened]:
            self.intents.end(opened)
        else:
            self.intents.doubt(opened)

    def _has_leased(self, queue: Queue, addresses: Sequence[int]) -> bool:
        """Returns whether this node has delivered all these messages from the store, and so knows their generation."""
        if not self.marks.own:
            return False
        leased = self.marks.fallback_leases.get_active(shard_of(queue), self.clock.now_ms())
        return all(address in leased for address in addresses)

    async def _finish_delete(self, queue: Queue, addresses: Sequence[int], begun_ms: int) -> Queue:
        current, is_known = queue, self._has_leased(queue, addresses)
        try:
            removed = await self.updates.remove(queue, addresses)
            if removed != len(addresses) and not is_known:
                with after_a_write(
                    "The delete was stored, but the queue could not be checked for a purge at the same time. "
                    "It is safe to delete again."
                ):
                    current = await self.registry_sync.reread(queue)
                await self.registry_sync.finish_purge(queue)
        finally:
            if current.storage_id == queue.storage_id:
                self.listener.deleted(queue, addresses, begun_ms if queue.settings.is_fifo else 0)
        if removed is None:
            await self.announce_deletes(queue)
        return current

    async def announce_deletes(self, queue: Queue) -> None:
        """Returns when no node delivers the deleted messages that the cache may still hold. Raises OutcomeUnknown."""
        with after_a_write(
            "The message was deleted, but the other nodes could not be told and may still deliver it. Delete it again."
        ):
            await self.marks.publish(shard_of(queue))


class StandaloneWritePath(WritePath):
    """Serves a node without peers. No other node purges its queues, and its FIFO sends arrive in batches already."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._put_fifo = self.updates.put

    def _may_be_purged(self, queue: Queue, is_ready: bool) -> bool:
        return False
