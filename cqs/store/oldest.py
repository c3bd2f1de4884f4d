"""Finds each queue's oldest message, for the stores that keep a shard's messages in one ordered index."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from cqs.queue import Queue
from cqs.store.interface import Store


async def scan_heads(store: Store, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
    """Yields the uid of each queue that has messages, with its lowest address (a message's time-ordered id) in any
    shard. `starts` pairs each queue with the address from which to look."""
    listed = await store.list_nonempty()
    nonempty = None if listed is None else set(listed)
    for queue, start in starts:
        shards = [shard for shard in queue.list_shards() if nonempty is None or shard.storage_id in nonempty]
        if heads := [one.address for shard in shards for one in await store.head(shard, 0, 1, start)]:
            yield queue.uid, min(heads)
