"""`scan_oldest` for the stores that keep each shard's messages in one index."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from cqs.queue import Queue
from cqs.store.interface import Store


async def scan_heads(store: Store, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
    """Reads the head of each shard that has messages."""
    listed = await store.list_nonempty()
    nonempty = None if listed is None else set(listed)
    for queue, start in starts:
        shards = [shard for shard in queue.list_shards() if nonempty is None or shard.storage_id in nonempty]
        if heads := [one.address for shard in shards for one in await store.head(shard, 0, 1, start)]:
            yield queue.uid, min(heads)
