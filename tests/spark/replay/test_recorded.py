"""One task of a recorded replay against a real server, its scripts and its scheduler; without Spark."""

import random
import threading
import time
from collections import Counter
from contextlib import closing
from functools import partial

import msgspec
import pytest

from cqs.events import Definition
from spark_jobs.clients.performance import Latency, Pace, Performance, judge_pace, measure_buckets
from spark_jobs.common.errors import EndpointFailed
from spark_jobs.journal.integrity import Gap, GapKind
from spark_jobs.replay import load_clients, recorded
from spark_jobs.replay.caller import Caller, Item, Replay
from spark_jobs.replay.connection import Access
from spark_jobs.replay.lossy_client import LossyClient
from spark_jobs.replay.notes import Note
from spark_jobs.replay.plan import Call, Copy, Entry, Plan, QueuePlan, TopicPlan
from spark_jobs.replay.producer import Producer
from spark_jobs.replay.progress import await_start, measure_quiet_s, show_progress
from spark_jobs.replay.recording import count_gaps
from spark_jobs.replay.resources import create_resources
from spark_jobs.replay.scheduler import Scheduler
from spark_jobs.replay.script import Event, build_attempts
from tests.sdk.server_process import ServerProcess
from tests.spark.replay.stranger import refuse, respond, serve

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


def play(replay, calls):
    with show_progress(lambda _: None) as address:
        start_s, quiet_s = await_start(address, "all", 0, 1), partial(measure_quiet_s, address, 0)
        batches = recorded.play_task(replay, "r", calls, replay.plan.queues.values(), start_s, quiet_s)
        return [one for batch in batches for one in batch]


@pytest.mark.slow
@pytest.mark.parametrize("is_query", [False, True])
def test_a_task_repeats_batches_publishes_failures_and_dead_letters(tmp_path, is_query):
    queues = {name: QueuePlan(Definition(name), is_consumed=name != "1/dead") for name in ("1/a", "1/b.fifo", "1/dead")}
    queues["1/a"].dead_letter_queue, queues["1/a"].receives_max = "1/dead", 2
    topics = {"t.fifo": TopicPlan(["1/a", "1/b.fifo"], {"1/a"}, {"1/b.fifo"})}
    plan, a, b = Plan(queues, topics, frozenset({"DeleteMessageBatch"})), Copy("1/a", 0), Copy("1/b.fifo", 0)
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
        with closing(LossyClient(server.url, "driver", random.Random(1), access=access)) as client:
            create_resources(client, plan, "run", 1)
        seen = play(Replay("run", plan, [server.url], access), calls)
    finally:
        server.stop()

    received = [one.index for one in seen if (one.event, one.outcome) == ("receive", "ok") and one.is_intact]
    assert Counter(received) == Counter([0, 0, 1, 2, 2, 3, 4, 5, 6, 6, 7, *range(10, 30)])
    assert [index for index in received if index >= 10] == list(range(10, 30))
    assert [(one.queue, one.index) for one in seen if one.outcome == "dead letter"] == [("run-2", 2)]
    # Whether the twenty sends of one group take over a second depends on the machine.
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
        with closing(LossyClient(server.url, "driver", random.Random(1))) as client:
            create_resources(client, plan, "run", 1)
        seen = play(Replay("run", plan, [server.url], Access()), calls)
    finally:
        server.stop()

    received = [one for one in seen if one.event == "receive" and one.outcome != "empty"]
    assert sorted(one.outcome for one in received if one.queue == "run-1") == ["dead letter", "ok"]
    assert [(one.index, one.hidden_ms) for one in received if one.index] == [(index, 0) for index in range(1, 40)]


@pytest.mark.parametrize(("delay_ms", "speed", "delay_s"), [(7_000, 0, 0), (7_000, 2, 4), (86_400_000, 1, 900)])
def test_a_delay_goes_with_the_speed_and_is_no_longer_than_sqs_allows(delay_ms, speed, delay_s):
    replay = Replay("run", Plan({"1/a": QueuePlan(Definition("1/a"))}), [], Access(), speed)
    call = Call(0, [Entry(0, 100, [Copy("1/a", delay_ms)])])

    [(_, _, [item])] = Producer(Caller(replay, print), None, 0)._list_requests(call)

    assert item.members.get("DelaySeconds", 0) == delay_s


