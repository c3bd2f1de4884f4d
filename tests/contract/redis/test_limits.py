"""A queue's limits reach the receives that wait on other nodes."""

import pytest

from cqs.service import delete
from cqs.util.clock import SystemClock
from tests.support.cluster import Town
from tests.support.engine import ended
from tests.support.needs import needs

pytestmark = needs("redis-server")
shards = pytest.mark.parametrize("shards", ["1", "3"])


@pytest.fixture
async def nodes(own, monkeypatch):
    """Two nodes whose long polls never poll unasked."""
    monkeypatch.setattr("cqs.service.wait.POLL_S", 3_600)
    async with Town(own, clock=SystemClock()).running(2) as running:
        yield running


@shards
async def test_delete_frees_a_place_for_a_long_poll_on_another_node(nodes, shards):
    a, b = nodes
    queue = await a.create("orders", {"cqs:shards": shards, "cqs:concurrency": "1"}, known_to=[b])
    await a.send(queue, "first", "second")
    (first,) = await (await a.poll(queue))
    poll = await b.poll(queue)

    await delete.delete(a.engine, queue, first.handle)

    assert len(await ended(poll)) == 1


@shards
async def test_every_long_poll_gets_a_slot_though_the_others_leave(nodes, shards):
    a, b = nodes
    queue = await a.create("orders", {"cqs:shards": shards, "cqs:rate": "20"}, known_to=[b])
    polls = [await node.poll(queue) for node in (a, b, a, b)]

    await a.send(queue, *"abcd")

    assert sorted(await ended(*polls)) == list("abcd")
