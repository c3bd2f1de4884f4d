"""Long leases that a node gave from the store during an outage of the cache keep a mark until the cache has them."""

import asyncio
from contextlib import ExitStack, contextmanager
from unittest import mock

import pytest

from cqs.cache.interface import TakeRequest
from cqs.coherence.state import fallback_leases
from cqs.model.sharding.shard import shard_of
from cqs.node import statistics
from cqs.service import queues
from cqs.service.delete import delete
from cqs.service.visibility import change
from cqs.telemetry.metrics import declarations
from tests.support.cluster import PLACE, two_nodes

HOUR_MS = 3_600_000
LOST_OR_KEPT = pytest.mark.parametrize("is_lost", [True, False], ids=["restarted", "unreachable"])


async def begin_outage(town, queue):
    town.cut(PLACE)
    await town.beat("a", "b", "a")
    await town.make_known(queue, "a")


async def receive_in_an_outage(count, is_lost=False):
    """Node a delivers messages from the store for an hour, and then the cache is back."""
    town, a, b, queue = await two_nodes()
    await a.send(queue, *map(str, range(count)))
    await begin_outage(town, queue)
    held = await a.receive(queue, count, visibility_ms=HOUR_MS)
    assert len(held) == count
    town.mend()
    if is_lost:
        await town.cache.drop(shard_of(queue))
        await b.engine.coherence.filler.fill(queue)
    return town, a, b, queue, held


async def stays_marked(town):
    for _ in range(8):
        await town.nodes["a"].engine.coherence.repair.forget_leases()
        await town.pass_ms(1_000)
    return bool(await town.nodes["b"].engine.cluster.coordination.dirty_marks())


async def check_hidden_until(town, queue, until_ms, bodies):
    town.clock.advance_ms(until_ms - town.clock.now_ms() - 10_001)
    await town.pass_ms(10_000)
    assert [await node.bodies(queue) for node in town.nodes.values()] == [[], []]
    await town.pass_ms(1)
    assert [await node.bodies(queue) for node in town.nodes.values()] == [bodies, []]


@contextmanager
def counting_reads(store):
    with ExitStack() as stack:
        names = ("leases", "filter_stored", "describe", "read", "scan")
        reads = [stack.enter_context(mock.patch.object(store, name, wraps=getattr(store, name))) for name in names]
        yield lambda: sum(one.call_count for one in reads)


async def stall_after(owner, name, work):
    """Runs `work` until its first call of this method is done. Returns its task, and the event that resumes it."""
    call, reached, resume = getattr(owner, name), asyncio.Event(), asyncio.Event()

    async def stall(*arguments):
        setattr(owner, name, call)
        result = await call(*arguments)
        reached.set()
        await resume.wait()
        return result

    setattr(owner, name, stall)
    task = asyncio.create_task(work)
    await reached.wait()
    return task, resume


@LOST_OR_KEPT
async def test_messages_that_are_still_held_cost_the_others_no_reads_of_the_store(is_lost, monkeypatch):
    monkeypatch.setattr(fallback_leases, "BATCH", 2)
    town, a, b, queue, _ = await receive_in_an_outage(5, is_lost)
    await stays_marked(town)

    for node in (a, b):
        await node.send(queue, "learns the epoch")
        assert await node.drain(queue) == ["learns the epoch"]
        with counting_reads(town.store) as count:
            await node.send(queue, "new")
            assert await node.drain(queue) == ["new"]
            await node.engine.coherence.repair.forget_leases()
            assert count() == 0


@LOST_OR_KEPT
@pytest.mark.parametrize("name", ["a", "b"])
async def test_leases_and_their_handles_outlast_the_mark(is_lost, name):
    town, a, _, queue, (kept, deleted, extended, ended) = await receive_in_an_outage(4, is_lost)
    assert not await stays_marked(town)
    engine, now_ms = town.nodes[name].engine, town.clock.now_ms()

    await delete(engine, queue, deleted.handle)
    await change(engine, queue, extended.handle, HOUR_MS + 12_000)
    await change(engine, queue, ended.handle, 0)

    assert await a.drain(queue) == [ended.message.body]
    await check_hidden_until(town, queue, kept.received.hidden_until_ms, [kept.message.body])
    await check_hidden_until(town, queue, now_ms + HOUR_MS + 12_000, [extended.message.body])


