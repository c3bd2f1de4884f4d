"""Repeated receives through two nodes on Redis, and the memory that they need there."""

import pytest

from cqs.cache.redis import keys
from cqs.cache.redis.cache import RECEIVES_SHARE
from cqs.testing.clock import ManualClock
from tests.contract.cache.attempts import attempt
from tests.contract.cache.bench import of
from tests.contract.redis.world import SHARD, admin_of, bench_on, cache_on
from tests.protocol.repeat_suite import RepeatRules
from tests.support.cluster import Town
from tests.support.needs import needs
from tests.support.redis_server import server_at

pytestmark = needs("redis-server")


class TestTwoNodes(RepeatRules):
    @pytest.fixture
    async def nodes(self, processes):
        async with Town(*processes).running(2) as nodes:
            yield nodes


@pytest.mark.parametrize("policy", ["noeviction", "volatile-lru"])
async def test_the_oldest_receives_go_first_and_a_full_server_replays(own, policy):
    clock, memory_max, count = ManualClock(), 8 << 20, 2_000
    with admin_of(own) as admin:
        admin.config_set("maxmemory", memory_max)
        admin.config_set("maxmemory-policy", policy)
        async with cache_on(server_at(own, look_s=3_600), clock) as cache:
            bench = bench_on(cache, clock, SHARD)
            await bench.open(*map(bench.entry, range(1, count + 1)))
            for start in range(1, count, 40):
                await bench.take(40, invocations=tuple(attempt(1, start + index)[0] for index in range(40)))
                used = sum(admin.memory_usage(key, samples=0) or 0 for key in keys.RECEIVES)
                assert 0 < used <= RECEIVES_SHARE * memory_max
            for key in keys.RECEIVES:
                assert admin.pttl(key) > 0 if policy == "noeviction" else admin.zscore(keys.EXPIRIES, key)
            admin.config_set("maxmemory", 1)

            assert of(await bench.take(1, invocations=attempt(2, 1))) == []
            assert await bench.is_named(invocations=attempt(2, count))
            assert of(await bench.take(1, invocations=attempt(2, count))) == [count]
