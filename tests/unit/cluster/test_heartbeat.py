"""The pace of a node's heartbeats."""

import pytest
from structlog.testing import capture_logs

from cqs.errors import StoreUnavailable
from cqs.node import heartbeat
from tests.support.cluster import two_nodes


@pytest.mark.parametrize("is_failing", [False, True])
@pytest.mark.parametrize(("takes_ms", "pause_s"), [(0, 1), (600, 0.4), (1_500, 0)])
async def test_a_slow_heartbeat_shortens_the_pause_after_it(monkeypatch, takes_ms, pause_s, is_failing):
    town, a, _, _ = await two_nodes()

    async def beat(_):
        town.clock.advance_ms(takes_ms)
        if is_failing:
            raise StoreUnavailable("away")

    monkeypatch.setattr(heartbeat, "beat", beat)
    loop, _ = heartbeat.build_loops(a.engine)
    with capture_logs() as logs:
        pauses_s = [(await loop.step()).duration_s for _ in range(3)]

    assert pauses_s == pytest.approx([pause_s] * 3)
    assert [line["event"] for line in logs] == ["cluster_out_of_reach"] * is_failing
