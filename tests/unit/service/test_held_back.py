"""Why a receive was empty: a caller is told to go on only if a later receive will get a message."""

import pytest

from cqs.model.flow import HeldBack
from cqs.service import tags
from cqs.service.held_back import explain
from tests.support.cluster import two_nodes
from tests.support.limited_queues import create, kinds, take_all

LIMITS = [({"cqs:rate": "1"}, HeldBack.RATE), ({"cqs:concurrency": "1"}, HeldBack.CONCURRENCY)]
POOL_LIMITS = [
    ({"cqs:tenant-rate": "1"}, HeldBack.RATE),
    ({"cqs:tenant-concurrency": "1"}, HeldBack.CONCURRENCY),
    ({"cqs:zone-concurrency": "1"}, HeldBack.CONCURRENCY),
]


@kinds
@pytest.mark.parametrize(("controls", "reason"), LIMITS)
@pytest.mark.parametrize("count", [0, 1, 2])
async def test_a_limit_is_the_reason_only_while_a_message_waits_for_it(name, controls, reason, count):
    bench, queue = await create(name, controls, count)
    await take_all(bench, queue)

    assert await explain(bench.engine, queue) is (reason if count == 2 else None)


@pytest.mark.parametrize(("controls", "reason"), POOL_LIMITS)
async def test_a_tenants_limit_is_a_reason(controls, reason):
    bench, queue = await create("pool", controls, 0)
    await bench.send(queue, "a", "b", group="acme")
    await take_all(bench, queue)

    assert await explain(bench.engine, queue) is reason


@kinds
async def test_a_message_that_the_receive_has_missed_keeps_the_caller_going(name):
    bench, queue = await create(name, {}, 1)

    assert await explain(bench.engine, queue) is HeldBack.BUSY


async def test_nobody_waits_for_a_group_in_flight_or_a_pause():
    bench, queue = await create("ordered.fifo", {"cqs:rate": "1"}, 0)
    await bench.send(queue, "a", "b", group="g")
    await bench.receive(queue, 1)
    assert await explain(bench.engine, queue) is None

    await bench.send(queue, "c", group="other")
    await tags.tag(bench.engine, queue, {"cqs:paused": "true"})
    assert await explain(bench.engine, queue) is None


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_without_the_cache_the_store_says_whether_messages_wait(name):
    town, a, b, _ = await two_nodes()
    queue = await a.create(f"other-{name}", known_to=[b])
    await town.lose_cache(queue)
    assert await explain(b.engine, queue) is None

    await town.wait_for(a.send(queue, "a"))

    assert await explain(b.engine, queue) is HeldBack.CACHE
