"""Two installations in one Redis database."""

import redis

from cqs.cache.interface import Entry, TakeRequest
from cqs.clock import SystemClock
from tests.contract.redis.address import SHARD, fill, node, reconnect
from tests.support.needs import needs

pytestmark = needs("redis-server")


async def set_timer(cache):
    await fill(cache)
    await cache.put(SHARD, [Entry(address=1, sent_ms=SystemClock().now_ms())])
    await cache.take(SHARD, TakeRequest(count_max=1, visibility_ms=600_000, retention_ms=3_600_000))


async def list_who_sees_it(*caches):
    return [await cache.vesting_wait_ms() is not None for cache in caches]


async def test_the_first_installation_shares_its_timers_only_with_older_nodes(address):
    async with node(address, 0, b"a") as first, node(address, 1, b"b") as second, node(address, 2) as older:
        await set_timer(first)

        assert await list_who_sees_it(first, second, older) == [True, False, True]


async def test_the_nodes_of_the_second_stay_together_after_a_flush_and_on_a_full_server(processes, address):
    async with node(address, 0, b"a") as first, node(address, 1, b"b") as second:
        with redis.Redis(unix_socket_path=processes[0].path) as admin:
            admin.flushall()
            await reconnect(second)
            await set_timer(second)
            admin.config_set("maxmemory", 1)

        async with node(address, 2, b"b") as third:
            await reconnect(first)
            assert await list_who_sees_it(first, second, third) == [False, True, True]
