"""Two installations in one Redis database."""

import redis

from tests.contract.redis.address import node, reconnect
from tests.contract.redis.timers import list_who_sees_it, set_timer
from tests.support.needs import needs

pytestmark = needs("redis-server")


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
