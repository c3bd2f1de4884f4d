"""How often a heartbeat reads the store's clock, and how soon it finds that the clocks differ."""

from types import SimpleNamespace

import pytest

from cqs.cluster.membership import HEARTBEAT_MS, Membership
from cqs.store.coordination import MemoryCluster, MemoryCoordination, Node
from cqs.testing.clock import ManualClock


class Clocks(MemoryCoordination):
    """A node's membership, with offsets of its clock and the store's."""

    def __init__(self):
        self.clock, self.reads, self.offsets = ManualClock(), 0, {"node": 0, "store": 0}
        super().__init__(MemoryCluster(self.clock))
        own = SimpleNamespace(
            now_ms=lambda: self.clock.now_ms() + self.offsets["node"], monotonic_s=self.clock.monotonic_s
        )
        self.membership = Membership(self, own, Node(name="a", started_ms=1, beat_ms=1))

    async def now_ms(self):
        self.reads += 1
        return self.clock.now_ms() + self.offsets["store"]

    async def pass_heartbeats(self, count):
        for _ in range(count):
            self.clock.advance_ms(HEARTBEAT_MS)
            await self.membership.send_heartbeat()


async def test_clocks_that_agree_are_compared_at_every_fifth_heartbeat():
    clocks = Clocks()

    await clocks.pass_heartbeats(20)

    assert clocks.reads == 4


@pytest.mark.parametrize("step_ms", [6_000, -6_000])
@pytest.mark.parametrize(("whose", "heartbeats"), [("node", 1), ("store", 5)])
async def test_a_step_is_found_within_so_many_heartbeats_and_its_correction_at_once(whose, heartbeats, step_ms):
    clocks = Clocks()
    await clocks.pass_heartbeats(1)

    clocks.offsets[whose] = step_ms
    await clocks.pass_heartbeats(heartbeats)
    assert clocks.membership.clock_problem()

    clocks.offsets[whose] = 0
    await clocks.pass_heartbeats(1)
    assert not clocks.membership.clock_problem()
