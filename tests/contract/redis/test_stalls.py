"""What the Redis cache does when its server stalls, and loses no data."""

import asyncio
import random
from collections.abc import AsyncIterator
from unittest import mock

import pytest

from cqs.cache.redis.breaker import FAILURES_MAX, Breaker
from cqs.cache.redis.connection import CHECKS_PER_TIMEOUT
from cqs.cache.redis.server import GRACE_TIMEOUTS, RedisServer
from cqs.errors import CacheUnavailable
from cqs.testing.clock import ManualClock
from tests.contract.cache.bench import CacheBench, of
from tests.contract.redis.world import FIFO, SHARD, bench_on, cache_on
from tests.drills.failover_faults import paused
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess, server_at

pytestmark = needs("redis-server")


@pytest.fixture
def server(own: RedisProcess) -> RedisServer:
    return server_at(own, timeout_s=3_600, look_s=3_600)


@pytest.fixture(params=[SHARD, FIFO], ids=["standard", "fifo"])
async def bench(server: RedisServer, clock: ManualClock, request: pytest.FixtureRequest) -> AsyncIterator[CacheBench]:
    """Messages 1 and 2 are ready."""
    async with cache_on(server, clock=clock) as cache:
        bench = bench_on(cache, clock, request.param)
        await bench.open()
        await bench.put(1, 2)
        yield bench


async def pass_timeouts(server: RedisServer, count: float) -> None:
    """Lets the calls be written, and then runs the checks of this many timeouts."""
    for _ in range(20):
        await asyncio.sleep(0)
    for _ in range(round(count * CHECKS_PER_TIMEOUT)):
        server.link._watch()


async def wait_for_retries(bench: CacheBench) -> None:
    while tasks := [task for task in bench.cache._retries._tasks if not task.done()]:
        await asyncio.gather(*tasks)


async def test_a_short_stall_is_reported_and_fails_no_call(bench, server, own):
    with paused(own):
        take = asyncio.ensure_future(bench.take(1))
        await pass_timeouts(server, 1.3)
        assert not server.is_reached
        assert "no answer" in server.trouble
        assert (await server.report()).problems == (server.trouble,)
        put = asyncio.ensure_future(bench.put(3))

    await put
    assert of(await take) == [1]
    assert server.is_reached
    assert server.link.losses == 0


async def test_a_take_that_runs_after_it_was_given_up_is_undone(bench, server, own):
    with paused(own):
        take = asyncio.ensure_future(bench.take(1))
        await pass_timeouts(server, 1 + GRACE_TIMEOUTS)
        with pytest.raises(CacheUnavailable, match="no answer"):
            await take

    await wait_for_retries(bench)
    taken = await bench.take()
    assert of(taken) == [1, 2]
    assert [one.receive_count for one in taken.received] == [1, 1]


async def test_a_take_with_an_attempt_id_is_left_to_its_repeat(bench, server, own):
    held = await bench.take(1, request_id="attempt", replay_ms=60_000)
    with paused(own):
        take = asyncio.ensure_future(bench.take(1, request_id="attempt", replay_ms=60_000))
        await pass_timeouts(server, 1 + GRACE_TIMEOUTS)
        with pytest.raises(CacheUnavailable):
            await take

    assert await server.link.connected(60)
    await wait_for_retries(bench)
    assert (of(held), await bench.numbers()) == ([1], (1, 1, 0))


async def test_a_release_without_a_connection_is_made_on_the_next(bench, server):
    received = await bench.take_one()
    server.link.give_up("cut by the test")
    with pytest.raises(CacheUnavailable):
        await bench.cache.give_back(bench.shard, [received.ticket])

    await wait_for_retries(bench)
    assert await bench.numbers() == (2, 0, 0)


async def test_retries_end_when_the_connection_is_closed(bench, server, own):
    received = await bench.take_one()
    with paused(own):
        server.link.give_up("cut by the test")
        with pytest.raises(CacheUnavailable):
            await bench.cache.give_back(bench.shard, [received.ticket])
        await server.close()

    await asyncio.wait_for(wait_for_retries(bench), 60)


async def test_a_new_connection_closes_the_breaker(own):
    breaker = Breaker(random.Random(1))
    async with cache_on(server := server_at(own, gate=breaker)):
        server.link.give_up("cut by the test")
        for _ in range(FAILURES_MAX):
            breaker.failed(float("inf"))

        assert await server.link.connected(60)
        assert server.is_reached


async def test_a_node_that_waits_for_its_server_does_not_count_as_suspended(own):
    server, ticks = server_at(own, timeout_s=3_600, look_s=0.01), asyncio.Semaphore(0)
    async with cache_on(server), asyncio.timeout(60):
        with paused(own), mock.patch.object(server._life, "tick", ticks.release):
            for _ in range(5):
                await ticks.acquire()
