"""Finds out why a receive was empty, for a caller who stops when its queue is drained.

It looks at the queue anew, after the receive. So a message that has become deliverable in between keeps the caller
going, and receives that do not ask cost nothing.

Only what a later receive will get without anybody's help counts. So a paused queue or tenant, a delay, and a FIFO group
behind a message in flight hold nothing back.
"""

from cqs.cache.interface import Counts, Residency, State, TakeRequest
from cqs.errors import CacheUnavailable
from cqs.model.flow import Flow, HeldBack
from cqs.model.pool import Pool
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.service import counts
from cqs.service.engine import Engine


async def explain(engine: Engine, queue: Queue) -> HeldBack | None:
    """Returns what keeps ready messages from a receive, or None if there are none to wait for. Raises
    StoreUnavailable."""
    queue = engine.registry.get_newest(queue)
    if queue.is_paused(engine.clock.now_ms()):
        return None
    cached = await _count_cached(engine, queue)
    uncached = [shard for shard in queue.list_readable() if shard_of(shard) not in cached]
    for shard in uncached:
        if await _has_ready(engine, shard):
            return HeldBack.CACHE
    if not (holding := [shard for shard, one in cached.items() if one.ready]):
        return None
    flow, pool, in_flight = queue.flow or Flow(), queue.pool, sum(one.in_flight for one in cached.values())
    take = TakeRequest(count_max=1, visibility_ms=0, retention_ms=0, pool_version=queue.pool_version)
    try:
        if not await engine.cache.find_ready(holding, take):
            return HeldBack.CONCURRENCY if in_flight and pool and _has_concurrency(pool) else None
    except CacheUnavailable:
        return HeldBack.CACHE
    if uncached and queue.is_limited:
        return HeldBack.CACHE
    if flow.concurrency and in_flight >= flow.concurrency:
        return HeldBack.CONCURRENCY
    return HeldBack.RATE if flow.rate or (pool and _has_rate(pool)) else HeldBack.BUSY


async def _count_cached(engine: Engine, queue: Queue) -> dict[Shard, Counts]:
    """Returns the counts of those shards that the cache serves."""
    shards = list(map(shard_of, queue.list_readable()))
    try:
        summaries = await engine.coherence.idle.survey(shards)
    except CacheUnavailable:
        return {}
    return {
        shard: one.counts
        for shard, one in zip(shards, summaries, strict=True)
        if one is not None and one.state.residency is Residency.READY and not engine.coherence.is_outdated(shard)
    }


async def _has_ready(engine: Engine, shard: Queue) -> bool:
    """Returns whether the store has a ready message of the shard, or more others than one call may look at."""
    scanned, oldest_ms = 0, engine.clock.now_ms() - shard.settings.retention_ms
    async for page in engine.coherence.entries.scan(shard):
        scanned += len(page)
        if scanned > counts.STORED_MAX or any(one.state is State.READY and one.sent_ms > oldest_ms for one in page):
            return True
    return False


def _has_concurrency(pool: Pool) -> bool:
    return bool(pool.zone_concurrency or pool.tenant_concurrency) or any(x.concurrency for x in pool.tenants.values())


def _has_rate(pool: Pool) -> bool:
    return bool(pool.tenant_rate) or any(one.rate for one in pool.tenants.values())
