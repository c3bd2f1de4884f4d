"""An embedded server's clock was ahead and is set back, on a real file: nothing stays hidden for the difference."""

import asyncio
import random
from contextlib import AsyncExitStack

import pytest

from cqs.cache.routed import RoutedWakeups
from cqs.cluster.cluster import build_standalone
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.service import revisibility, visibility
from cqs.service.delete import delete
from cqs.service.send import MessageInput, send_batch
from cqs.store.interface import LEASE_SOON_MS
from cqs.store.sqlite.store import SqliteStore
from cqs.testing.clock import ManualClock
from tests.support.cache_servers import WatchedCache
from tests.support.engine import Failing, make_bench
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess, router_over, server_at, started
from tests.unit.service.topics.publishing import create_topic, publish
from tests.unit.service.webhooks.posting import TUNING, Calls, add_webhook, find_backlog, settle

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
POOL = {"cqs:pool": "true"}


class Store(Failing, SqliteStore):
    pass


class Server:
    """`is_stopped`: its clock is set while it is stopped."""

    def __init__(self, path, redis=None, is_stopped=False):
        self.path, self.redis, self.is_stopped, self.clock, self.runs = path, redis, is_stopped, ManualClock(), 0

    async def start(self):
        self.stack, parts, self.runs = AsyncExitStack(), {}, self.runs + 1
        if self.redis:
            router = router_over([server_at(self.redis)], self.clock, random.Random(self.runs))
            await self.stack.enter_async_context(started(router))
            cluster = build_standalone(self.clock, router)
            parts = {"cache": WatchedCache(router), "wakeups": RoutedWakeups(router), "cluster": cluster}
        store = Store(self.path, self.clock)
        self.stack.push_async_callback(store.close)
        self.bench = await make_bench(store=store, clock=self.clock, tuning=TUNING, seed=self.runs, **parts)

    async def restart(self):
        await self.stack.aclose()
        await self.start()

    async def set_clock(self, by_ms):
        await asyncio.sleep(2 * LEASE_SOON_MS / 1_000)
        await self.run_for(0)
        self.clock.set_ms(self.clock.now_ms() + by_ms)
        if self.is_stopped:
            await self.restart()
        await self.run_for(0)

    async def run_for(self, ms):
        self.clock.advance_ms(ms)
        engine = self.bench.engine
        await engine.coherence.deadlines.check()
        await engine.coherence.expiry.check()
        await revisibility.step(engine)
        await engine.background.drain()

    async def check_due_in(self, ms, queue, bodies):
        await self.run_for(ms - 1_000)
        assert await self.bench.bodies(queue) == []
        await self.run_for(1_000)
        assert await self.bench.drain(queue) == bodies

    async def send(self, queue, body, delay_ms):
        await send_batch(self.bench.engine, queue, [MessageInput(body, delay_ms=delay_ms)], "sender")


@pytest.fixture(params=["memory", pytest.param("redis", marks=needs("redis-server"))])
def redis(request):
    if request.param == "memory":
        yield None
    else:
        with RedisProcess() as process:
            yield process


@pytest.fixture(params=[False, True], ids=["in a run", "between runs"])
async def server(request, tmp_path, redis):
    server = Server(tmp_path, redis, request.param)
    await server.start()
    yield server
    await server.stack.aclose()


@pytest.fixture
async def running(tmp_path):
    server = Server(tmp_path)
    await server.start()
    yield server
    await server.stack.aclose()


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
@pytest.mark.parametrize("ahead_ms", [2 * HOUR_MS, DAY_MS])
async def test_a_message_in_flight_returns_within_its_own_timeout(server, name, ahead_ms):
    queue = await server.bench.create(name)
    await server.bench.send(queue, "one")
    await server.bench.receive(queue)
    await server.set_clock(ahead_ms)
    await server.run_for(MINUTE_MS)
    assert len(await server.bench.receive(queue, visibility_ms=100_000)) == 1
    await server.run_for(10_000)

    await server.set_clock(-ahead_ms)
    await server.restart()

    await server.check_due_in(90_000, queue, ["one"])


