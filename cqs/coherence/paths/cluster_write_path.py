"""Adds to sends and deletes (`cqs.coherence.paths.write_path`) what a node needs that shares its store with others.

A send marks its queue as active, and records its messages in the cache for their retries (`cqs.coherence.retries`):

    mark ─► store.append ─► drop_second_copies ─► cache.put, which records the others
                 └─ fails ─► record_failed             └─ may not have ─► record_stored

Nobody would ever read the messages if another node has purged or deleted the queue, so it is read again if that may
have happened. A delete does the same if the cache did not know its messages:

    node A                        node B, which has not learned of it      without reading the queue again
    ──────                        ───────────────────────────────────      ───────────────────────────────
    purges: generation 4
    sends m, delivers it
                                  deletes m in generation 3: nothing
                                  generation 4: deletes m there            acknowledged, and m is redelivered
"""

from collections.abc import Awaitable, Coroutine, Sequence
from operator import attrgetter

from cqs.cache.interface import Entry
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.retries.cluster import ClusterRetries
from cqs.coherence.retries.interface import Appends
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.epochs import UNKNOWN, ObservedEpoch
from cqs.errors import after_a_write
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.telemetry.audit.intent import Intent
from cqs.util.coalescer import Coalescer

STORED = (
    "The message was stored, but it is not certain that it can be received. Sending it again may cause a duplicate."
)


class ClusterWritePath(WritePath):
    """Writes the sends and deletes of a cluster's node."""

    registry_sync: ClusterRegistrySync
    marks: DirtyMarks

    def __post_init__(self) -> None:
        super().__post_init__()
        self._puts = Coalescer()
        self._recorder = self.retries if isinstance(self.retries, ClusterRetries) else None

    def allocate_addresses(self, queue: Queue, count: int, now_ms: int = 0) -> list[int]:
        membership = self.cluster.membership
        membership.check()
        senders = len(membership.nodes)
        return self.shared.addresses.take(count, self.store.partition_count, queue.storage_id, senders, now_ms)

    def activate(self, queue: Queue) -> Coroutine[None, None, None]:
        """Marks the queue. No queue of a cluster is idle or counts as written, so this precedes every append."""
        return self.activity.mark(queue)

    async def publish(self, parts: Appends, epochs: Sequence[ObservedEpoch], opened: Sequence[Intent]) -> None:
        """A retry may be withdrawn for an earlier attempt. There is one part, since several need a local store."""
        ((queue, messages),), (epoch,) = parts, epochs
        attempts = () if queue.settings.is_fifo else [one.invocation.attempt for one in messages if one.invocation]
        recorder, stored = self._recorder if attempts else None, messages
        try:
            if recorder and max(attempts) > 1:
                messages, stored = await recorder.drop_second_copies(queue, messages)
        finally:
            if stored:
                self.listener.sent(queue, stored)
            if opened:
                self.intents.end(opened)
        put = self._put_together if queue.settings.is_fifo else self.updates.put
        is_ready = await put(queue, self.updates.build_entries(queue, messages, is_send=bool(recorder)), epoch)
        if recorder and (not is_ready or epoch.epoch == UNKNOWN):
            await recorder.record_stored(queue, messages)
        # A purge drops the shard, so one that is not ready is a sign of it. An unreachable cache is no such sign.
        if self.registry_sync.may_be_retired(queue) or not (is_ready or shard_of(queue) in self.dirty):
            with after_a_write(STORED):
                await self.registry_sync.check_not_purged(queue)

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

    async def _finish_delete(self, queue: Queue, addresses: Sequence[int], begun_ms: int) -> Queue:
        current, is_known = queue, self.marks.own and self._has_leased(queue, addresses)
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
            await self.marks.publish_deletes(shard_of(queue))
        return current

    def _has_leased(self, queue: Queue, addresses: Sequence[int]) -> bool:
        """Returns whether this node has delivered all these messages from the store, and so knows their generation."""
        leased = self.marks.fallback_leases.get_active(shard_of(queue), self.clock.now_ms())
        return all(address in leased for address in addresses)
