"""Finishes the original send when a duplicate arrives, since the original may have been stored but never cached. Only
a cluster needs this: if one server dies between append and put, its start refills the cache."""

from collections.abc import Sequence

from cqs.coherence.entries import Entries
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.queues.activity import Activity
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of


class Originals(Mechanism):
    """Makes sure that the original of a duplicate send can be received. Unless stated otherwise, methods raise
    StoreUnavailable if nothing was changed, and OutcomeUnknown if that is not known."""

    activity: Activity
    registry_sync: ClusterRegistrySync
    entries: Entries
    epochs: Epochs
    dirty: DirtySet
    updates: CacheUpdates

    async def complete(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Puts the originals at these addresses into the cache again, since a duplicate may be the retry of a send
        whose node died between append and put. Where sends must reach every data centre an original is stored again
        too, or another data centre could deliver later messages without it. Idempotent; a concurrent delete wins.
        Raises ServiceUnavailable or QueueDoesNotExist if the queue was purged or deleted meanwhile, which may be why
        the original send was refused."""
        await self.registry_sync.check_not_purged(queue)
        epoch = self.epochs.observe(shard_of(queue))
        messages = await self.store.read(queue, addresses)
        if missing := sorted(set(addresses) - {message.address for message in messages}):
            messages += await self.scans.read_underreplicated(queue, missing)
        if messages and not self.store.reads_confirm:
            await self.activity.mark(queue)
            await self.metrics.store.of("append").measure(self.store.append(queue, messages))
        stored = [message.address for message in messages]
        cached = await self.updates.look_up(queue, stored) if stored else []
        uncached = [address for address, entry in zip(stored, cached, strict=True) if entry is None]
        entries = await self.entries.load(queue, uncached)
        if await self.updates.put(queue, entries, epoch, is_repeat=True) and await self._is_kept_out(queue, uncached):
            await self.dirty.record_unconfirmed(shard_of(queue), uncached)

    async def _is_kept_out(self, queue: Queue, addresses: Sequence[int]) -> bool:
        """Returns whether a tombstone (the cache's record of a removal) may keep one of these messages out of a FIFO
        shard."""
        if not (queue.settings.is_fifo and addresses):
            return False
        try:
            return bool(await self.cache.filter_removed(shard_of(queue), addresses))
        except CacheUnavailable:
            return True