async def test_a_group_goes_on_when_its_consumer_deletes(server):
    queue = await server.bench.create("orders.fifo")
    await server.set_clock(DAY_MS)
    await server.bench.send(queue, "one", "two")
    (held,) = await server.bench.receive(queue, 1)

    await server.set_clock(-DAY_MS)

    await server.bench.send(queue, "three")
    assert await server.bench.bodies(queue) == []
    await delete(server.bench.engine, queue, held.handle)
    assert await server.bench.drain(queue) == ["two", "three"]


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_a_delay_begins_anew_once_and_order_is_kept(server, name):
    queue = await server.bench.create(name, delay_ms=MINUTE_MS)
    await server.set_clock(DAY_MS)
    await server.bench.send(queue, "one")

    await server.set_clock(-DAY_MS)
    await server.run_for(10_000)
    await server.bench.send(queue, "two")
    await server.restart()

    assert (await server.bench.counts(queue)).delayed == 2
    await server.check_due_in(50_000, queue, ["one"])
    await server.check_due_in(10_000, queue, ["two"])


async def test_a_pool_keeps_its_rate_its_order_and_its_delays(server):
    queue = await server.bench.create("jobs", POOL | {"cqs:tenant-rate": "1"})
    await server.send(queue, "sent before", 2 * DAY_MS)
    await server.set_clock(DAY_MS)
    await server.bench.send(queue, "one", "two")
    await server.send(queue, "in an hour", HOUR_MS)
    assert await server.bench.drain(queue) == ["one"]

    await server.set_clock(-DAY_MS)
    await server.run_for(1)
    await server.bench.send(queue, "three")

    assert await server.bench.drain(queue) == ["two"]
    await server.run_for(1_000)
    assert await server.bench.drain(queue) == ["three"]
    await server.check_due_in(HOUR_MS - 1_001, queue, ["in an hour"])
    await server.check_due_in(2 * DAY_MS - HOUR_MS, queue, ["sent before"])


async def test_a_clock_that_is_wrongly_behind_for_a_while_starts_no_scheduled_job(server):
    queue = await server.bench.create("jobs", POOL)
    await server.send(queue, "in an hour", HOUR_MS)

    await server.set_clock(-365 * DAY_MS)
    await server.set_clock(365 * DAY_MS)

    await server.check_due_in(HOUR_MS, queue, ["in an hour"])


async def test_a_webhook_is_retried_in_its_time(server):
    topic = await create_topic(server.bench)
    webhook = await add_webhook(server.bench, topic, healthyRetryPolicy={"minDelayTarget": 20, "maxDelayTarget": 20})
    await server.set_clock(DAY_MS)
    await publish(server.bench, topic, "tea")
    queue = find_backlog(server.bench, topic, webhook)
    (held,) = await server.bench.receive(queue)
    await visibility.change(server.bench.engine, queue, held.handle, 20_000)

    await server.set_clock(-DAY_MS)
    await server.run_for(20_000)

    calls = Calls(server.bench)
    async with calls.sending(queue), asyncio.timeout(10):
        while not calls:
            await settle()
    assert [body for _, body, _ in calls] == ["tea"]


async def test_deduplication_ends_after_its_window(server):
    queue = await server.bench.create("orders.fifo", is_content_dedup=True)
    await server.set_clock(DAY_MS)
    await server.bench.send_same(queue, "one")

    await server.set_clock(-DAY_MS)

    await server.bench.send_same(queue, "one")
    assert await server.bench.drain(queue) == ["one"]
    await server.run_for(5 * MINUTE_MS)
    await server.bench.send_same(queue, "one")
    assert await server.bench.drain(queue) == ["one"]


@pytest.mark.parametrize("is_extended", [False, True])
async def test_a_lease_given_before_the_next_check_is_not_shortened(running, is_extended):
    queue = await running.bench.create("orders.fifo")
    await running.bench.send(queue, "one")
    held = await running.bench.receive(queue) if is_extended else None
    running.clock.advance_ms(-HOUR_MS)

    if held:
        await visibility.change(running.bench.engine, queue, held[0].handle, 100_000)
    else:
        await running.bench.receive(queue, visibility_ms=100_000)

    await running.check_due_in(100_000, queue, ["one"])


async def test_a_correction_that_fails_goes_on_and_shortens_no_lease_twice(running):
    queues = [await running.bench.create(name, visibility_ms=2 * HOUR_MS) for name in ("a.fifo", "b.fifo")]
    for queue in queues:
        await running.bench.send(queue, "one")
        await running.bench.receive(queue)
    running.bench.store.fail("lease", StoreUnavailable("the disk is full"), after=3)
    running.bench.cache.fail("drop", CacheUnavailable("away"))
    running.clock.advance_ms(-HOUR_MS)

    with pytest.raises(StoreUnavailable):
        await running.run_for(0)

    await running.run_for(2 * HOUR_MS - 1_000)
    assert [await running.bench.bodies(queue) for queue in queues] == [[], []]
    await running.run_for(1_000)
    assert [await running.bench.bodies(queue) for queue in queues] == [["one"], ["one"]]
