"""Writes sends and deletes to the store first, and to the cache second, like every change to a message.

    store.append ═══► success from here on ──► listener ──► cache.put ──► wake waiters
     durable here

A crash between the two loses nothing: the next fill finds the message in the store. In the other order, a message could
be delivered that a crash then un-sends. Once the store has a change, a cache failure is not an error, or clients would
retry and duplicate their messages. Instead, the messages' addresses (ids) are recorded as dirty, and the cache is
repaired for them later. The same happens after an append whose outcome is unknown, whose messages would otherwise wait
in the store until their shard is refilled.

Receives that wait on this node are woken here; the cache notifies only the other nodes (`cqs.cache.wakeups`).
A cluster adds `cqs.coherence.paths.cluster_write_path`.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from time import perf_counter_ns

from cqs.coherence.evidence.intents import Intents
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.queues.activity import Activity
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.retries.interface import Appends, Retries
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import UNKNOWN, Epochs, ObservedEpoch
from cqs.coherence.state.idle import IdleQueues
from cqs.errors import CqsError, OutcomeUnknown
from cqs.events import Write
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.telemetry.audit.intent import Intent


class WritePath(Mechanism):
    """Writes sends and deletes to the store, and then to the cache. Unless stated otherwise, methods raise
    StoreUnavailable if nothing was changed, and OutcomeUnknown if that is not known."""

    intents: Intents
    activity: Activity
    registry_sync: RegistrySync
    epochs: Epochs
    dirty: DirtySet
    idle: IdleQueues
    updates: CacheUpdates
    retries: Retries

    def __post_init__(self) -> None:
        super().__post_init__()
        self._appends, self._deletes = self.metrics.store.of("append"), self.metrics.store.of("delete")

    def allocate_addresses(self, queue: Queue, count: int, now_ms: int = 0) -> list[int]:
        """Returns addresses for new messages; `now_ms` saves reading the clock. Raises ServiceUnavailable if this
        node may not accept messages."""
        if self.exclusion.may_refuse:
            self.cluster.membership.check_serving()
        return self.shared.addresses.take(count, self.store.partition_count, queue.storage_id, 1, now_ms)

    def append(self, queue: Queue, messages: Sequence[Message]) -> Awaitable[None]:
        """Adds messages to one standard queue; see `append_all`."""
        return self.append_all([(queue, messages)])

    async def append_all(self, parts: Appends) -> None:
        """Adds messages to standard queues in one commit; durable when it returns. Several parts need a local store.
        Raises ServiceUnavailable or QueueDoesNotExist if another node purged or deleted a queue meanwhile."""
        for queue, _ in parts:
            if queue.cache_shard not in self.idle.written:
                await self.activate(queue)
        known, now_s = self.epochs.by_shard, self.clock.monotonic_s()
        epochs = [ObservedEpoch(known.get(queue.cache_shard, UNKNOWN), now_s) for queue, _ in parts]
        try:
            opened = await self.append_to_store(parts)
        except CqsError as error:
            for queue, messages in parts:
                await self.retries.record_failed(queue, messages, error)
            raise
        await self.publish(parts, epochs, opened)

    async def append_to_store(self, parts: Appends) -> Sequence[Intent]:
        """Stores the messages, and returns their open intents for `publish`. If the outcome is unknown, the cache is
        repaired from the store later."""
        opened = () if self.intents.log is None else self.intents.begin_append(parts)
        started_ns = perf_counter_ns()
        try:
            await (self.store.append(*parts[0]) if len(parts) == 1 else self.store.append_all(parts))
        except BaseException as error:
            self._appends.count_failure(error)
            self.intents.fail(opened, error)
            if isinstance(error, OutcomeUnknown | asyncio.CancelledError):
                for queue, messages in parts:
                    self._record_in_doubt(queue, [message.address for message in messages])
            raise
        self._appends.duration.observe(perf_counter_ns() - started_ns)
        return opened

    async def activate(self, queue: Queue) -> None:
        """Makes the queue active, and gives it a shard if it is idle. Await this before the first append in a while."""
        await self.activity.mark(queue)
        await self.idle.activate(queue)

    def _record_in_doubt(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.idle.mark_written(queue.cache_shard)
        self.dirty.add(queue.cache_shard, addresses)
        self.listener.doubtful(queue, addresses)

    async def publish(self, parts: Appends, epochs: Sequence[ObservedEpoch], opened: Sequence[Intent]) -> None:
        """Reports appended messages, and makes them receivable."""
        for queue, messages in parts:
            self.listener.sent(queue, messages)
        if opened:
            self.intents.end(opened)
        for index, (queue, messages) in enumerate(parts):
            await self.updates.put(queue, self.updates.build_entries(queue, messages), epochs[index])

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> Queue:
        """Deletes messages of one shard as `delete_all` does. Returns the queue as it is now, or raises its error."""
        (current,) = await self.delete_all([(queue, addresses)])
        if isinstance(current, CqsError):
            raise current
        return current

    async def delete_unreported(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Deletes messages that may yet be stored, and reports them as doubtful instead of deleted."""
        self.listener.doubtful(queue, addresses)
        self.intents.doubt(await self.intents.delete(Write.DELETE, queue, addresses))
        await self.updates.remove(queue, addresses)

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> list[Queue | CqsError]:
        """Deletes messages in one commit; when it returns, no node delivers them any more. Several parts need a
        local store. Idempotent. A crash between store and cache causes at most one redelivery.

        Returns each queue as it is now, or what failed for it alone after the commit, such as QueueDoesNotExist. If
        it was purged meanwhile, the messages of its new generation have not been touched, and the caller must repeat
        the call."""
        begun_ms = self.clock.now_ms() if True in [queue.settings.is_fifo for queue, _ in parts] else 0
        opened = () if self.intents.log is None else self.intents.begin(Write.DELETE, parts)
        started_ns = perf_counter_ns()
        try:
            await (self.store.delete(*parts[0]) if len(parts) == 1 else self.store.delete_all(parts))
        except BaseException as error:
            self._deletes.count_failure(error)
            self.intents.fail_delete(opened, parts, error)
            raise
        self._deletes.duration.observe(perf_counter_ns() - started_ns)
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

    async def _finish_delete(self, queue: Queue, addresses: Sequence[int], begun_ms: int) -> Queue:
        """Removes deleted messages from the cache, and reports them unless their queue has been purged."""
        current = queue
        try:
            if await self.updates.remove(queue, addresses) != len(addresses):
                current = await self.registry_sync.reread(queue)
        finally:
            if current.storage_id == queue.storage_id:
                self.listener.deleted(queue, addresses, begun_ms if queue.settings.is_fifo else 0)
        return current
