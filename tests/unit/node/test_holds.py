"""A queue shows which limit holds it back. Waiting for a limit raises no alarm, and hides no fault."""

import pytest

from cqs.node import statistics
from cqs.service import tags
from cqs.service.delete import delete
from cqs.service.pools import leases
from cqs.service.shards.autoscaler import report_load
from cqs.telemetry.metrics.declarations import QUEUE_HELD_BACK
from tests.protocol.measured import measured, measured_bench
from tests.support.engine import ended
from tests.support.limited_queues import create, kinds, pass_ms, take_all, wait_on
from tests.unit.node.failing_rounds import run
from tests.unit.node.watching import HOUR_MS, ask, make_takes_empty

LIMITS = [{"cqs:rate": "0.001"}, {"cqs:concurrency": "2"}]


async def scrape(bench, queue) -> dict[str, int]:
    bench.engine.metrics.queues.meet(queue)
    gauge = (await statistics.snapshot(bench.engine)).gauges[QUEUE_HELD_BACK]
    return {limit: int(value) for (_, _, limit), value in gauge.items()}


@kinds
async def test_rate_holds_only_while_it_is_used(name):
    bench, queue = await create(name, {"cqs:rate": "0.5"})
    assert await scrape(bench, queue) == {"rate": 0, "cache": 0}
    await take_all(bench, queue)
    assert await scrape(bench, queue) == {"rate": 1, "cache": 0}
    await pass_ms(bench, 2_100)
    assert await scrape(bench, queue) == {"rate": 0, "cache": 0}


@kinds
async def test_concurrency_and_length_hold_until_a_delete(name):
    bench, queue = await create(name, {"cqs:concurrency": "2", "cqs:max-messages": "9"})
    first, _ = await take_all(bench, queue)
    assert await scrape(bench, queue) == {"concurrency": 1, "max-messages": 1, "cache": 0}
    await delete(bench.engine, queue, first.handle)
    assert await scrape(bench, queue) == {"concurrency": 0, "max-messages": 0, "cache": 0}


@kinds
async def test_back_off_holds_and_is_no_stall(name):
    bench, queue = await create(name, {"cqs:backoff": "10m-15m"}, 1, visibility_ms=1_000)
    await take_all(bench, queue)
    assert await scrape(bench, queue) == {"backoff": 0}
    await pass_ms(bench, 1_000)
    assert await scrape(bench, queue) == {"backoff": 1}
    assert await ask(bench, queue) == []


async def test_removed_limit_has_no_series():
    bench, queue = await create("standard", {"cqs:rate": "1"})
    assert await scrape(bench, queue)
    await tags.untag(bench.engine, queue, ["cqs:rate"])
    assert await scrape(bench, queue) == {}


async def test_bean_names_the_limit():
    async with measured() as node:
        queue = await node.bench.create("paced", {"cqs:rate": "0.1"})
        await node.bench.send(queue, "a", "b")
        await node.bench.receive(queue)
        await node.sample()
        assert (await node.beans())["cqs:type=Queue,name=paced"]["HeldBackBy"] == "rate"


@kinds
@pytest.mark.parametrize("limit", LIMITS, ids=str)
async def test_wait_for_a_limit_is_no_stall(name, limit):
    bench, queue = await create(name, limit, visibility_ms=HOUR_MS)
    await take_all(bench, queue)
    assert await ask(bench, queue) == []


@pytest.mark.parametrize("limit", [*LIMITS, {"cqs:pool": "true", "cqs:tenant-rate": "1"}], ids=str)
async def test_unused_limit_hides_no_stall(limit):
    bench, queue = await create("standard", limit)
    make_takes_empty(bench)
    assert await ask(bench, queue) == ["standard"]


async def test_limited_queue_without_its_cache_says_so():
    bench, queue = await create("standard", {"cqs:concurrency": "2"})
    await scrape(bench, queue)
    bench.cache.cut()
    assert await scrape(bench, queue) == {"concurrency": 0, "cache": 1}
    assert await ask(bench, queue) == ["standard"]


@pytest.mark.parametrize("control", [{"cqs:backoff": "15m-15m"}, {"cqs:rate": "0.001"}], ids=str)
async def test_long_wait_after_one_failure_is_not_failing(control):
    bench = await measured_bench()
    queue = await bench.create("orders", control)
    await bench.send(queue, "job")

    async def fail_once():
        for one in await bench.receive(queue):
            if one.received.receive_count > 1:
                await delete(bench.engine, queue, one.handle)

    assert not any(await run(bench, 30, fail_once))
    assert await bench.stored(queue) == []


@pytest.mark.parametrize("control", [{"cqs:backoff": "10s-15m"}, {"cqs:concurrency": "1"}], ids=str)
async def test_limit_hides_no_message_that_always_fails(control):
    bench = await measured_bench()
    queue = await bench.create("orders", control)
    await bench.send(queue, "job")
    seen = await run(bench, 45, lambda: bench.receive(queue))
    assert all(one == {"orders": 1} for one in seen[20 * 4 :])


@pytest.mark.parametrize("limit", LIMITS, ids=str)
async def test_wait_for_a_limit_is_no_latency(limit):
    bench, queue = await create("standard", {"cqs:shards": "1-4"} | limit)
    assert await take_all(bench, queue)
    assert not any(one.timed for one in bench.engine.meter._tallies[queue.uid].shards.values())


async def test_receives_that_wait_for_a_rate_are_no_load():
    bench, queue = await create("standard", {"cqs:shards": "1-4", "cqs:rate": "20"})
    await take_all(bench, queue)
    poll, counted = await wait_on(bench, queue), []
    bench.engine.meter.count_listeners = lambda *call: counted.append(call)
    report_load(bench.engine)
    bench.clock.advance_ms(50)
    assert await ended(poll)
    assert counted == []


async def test_workers_retry_gets_no_back_off():
    bench, queue = await create("pool", {"cqs:backoff": "10m-15m"}, 1)
    (one,) = await bench.receive(queue)
    receipt = bench.engine.receipts.read(one.handle, queue.uid)
    change = leases.Change(receipt=receipt, kind=leases.Kind.REQUEUE, for_ms=5_000)
    await leases.change(bench.engine, queue, [change])
    await pass_ms(bench, 5_000)
    assert await bench.bodies(queue) == ["0"]
