"""One task of a recorded replay against a real server, its scripts and its judgement; without Spark."""

from collections import Counter

import msgspec
import pytest

from cqs.events import Definition
from spark_jobs.clients.performance import CallCount, Latency, Pace, Performance, judge_pace, measure_buckets
from spark_jobs.journal.integrity import Gap, GapKind
from spark_jobs.replay.driver import prepare
from spark_jobs.replay.fidelity import compare_calls
from spark_jobs.replay.notes import Note
from spark_jobs.replay.plan import Call, Copy, Entry, Plan, QueuePlan, Replay, TopicPlan
from spark_jobs.replay.protocol import Access
from spark_jobs.replay.recording import count_gaps
from spark_jobs.replay.script import Event, build_attempts
from tests.sdk.server_process import ServerProcess
from tests.spark.replay.playing import play

FAILED = [Event(0, "received", 30_000), Event(40, "hidden", 40)]
TIMED_OUT = [Event(50, "received", 30_050)]
DELETED = [Event(40_000, "received", 70_000), Event(40_100, "hidden", 100_100), Event(40_200, "deleted", 0)]
MOVED = [Event(60, "moved", 0)]


@pytest.mark.parametrize(
    ("events", "receives_max", "speed", "attempts"),
    [
        (FAILED + TIMED_OUT + DELETED, 0, 2, [[(20, "h", 0)], [], [(50, "h", 30_000), (100, "d", 0)]]),
        (FAILED + TIMED_OUT + DELETED, 0, 0, [[(0, "h", 0)], [(0, "h", 0)], [(0, "d", 0)]]),
        (FAILED + TIMED_OUT, 0, 1, [[(40, "h", 0)]]),
        (FAILED + MOVED, 1, 1, [[(40, "h", 0)]]),
        (TIMED_OUT + MOVED, 9, 1, [[(10, "m", 0)]]),
        (TIMED_OUT + MOVED, 0, 1, [[(10, "d", 0)]]),
        ([Event(0, "received", 5_000), *TIMED_OUT], 0, 1, [[(0, "h", 5_000), (50, "h", 0)]]),
        (DELETED[1:], 0, 1, []),
    ],
)
def test_events_become_attempts(events, receives_max, speed, attempts):
    assert build_attempts(events, 30_000, receives_max, speed) == attempts


@pytest.mark.slow
@pytest.mark.parametrize("is_query", [False, True])
def test_a_task_repeats_batches_publishes_failures_and_dead_letters(tmp_path, is_query):
    queues = {name: QueuePlan(Definition(name), is_consumed=name != "1/dead") for name in ("1/a", "1/b.fifo", "1/dead")}
    queues["1/a"].dead_letter_queue, queues["1/a"].receives_max = "1/dead", 2
    topics = {"t.fifo": TopicPlan(["1/a", "1/b.fifo"], {"1/a"}, {"1/b.fifo"})}
    for queue in queues.values():
        queue.actions = frozenset({"DeleteMessageBatch"})
    plan, a, b = Plan(queues, topics), Copy("1/a", 0), Copy("1/b.fifo", 0)
    calls = [
        Call(0, [Entry(0, 300, [Copy("1/a", 0, FAILED + DELETED)]), Entry(1, 9, [Copy("1/a", 1_000)])], is_batch=True),
        Call(1, [Entry(2, 300, [Copy("1/a", 0, FAILED + FAILED + MOVED)])]),
        Call(2, [Entry(3, 1 << 19, [a]), Entry(4, 1 << 19, [a])], is_batch=True),
        Call(3, [Entry(5, 1 << 20, [a])]),
        Call(4, [Entry(6, 300, [a, b], group="p"), Entry(7, 300, [b], group="p")], "t.fifo", is_batch=True),
        *(Call(5, [Entry(index, 300, [b], group="g")], key="g") for index in range(10, 30)),
        Call(6, [Entry(10, 300, [b], group="g", first_ms=5)], key="g"),
    ]
    server, access = ServerProcess(tmp_path), Access(is_query=is_query)
    server.start()
    try:
        seen = play(prepare(Replay("run", plan, [server.url], access)), calls)
    finally:
        server.stop()

    received = [one.index for one in seen if (one.event, one.outcome) == ("receive", "ok") and one.is_intact]
    assert Counter(received) == Counter([0, 0, 1, 2, 2, 3, 4, 5, 6, 6, 7, *range(10, 30)])
    assert [index for index in received if index >= 10] == list(range(10, 30))
    assert [(one.queue, one.index) for one in seen if one.outcome == "dead letter"] == [("dead", 2)]
    # Whether the twenty sends of one group wait for long depends on the machine.
    assert ({one.outcome for one in seen} - {Note.GROUP_WAIT}, plan.notes) == ({"ok", "empty", "dead letter"}, [])
    assert {one.action for one in seen if one.event == "delete"} == {"DeleteMessageBatch"}
    assert all(0 < one.due_us <= one.began_us for one in seen if one.event == "send")


