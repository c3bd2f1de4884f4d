"""A lease is shortened in the store first, so a receive that checks the cache against the store is not misled."""

import pytest
from msgspec.structs import replace

from cqs.cache.interface import Outcome
from cqs.coherence.entries import to_leases
from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.model.sharding.shard import shard_of
from cqs.service import revisibility
from cqs.service.visibility import change
from tests.support.cluster import two_nodes, waits_for_marks

HOUR_MS = 3_600_000
BOTH = pytest.mark.parametrize("name", ["orders", "orders.fifo"])
STEPS = pytest.mark.parametrize("step", ["cache.lookup", "store.lease"])


async def hold_one(name, monkeypatch, **settings):
    """Node a holds a message for an hour, and node b checks its takes against the store."""
    town, a, b, queue = await two_nodes(name, visibility_ms=HOUR_MS, **settings)
    await a.send(queue, "held", group="g" if queue.pool else None)
    (held,) = await a.receive(queue)
    monkeypatch.setattr(b.engine.coherence.marks, "is_suspect", lambda _, taken_s=None: taken_s is not None)
    return town, a, b, queue, held


def receive_before(step, town, node, queue, monkeypatch):
    """Returns a list that gets the answer of the receive."""
    part, method = step.split(".")
    owner, answers = getattr(town, part), []
    original = getattr(owner, method)

    async def receive_first(*arguments):
        monkeypatch.setattr(owner, method, original)
        await revisibility.step(node.engine)
        answers.append(await node.receive(queue))
        return await original(*arguments)

    monkeypatch.setattr(owner, method, receive_first)
    return answers


async def receive_counts(town, node, queue):
    await revisibility.step(node.engine)
    await town.beat()
    return [one.received.receive_count for one in await node.receive(queue)]


def around_next_lease(town, monkeypatch, before=None, after=None):
    """Runs these around the next write of a lease to the store."""
    lease = town.store.lease

    async def surrounded(*arguments):
        monkeypatch.setattr(town.store, "lease", lease)
        if before:
            await before()
        await lease(*arguments)
        if after:
            await after()

    monkeypatch.setattr(town.store, "lease", surrounded)


async def test_a_message_that_is_returned_and_hidden_again_stays_hidden(monkeypatch):
    town, a, b, queue, held = await hold_one("orders", monkeypatch)
    receive_before("store.lease", town, b, queue, monkeypatch)
    await change(a.engine, queue, held.handle, 0)
    around_next_lease(town, monkeypatch, before=b.engine.background.drain)

    await change(a.engine, queue, held.handle, HOUR_MS)

    assert await a.bodies(queue) == []


@BOTH
@STEPS
async def test_a_returned_message_comes_at_once_and_is_counted_once(name, step, monkeypatch):
    town, a, b, queue, held = await hold_one(name, monkeypatch)
    answers = receive_before(step, town, b, queue, monkeypatch)

    await change(a.engine, queue, held.handle, 0)

    assert answers == [[]]
    assert [one.received.receive_count for one in await b.receive(queue)] == [2]


@STEPS
async def test_so_does_one_whose_extension_the_cache_has_missed(step, monkeypatch):
    town, a, b, queue, held = await hold_one("orders", monkeypatch)
    await town.cache.hide(shard_of(queue), held.received.ticket, 0)
    monkeypatch.setattr(a.engine.coherence.marks, "is_suspect", lambda *_: True)
    answers = receive_before(step, town, b, queue, monkeypatch)

    await change(a.engine, queue, held.handle, 0)

    assert answers == [[]]
    assert await receive_counts(town, b, queue) == [2]


@STEPS
@pytest.mark.parametrize(("is_counted", "count"), [(True, 2), (False, 1)])
async def test_so_does_one_that_is_requeued_in_a_pool(step, is_counted, count, monkeypatch):
    town, a, b, queue, held = await hold_one("jobs", monkeypatch, tags={"cqs:pool": "true"})
    answers = receive_before(step, town, b, queue, monkeypatch)

    await a.engine.coherence.pools.requeue(queue, held.received.ticket, town.clock.now_ms(), is_counted)

    assert answers == [[]]
    assert await receive_counts(town, b, queue) == [count]


