"""Two nodes behind a load balancer: a browser's next request may reach the other node, which does not have the first
node's pending work."""

from collections.abc import AsyncIterator

import pytest

from tests.console.desk import Desk
from tests.console.notices import list_notices

pytestmark = pytest.mark.slow


@pytest.fixture
async def pair(desk: Desk) -> AsyncIterator[tuple[Desk, Desk]]:
    """Consoles of two nodes, each with a pending change."""
    nodes = await desk.neighbour(), await desk.neighbour()
    for node, name in zip(nodes, ("orders", "mails"), strict=True):
        await desk.bench.create(name)
        await node.post("/queues/purge", chosen=name, typed=name)
    yield nodes
    for node in nodes:
        await node.client.close()


async def test_an_undo_that_comes_to_the_wrong_node_calls_off_nothing_else(pair: tuple[Desk, Desk]) -> None:
    here, there = pair
    (meant,) = list_notices(here)

    words = (await there.post(f"/undo/{meant.number}")).words

    assert "Cancelled" not in words
    assert [one.text for one in list_notices(there)] == ["mails will be purged"]
    assert list_notices(here) == [meant]
