"""On a standalone node idle queues have no shard, and their first use is like any other."""

import asyncio
import random
from unittest import mock

import pytest

from cqs.cache.interface import Counts, Residency
from cqs.cache.router import Router
from cqs.cluster.cluster import build_standalone
from cqs.coherence.state.idle import IDLE_S
from cqs.errors import CacheUnavailable, OutcomeUnknown
from cqs.model.message import Attribute
from cqs.model.queue import Queue, QueueName, Redrive
from cqs.model.sharding.shard import shard_of
from cqs.node import statistics
from cqs.service import delete, queues, revisibility
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import MessageInput, send
from cqs.testing.clock import ManualClock
from tests.support.cache_servers import MemoryConnector
from tests.support.cluster import PLACE, configure
from tests.support.engine import ACCOUNT, BODY_BUDGET_BYTES, Bench, FailingCache, make_bench
from tests.support.waiting import yield_until

KINDS = pytest.mark.parametrize("name", ["orders", "orders.fifo", "pool"])


async def create(bench: Bench, name: str) -> Queue:
    if name == "pool":
        return await queues.create(bench.engine, QueueName(ACCOUNT, name), {}, {"cqs:pool": "true"})
    return await bench.create(name)


async def has_shard(bench: Bench, queue: Queue) -> bool:
    return (await bench.cache.state(shard_of(queue))).residency is not Residency.ABSENT


async def drain(bench: Bench, queue: Queue) -> list[str]:
    bodies = []
    while deliveries := await bench.receive(queue):
        for one in deliveries:
            bodies.append(one.message.body)
            await delete.delete(bench.engine, queue, one.handle)
    return bodies


async def rest(bench: Bench, periods: int = 3) -> None:
    for _ in range(periods):
        bench.clock.advance_ms(int(IDLE_S * 1_000))
        await bench.engine.coherence.idle.evict()


def forbid_reads(bench: Bench) -> None:
    for name in ("scan", "read", "leases"):
        setattr(bench.store, name, mock.Mock(side_effect=AssertionError(f"store.{name} was called")))


@KINDS
@pytest.mark.parametrize("history", ["created", "restarted", "purged", "emptied"])
async def test_idle_queue_has_no_shard_and_is_served_without_reading_the_store(name: str, history: str) -> None:
    bench = await make_bench()
    queue = await create(bench, name)
    if history != "created":
        await bench.send(queue, "old")
    if history == "purged":
        await queues.purge(bench.engine, queue)
        queue = bench.engine.registry.find(queue.key)
    else:
        await drain(bench, queue)
    if history == "restarted":
        bench = await bench.restart()
    if history == "emptied":
        await rest(bench)
    forbid_reads(bench)

    assert await bench.receive(queue) == []
    assert await bench.counts(queue) == Counts()
    (summary,) = await statistics.survey(bench.engine, [queue])
    assert summary.state.residency is Residency.READY
    assert not bench.engine.background.is_busy
    assert not await has_shard(bench, queue)
    assert shard_of(queue) not in bench.engine.coherence.epochs

    await bench.send(queue, "one", "two")

    assert (await bench.counts(queue)).ready == 2
    assert await drain(bench, queue) == ["one", "two"]


@KINDS
async def test_concurrent_first_sends_wait_for_the_shard(name: str) -> None:
    bench = await make_bench()
    queue = await create(bench, name)
    bench.cache.slow("drop", "drop", "drop", "begin_fill", "fill")
    forbid_reads(bench)

    await asyncio.gather(*(bench.send(queue, body) for body in "abc"))

    assert await drain(bench, queue) == ["a", "b", "c"]


@KINDS
async def test_long_poll_on_an_idle_queue_gets_its_first_message(name: str) -> None:
    bench = await make_bench()
    queue = await create(bench, name)
    poll = asyncio.create_task(receive(bench.engine, queue, ReceiveRequest(1, wait_ms=20_000), lambda: True))
    await yield_until(lambda: bench.engine.waiters.asleep(queue.uid) == 1)

    await bench.send(queue, "one")

    assert [one.message.body for one in await poll] == ["one"]


