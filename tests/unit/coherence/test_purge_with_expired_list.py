"""A purge loses no later send, although one node's list of Redis servers has expired and names other places."""

from unittest.mock import AsyncMock

import pytest

from cqs.coherence.queues.cluster_registry import SYNC_MS
from cqs.errors import ServiceUnavailable
from cqs.service import queues
from tests.support.cluster import Town


@pytest.mark.parametrize("expired", ["purger", "sender"])
async def test_a_send_to_the_purged_generation_is_refused(expired, monkeypatch):
    town = Town("x", "y")
    purger, sender = await town.node("a"), await town.node("b")
    queue = await purger.create("orders")
    await town.beat()
    await town.beat()
    await sender.send(queue, "before")
    router = (purger if expired == "purger" else sender).engine.cluster.router
    router.renew(town.clock.monotonic_s())
    router.is_store_failing = True
    monkeypatch.setattr(purger.engine.cache, "drop", AsyncMock())  # It succeeds, but not at the sender's place.
    sleep = AsyncMock(side_effect=lambda seconds: town.clock.advance_ms(round(1_000 * seconds)))
    monkeypatch.setattr(purger.engine.clock, "sleep", sleep)
    began_ms = town.clock.now_ms()

    await queues.purge(purger.engine, queue)

    with pytest.raises(ServiceUnavailable, match="purged while"):
        await sender.send(queue, "after")
    assert town.clock.now_ms() - began_ms == SYNC_MS