@BOTH
@pytest.mark.parametrize("shortened_ms", [0, 60_000])
async def test_an_extension_that_the_cache_missed_still_hides_it(name, shortened_ms, monkeypatch):
    town, _, b, queue, held = await hold_one(name, monkeypatch)
    (lease,) = await town.store.leases(queue, [held.received.address])
    await town.cache.hide(shard_of(queue), held.received.ticket, 0)
    assert await b.receive(queue) == []

    await town.store.lease(queue, [replace(lease, hidden_until_ms=lease.hidden_until_ms - shortened_ms)])
    monkeypatch.undo()

    assert await receive_counts(town, b, queue) == []


@BOTH
async def test_the_ended_lease_does_not_replace_the_next_receivers(name, monkeypatch):
    town, a, _, queue, held = await hold_one(name, monkeypatch)
    answers = []

    async def receive_after_the_timeout():
        await town.cache.hide(shard_of(queue), held.received.ticket, 0)
        answers.append(await a.receive(queue))

    around_next_lease(town, monkeypatch, before=receive_after_the_timeout)
    await change(a.engine, queue, held.handle, 0)

    ((second,),) = answers
    assert await a.bodies(queue) == []
    assert await town.store.leases(queue, [held.received.address]) == to_leases([second.received])


@BOTH
@pytest.mark.parametrize("part", ["store", "cache"])
async def test_a_change_that_fails_half_way_leaves_it_hidden_and_can_be_repeated(name, part, monkeypatch):
    town, a, b, queue, held = await hold_one(name, monkeypatch)
    if part == "store":
        town.store.fail("lease", StoreUnavailable("busy"))
    else:
        town.cache.fail("hide", CacheUnavailable("no response"), after=1)

    with pytest.raises(StoreUnavailable if part == "store" else OutcomeUnknown):
        await change(a.engine, queue, held.handle, 0)
    assert await b.bodies(queue) == []

    await change(a.engine, queue, held.handle, 0)
    assert await receive_counts(town, b, queue) == [2]


@BOTH
async def test_a_change_is_stored_although_the_cache_is_lost_after_its_fence(name, monkeypatch):
    waits_for_marks(monkeypatch)
    town, a, _, queue, held = await hold_one(name, monkeypatch)
    town.cache.fail("lookup", CacheUnavailable("gone"))
    now_ms = town.clock.now_ms()

    await change(a.engine, queue, held.handle, 0)

    (lease,) = await town.store.leases(queue, [held.received.address])
    assert (lease.receive_count, lease.hidden_until_ms) == (1, now_ms)


@pytest.mark.parametrize("is_refilled", [False, True])
async def test_a_requeue_counts_once_although_the_cache_is_lost_after_it_was_stored(is_refilled, monkeypatch):
    waits_for_marks(monkeypatch)
    town, a, b, queue, held = await hold_one("jobs", monkeypatch, tags={"cqs:pool": "true"})
    await change(a.engine, queue, held.handle, 0)
    (held,) = await a.receive(queue)
    until_ms = town.clock.now_ms() + 60_000

    async def lose_cache():
        await town.cache.drop(shard_of(queue))
        if is_refilled:
            await b.engine.coherence.filler.fill(queue)

    around_next_lease(town, monkeypatch, after=lose_cache)

    assert await a.engine.coherence.pools.requeue(queue, held.received.ticket, until_ms, False) is Outcome.DONE
    (lease,) = await town.store.leases(queue, [held.received.address])
    assert (lease.receive_count, lease.hidden_until_ms) == (1, until_ms)


async def test_a_lease_that_one_node_gave_from_the_store_can_be_ended_through_another():
    town, a, b, queue = await two_nodes("orders", visibility_ms=HOUR_MS)
    await a.send(queue, "held")
    await town.lose_cache(queue)
    (held,) = await b.receive(queue)
    town.cache.mend()
    await town.pass_ms(60_000)
    assert await b.receive(queue) == []
    await town.pass_ms(5_000)

    await change(a.engine, queue, held.handle, 0)

    assert await receive_counts(town, b, queue) == [2]
