"""The cache of one of several data centres."""

from __future__ import annotations

from cqs.cache.interface import TakeRequest
from cqs.coherence.home_cache import HomeCache
from cqs.sharding.shard import shard_of
from tests.cluster import Town


async def test_shards_whose_home_is_elsewhere_are_named_whatever_this_cache_has():
    town = Town()
    here, abroad = await town.node("a", "dc1"), await town.node("b", "dc2")
    queue = await here.create("jobs", {"cqs:shards": "2"})
    shards = list(map(shard_of, queue.list_readable()))
    request = TakeRequest(count_max=1, visibility_ms=1, retention_ms=1)
    for shard in queue.list_readable():
        await here.engine.coherence.filler.fill_for_peek(shard)

    assert await here.engine.cache.find_ready(shards, request) == {}
    assert list(await HomeCache(here.cache, abroad.engine.cluster.homes).find_ready(shards, request)) == shards