async def test_first_messages_of_a_pool_reserve_their_key() -> None:
    bench = await make_bench()
    queue = await create(bench, "pool")
    keyed = MessageInput("job", attributes=(Attribute("cqs.key", "String", b"k"),))

    first, second = [await send(bench.engine, queue, keyed, "sender") for _ in range(2)]

    assert first.message_id == second.message_id


async def test_idle_dead_letter_queue_gets_its_first_message() -> None:
    bench = await make_bench()
    dead = await bench.create("dead.fifo")
    orders = await bench.create("orders.fifo", redrive=Redrive(dead.arn, 1))
    await bench.send(orders, "one")
    await bench.receive(orders, visibility_ms=0)

    assert await bench.bodies(orders) == []
    assert await bench.bodies(dead) == ["one"]


async def test_start_fills_a_queue_with_messages_and_retention_ends_them_untouched() -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=60_000)
    await bench.send(queue, "one")
    bench = await bench.restart()
    assert (await bench.cache.counts(shard_of(queue))).ready == 1

    bench.clock.advance_ms(60_000)
    await revisibility.step(bench.engine)
    await bench.engine.background.drain()
    await rest(bench)

    assert await bench.stored(queue) == []
    assert not await has_shard(bench, queue)


async def test_start_drops_what_a_cache_server_has_of_an_empty_queue() -> None:
    clock = ManualClock()
    cache = FailingCache(clock, random.Random(1), BODY_BUDGET_BYTES)
    bench = await make_bench(clock=clock, cache=cache)
    queue = await bench.create("orders")
    await bench.send(queue, "deleted")
    await bench.store.delete(queue, [message.address for message in await bench.stored(queue)])

    cluster = build_standalone(clock, Router(MemoryConnector({PLACE: cache}), clock, configure(1, PLACE)))
    bench = await make_bench(clock=clock, cache=cache, store=bench.store, cluster=cluster, seed=2)

    assert await bench.bodies(queue) == []


async def test_shard_stays_while_it_holds_messages_or_is_written_to_or_was_emptied_lately() -> None:
    bench = await make_bench()
    full, busy, emptied = [await bench.create(name) for name in ("full", "busy", "emptied")]
    await bench.send(full, "in flight")
    await bench.receive(full, visibility_ms=3_600_000)
    await bench.send(emptied, "one")

    for _ in range(3):
        await bench.send(busy, "one")
        await drain(bench, busy)
        await rest(bench, 1)
    await drain(bench, emptied)
    await rest(bench, 1)

    assert [await has_shard(bench, queue) for queue in (full, busy, emptied)] == [True] * 3


@pytest.mark.parametrize("turns", range(6))
async def test_send_during_an_eviction_is_received(turns: int) -> None:
    bench = await make_bench()
    queue = await bench.activate(await bench.create("orders.fifo"))
    await rest(bench, 2)
    bench.cache.slow("survey", "drop")
    evicting = asyncio.create_task(bench.engine.coherence.idle.evict())
    for _ in range(turns):
        await asyncio.sleep(0)

    await bench.send(queue, "one")
    await evicting

    assert await bench.bodies(queue) == ["one"]


async def test_append_that_outlasts_an_eviction_whose_drop_fails_is_received() -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    append = bench.store.append

    async def hanging(*given: object) -> None:
        bench.cache.fail("drop", CacheUnavailable("away"))
        with pytest.raises(CacheUnavailable):
            await rest(bench)
        await append(*given)

    with mock.patch.object(bench.store, "append", hanging):
        await bench.send(queue, "one")

    assert await bench.bodies(queue) == ["one"]


@pytest.mark.parametrize("is_in_doubt", [False, True])
async def test_append_that_outlasts_its_shard_is_received(is_in_doubt: bool) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    append = bench.store.append

    async def hanging(*given: object) -> None:
        await rest(bench)
        assert not await has_shard(bench, queue)
        await append(*given)
        if is_in_doubt:
            raise OutcomeUnknown("the disk hung")

    bench.store.append = hanging
    await asyncio.gather(bench.send(queue, "one"), return_exceptions=is_in_doubt)
    await bench.engine.coherence.repair.step()

    assert await bench.bodies(queue) == ["one"]
