"""The revisibility worker while a cache is unreachable or a queue unknown, and beside other nodes. Tests of the caches
cover what it reveals."""

import asyncio
from itertools import pairwise
from unittest import mock

import pytest
from structlog.testing import capture_logs

from cqs.cache.interface import VESTING_LEASE_MS
from cqs.errors import CacheUnavailable
from cqs.model.sharding.shard import shard_of
from cqs.service.revisibility import (
    PAUSE_MAX_MS,
    PAUSE_MIN_MS,
    STAND_IN_MS,
    TURN_MS,
    build_loop,
    build_slow_loops,
    step,
)
from tests.support.cluster import Town
from tests.support.engine import make_bench
from tests.support.waiting import yield_until

STEPS_AWAY = 100


async def test_an_outage_is_told_once_when_it_begins_and_once_when_it_is_over() -> None:
    bench = await make_bench()
    loop, paused = build_loop(bench.engine), []

    with capture_logs() as logs:
        for change in (bench.cache.cut, bench.cache.mend) * 2:
            change()
            paused += [(await loop.step()).duration_s * 1_000 for _ in range(STEPS_AWAY)]

    assert [line["event"] for line in logs] == ["revisibility_failed", "revisibility_resumed"] * 2
    assert logs[0]["reason"] == "cut off by the test"
    assert set(paused) == {PAUSE_MAX_MS}


async def test_a_queue_that_a_node_has_not_heard_of_yet_keeps_its_shard() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await a.send(queue, "one", "two")
    assert len(await a.receive(queue, 1, visibility_ms=1_000)) == 1
    before = await town.cache.state(shard_of(queue))
    town.clock.advance_ms(1_000)

    await step(b.engine)

    assert await town.cache.state(shard_of(queue)) == before
    town.clock.advance_ms(VESTING_LEASE_MS)
    await step(a.engine)
    assert (await a.counts(queue)).ready == 2


async def test_a_shard_that_fails_holds_up_no_other() -> None:
    bench = await make_bench()
    orders, jobs = await bench.create("orders"), await bench.create("jobs")
    for queue in (orders, jobs):
        await bench.send(queue, "one")
        assert await bench.receive(queue, visibility_ms=1_000)
    bench.clock.advance_ms(1_000)
    bench.cache.fail("reveal", CacheUnavailable("one server is away"))

    with pytest.raises(CacheUnavailable):
        await step(bench.engine)

    assert sorted([(await bench.counts(queue)).ready for queue in (orders, jobs)]) == [0, 1]


async def start_nodes(names):
    town = Town("x", "y")
    for name in names:
        await town.node(name)
    await town.pass_ms(2_000)
    return town


async def run_workers(town, names, duration_ms, early_ms=0, meanwhile=None):
    """Runs the workers of these nodes for this long, without heartbeats. Returns the times at which each server was
    polled. `early_ms`: by how much their timers fire early. `meanwhile` is awaited when they all sleep first."""
    clock, timers, polls = town.clock, {}, {name: [] for name in town.servers}
    end_ms = clock.now_ms() + duration_ms

    async def sleep(duration_s):
        timer = asyncio.get_running_loop().create_future()
        timers[timer] = clock.now_ms() + round(duration_s * 1_000) - early_ms
        await timer

    def watch(cache, times):
        async def vesting(limit):
            times.append(clock.now_ms())
            return await type(cache).vesting(cache, limit)

        async def vesting_wait_ms():
            times.append(clock.now_ms())
            return await type(cache).vesting_wait_ms(cache)

        cache.vesting, cache.vesting_wait_ms = vesting, vesting_wait_ms

    for name, cache in town.servers.items():
        watch(cache, polls[name])
    with mock.patch.object(clock, "sleep", sleep):
        workers = [build_loop(town.nodes[name].engine).start() for name in names]
        await yield_until(lambda: len(timers) == len(workers))
        for times in polls.values():
            times.clear()
        if meanwhile:
            await meanwhile
        while timers[first := min(timers, key=timers.get)] <= end_ms:
            clock.advance_ms(timers.pop(first) - clock.now_ms())
            first.set_result(None)
            await yield_until(lambda: len(timers) == len(workers))
        for worker in workers:
            worker.cancel()
        await asyncio.gather(*workers, return_exceptions=True)
    return polls


def find_longest_gap_ms(times):
    return max(later - earlier for earlier, later in pairwise(times))


@pytest.mark.parametrize("early_ms", [0, 1])
@pytest.mark.parametrize("names", ["a", "ab", "abcdefgh"])
async def test_a_server_is_polled_five_times_a_second_however_many_nodes_there_are(names, early_ms) -> None:
    town = await start_nodes(names)

    polls = await run_workers(town, names, 1_000, early_ms)

    assert [len(times) for times in polls.values()] == [5, 5]
    assert find_longest_gap_ms(polls["x"]) <= TURN_MS


@pytest.mark.parametrize("phase_ms", [0, 1, 130, 197, 210, 399, 450, 610, 798])
@pytest.mark.parametrize(
    ("names", "alive", "late_ms"),
    [("b", "b", PAUSE_MIN_MS), ("abcd", "abcd", PAUSE_MIN_MS), ("abcd", "bcd", STAND_IN_MS), ("ab", "b", STAND_IN_MS)],
)
async def test_the_shortest_timeout_ends_on_time_even_if_its_node_dies_unnoticed(names, alive, late_ms, phase_ms):
    town = await start_nodes(names)
    first = town.nodes[names[0]]
    queue = await town.create_on("x", first)
    await first.send(queue, "one")
    town.clock.advance_ms(phase_ms)

    await run_workers(town, alive, 1_000 + late_ms, meanwhile=first.receive(queue, visibility_ms=1_000))

    assert sum(len(node.listener.of("revealed")) for node in town.nodes.values()) == 1
    assert await town.nodes["b"].bodies(queue) == ["one"]


@pytest.mark.parametrize(("heartbeats", "turns"), [(0, 4), (2, 1)], ids=["unknown", "known"])
async def test_a_server_that_one_node_reaches_is_polled_by_that_node(heartbeats, turns) -> None:
    town = await start_nodes("abcd")
    town.cut("x", "a", "b", "c")
    await town.pass_ms(heartbeats * 1_000)

    polls = await run_workers(town, "abcd", 2_000)

    assert find_longest_gap_ms(polls["x"]) == turns * TURN_MS
    assert find_longest_gap_ms(polls["y"]) == TURN_MS


async def test_a_slow_server_has_its_own_worker_and_the_usual_one_does_not_wait_for_it() -> None:
    town = Town("prompt", "slow")
    node = await town.node("a")
    queues = [await town.create_on(name, node) for name in town.servers]
    for queue in queues:
        await node.send(queue, "tea")
        await node.receive(queue, visibility_ms=1_000)
    town.clock.advance_ms(1_000)
    node.router.servers["slow"].is_slow = True

    async def count_ready():
        return [(await node.counts(queue)).ready for queue in queues]

    with mock.patch.object(town.servers["slow"], "vesting_wait_ms", side_effect=AssertionError):
        await build_loop(node.engine).step()
    assert await count_ready() == [1, 0]
    await build_slow_loops(node.engine)[0].step()
    assert await count_ready() == [1, 1]
