"""The sweep while a cache server is unreachable."""

from __future__ import annotations

from cqs.cache.interface import ShardState
from cqs.coherence.registry import Registry
from cqs.errors import CacheUnavailable
from cqs.sharding.shard import Shard, shard_of
from tests.engine import no_pause, sleeping
from tests.unit.test_cluster_sweep import one_that_was_never_put


async def test_queues_of_a_cache_server_that_is_away_keep_no_others_from_being_swept() -> None:
    town, a, queue = await one_that_was_never_put()
    away = await a.create("a-away")
    state = town.cache.state

    async def state_of(shard: Shard) -> ShardState:
        if shard == shard_of(away):
            raise CacheUnavailable("by the test")
        return await state(shard)

    town.cache.state = state_of  # type: ignore[method-assign]
    registry = Registry()
    for one in (away, queue):
        registry.put(one)
    object.__setattr__(a.engine, "registry", registry)
    sweep = a.engine.coherence.sweep
    sweep.is_urgent = True

    await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())

    assert sweep.found == 1
