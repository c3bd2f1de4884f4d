"""Waits, processing times and redeliveries are counted on every path that a message can take."""

from itertools import product

import pytest

from cqs.errors import ReceiptHandleExpired, StoreUnavailable
from cqs.model.queue import Redrive
from cqs.service import revisibility
from cqs.service.delete import delete, delete_batch
from cqs.service.engine import Tuning
from cqs.service.receive import ReceiveRequest, receive
from cqs.telemetry.metrics.histogram import MessageTimes
from cqs.telemetry.metrics.node import NodeMetrics
from cqs.telemetry.metrics.workers import build_share, queue_key, together
from tests.protocol.executor_site import Site, list_codes
from tests.protocol.measured import measured, measured_bench
from tests.support.cluster import two_nodes

HOUR_MS = 3_600_000


def read_times(bench, queue):
    stats = bench.engine.metrics.queues.meet(queue)
    return (stats.waits.count, stats.waits.total), (stats.processing.count, stats.processing.total)


async def pass_ms(bench, span_ms):
    bench.clock.advance_ms(span_ms)
    await revisibility.step(bench.engine)


@pytest.mark.parametrize(
    ("name", "tags", "is_from_store"),
    [("q.fifo", {}, False), *product("q", [{}, {"cqs:pool": "true"}, {"cqs:shards": "4"}], [False, True])],
)
async def test_a_wait_of_hours_is_counted_without_its_delay(name, tags, is_from_store):
    bench = await measured_bench()
    queue = await bench.create(name, tags, delay_ms=60_000)
    for number in range(8):
        await bench.send(queue, "x", group=str(number), producer=str(number))
    await pass_ms(bench, 60_000 + 3 * HOUR_MS)
    if is_from_store:
        bench.cache.cut()
    handles = [one.handle for _ in range(8) for one in await bench.receive(queue)]
    bench.clock.advance_ms(2_000)
    await delete_batch(bench.engine, queue, [*handles, "invalid"])

    assert read_times(bench, queue) == ((8, 24 * HOUR_MS), (8, 16_000))
    assert bench.engine.metrics.queues.meet(queue).from_store == 8 * is_from_store


async def deliver_twice(bench, queue):
    await bench.send(queue, "x")
    await pass_ms(bench, 2 * HOUR_MS)
    await bench.receive(queue)
    await pass_ms(bench, 60_000)
    (again,) = await bench.receive(queue)
    await pass_ms(bench, 250)
    await delete(bench.engine, queue, again.handle)


@pytest.mark.parametrize(("places", "name"), [(500, "orders"), (0, "_other")])
async def test_a_scrape_has_the_histograms_within_queue_series(places, name):
    async with measured(NodeMetrics(places=places)) as node:
        await deliver_twice(node.bench, node.world.standard)
        found = await node.scrape()

    expected = {
        "cqs_messages_redelivered_total{": 1,
        "cqs_message_wait_seconds_sum{": 7_200,
        "cqs_message_wait_seconds_count{": 1,
        'cqs_message_wait_seconds_bucket{le="3600.0",': 0,
        'cqs_message_wait_seconds_bucket{le="14400.0",': 1,
        "cqs_message_processing_seconds_sum{": 0.25,
        'cqs_message_processing_seconds_bucket{le="0.05",': 0,
        'cqs_message_processing_seconds_bucket{le="0.25",': 1,
    }
    assert {start: found[f'{start}queue="{name}"}}'] for start in expected} == expected


async def test_a_bean_has_the_last_ten_minutes_and_the_histograms():
    names = "Redeliveries", "MeanWaitTime", "MaxWaitTime", "MeanProcessingTime", "MaxProcessingTime"
    async with measured() as node:
        await deliver_twice(node.bench, node.world.standard)
        for expected in ([1, 7_200, 7_200, 0.25, 0.25], [0] * 5):
            await node.sample()
            bean = (await node.beans())["cqs:type=Queue,name=orders"]
            assert [bean[name] for name in names] == expected
            assert [bean["WaitTimes"][key] for key in ("le_3600000ms", "le_14400000ms", "count")] == [0, 1, 1]
            assert bean["ProcessingTimes"]["le_250ms"] == 1
            node.bench.clock.advance_ms(HOUR_MS)


async def test_the_histograms_of_workers_add_up():
    bench = await measured_bench()
    await deliver_twice(bench, queue := await bench.create("q"))
    share = build_share(bench.engine.metrics, {}, 0, 0)

    assert list(map(max, together([share] * 3).buckets[queue_key(queue.account, "q")])) == [3, 3]


async def test_the_node_that_deletes_counts_the_time_since_another_nodes_receive():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "x")
    (one,) = await a.receive(queue)
    await town.pass_ms(2_000)
    await delete(b.engine, queue, one.handle)

    assert [read_times(node, queue)[1] for node in (a, b)] == [(0, 0), (1, 2_000)]


async def test_each_queue_of_a_commit_is_counted():
    bench = await measured_bench(tuning=Tuning(is_local=True))
    site, queues = Site().serve(bench), [await bench.create(name) for name in "ab"]
    for queue in queues:
        await bench.send(queue, "x")
    handles = {}
    for name in "ab":
        await pass_ms(bench, 100)
        await list_codes([call := site.offer("ReceiveMessage", name)])
        handles[name] = call.output["Messages"][0]["ReceiptHandle"]
    await pass_ms(bench, 30)
    await list_codes([site.offer("DeleteMessage", name, ReceiptHandle=handles[name]) for name in "ab"])

    assert site.dispatcher.executor.grouped_count == 4
    assert [read_times(bench, queue) for queue in queues] == [((1, 100), (1, 130)), ((1, 200), (1, 30))]


async def test_a_pop_has_a_wait_but_no_processing_time():
    bench = await measured_bench()
    await bench.send(queue := await bench.create("q"), "x")
    await pass_ms(bench, 500)
    (one,) = await receive(bench.engine, queue, ReceiveRequest(1, wait_ms=0, is_pop=True), lambda: True)
    await delete(bench.engine, queue, one.handle)

    assert read_times(bench, queue) == ((1, 500), (0, 0))


async def test_a_delete_that_fails_is_not_counted():
    bench = await measured_bench()
    await bench.send(queue := await bench.create("q.fifo"), "x")
    (old,) = await bench.receive(queue)
    await pass_ms(bench, 60_000)
    (new,) = await bench.receive(queue)
    bench.store.fail("delete", StoreUnavailable("disk full"))
    with pytest.raises(StoreUnavailable):
        await delete(bench.engine, queue, new.handle)
    refused, _ = await delete_batch(bench.engine, queue, [old.handle, new.handle])

    assert isinstance(refused, ReceiptHandleExpired)
    assert read_times(bench, queue)[1] == (1, 0)


async def test_a_dead_letter_waits_from_its_arrival():
    bench = await measured_bench()
    dead = await bench.create("dead")
    await bench.send(queue := await bench.create("q", redrive=Redrive(dead.arn, 1)), "x")
    for _ in range(2):
        await bench.receive(queue)
        await pass_ms(bench, HOUR_MS)
    await bench.receive(dead)

    assert read_times(bench, dead)[0] == (1, HOUR_MS)
    assert bench.engine.metrics.queues.total("redelivered") == 0


def test_clock_skew_never_lowers_the_sum():
    times = MessageTimes()
    times.observe(5)
    times.observe(-300)

    assert (times.counts[0], times.total) == (2, 5)
