"""Long leases that a node gave from the store during an outage of the cache, and the mark that they keep."""

from __future__ import annotations

from unittest import mock

from cqs.coherence.recovery import lease_expiry
from cqs.service.delete import delete
from cqs.sharding.shard import shard_of
from tests.cluster import PLACE, two_nodes

HOUR_MS = 3_600_000


async def receive_in_an_outage(count):
    """Node a delivers messages from the store for an hour, and then the cache is back."""
    town, a, b, queue = await two_nodes()
    await a.send(queue, *map(str, range(count)))
    town.cut(PLACE)
    await town.beat("a", "b", "a")
    await town.make_known(queue, "a")
    held = await a.receive(queue, count, visibility_ms=HOUR_MS)
    assert len(held) == count
    town.mend()
    return town, a, b, queue, held


async def is_suspect_after_a_step(town, queue):
    await town.nodes["a"].engine.coherence.lease_expiry.step()
    await town.pass_ms(5_000)
    return town.nodes["b"].engine.coherence.marks.is_suspect(shard_of(queue))


async def test_the_cache_is_trusted_again_when_another_node_has_deleted_the_last_message(monkeypatch):
    monkeypatch.setattr(lease_expiry, "BATCH", 2)
    town, _, b, queue, (first, *others) = await receive_in_an_outage(6)
    for one in others:
        await delete(b.engine, queue, one.handle)
    assert await is_suspect_after_a_step(town, queue)
    assert await b.bodies(queue) == []

    await delete(b.engine, queue, first.handle)

    assert not await is_suspect_after_a_step(town, queue)


async def test_a_message_does_not_return_whose_delete_reached_only_the_store():
    town, _, b, queue, (one,) = await receive_in_an_outage(1)
    await town.store.delete(queue, [one.message.address])

    assert not await is_suspect_after_a_step(town, queue)
    assert await b.bodies(queue) == []


async def test_a_lease_stays_until_the_cache_responds():
    town, a, _, queue, (one,) = await receive_in_an_outage(1)
    await town.store.delete(queue, [one.message.address])
    town.cut(PLACE, "a")

    await a.engine.coherence.lease_expiry.step()

    assert a.engine.coherence.fallback_leases.get_active(shard_of(queue), town.clock.now_ms())
    town.mend()
    assert not await is_suspect_after_a_step(town, queue)


async def test_messages_that_are_still_held_cost_one_read_a_step(monkeypatch):
    monkeypatch.setattr(lease_expiry, "BATCH", 2)
    town, a, *_ = await receive_in_an_outage(6)

    with mock.patch.object(town.store, "filter_stored", wraps=town.store.filter_stored) as read:
        await a.engine.coherence.lease_expiry.step()

    assert read.call_count == 1
