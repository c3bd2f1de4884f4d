"""Queues that are deeper than their window in the cache."""

import random

import pytest

from cqs.cache.interface import State
from cqs.cache.overflow import CAPACITY_MIN
from cqs.coherence.loading.fill import HEAD
from cqs.errors import CacheUnavailable, ServiceUnavailable, StoreUnavailable
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.pool import Selection, TenantLimits
from cqs.model.queue import Redrive
from cqs.model.sharding.shard import shard_of
from cqs.service import peek, revisibility
from cqs.service.delete import delete
from cqs.service.engine import Tuning
from cqs.service.message_rules import MessageInput
from cqs.service.moves import tasks as move_tasks
from cqs.service.pools import tenants, zones
from cqs.service.send import send_batch
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from tests.support.engine import make_bench
from tests.support.moves import step
from tests.support.waiting import yield_until

WINDOW = 20
BODIES = list(map(str, range(10 * WINDOW)))
POOL = {"cqs:pool": "true"}
both_kinds = pytest.mark.parametrize("name", ["orders", "orders.fifo"])


@pytest.fixture
async def bench():
    bench = await make_bench(tuning=Tuning(window_size=WINDOW))
    yield bench
    await settle(bench)


async def settle(bench):
    await revisibility.step(bench.engine)
    await yield_until(lambda: not bench.engine.background.is_busy)


async def count_cached(bench, queue):
    pages = [await bench.cache.peek(shard_of(queue), state, None, 1_000_000) for state in State]
    return sum(len(page.entries) for page in pages)


async def drain(bench, queue, cached_max=2 * WINDOW):
    """Receives and deletes until the first empty response."""
    bodies = []
    while deliveries := await bench.receive(queue):
        assert await count_cached(bench, queue) <= cached_max
        for one in deliveries:
            bodies.append(one.message.body)
            await delete(bench.engine, queue, one.handle)
    return bodies


async def refill(bench, queue):
    await bench.cache.drop(shard_of(queue))
    await bench.engine.coherence.filler.fill(queue)


async def peek_all(bench, queue, **options):
    bodies, after = [], None
    while True:
        page = await peek.peek(bench.engine, queue, State.READY, after=after, count_max=30, **options)
        bodies += [one.message.body for one in page.found]
        if (after := page.after) is None:
            return bodies


@both_kinds
@pytest.mark.parametrize("is_lost", [False, True])
async def test_a_deep_queue_is_counted_shown_and_drained_in_order(bench, name, is_lost):
    queue = await bench.create(name)
    await bench.send(queue, *BODIES)
    if is_lost:
        await refill(bench, queue)
        await settle(bench)

    assert (await bench.cache.counts(shard_of(queue))).ready == len(BODIES)
    assert await peek_all(bench, queue) == await peek_all(bench, queue, is_browsing=True) == BODIES
    last = (await bench.stored(queue))[-1]
    assert (await peek.find(bench.engine, queue, last.message_id)).message == last
    assert await drain(bench, queue) == BODIES
    assert await bench.engine.coherence.windows.read(queue) is None


@pytest.mark.parametrize("waiting_max", [7, 20_000])
@pytest.mark.parametrize("ahead_ms", [30, 10**9])
async def test_fifo_order_is_that_of_sequences_not_of_addresses(bench, monkeypatch, waiting_max, ahead_ms):
    monkeypatch.setattr("cqs.coherence.sequence_order.WAITING_MAX", waiting_max)
    monkeypatch.setattr("cqs.store.memory.SCAN_PAGE", 25)
    queue, rng, now_ms = await bench.activate(await bench.create("orders.fifo")), random.Random(1), bench.clock.now_ms()
    for n, body in enumerate(BODIES):
        address, sequence = ids.first_at(now_ms + n + rng.randrange(30)) + n, now_ms + n + ahead_ms << SEQUENCE_MS_SHIFT
        await bench.store.append(queue, [Message(address, body, now_ms, group="g", sequence=sequence)])

    await refill(bench, queue)

    assert await drain(bench, queue) == BODIES


async def test_a_fifo_queue_delivers_as_soon_as_its_head_is_in_and_is_not_counted_in_part():
    bench = await make_bench()
    queue, now_ms = await bench.activate(await bench.create("orders.fifo")), bench.clock.now_ms()
    times = range(now_ms - 60_000, now_ms)
    messages = [Message(ids.first_at(ms), "x", ms, group="g", sequence=ms << SEQUENCE_MS_SHIFT) for ms in times]
    await bench.store.append(queue, messages)
    bench.cache.fail("begin_top_up", CacheUnavailable("later"), times=1_000)

    await refill(bench, queue)

    assert await count_cached(bench, queue) == HEAD
    assert [one.message for one in await bench.receive(queue)] == messages[:10]
    with pytest.raises(CacheUnavailable, match="still being counted"):
        await bench.counts(queue)


@both_kinds
async def test_a_queue_that_another_node_is_filling_is_counted_and_shown_whole(bench, name):
    queue = await bench.create(name)
    await bench.send(queue, *BODIES)
    await bench.cache.drop(shard_of(queue))
    await bench.cache.begin_fill(shard_of(queue), queue.settings.retention_ms)

    assert (await bench.counts(queue)).ready == len(BODIES)
    assert await peek_all(bench, queue) == BODIES


