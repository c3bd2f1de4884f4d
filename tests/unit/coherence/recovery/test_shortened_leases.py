"""A receive that checks the cache against the store meets a lease that its holder is ending."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from cqs.coherence.entries import to_leases
from cqs.errors import StoreUnavailable
from cqs.service import revisibility
from cqs.service.visibility import change
from cqs.sharding.shard import shard_of
from tests.cluster import two_nodes

HOUR_MS = 3_600_000
BOTH = pytest.mark.parametrize("name", ["orders", "orders.fifo"])
STEPS = pytest.mark.parametrize("step", ["cache.lookup", "store.lease"])


async def hold_one(name, monkeypatch, **settings):
    """Node a holds a message for an hour, and node b checks its takes against the store."""
    town, a, b, queue = await two_nodes(name, visibility_ms=HOUR_MS, **settings)
    await a.send(queue, "held", group="g" if queue.pool else None)
    (held,) = await a.receive(queue)
    monkeypatch.setattr(b.engine.coherence.suspect, "marks", SimpleNamespace(is_suspect=lambda _: True))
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
    await node.engine.background.drain()
    await town.beat()
    return [one.received.receive_count for one in await node.receive(queue)]


@BOTH
@STEPS
@pytest.mark.parametrize("does_a_read_fail", [False, True])
async def test_a_returned_message_comes_soon_and_is_counted_once(name, step, does_a_read_fail, monkeypatch):
    town, a, b, queue, held = await hold_one(name, monkeypatch)
    answers = receive_before(step, town, b, queue, monkeypatch)

    await change(a.engine, queue, held.handle, 0)
    if does_a_read_fail:
        town.store.fail("leases", StoreUnavailable("busy"))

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
    answers = receive_before("cache.lookup", town, a, queue, monkeypatch)

    await change(a.engine, queue, held.handle, 0)

    ((second,),) = answers
    assert await town.store.leases(queue, [held.received.address]) == to_leases([second.received])


async def test_a_take_that_was_undone_meanwhile_leaves_the_stored_count(monkeypatch):
    town, a, b, queue, held = await hold_one("orders", monkeypatch)
    lookup = town.cache.lookup

    async def fail_to_receive_first(*arguments):
        monkeypatch.setattr(town.cache, "lookup", lookup)
        town.store.fail("leases", StoreUnavailable("busy"))
        with pytest.raises(StoreUnavailable):
            await b.receive(queue)
        return await lookup(*arguments)

    monkeypatch.setattr(town.cache, "lookup", fail_to_receive_first)
    await change(a.engine, queue, held.handle, 0)

    (lease,) = await town.store.leases(queue, [held.received.address])
    assert (lease.receive_count, lease.hidden_until_ms) == (1, town.clock.now_ms())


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

    assert [*await receive_counts(town, b, queue), *await receive_counts(town, b, queue)] == [2]
