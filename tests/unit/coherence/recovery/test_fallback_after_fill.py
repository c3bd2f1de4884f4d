"""A receive that has turned to a slow store goes back to the cache once the fill has ended."""

import asyncio

import pytest

from cqs.errors import StoreUnavailable
from cqs.sharding.shard import shard_of
from tests.cluster import two_nodes
from tests.engine import PATIENCE_S, until

BODIES = ["one", "two", "three"]


async def receive_until(step):
    """Node a receives while the cache lacks the queue, up to this call of the store, which waits for the event."""
    town, a, b, queue = await two_nodes()
    await a.send(queue, *BODIES)
    await town.cache.drop(shard_of(queue))
    a.engine.coherence.filler.start = lambda queue: None
    call, has_begun, may_end = getattr(town.store, step), asyncio.Event(), asyncio.Event()

    async def hang_once(*arguments):
        setattr(town.store, step, call)
        has_begun.set()
        await may_end.wait()
        return await call(*arguments)

    setattr(town.store, step, hang_once)
    receiving = asyncio.create_task(a.receive(queue))
    await until(has_begun.is_set)
    return a, b, queue, receiving, may_end


@pytest.mark.parametrize("step", ["occupied", "head", "leases", "read"])
async def test_a_read_that_never_ends_does_not_hold_up_what_the_cache_has(step):
    _, b, queue, receiving, _ = await receive_until(step)

    await b.engine.coherence.filler.fill(queue)

    deliveries = await asyncio.wait_for(receiving, PATIENCE_S)
    assert [(one.message.body, one.received.receive_count) for one in deliveries] == [(body, 1) for body in BODIES]


async def test_a_receive_that_loses_its_messages_to_the_fill_takes_them_from_the_cache():
    _, b, queue, receiving, may_end = await receive_until("lease")
    await b.engine.coherence.filler.fill(queue)

    may_end.set()

    assert [one.message.body for one in await receiving] == BODIES


async def test_a_receive_that_fails_before_it_has_leased_anything_releases_nobody_elses_lease():
    a, b, queue, receiving, may_end = await receive_until("read")
    a.store.fail("leases", StoreUnavailable("behind"))

    may_end.set()

    with pytest.raises(StoreUnavailable):
        await receiving
    assert await a.store.leases(queue, [one.address for one in await a.stored(queue)]) == [None] * 3
    assert sorted(await b.bodies(queue)) == sorted(BODIES)
