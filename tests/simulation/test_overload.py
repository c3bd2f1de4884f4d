"""A cluster keeps delivering on a slow store, and collapses without the mechanisms that see to it."""

import asyncio
import random

import pytest

from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.errors import OutcomeUnknown
from cqs.store.cassandra.driver.scheduler import Line, Scheduler
from cqs.store.cassandra.write_batcher import WriteBatcher
from tests.simulation.capacity import ScheduledLink
from tests.simulation.overload import COLLAPSE, simulate_overload
from tests.simulation.plan import FIFO, STANDARD, STORE_RATE, Plan
from tests.simulation.world import Simulation, simulate

LANE_MS, SHORT_ROW_MS = 32, 128
LOWEST_RATES = (48, 50, 55, 45, 60, 40, 65, 35, 70, 30)
"""Those near which the marks are late in spite of the window. Where exactly depends on the scheduler's constants."""
SLOW_STORE = Plan(
    queues=(STANDARD, FIFO), faults=("slow_store",) * 2, calls=(("append",), ("delete",)), duration_s=20.0, gap_s=4.0,
    lengths_s=(7.0, 14.0), pause_s=0.1, store_rate=STORE_RATE,
)  # fmt: skip


def cut_batches_by_the_clock(monkeypatch):
    """Also shortens the rows, and sends every request at once."""
    write = WriteBatcher.write

    def write_to_lane(batcher, line, partition, writes):
        lane = () if line is Line.CLAIMS else (asyncio.get_running_loop().ms // LANE_MS,)
        return write(batcher, line, (*partition, *lane), writes)

    monkeypatch.setattr(WriteBatcher, "write", write_to_lane)
    monkeypatch.setattr("cqs.model.ids.PARTITION_MS", SHORT_ROW_MS)
    monkeypatch.setattr(Scheduler, "_has_room", lambda *_: True)
    monkeypatch.setattr(Scheduler, "_has_share", lambda *_: True)


def check_each_receive(monkeypatch):
    """While the marks are late, no read is shared: neither theirs, nor that of the queue."""
    monkeypatch.setattr(ClusterRegistrySync, "read_current", ClusterRegistrySync._refresh)
    monkeypatch.setattr(DirtyMarks, "is_outdated", lambda _: False)


def refuse_calls_at_once(monkeypatch):
    """No call to the cache waits for a late heartbeat."""
    monkeypatch.setattr("cqs.cache.router.RENEWAL_S_MAX", 0)


def list_rules(outcome):
    return [violation.rule for violation in outcome.violations]


def test_a_write_that_times_out_still_takes_effect_and_delays_the_next():
    world, applied = Simulation(random.Random(0), Plan(store_rate=0.1)), {}

    async def write(link, name):
        with pytest.raises(OutcomeUnknown):
            await link.call("announce", (), lambda: applied.setdefault(name, round(world.loop.time())))

    async def play():
        link = ScheduledLink(world.keyspace, "dc1", "node", world.stores["dc1"])
        await asyncio.gather(write(link, "first"), write(link, "second"))
        assert not applied
        await asyncio.sleep(20)

    world.run(play())

    assert applied == {"first": 10, "second": 20}


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(5))
def test_a_slow_store_delivers_most_and_soon_after_all(seed):
    assert simulate_overload(seed).violations == []


@pytest.mark.extended
def test_a_seed_gives_the_same_overload_every_time():
    first, again = (simulate_overload(0).world.trace.compute_digest() for _ in range(2))

    assert first == again


@pytest.mark.extended
@pytest.mark.parametrize("plant", [refuse_calls_at_once, check_each_receive])
def test_batches_that_do_not_grow_collapse_if_one_more_guard_is_missing(plant, monkeypatch):
    cut_batches_by_the_clock(monkeypatch)
    plant(monkeypatch)

    assert COLLAPSE in list_rules(simulate_overload(0))


@pytest.mark.extended
def test_reads_that_are_not_shared_collapse_at_a_rate_that_shared_ones_stand(monkeypatch):
    def collapses(rate):
        with monkeypatch.context() as patch:
            check_each_receive(patch)
            return COLLAPSE in list_rules(simulate_overload(0, rate))

    assert any(collapses(rate) and not simulate_overload(0, rate).violations for rate in LOWEST_RATES)


@pytest.mark.extended
def test_refusals_and_timeouts_of_a_slow_store_break_no_promise():
    errors, timeouts = set(), 0
    for seed in range(10):
        outcome = simulate(seed, SLOW_STORE)
        assert outcome.violations == []
        errors |= {step.result.split()[0] for step in outcome.world.trace.steps if step.what.endswith(" failed")}
        timeouts += outcome.world.stores["dc1"].timeouts

    assert errors & {"StoreBehind", "Overloaded"}
    assert timeouts