@both_kinds
async def test_a_top_up_that_fails_is_repeated(bench, name):
    queue = await bench.create(name)
    await bench.send(queue, *BODIES)
    bench.cache.fail("lookup", StoreUnavailable("away"), after=2)
    bench.cache.fail("fill", CacheUnavailable("no answer"), after=7, is_done=True)

    assert await drain(bench, queue) == BODIES


async def test_an_overflow_expires_without_any_consumer(bench):
    queue = await bench.create("orders", retention_ms=60_000)
    await bench.send(queue, *BODIES)

    bench.clock.advance_ms(60_000)
    await settle(bench)

    assert (await bench.stored(queue), (await bench.counts(queue)).ready) == ([], 0)


async def test_a_move_task_moves_the_overflow_too(bench):
    dead = await bench.create("dead")
    queue = await bench.create("orders", redrive=Redrive(dead.arn, 1))
    await bench.send(dead, *BODIES)

    handle = await move_tasks.start(bench.engine, dead.arn, queue.arn, 0)
    while await step(bench.engine, handle) is not None:
        pass

    assert await drain(bench, queue) == BODIES


@pytest.mark.parametrize("tags", [{}, POOL])
async def test_fair_queues_and_pools_stay_whole_while_there_is_memory(bench, tags):
    queue = await bench.create("jobs", tags)
    await bench.send(queue, *BODIES, group="flood")
    assert await count_cached(bench, queue) == len(BODIES)

    await refill(bench, queue)
    assert await count_cached(bench, queue) == len(BODIES)


@pytest.mark.parametrize("tags", [{}, POOL])
async def test_delayed_messages_that_do_not_fit_hold_up_no_others_and_come_in_their_time(bench, tags):
    bench.cache.capacity = WINDOW
    queue = await bench.create("jobs", tags)
    for body in BODIES:
        await send_batch(bench.engine, queue, [MessageInput(body, delay_ms=600_000)], "sender")
    await bench.send(queue, "now")

    assert await drain(bench, queue) == ["now"]
    counts = await bench.counts(queue)
    assert (counts.ready, counts.delayed) == (0, len(BODIES))
    bench.clock.advance_ms(600_000)
    await settle(bench)
    assert sorted(await drain(bench, queue)) == sorted(BODIES)


async def test_a_paused_tenant_that_does_not_fit_holds_up_no_other(bench):
    bench.cache.capacity = WINDOW
    queue = await bench.create("jobs", POOL)
    await tenants.set_limits(bench.engine, queue, "flood", TenantLimits(is_paused=True))
    queue = bench.engine.registry.find(queue.key)
    await bench.send(queue, *["flood"] * 200, group="flood")
    await bench.send(queue, *BODIES, group="quiet")

    assert await drain(bench, queue, 3 * WINDOW) == BODIES

    await tenants.set_limits(bench.engine, queue, "flood", TenantLimits(is_paused=False))
    assert await drain(bench, bench.engine.registry.find(queue.key)) == ["flood"] * 200


async def test_a_pool_that_does_not_fit_is_peeked_at_and_purged_whole_but_not_listed(bench):
    bench.cache.capacity = WINDOW
    queue = await bench.create("jobs", POOL)
    await bench.send(queue, *BODIES, group="flood/1")
    await bench.send(queue, "kept", group="flooded")

    with pytest.raises(ServiceUnavailable, match="does not fit"):
        await zones.list_tenants(bench.engine, queue, "", None, 10)
    assert await peek_all(bench, queue, wanted=peek.Filter(tenant="flood")) == BODIES
    assert await zones.purge(bench.engine, queue, Selection(tenant="flood")) == (len(BODIES), False)
    assert await drain(bench, queue) == ["kept"]


async def test_delayed_messages_give_their_memory_back_to_a_server_that_is_almost_full(bench):
    queue = await bench.create("jobs", POOL)
    for n in range(120):
        bench.cache.capacity = CAPACITY_MIN if n > 110 else None
        await send_batch(bench.engine, queue, [MessageInput("x", delay_ms=600_000)] * 10, "sender")

    await settle(bench)

    assert ((await bench.counts(queue)).delayed, await count_cached(bench, queue)) == (1_200, CAPACITY_MIN)


async def test_a_receive_stops_waiting_for_a_window_that_others_keep_empty(bench, monkeypatch):
    queue, waits = await bench.create("orders"), []

    async def wait_for_more(*_):
        waits.append(bench.clock.advance_ms(1_000))
        return True

    monkeypatch.setattr(bench.engine.coherence.read_path, "wait_for_more", wait_for_more)

    assert await bench.receive(queue) == []
    assert len(waits) == 3


@pytest.mark.parametrize("is_refilled", [False, True])
async def test_old_flood_that_is_deeper_than_the_window_holds_up_nobody(bench, is_refilled):
    queue = await bench.create("orders")
    await bench.send(queue, *["bulk"] * (HEAD if is_refilled else 100), group="large")
    bench.clock.advance_ms(3_600_000)
    await bench.send(queue, "no group")
    if is_refilled:
        await refill(bench, queue)
    await bench.send(queue, "small", group="small")
    await settle(bench)

    bodies = [body for _ in range(4 + HEAD // 1_000) for body in await bench.bodies(queue)]

    assert {"no group", "small"} <= set(bodies)
