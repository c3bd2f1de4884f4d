"""While fills wait for their turn, a shard that was empty is filled from a cheap scan, and then checked."""

import asyncio

import pytest

from cqs.cache.interface import Residency
from cqs.coherence.queues.cluster_activity import EMPTY_KEPT_MS
from cqs.model.sharding.shard import shard_of
from cqs.node.statistics import survey
from cqs.service.queues import purge
from cqs.store.scans import StoreScans
from cqs.util.failures import Work
from cqs.util.tasks import TURNS_AT_ONCE
from tests.support.cluster import Town
from tests.support.engine import no_pause, sleeping
from tests.support.waiting import yield_until


@pytest.fixture
async def town():
    """Has one node, whose cheap scan misses every message."""

    async def scan_nothing(*_):
        for page in ():
            yield page

    town = Town()
    town.scans = StoreScans(deep_scan=town.store.scan, recent_scan=scan_nothing)
    await town.node("a")
    await town.beat()
    return town


async def refill(bench, queue, *, is_crowded=True):
    """Loses the shard, and fills it while other work waits for its turn, or not."""
    filler, may_end = bench.engine.coherence.filler, asyncio.Event()
    await bench.cache.drop(shard_of(queue))
    filler.start(queue)
    for number in range(2 * TURNS_AT_ONCE * is_crowded):
        filler.background.start_in_turn(Work("other", "None."), str(number), may_end.wait)
    await yield_until(lambda: f"fill {queue.storage_id}" not in {task.get_name() for task in asyncio.all_tasks()})
    may_end.set()
    await filler.background.drain()


async def sweep_refills(bench):
    (loop,) = [loop for loop in bench.engine.coherence.build_loops() if loop.name == "refill sweep"]
    await sleeping(bench.engine, no_pause, loop.step())


async def test_the_sweep_puts_back_what_a_provisional_fill_has_missed_once_it_reaches_the_cache(town):
    a = town.nodes["a"]
    queue = await a.create("orders")
    await survey(a.engine, [queue])
    await a.send(queue, "missed")
    await refill(a, queue)
    assert await a.bodies(queue) == []

    town.cache.cut()
    await sweep_refills(a)
    town.cache.mend()
    await sweep_refills(a)

    assert await a.bodies(queue) == ["missed"]
    assert not a.engine.coherence.filler.provisional


@pytest.mark.parametrize("reason", ["is FIFO", "had messages", "was counted long ago", "no fill waits"])
async def test_other_fills_are_exact(town, reason):
    a = town.nodes["a"]
    queue = await a.create("orders.fifo" if reason == "is FIFO" else "orders")
    await survey(a.engine, [queue])
    await a.send(queue, "one")
    if reason == "had messages":
        await survey(a.engine, [queue])
    if reason == "was counted long ago":
        town.clock.advance_ms(EMPTY_KEPT_MS)
        await town.beat()

    await refill(a, queue, is_crowded=reason != "no fill waits")

    assert await a.bodies(queue) == ["one"]
    assert not a.engine.coherence.filler.provisional


async def test_a_provisional_fill_does_not_outlast_a_purge_through_another_node(town):
    a, b = town.nodes["a"], await town.node("b")
    queue = await a.create("orders")
    await town.beat()
    await survey(a.engine, [queue])
    await town.wait_for(purge(b.engine, queue), is_working=False)

    await refill(a, queue)
    await town.beat()

    assert (await town.cache.state(shard_of(queue))).residency is Residency.ABSENT
