"""Derives a queue's pool settings (`Queue.pool`) from its tags, and passes changed settings on to the cache. A pool is
a standard queue whose tenants take turns."""

import contextlib

from msgspec.structs import replace

from cqs.errors import CqsError, InvalidParameterValue
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.service.pools import rules as pool_rules


def derive(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Returns `after` with the pool that its tags now describe, under a new version if that changed. `before` is None
    for a new queue. Raises InvalidParameterValue."""
    old_tags, old = ({}, None) if before is None else (before.tags, before.pool)
    pool = after.pool
    if not engine.tuning.is_strict and any(old_tags.get(tag) != after.tags.get(tag) for tag in pool_rules.TAGS):
        pool = pool_rules.parse_tags(after.tags)
        if pool is not None and after.pool is not None:
            pool = replace(pool, version=after.pool.version, tenants=after.pool.tenants)
    if pool is None or pool == old:
        return replace(after, pool=pool)
    if old is None and after.settings.is_fifo:
        raise InvalidParameterValue.of("true", "TagValue", f"A FIFO queue can't be a pool ({pool_rules.POOL_TAG}).")
    return replace(after, pool=replace(pool, version=1 if before is None else before.version + 2))


async def apply(engine: Engine, before: Queue, after: Queue) -> None:
    """Gives the cache the settings that were just saved. Never raises: if this fails, the next receive does it. When a
    queue becomes a pool or ceases to be one, returns once all nodes know, since they read its messages' attributes
    accordingly."""
    if before.pool == after.pool:
        return
    coherence, is_switched = engine.coherence, (before.pool is None) != (after.pool is None)
    for shard in after.list_shards():
        with contextlib.suppress(CqsError):
            current = await coherence.filler.reconfigure(shard)
            if is_switched:
                await coherence.filler.fill_for_peek(current)
    engine.waiters.wake_all(after.uid)
    if is_switched and coherence.peers:
        await coherence.peers.wait_until_synced()
