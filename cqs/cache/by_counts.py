"""`QueueCache.find_ready` by a survey. It names more shards than it must, and all for a waiting request."""

from __future__ import annotations

from collections.abc import Sequence

from cqs.cache.interface import Counts, QueueCache, Residency, Shard, TakeRequest


async def find_ready_by_counts(cache: QueueCache, shards: Sequence[Shard], request: TakeRequest) -> list[Shard]:
    if request.is_waiting:
        return list(shards)
    sights = dict(zip(shards, await cache.survey(shards), strict=True))
    ready = [
        s for s, one in sights.items() if not one or one.state.residency is not Residency.READY or one.counts.ready
    ]
    return ready or [shard for shard, one in sights.items() if one and one.counts != Counts()]
