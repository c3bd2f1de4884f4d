"""Move tasks whose source has several shards."""

import asyncio

import pytest

from cqs.cluster import leadership
from cqs.coherence.paths.transfer import HOLD_MS
from cqs.model.queue import Redrive
from cqs.service import revisibility
from cqs.service.moves import tasks as move_tasks
from cqs.store.interface import MoveStatus
from tests.support.cluster import Town
from tests.support.engine import make_bench, no_pause, sleeping
from tests.support.moves import step
from tests.support.shards import (
    HIGH_THROUGHPUT,
    create,
    drain,
    key_on,
    receive_all,
    resize,
    send_to_each,
)
from tests.unit.service.moves.dead_letters import carry_out, newest

ALL = ["m0", "m1", "m2", "m3"]


async def make_pair(bench, suffix="", **settings):
    """A queue of three shards, and its dead-letter queue with a message on each of four."""
    dead = await create(bench, 4, f"dead{suffix}", **settings)
    jobs = await create(bench, 3, f"jobs{suffix}", redrive=Redrive(dead.arn, 1), **settings)
    await send_to_each(bench, dead)
    return jobs, dead


async def list_bodies(bench, queue):
    return sorted(one.message.body for one in await receive_all(bench, queue))


@pytest.mark.parametrize(("suffix", "settings"), [("", {}), (".fifo", HIGH_THROUGHPUT)])
async def test_all_shards_are_moved_also_after_a_restart(suffix, settings):
    bench = await make_bench()
    jobs, dead = await make_pair(bench, suffix, **settings)
    await step(bench.engine, await move_tasks.start(bench.engine, dead.arn, jobs.arn, 0))

    bench = await bench.restart()
    await carry_out(bench)

    assert await list_bodies(bench, jobs) == ALL
    assert (newest(bench, dead).status, await bench.stored(dead)) == (MoveStatus.COMPLETED, [])


async def test_shards_that_drain_meanwhile_are_moved():
    bench = await make_bench()
    jobs, dead = await make_pair(bench)
    handle = await move_tasks.start(bench.engine, dead.arn, jobs.arn, 0)
    await resize(bench, dead, 1)
    await resize(bench, jobs, 1)

    while await step(bench.engine, handle) is not None:
        dead, jobs = await drain(bench, dead), await drain(bench, jobs)

    assert (dead.layout.readable, await list_bodies(bench, jobs)) == (1, ALL)


async def test_what_comes_back_to_one_shard_does_not_overtake_the_others():
    bench = await make_bench()
    jobs, dead = await make_pair(bench)
    handle = await move_tasks.start(bench.engine, dead.arn, jobs.arn, 0)

    while await step(bench.engine, handle) is not None:
        bench.clock.advance_ms(1)
        await bench.send(dead, "back", producer=key_on(0, 4))

    assert await list_bodies(bench, jobs) == ALL


@pytest.mark.parametrize("is_moved", [False, True])
async def test_the_next_leader_finishes_what_a_dead_one_had_taken_from_any_shard(is_moved):
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    jobs, dead = await make_pair(a)
    await town.beat()
    handle = await move_tasks.start(a.engine, dead.arn, jobs.arn, 0)
    town.store.fail("move", asyncio.CancelledError(), is_done=is_moved, after=3)
    with pytest.raises(asyncio.CancelledError):
        for _ in ALL:
            await sleeping(a.engine, no_pause, step(a.engine, handle))
    await town.kill("a")
    town.clock.advance_ms(leadership.LEASE_MS)
    await town.beat()

    await town.wait_for(carry_out(b), "b", is_working=False)

    b.clock.advance_ms(HOLD_MS)
    await revisibility.step(b.engine)
    assert sorted(message.body for message in await b.stored(jobs)) == ALL
    assert await receive_all(b, dead) == []
