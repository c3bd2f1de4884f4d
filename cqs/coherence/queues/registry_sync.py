"""Reads queues as they are now, and frees what a purge or a deletion leaves behind.

One server makes all changes of its queues itself, so its registry is always current. A cluster's node must also follow
the other nodes (`cqs.coherence.queues.cluster_registry`).
"""

import contextlib
from collections.abc import Callable

from cqs.coherence.shared import Mechanism
from cqs.errors import CacheUnavailable, QueueDoesNotExist
from cqs.model.queue import Queue, QueueName, name_of_arn
from cqs.model.sharding.shard import Shard, shard_of


class RegistrySync(Mechanism):
    """Finds queues, and keeps the cache in step with the registry. Methods that read may raise StoreUnavailable."""

    on_queue_gone: Callable[[], None]
    on_dropped: Callable[[Shard], None]

    async def find(self, key: QueueName) -> Queue:
        """Returns the queue of that name, even if it was created a moment ago. Raises QueueDoesNotExist."""
        queue = self.registry.get(key) or await self._look_up(key)
        if queue is None:
            raise QueueDoesNotExist
        return queue

    async def load_by_arn(self, arn: str) -> None:
        """Loads the queue with this ARN into the registry, if it exists."""
        key = name_of_arn(arn)
        if key is not None and self.registry.get(key) is None:
            await self._look_up(key)

    async def _look_up(self, key: QueueName) -> Queue | None:
        return self.registry.get(key)

    async def read_current(self, key: QueueName) -> Queue | None:
        """Returns the queue of that name as it is now."""
        return self.registry.get(key)

    async def reread(self, queue: Queue) -> Queue:
        """Returns the same shard, as the queue is now. Raises QueueDoesNotExist if it is gone, also if its name is
        reused."""
        found = await self.read_current(queue.key)
        if found is None or found.uid != queue.uid:
            raise QueueDoesNotExist
        return found.with_shard(queue.shard)

    async def is_current(self, queue: Queue) -> bool:
        """Returns whether no node has purged or deleted this generation of the queue."""
        found = await self.read_current(queue.key)
        return found is not None and (found.uid, found.generation) == (queue.uid, queue.generation)

    async def load_missing(self, account: str) -> None:
        """Loads the account's queues that the store has and the registry lacks. Raises Unreadable, StoreUnavailable."""
        for key in await self.store.list_names():
            if key.account == account and self.registry.get(key) is None:
                await self._refresh(key)

    async def _refresh(self, key: QueueName) -> Queue | None:
        if (found := await self.store.find(key)) is not None:
            self.registry.put(found)
        return self.registry.get(key)

    async def forget(self, queue: Queue) -> None:
        """Removes a deleted queue from this node: ends its waiting receives and frees its memory."""
        self.registry.discard(queue)
        self.waiters.end_queue(queue.uid)
        self.on_queue_gone()
        await self.drop_cached(queue)

    async def drop_cached(self, queue: Queue) -> None:
        """Frees the cache of a generation that no queue refers to any more, if it can be reached. Never raises."""
        for shard in map(shard_of, queue.list_shards()):
            with contextlib.suppress(CacheUnavailable):
                await self.cache.drop(shard)
                self.on_dropped(shard)

    async def drop_unknown(self, shard: Shard) -> None:
        """Drops a shard that no queue in the registry has. Raises CacheUnavailable."""
        await self.cache.drop(shard)
