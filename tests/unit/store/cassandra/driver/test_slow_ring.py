"""A ring that is slow gets fewer requests, and not more."""

import asyncio

import pytest

from cqs.errors import StoreBehind, StoreUnavailable
from cqs.store.cassandra import Options
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver import session as session_module
from cqs.store.cassandra.driver.congestion import SAMPLES as WINDOW_SAMPLES
from cqs.store.cassandra.driver.congestion import WINDOW_FIRST, WINDOW_MIN
from cqs.store.cassandra.driver.connect import PLAIN, REPLICAS, make_cluster
from cqs.store.cassandra.driver.hedging import HEDGE_S, MARGIN, SAMPLES
from cqs.store.cassandra.driver.scheduler import Line
from cqs.store.cassandra.driver.session import finishing_claims
from cqs.store.cassandra.statements import Write
from cqs.util.failures import Failures, Run, Work, track
from tests.support.cassandra_driver import Nodes, session_of
from tests.support.waiting import yield_until
from tests.unit.store.cassandra.scheduling import measure_room

SLOW_S = (0.001, *[0.35] * WINDOW_SAMPLES)
BEAT = [Write(cql.BEAT, ())]


class Holding(Nodes):
    """Answers vital reads and writes at once, and other reads on request."""

    def __init__(self):
        super().__init__((0.0, []), is_half_down=False)
        self.held = []

    def add_callbacks(self, done, failed, arguments, *others):
        if self.asked[-1][0] in (cql.LEASE_MINUTES.cql, cql.OCCUPIED_PARTITIONS.cql):
            self.held.append(lambda: done([], *arguments))
        else:
            super().add_callbacks(done, failed, arguments, *others)

    async def answer_all(self, reads):
        while not all(read.done() for read in reads):
            while self.held:
                self.held.pop()()
            await asyncio.sleep(0)


async def read_marks(session, nodes, *took_s):
    for one in took_s:
        nodes.outcomes = [(one, [])]
        await session.read(cql.READ_DIRTY, ())
    nodes.outcomes = [(0.0, [])]


async def start_reads(session, queues):
    reads = [asyncio.create_task(session.read(cql.LEASE_MINUTES, (queue, 0))) for queue in queues]
    await asyncio.sleep(0)
    return reads


async def test_reads_yield_to_late_marks_and_get_their_room_back():
    nodes = Holding()
    session = session_of(nodes)
    await read_marks(session, nodes, *SLOW_S)

    reads = await start_reads(session, range(2_000))
    assert len(nodes.held) == WINDOW_MIN
    await session.write(BEAT)
    await read_marks(session, nodes, 0.001)
    await nodes.answer_all(reads)

    assert [read.result() for read in reads] == [[]] * 2_000
    reads = await start_reads(session, range(2_000))
    assert len(nodes.held) > WINDOW_FIRST
    await nodes.answer_all(reads)


async def test_a_ring_that_has_always_been_far_away_is_not_slow():
    nodes = Holding()
    session = session_of(nodes)
    await read_marks(session, nodes, 0.3, *[0.4] * WINDOW_SAMPLES)

    reads = await start_reads(session, range(100))

    assert len(nodes.held) == WINDOW_FIRST
    await nodes.answer_all(reads)


async def test_one_queue_leaves_room_for_the_reads_of_another():
    nodes = Holding()
    session = session_of(nodes)
    reads = await start_reads(session, [1] * 100)
    busy = len(nodes.held)

    reads += await start_reads(session, [2])

    await yield_until(lambda: len(nodes.held) == busy + 1)
    await nodes.answer_all(reads)


@pytest.mark.parametrize("took_s", [(), SLOW_S], ids=["quick", "slow"])
async def test_a_scan_of_all_partitions_goes_in_parts_and_leaves_room_for_receives(took_s):
    nodes = Holding()
    session = session_of(nodes)
    await read_marks(session, nodes, *took_s)
    parts = cql.split_keys(range(100), cql.PARTITION_KEYS_MAX)
    reads = [asyncio.create_task(session.read(cql.OCCUPIED_PARTITIONS, (1, list(part), 0, 1))) for part in parts]
    await asyncio.sleep(0)
    assert len(nodes.held) == 2

    reads += await start_reads(session, range(2, 6))

    await yield_until(lambda: len(nodes.held) == 6)
    await nodes.answer_all(reads)