async def test_the_gauge_shows_a_mark_on_every_node_until_it_is_gone():
    town, a, b, *_ = await receive_in_an_outage(1)

    async def read_gauges():
        return [(await statistics.snapshot(node.engine)).watched[declarations.MARKED] for node in (a, b)]

    assert await read_gauges() == [1, 1]
    await stays_marked(town)
    assert await read_gauges() == [0, 0]


@pytest.mark.parametrize("how", ["deleted", "deleted in the store", "purged", "absent"])
async def test_the_mark_goes_although_the_cache_never_gets_the_lease(how):
    town, _, b, queue, (one,) = await receive_in_an_outage(1)
    await {
        "deleted": lambda: delete(b.engine, queue, one.handle),
        "deleted in the store": lambda: town.store.delete(queue, [one.message.address]),
        "purged": lambda: town.wait_for(queues.purge(b.engine, queue)),
        "absent": lambda: town.cache.drop(shard_of(queue)),
    }[how]()

    assert not await stays_marked(town)
    assert await b.bodies(b.engine.registry.get(queue.key)) == []


async def test_the_mark_stays_until_the_cache_responds():
    town, *_ = await receive_in_an_outage(1)
    town.cut(PLACE)

    assert await stays_marked(town)
    town.mend()
    assert not await stays_marked(town)


async def test_a_lease_is_copied_that_the_repair_took_for_outdated():
    town, a, b, queue, (one,) = await receive_in_an_outage(1)
    shard, request = shard_of(queue), TakeRequest(count_max=1, visibility_ms=HOUR_MS, retention_ms=HOUR_MS)
    await town.cache.put(shard, await b.engine.coherence.entries.load(queue, [one.message.address]))
    (taken,) = (await town.cache.take(shard, request)).received
    assert taken.receive_number > one.received.receive_number
    await a.repair()
    await town.cache.give_back(shard, [taken.ticket])

    assert not await stays_marked(town)
    await check_hidden_until(town, queue, one.received.hidden_until_ms, ["0"])


@pytest.mark.parametrize("is_received_before", [True, False])
async def test_a_requeue_during_the_outage_outlasts_the_mark(is_received_before):
    town, a, _, queue = await two_nodes(tags={"cqs:pool": "true"})
    await a.send(queue, "job", group="g")
    held = await a.receive(queue) if is_received_before else []
    await begin_outage(town, queue)
    (one,) = held or await a.receive(queue)
    until_ms = town.clock.now_ms() + HOUR_MS
    await a.engine.coherence.pools.requeue(queue, one.received.ticket, until_ms, True)
    town.mend()

    assert not await stays_marked(town)
    assert (await town.cache.lookup(shard_of(queue), [one.message.address]))[0].receive_count == 1
    await check_hidden_until(town, queue, until_ms, ["job"])


async def test_a_receive_from_the_store_keeps_the_mark_while_it_runs():
    town, a, _, queue = await two_nodes(visibility_ms=HOUR_MS)
    await a.send(queue, "slow")
    await begin_outage(town, queue)
    with mock.patch.object(a.engine.coherence.fallback, "is_cache_ready", return_value=False):
        receiving, resume = await stall_after(town.store, "read", a.bodies(queue))
        town.mend()

        assert await stays_marked(town)
        resume.set()
        await receiving
    assert not await stays_marked(town)


@pytest.mark.parametrize("seconds", [1, 2, 3, 8])
async def test_a_receive_that_took_the_message_before_the_repair_does_not_deliver_it(seconds):
    town, a, b, queue, _ = await receive_in_an_outage(1)
    await town.pass_ms(5_000, is_working=False)
    receiving, resume = await stall_after(town.cache, "take", b.bodies(queue))
    await a.repair()
    await a.engine.coherence.repair.forget_leases()
    await town.pass_ms(1_000 * seconds)

    resume.set()

    assert await receiving == []


async def test_a_suspect_cache_that_has_missed_a_receive_keeps_its_back_off_and_its_count():
    town, a, b, _ = await two_nodes()
    queue = await a.create("failing", {"cqs:backoff": "20s"})
    await a.send(queue, "one")
    await begin_outage(town, queue)
    assert len(await a.receive(queue, 1, visibility_ms=1_000)) == 1
    await town.pass_ms(2_000, is_working=False)
    town.mend()

    assert await b.bodies(queue) == []

    await town.pass_ms(20_000)
    assert [one.received.receive_count for one in await b.receive(queue, 1)] == [2]
