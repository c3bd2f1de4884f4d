"""The pace of a node's heartbeats."""

import asyncio
from itertools import pairwise

import pytest

from cqs.node import heartbeat
from tests.cluster import two_nodes


@pytest.mark.parametrize(("takes_ms", "period_ms"), [(0, 1_000), (600, 1_000), (1_500, 1_500)])
async def test_a_slow_heartbeat_shortens_the_pause_after_it(monkeypatch, takes_ms, period_ms):
    town, a, _, _ = await two_nodes()
    begun_ms = []

    async def beat(_):
        begun_ms.append(town.clock.now_ms())
        town.clock.advance_ms(takes_ms)
        if len(begun_ms) == 4:
            raise asyncio.CancelledError

    monkeypatch.setattr(heartbeat, "beat", beat)
    with pytest.raises(asyncio.CancelledError):
        await heartbeat.run(a.engine)

    assert [after - before for before, after in pairwise(begun_ms)] == [period_ms] * 3