@pytest.mark.slow
def test_fifo_pops_do_not_overlap_and_a_dead_letter_is_told_from_a_copy(tmp_path):
    queues = {name: QueuePlan(Definition(name), is_consumed=True) for name in ("1/a", "1/dead")}
    queues["1/a"].dead_letter_queue, queues["1/a"].receives_max = "1/dead", 1
    queues["1/b.fifo"] = QueuePlan(Definition("1/b.fifo", tags={"cqs:delivery": "single"}), is_consumed=True)
    plan = Plan(queues, {"t": TopicPlan(["1/a", "1/dead"])})
    calls = [Call(0, [Entry(0, 300, [Copy("1/a", 0, FAILED + MOVED), Copy("1/dead", 0)])], "t")]
    calls += [Call(0, [Entry(index, 300, [Copy("1/b.fifo", 0)], group="g")], key="g") for index in range(1, 40)]
    server = ServerProcess(tmp_path)
    server.start()
    try:
        seen = play(prepare(Replay("run", plan, [server.url], Access())), calls)
    finally:
        server.stop()

    received = [one for one in seen if one.event == "receive" and one.outcome != "empty"]
    assert sorted(one.outcome for one in received if one.queue == "dead") == ["dead letter", "ok"]
    assert [(one.index, one.hidden_ms) for one in received if one.index] == [(index, 0) for index in range(1, 40)]


def test_unreadable_calls_end_the_task():
    def read_calls():
        raise OSError("the disk is gone")
        yield

    with pytest.raises(OSError, match="the disk is gone"):
        play(Replay("run", Plan({}), [], Access()), read_calls())


@pytest.mark.parametrize(
    ("kind", "from_ms", "until_ms", "count"),
    [
        (GapKind.UNREADABLE, None, None, 1),
        (GapKind.NO_JOURNAL, 50_000, None, 1),
        (GapKind.NO_END, 150_000, None, 1),
        (GapKind.NO_END, 199_000, None, 0),
        (GapKind.NO_PREDECESSOR, None, 90_000, 0),
        (GapKind.MISSING, None, 150_000, 1),
    ],
)
def test_a_gap_counts_if_it_touches_the_replayed_time(kind, from_ms, until_ms, count):
    assert count_gaps([Gap(kind, "", "", "", None, from_ms, until_ms)], 100_000, 200_000) == count


@pytest.mark.parametrize(
    ("changes", "pace"),
    [
        ({}, Pace.KEPT),
        ({"actions": {"SendMessage": Latency(1_000, 1, 4_700)}, "lag_p99_ms": 300}, Pace.SERVER),
        ({"receive_p99_ms": 2_000}, Pace.SERVER),
        ({"lag_p99_ms": 2_000}, Pace.GENERATOR),
        ({"late_p99_ms": 5_000, "lag_p99_ms": 4_000}, Pace.GENERATOR),
        ({"wait_p99_ms": 18_000}, Pace.SERVER),
        ({"wait_p99_ms": None}, Pace.SERVER),
        ({"actions": {"DeleteMessage": Latency(1_000, 1, 20_000)}}, Pace.SERVER),
        ({"errors": 20}, Pace.SERVER),
        ({"planned_s": None}, Pace.NONE),
    ],
)
def test_who_fell_behind(changes, pace):
    usual = Performance(**dict.fromkeys(Performance.__struct_fields__, 1) | {"actions": {"a": Latency(1_000, 1, 1)}})

    assert judge_pace(msgspec.structs.replace(usual, **changes), usual, 1)[0] is pace
    if changes.get("wait_p99_ms"):
        assert judge_pace(msgspec.structs.replace(usual, **changes), usual, 1, has_paused=True)[0] is Pace.GENERATOR


def test_a_recorded_percentile_is_the_bound_of_its_bucket():
    rows = [{"action": "a", "bound_ms": bound, "calls": calls} for bound, calls in ((50, 2), (1, 49), (5, 49))]

    assert measure_buckets(rows) == {"a": Latency(100, 5, 50)}


@pytest.mark.parametrize(
    ("made", "told", "is_same"),
    [
        (CallCount(109), "", True),
        (CallCount(130, draining=28), "28 came at the end, to empty the queues", True),
        (CallCount(150, failed=50), "50 failed", True),
        (CallCount(50, draining=3), "the journal is old", False),
        (CallCount(300, draining=3), "3 came at the end, to empty the queues; the journal is old", False),
    ],
)
def test_another_number_of_calls_is_told_with_its_reason(made, told, is_same):
    usual = dict.fromkeys(Performance.__struct_fields__, 1)
    run, recorded = (Performance(**usual | {"counts": {"ReceiveMessage": one}}) for one in (made, CallCount(100)))

    found = compare_calls(run, recorded, Plan({}, causes={"ReceiveMessage": ["the journal is old"]}))

    assert found == ([f"ReceiveMessage: {made.calls} calls for 100 recorded; {told}."] * bool(told), is_same)
