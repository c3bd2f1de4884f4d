"""A receive that a slow store has held up does not deliver a message whose visibility timeout is used up."""

import asyncio

import pytest

from cqs.model.sharding.shard import shard_of
from tests.support.cluster import Town, two_nodes
from tests.support.waiting import yield_until

VISIBILITY_MS = 20_000


async def hold_receive(took_ms, *servers):
    """Node a takes a message from a marked shard, and its check with the store takes this long."""
    town = Town(*servers)
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders", visibility_ms=VISIBILITY_MS)
    await town.beat()
    await town.beat()
    await a.send(queue, "m")
    a.engine.coherence.marks.heartbeat_s = float("-inf")
    leases, is_asked, may_end = town.store.leases, asyncio.Event(), asyncio.Event()

    async def answer_late(*arguments):
        town.store.leases = leases
        found = await leases(*arguments)
        is_asked.set()
        await may_end.wait()
        return found

    town.store.leases = answer_late
    receiving = asyncio.create_task(a.bodies(queue))
    await yield_until(is_asked.is_set)
    await town.pass_ms(took_ms)

    async def finish():
        may_end.set()
        return await receiving

    return town, b, queue, finish


@pytest.mark.parametrize("is_cache_lost", [False, True])
@pytest.mark.parametrize(("took_ms", "left_ms"), [(9_000, 11_000), (11_000, VISIBILITY_MS), (21_000, VISIBILITY_MS)])
async def test_the_consumer_has_at_least_half_of_the_timeout(took_ms, left_ms, is_cache_lost):
    town, b, queue, finish = await hold_receive(took_ms)

    assert await finish() == ["m"]

    await town.pass_ms(left_ms - 1)
    if is_cache_lost:
        await town.cache.drop(shard_of(queue))
    assert await b.bodies(queue) == []
    await town.pass_ms(1_001)
    assert await b.bodies(queue) == ["m"]


async def test_a_message_that_another_receive_has_taken_meanwhile_is_left_to_it():
    town, b, queue, finish = await hold_receive(21_000)
    assert await b.bodies(queue) == ["m"]

    assert await finish() == []

    await town.cache.drop(shard_of(queue))
    assert await b.bodies(queue) == []


@pytest.mark.parametrize(("took_ms", "left_ms"), [(11_000, 9_000), (21_000, VISIBILITY_MS)])
async def test_a_lease_that_the_cache_has_lost_is_kept_while_it_lasts_and_otherwise_taken_anew(took_ms, left_ms):
    town, b, queue, finish = await hold_receive(took_ms)
    await town.cache.drop(shard_of(queue))

    assert await finish() == ["m"]

    await town.pass_ms(left_ms - 1)
    assert await b.bodies(queue) == []
    await town.pass_ms(1_001)
    assert await b.bodies(queue) == ["m"]


async def test_the_renewal_waits_for_a_heartbeat_that_is_as_late(monkeypatch):
    town, b, queue, finish = await hold_receive(10_000, "x", "y")
    town.clock.advance_ms(5_000)
    monkeypatch.setattr(town.clock, "sleep", lambda _: town.beat())

    assert await finish() == ["m"]

    monkeypatch.undo()
    await town.pass_ms(VISIBILITY_MS - 1)
    assert await b.bodies(queue) == []


@pytest.mark.parametrize(("took_ms", "bodies"), [(9_000, ["m"]), (11_000, []), (21_000, [])])
async def test_a_slow_receive_from_the_store_leaves_its_message_to_the_next(monkeypatch, took_ms, bodies):
    town, a, b, _ = await two_nodes()
    queue = await a.create("slow", visibility_ms=VISIBILITY_MS)
    await town.beat()
    await a.send(queue, "m")
    await town.cache.drop(shard_of(queue))
    monkeypatch.setattr(a.engine.coherence.filler, "start", lambda queue, **_: None)
    lease = town.store.lease

    async def write_late(*arguments):
        town.store.lease = lease
        await town.pass_ms(took_ms)
        await lease(*arguments)

    town.store.lease = write_late

    assert await a.bodies(queue) == bodies
    assert [*bodies, *await b.bodies(queue)] == ["m"]
