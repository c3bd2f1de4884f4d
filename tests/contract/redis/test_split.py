"""One address under which two nodes reach two different servers."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cqs.cache.interface import Residency
from cqs.cache.redis.cache import RedisCache
from cqs.errors import CacheUnavailable
from tests.contract.redis.address import fill, node, point, reconnect, residency, server_of
from tests.needs import needs
from tests.redis_server import RedisProcess

pytestmark = needs("redis-server")


async def look(cache: RedisCache) -> None:
    """Runs the check that each node does in the background every LOOK_S."""
    server = server_of(cache)
    await server._check_process(server.link.call, server.process)


async def test_a_server_is_not_used_if_older_nodes_reach_another_one_at_its_address(
    processes: list[RedisProcess], address: Path
) -> None:
    async with node(address) as elder:
        point(address, processes[1])
        async with node(address, 1) as younger:
            await fill(younger)
            server_of(younger).required = server_of(elder).process

            with pytest.raises(CacheUnavailable, match="other nodes reach another server by this address"):
                await residency(younger)
            with pytest.raises(CacheUnavailable):
                await look(younger)
            report = await server_of(younger).report()
            assert "other nodes reach another server by this address" in report.problems[0]
            assert not server_of(younger).is_reached

            server_of(younger).required = ""
            await reconnect(younger)
            assert await residency(younger) is Residency.ABSENT


async def test_a_server_is_used_again_once_its_address_leads_to_the_server_of_the_older_nodes(
    processes: list[RedisProcess], address: Path
) -> None:
    async with node(address) as elder:
        await fill(elder)
        point(address, processes[1])
        async with node(address, 1) as younger:
            server_of(younger).required = server_of(elder).process
            with pytest.raises(CacheUnavailable):
                await look(younger)

            point(address, processes[0])
            async with asyncio.timeout(60):
                while not await server_of(younger).regained():
                    pass

            assert await residency(younger) is await residency(elder) is Residency.READY


async def test_a_node_connects_anew_once_when_younger_ones_reach_another_server(
    processes: list[RedisProcess], address: Path
) -> None:
    async with node(address) as elder:
        point(address, processes[1])
        async with node(address, 1) as younger:
            server_of(elder).doubted = server_of(younger).process
            with pytest.raises(CacheUnavailable):
                await look(elder)
            async with asyncio.timeout(60):
                while not await server_of(elder).regained():
                    pass
            await look(elder)

            assert server_of(elder).process == server_of(younger).process