def test_refusals_and_unreadable_calls_end_the_task(monkeypatch):
    def read_calls():
        raise OSError("the disk is gone")
        yield

    monkeypatch.setattr(load_clients, "RETRY_S", 0)
    with serve(lambda *_: refuse("AccessDenied")) as url:
        replay = Replay("run", Plan({"1/a": QueuePlan(Definition("1/a"))}), [url], Access())
        with pytest.raises(EndpointFailed, match="keeps failing SendMessage: 400 AccessDenied"):
            play(replay, [Call(0, [Entry(0, 100, [Copy("1/a", 0)])])])
        with pytest.raises(OSError, match="the disk is gone"):
            play(replay, read_calls())


def test_what_a_producer_leaves_out_is_noted():
    queues = {f"1/{number}": QueuePlan(Definition("1/a"), number=number) for number in range(20)}
    copies, seen = [Copy(name, 0, FAILED * 1_000) for name in queues], []
    with serve(lambda *_: respond({"MessageId": "1"})) as url:
        plan = Plan(queues, {"t": TopicPlan(list(queues), arn="arn:t")})
        with closing(Caller(Replay("run", plan, [url], Access()), seen.append)) as caller:
            producer = Producer(caller, None, start_s := time.monotonic() - 300)
            producer._make(Call(1, [Entry(0, 9, copies[:1], first_ms=0)], key="g"), start_s, 0)
            [(_, _, [item])] = producer._list_requests(Call(0, [Entry(1, 9, copies, 200_000)], "t"))

    assert {one.outcome for one in seen} == set(Note) - {Note.PAUSE}
    assert len(item.members["Message"]) < 1_000


@pytest.mark.parametrize(
    ("action", "answer"),
    [("SendMessage", {}), ("SendMessageBatch", {"Successful": [{"Id": "0"}]}), ("SendMessageBatch", {"Failed": 7})],
)
def test_a_send_without_an_id_is_not_acknowledged(monkeypatch, action, answer):
    monkeypatch.setattr(load_clients, "PATIENCE_S", 0)
    item, seen = Item({}, [{"client": "s", "queue": "a", "event": "send"}]), []
    with serve(lambda *_: respond(answer)) as url:
        caller = Caller(Replay("run", Plan({}), [url], Access()), seen.append)
        with closing(caller), pytest.raises(EndpointFailed):
            caller.call(action, {}, [item], {}, must_succeed=True)

    assert [one.outcome for one in seen] == ["unknown"]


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


def test_a_job_that_waits_holds_up_only_those_of_its_key():
    gate, done = threading.Event(), []
    with closing(Scheduler(4)) as scheduler:
        scheduler.start(gate.wait, "a")
        for number in range(50):
            scheduler.start(partial(done.append, number), "a")
        scheduler.start_at(0, lambda: done.append("other") or gate.set())
        while scheduler.pending:
            time.sleep(0.01)

    assert done == ["other", *range(50)]


def test_the_schedule_begins_with_the_last_task_and_ends_when_none_is_busy():
    with show_progress(lambda _: None) as address:
        first = threading.Thread(target=await_start, args=(address, "all", 0, 2))
        first.start()
        first.join(0.2)
        assert first.is_alive()
        await_start(address, "all", 1, 2)
        first.join()
        told = [(0, False), (0, False), (1, False), (0, False), (1, True), (0, False)]
        assert [measure_quiet_s(address, *one) > 0 for one in told] == [False, False, False, True, False, False]


def test_each_queue_has_tasks_by_its_share():
    queues = {str(at): QueuePlan(Definition(""), count, number=at) for at, count in enumerate((900, 100, 0))}
    replay = Replay("run", Plan(queues), [], Access())

    assigned = Counter(one.number for task in range(4) for one in recorded.assign_queues(replay, task, 4))

    assert assigned == {0: 4, 1: 1, 2: 1}


@pytest.mark.parametrize(
    ("changes", "pace"),
    [
        ({}, Pace.KEPT),
        ({"late_p99_ms": 5_000, "lag_p99_ms": 300}, Pace.SERVER),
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
