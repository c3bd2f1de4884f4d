"""Long polls of many quiet queues neither flood the store nor mark their shards, and still get their messages.
Receives leave a saturated store to fills."""

import asyncio
from types import SimpleNamespace
from unittest import mock

import pytest

from cqs.cluster.cluster import build_standalone
from cqs.coherence.recovery.searches import AT_ONCE, CROWD, PAUSE_S, POLLS_A_SECOND, SATURATED
from cqs.model.sharding.shard import shard_of
from cqs.service.receive import ReceiveRequest, receive
from cqs.store.scans import StoreScans
from cqs.util.failures import Work
from cqs.util.tasks import TURNS_AT_ONCE
from tests.support.cluster import two_nodes
from tests.support.engine import ended, make_bench
from tests.support.waiting import yield_a_while, yield_until

QUEUES = 5 * CROWD


@pytest.fixture
async def poll():
    """Starts long polls, which are cancelled at the end of the test. Their fills end as on a stopping server."""
    polls, backgrounds = [], set()

    def start(bench, queue):
        backgrounds.add(bench.engine.coherence.filler.background)
        request = ReceiveRequest(wait_ms=20_000)
        polls.append(asyncio.create_task(receive(bench.engine, queue, request, lambda: True)))
        return polls[-1]

    yield start
    for one in polls:
        one.cancel()
    await asyncio.gather(*polls, return_exceptions=True)
    for background in backgrounds:
        await background.drain()


def gate_scans(store):
    """Makes scans wait for the returned event. Also returns the name of each scan's queue."""
    scan, may_scan, names = store.scan, asyncio.Event(), []

    async def scanning(queue, *arguments, **options):
        names.append(queue.name)
        await may_scan.wait()
        async for page in scan(queue, *arguments, **options):
            yield page

    store.scan = scanning
    return may_scan, names


def let_fills_outrun_pauses(bench):
    """A full pause lasts until no fill waits. The manual clock would end it at once."""

    async def sleep(duration_s):
        if duration_s >= PAUSE_S:
            await yield_until(lambda: not bench.engine.coherence.filler.background.count_waiting())

    bench.clock.sleep = sleep


async def create_many(bench):
    return [await bench.activate(await bench.create(f"queue-{number}")) for number in range(QUEUES)]


async def test_only_a_few_quiet_queues_are_searched_at_once_and_each_gets_its_turn(poll):
    bench = await make_bench()
    queues = await create_many(bench)
    bench.cache.cut()
    for queue in queues:
        await bench.send(queue, queue.name)
    may_scan, scanned = gate_scans(bench.store)

    polls = [poll(bench, queue) for queue in queues]
    await yield_a_while()
    assert len(scanned) == CROWD + AT_ONCE
    may_scan.set()

    assert await ended(*polls) == [queue.name for queue in queues]


async def test_a_busy_queue_does_not_wait_behind_quiet_ones(poll):
    bench = await make_bench()
    *quiet, busy = await create_many(bench)
    bench.cache.cut()
    await bench.send(busy, "one")
    assert await bench.bodies(busy) == ["one"]
    scan, (may_scan, _) = bench.store.scan, gate_scans(bench.store)
    for queue in quiet:
        poll(bench, queue)
    await yield_a_while()
    bench.store.scan = scan

    await bench.send(busy, "two")

    assert await ended(poll(bench, busy)) == ["two"]
    may_scan.set()


async def test_the_queue_that_is_asked_for_most_often_passes_the_others_in_the_line(poll):
    bench = await make_bench()
    queues = await create_many(bench)
    bench.cache.cut()
    may_scan, scanned = gate_scans(bench.store)
    for queue in queues:
        poll(bench, queue)
    await yield_a_while()

    poll(bench, queues[-1])
    await yield_a_while()
    may_scan.set()

    await yield_until(lambda: queues[-1].name in scanned)
    assert len(set(scanned)) <= CROWD + 2 * AT_ONCE