@pytest.mark.parametrize(("statement", "values"), [(cql.FIND_QUEUE, ("account", "name")), (cql.READ_HOME, (1, 0))])
async def test_what_a_send_or_a_heartbeat_reads_does_not_wait_for_a_full_window(monkeypatch, statement, values):
    monkeypatch.setattr(session_module, "WAIT_S_MAX", 0)
    nodes = Holding()
    session = session_of(nodes)
    reads = await start_reads(session, range(WINDOW_FIRST))

    assert await session.read(statement, values) == []
    await nodes.answer_all(reads)


async def test_a_fill_waits_for_its_turn_longer_than_a_receive(monkeypatch):
    monkeypatch.setattr(session_module, "WAIT_S_MAX", 0)
    nodes = Holding()
    session = session_of(nodes)
    reads = await start_reads(session, range(WINDOW_FIRST))
    with track(Run(Failures(), Work("fill", "", is_urgent=True))):
        (of_fill,) = await start_reads(session, [1])

    with pytest.raises(StoreUnavailable):
        await session.read(cql.LEASE_MINUTES, (1, 0))
    await nodes.answer_all([*reads, of_fill])

    assert of_fill.result() == []


@pytest.mark.parametrize(("is_urgent", "line"), [(True, Line.READS), (False, Line.BACKGROUND)])
async def test_background_work_gets_less_room_unless_receives_wait_for_it(is_urgent, line):
    nodes = Holding()
    session = session_of(nodes)

    with track(Run(Failures(), Work("work", "", is_urgent))):
        reads = await start_reads(session, range(2 * WINDOW_FIRST))

    assert len(nodes.held) == measure_room(line, WINDOW_FIRST)
    await nodes.answer_all(reads)


async def test_a_read_that_finishes_a_claim_passes_the_other_reads():
    nodes = Holding()
    session = session_of(nodes)
    reads = await start_reads(session, range(2 * WINDOW_FIRST))

    with finishing_claims():
        reads += await start_reads(session, [2 * WINDOW_FIRST])

    assert len(nodes.held) == WINDOW_FIRST + 1
    await nodes.answer_all(reads)


async def test_reads_that_wait_for_every_replica_take_no_room():
    nodes = Holding()
    session = session_of(nodes)
    reads = [asyncio.create_task(session.read(cql.LEASE_MINUTES, (queue, 0), REPLICAS)) for queue in range(100)]

    reads += await start_reads(session, range(100))

    assert len(nodes.held) == 100 + WINDOW_FIRST
    await nodes.answer_all(reads)


async def test_a_read_without_a_turn_fails_and_does_not_claim_that_its_call_had_no_effect(monkeypatch):
    monkeypatch.setattr(session_module, "WAIT_S_MAX", 0)
    nodes = Holding()
    session = session_of(nodes)
    reads = await start_reads(session, range(WINDOW_FIRST))

    with pytest.raises(StoreUnavailable, match="no turn") as raised:
        await session.read(cql.LEASE_MINUTES, (1_000, 0))

    assert not isinstance(raised.value, StoreBehind)
    await nodes.answer_all(reads)


@pytest.mark.parametrize(
    ("took_s", "delay_s"),
    [
        ([0.7] * SAMPLES, MARGIN * 0.7),
        ([0.3] * SAMPLES, MARGIN * 0.3),
        ([0.7, 0.7, 0.01] * 3, HEDGE_S),
        ([0.7] * 9 + [0.01], HEDGE_S),
    ],
)
async def test_a_second_node_is_asked_later_only_while_all_writes_are_slow(took_s, delay_s):
    nodes = Nodes(*[(one, []) for one in took_s], is_half_down=False)
    session = session_of(nodes)
    for _ in took_s:
        await session.write(BEAT)

    profile = make_cluster(Options(), hedging=session._hedging).profile_manager.profiles[PLAIN]
    assert profile.speculative_execution_policy.new_plan("cqs", None).next_execution(None) == pytest.approx(delay_s)


async def test_reads_are_bounded_in_the_smallest_window():
    nodes = Holding()
    session = session_of(nodes)
    await read_marks(session, nodes, 0.001, *[2.0] * WINDOW_SAMPLES)

    reads = await start_reads(session, range(100))

    assert len(nodes.held) == 1
    await nodes.answer_all(reads)