async def test_after_a_takeover_no_receive_is_answered_empty_while_the_fills_wait():
    before = await make_bench()
    queues = await create_many(before)
    for queue in queues:
        await before.send(queue, queue.name)
    may_scan, _ = gate_scans(before.store)
    cluster = build_standalone(before.clock, election=SimpleNamespace(servers=()))
    bench = await make_bench(store=before.store, clock=before.clock, cluster=cluster)
    receives = [asyncio.create_task(bench.bodies(queue)) for queue in queues]
    await yield_a_while()

    may_scan.set()

    assert await asyncio.gather(*receives) == [[queue.name] for queue in queues]
    await bench.engine.coherence.filler.background.drain()


async def test_idle_polls_of_a_lost_cache_mark_only_a_few_shards(poll):
    town, a, _, _ = await two_nodes()
    queues = await create_many(a)
    await town.beat()
    may_scan, _ = gate_scans(town.store)
    town.cache.cut()

    for queue in queues:
        poll(a, queue)
    await yield_a_while()

    assert 0 < a.engine.coherence.count_marked() <= CROWD
    may_scan.set()


async def test_fills_go_before_the_searches_that_they_make_needless(poll):
    bench = await make_bench()
    queues = await create_many(bench)
    for queue in queues:
        await bench.send(queue, queue.name)
        await bench.cache.drop(shard_of(queue))
    may_scan, scanned = gate_scans(bench.store)
    let_fills_outrun_pauses(bench)
    polls = [poll(bench, queue) for queue in queues]
    await yield_a_while()

    may_scan.set()

    assert await ended(*polls) == [queue.name for queue in queues]
    assert len(scanned) <= QUEUES + 2 * CROWD


async def test_the_fill_of_a_queue_that_is_sent_to_passes_those_of_idle_queues(poll, monkeypatch):
    bench = await make_bench()
    queues = await create_many(bench)
    may_scan, _ = gate_scans(bench.store)
    let_fills_outrun_pauses(bench)
    for queue in queues:
        await bench.cache.drop(shard_of(queue))
        poll(bench, queue)
    await yield_a_while()
    monkeypatch.setattr(bench.cache, "begin_fill", begin := mock.AsyncMock(wraps=bench.cache.begin_fill))

    await bench.send(queues[-1], "one")
    may_scan.set()

    await yield_until(lambda: begin.call_count >= 2)
    assert shard_of(queues[-1]) in [call.args[0] for call in begin.call_args_list[:2]]


async def test_the_polls_of_a_long_line_together_keep_a_fixed_rate(poll):
    bench = await make_bench()
    queues = await create_many(bench)
    bench.cache.cut()
    may_scan, _ = gate_scans(bench.store)
    for queue in queues:
        poll(bench, queue)
    await yield_a_while()

    pauses_s = map(bench.engine.coherence.read_path.without_cache.searches.compute_pause_s, queues)

    assert sum(1 / pause_s for pause_s in pauses_s if pause_s) == pytest.approx(POLLS_A_SECOND)
    may_scan.set()


@pytest.mark.parametrize(("saturation", "expected"), [(0.0, ["one"]), (SATURATED, [])])
async def test_receives_leave_a_saturated_store_to_the_fill_of_their_shard(saturation, expected):
    bench = await make_bench(scans=StoreScans(measure_saturation=lambda: saturation))
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    await bench.cache.drop(shard_of(queue))
    await bench.cache.begin_fill(shard_of(queue), queue.settings.retention_ms, None)

    assert await bench.bodies(queue) == expected


async def test_a_saturated_store_serves_a_shard_that_no_fill_can_relieve():
    bench = await make_bench(scans=StoreScans(measure_saturation=lambda: 1.0))
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    bench.cache.cut()

    assert await bench.bodies(queue) == ["one"]


async def test_a_backlog_leaves_a_saturated_store_to_the_fills_that_go_before_its_own():
    bench = await make_bench(scans=StoreScans(measure_saturation=lambda: 1.0))
    queue, background = await bench.create("orders"), bench.engine.coherence.filler.background
    for body in ("one", "two"):
        await bench.send(queue, body)
    may_end = asyncio.Event()
    for number in range(TURNS_AT_ONCE):
        background.start_in_turn(Work("other", "None."), str(number), may_end.wait)
    await bench.cache.drop(shard_of(queue))
    assert len(await bench.receive(queue, 1)) == 1

    assert await bench.bodies(queue) == []

    may_end.set()
    await yield_until(lambda: not background.is_busy)
    assert await bench.bodies(queue) == ["two"]
