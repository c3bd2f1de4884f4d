"""One task in virtual time, against a queue that fails as a test says: which calls it makes, when it ends, and whom it
blames."""

import asyncio
import math
import random
from collections import Counter
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cqs.client import CallFailed
from cqs.events import Definition
from cqs.model.flow import Backoff
from spark_jobs.replay import observations, scheduler
from spark_jobs.replay.caller import GONE_TRIES, PATIENCE_S, REFUSALS_MAX
from spark_jobs.replay.consumer import DELETES_MAX
from spark_jobs.replay.generated import generate_calls, plan_workload
from spark_jobs.replay.notes import Note
from spark_jobs.replay.plan import RECEIVE, Call, ConsumerCall, Copy, Entry, Plan, QueuePlan, Replay, TopicPlan
from spark_jobs.replay.progress import Status
from spark_jobs.replay.protocol import Access, Dropped
from spark_jobs.replay.script import Event
from spark_jobs.replay.task import Task, share_receivers
from spark_jobs.workload import CQS_PAPER, Workload, cqs_row, named
from tests.simulation.loop import VirtualLoop

LOAD = Workload("w", messages=1, visibility_s=5)
AWAY, REFUSED = CallFailed("gone"), CallFailed("400", "AccessDenied", 400)
THROTTLED, GONE = CallFailed("slow down", status=429), CallFailed("no queue", "QueueDoesNotExist", 400)


class Bench:
    """A server with one queue, and the driver. `fail` and `lose` give the error before and after a call's effect."""

    def __init__(self, loop):
        self.loop = loop
        self.fail = self.lose = lambda action: None
        self.take_s = lambda action: 0.001
        self.hidden_s, self.deletes, self.answer = 0, True, None
        self.messages, self.requests, self.seen = {}, [], []
        self.unanswered = self.most_unanswered = self.balance = 0
        self.idle_s, self.status = math.inf, Status()

    @property
    def now_s(self):
        return self.loop.time()

    async def call(self, action, request, *_, is_read=True):
        self.requests.append((action, request))
        self.unanswered += 1
        self.most_unanswered = max(self.most_unanswered, self.unanswered)
        await asyncio.sleep(self.take_s(action))
        self.unanswered -= 1
        if error := self.fail(action):
            raise error
        if action == RECEIVE:
            answer = await self.receive(request)
        elif "Entries" in request:
            answer = {"Successful": [self.apply(one) | {"Id": one["Id"]} for one in request["Entries"]]}
        else:
            answer = self.apply(request)
        if error := self.lose(action) if is_read else Dropped(""):
            raise error
        return self.answer or answer

    def apply(self, entry):
        if "MessageBody" in entry:
            self.messages[name := f"{self.now_s} {entry['MessageBody'][:60]}"] = [self.hidden_s, entry["MessageBody"]]
            return {"MessageId": name}
        if "ReceiptHandle" in entry and self.deletes:
            self.messages.pop(entry["ReceiptHandle"], None)
        elif "ReceiptHandle" in entry:
            self.messages[entry["ReceiptHandle"]][0] = 0
        return {"QueueUrl": "new", "MessageId": "1"}

    async def receive(self, request):
        until_s = self.now_s + request["WaitTimeSeconds"]
        while not (ready := [name for name, (at_s, _) in self.messages.items() if at_s <= self.now_s]):
            if self.now_s >= until_s:
                break
            await asyncio.sleep(0.05)
        for name in (taken := ready[: request["MaxNumberOfMessages"]]):
            self.messages[name][0] = self.now_s + LOAD.visibility_s
        return {"Messages": [{"MessageId": one, "ReceiptHandle": one, "Body": self.messages[one][1]} for one in taken]}

    async def close(self): ...

    async def report(self, seen, is_busy, failure):
        self.seen += seen
        self.idle_s = math.inf if is_busy else min(self.idle_s, self.now_s)
        self.status = Status(max(0, self.now_s - self.idle_s), self.status.has_been_quiet or not is_busy, failure)
        self.balance += observations.compute_balance(seen)
        self.status = self.status._replace(has_all_ended=not self.balance)
        assert self.now_s < 1_000
        return self.status

    def play(self, plan, *streams, speed=1, left_s=0):
        async def play():
            await Task(Replay("run", plan, ["url"], Access(), speed), 0, 1, left_s, self).play(streams, self.report)

        self.loop.run(play())

    def generate(self, load):
        plan = plan_workload(load, "run")
        self.play(plan, *generate_calls(load, plan, "", 1, 0, 1))

    def repeat(self, calls, speed=1, **settings):
        queue = QueuePlan(Definition("q"), lease_ms=5_000, **{"is_consumed": True} | settings)
        self.play(Plan({"q": queue}), sorted(calls, key=lambda call: call.offset_ms), speed=speed)

    def list_outcomes(self, event):
        return [one.outcome for one in self.seen if one.event == event]

    def count_calls(self):
        return Counter(one.action for one in self.seen if not (one.position or one.is_drain))


@pytest.fixture
def bench(monkeypatch):
    with closing(VirtualLoop(random.Random(1))) as loop:
        monkeypatch.setattr(observations, "time", SimpleNamespace(time_ns=lambda: int((1_000 + loop.time()) * 1e9)))
        monkeypatch.setattr(scheduler, "measure_busy_s", lambda: 0)
        yield Bench(loop)


def send(offset_ms, index, held_ms=0, size=200, key="", delay_ms=0):
    events = [Event(0, "received", 5_000), Event(held_ms, "deleted", 0)]
    return Call(offset_ms, [Entry(index, size, [Copy("q", delay_ms, events)])], key=key)


def test_run_waits_for_a_message_that_backs_off(bench, monkeypatch):
    monkeypatch.setitem(globals(), "LOAD", replace(LOAD, visibility_s=5 + 60))
    events = [Event(0, "received", 5_000), Event(65_000, "received", 70_000), Event(65_001, "deleted", 0)]

    bench.repeat([Call(0, [Entry(0, 200, [Copy("q", 0, events)])])], backoff=Backoff(60_000, 60_000))

    assert bench.list_outcomes("delete") == ["ok"] and not bench.messages


def test_run_ends_when_nothing_comes_and_nobody_sends(bench):
    bench.generate(LOAD)

    assert bench.list_outcomes("delete") == ["ok"] and bench.now_s < 6


@pytest.mark.parametrize("setting", [{"idle_s": 20}, {"sending_ms": 20_000}])
def test_receiver_stays_for_a_late_message_as_long_as_the_workload_says(bench, setting):
    bench.hidden_s = 15.5
    bench.generate(replace(LOAD, **setting))

    assert bench.list_outcomes("delete") == ["ok"]


def test_receiver_stays_for_a_send_that_takes_long(bench):
    bench.take_s = lambda action: 40 if action == "SendMessage" else 0.001
    bench.generate(LOAD)

    assert bench.list_outcomes("delete") == ["ok"]


def test_message_that_was_lost_with_the_last_answer_is_waited_for(bench):
    bench.hidden_s, bench.lose = 3, lambda _: 3 <= bench.now_s < 3.1 and AWAY
    bench.generate(LOAD)

    assert (bench.list_outcomes("receive").count("unknown"), bench.list_outcomes("delete")) == (1, ["ok"])
    assert bench.now_s > 8


def test_calls_that_are_lost_on_purpose_do_not_keep_a_receiver_for_ever(bench):
    bench.generate(replace(LOAD, messages=20, drop_probability=0.3, quit_probability=0.1))

    assert all("dropped" in bench.list_outcomes(event) for event in ("send", "receive", "delete"))
    assert not bench.messages and bench.now_s < 60


def test_receiver_outlasts_an_outage_and_then_the_visibility_timeout(bench):
    bench.hidden_s, bench.fail = math.inf, lambda _: 1 <= bench.now_s < PATIENCE_S and AWAY
    bench.generate(LOAD)

    unanswered, last = [one for one in bench.seen if one.outcome == "unknown"][-1], bench.seen[-1]
    assert last.outcome == "empty" and last.began_us > unanswered.ended_us + unanswered.hidden_ms * 1_000
    assert not bench.status.failure


def test_throttled_calls_are_repeated_and_a_queue_that_is_gone_is_created_again(bench):
    errors = {RECEIVE: [*[THROTTLED] * 2 * REFUSALS_MAX, *[GONE] * GONE_TRIES], "DeleteMessage": [THROTTLED]}
    bench.fail = lambda action: errors.get(action) and errors[action].pop()
    bench.generate(LOAD)

    assert (bench.list_outcomes("create"), bench.list_outcomes("delete")) == (["ok"], ["failed", "ok"])
    assert bench.requests[-1][1]["QueueUrl"] == "new"


def test_message_that_no_delete_removes_does_not_keep_a_receiver_for_ever(bench):
    bench.deletes = False
    bench.generate(LOAD)

    assert DELETES_MAX < bench.list_outcomes("receive").count("ok") < 20


@pytest.mark.parametrize(("error", "least_s", "most_s"), [(AWAY, PATIENCE_S, PATIENCE_S + 2), (REFUSED, 5, 12)])
def test_task_gives_up_on_a_server_that_is_gone_and_keeps_what_it_saw(bench, error, least_s, most_s):
    bench.fail = lambda _: bench.messages and error
    bench.generate(replace(LOAD, messages=1_000, receivers=0))

    assert bench.status.failure == f"url keeps failing SendMessage: {error}"
    assert {one.index for one in bench.seen} == {0, 1} and least_s <= bench.now_s <= most_s


def test_a_send_that_the_end_of_the_run_cuts_off_has_an_unknown_outcome(bench):
    bench.fail, bench.take_s = lambda _: REFUSED, lambda action: 50 if action == "SendMessage" else 0.001
    bench.generate(LOAD)

    assert bench.list_outcomes("send") == ["unknown"]


@pytest.mark.parametrize("answer", [{"Successful": [{"Id": "0"}]}, {"Failed": 7}])
def test_a_send_without_an_id_is_not_acknowledged(bench, answer):
    bench.answer = answer
    bench.repeat([Call(0, send(0, 0).entries, is_batch=True)], is_consumed=False)

    assert set(bench.list_outcomes("send")) == {"unknown"}


@pytest.mark.parametrize("limit", [1_024, 1 << 20])
def test_a_message_fills_the_size_limit_with_its_attributes(bench, limit):
    bench.repeat([send(0, 7, size=limit)], bytes_max=limit)

    sent = dict(bench.requests)["SendMessage"]
    attributes = [name + "".join(one.values()) for name, one in sent["MessageAttributes"].items()]
    assert len(sent["MessageBody"] + "".join(attributes)) == limit


@pytest.mark.parametrize(("delay_ms", "speed", "delay_s"), [(7_000, 0, 0), (7_000, 2, 4), (86_400_000, 1, 900)])
def test_a_delay_goes_with_the_speed_and_is_no_longer_than_sqs_allows(bench, delay_ms, speed, delay_s):
    bench.repeat([send(0, 0, delay_ms=delay_ms)], speed, is_consumed=False)

    assert dict(bench.requests)["SendMessage"].get("DelaySeconds", 0) == delay_s


def test_what_a_producer_leaves_out_is_noted(bench):
    queues = {str(number): QueuePlan(Definition("q"), number=number) for number in range(20)}
    copies = [Copy(name, 0, [Event(0, "received", 30_000), Event(40, "hidden", 40)] * 1_000) for name in queues]
    calls = [Call(0, [Entry(0, 9, copies[:1], first_ms=0)]), Call(0, [Entry(1, 9, copies, 200_000)], "t")]

    bench.play(Plan(queues, {"t": TopicPlan(list(queues), arn="arn:t")}), calls, left_s=-300)

    assert set(bench.list_outcomes("note")) == {Note.LATE_DUPLICATE, Note.LARGE_ATTRIBUTES, Note.LONG_SCRIPT}
    assert len(dict(bench.requests)["Publish"]["Message"]) < 1_000


@pytest.mark.parametrize("shift_ms", [-30, 0, 30, 400])
@pytest.mark.parametrize("singles", [0, 3])
def test_batches_stay_batches_though_receives_get_other_messages(bench, shift_ms, singles):
    """A consumer took what had come, worked for a while, and deleted it, all but `singles` in one call."""
    rng, calls, at_ms = random.Random(1), [], 1_000
    for _ in range(100):
        size, held_ms = rng.randint(4, 10), rng.randint(5, 60)
        calls += [send(at_ms + 20 * place + shift_ms, len(calls) + place, held_ms) for place in range(size)]
        calls.append(ConsumerCall(at_ms := at_ms + 20 * size, "q", RECEIVE, 10, 1_000))
        calls.append(ConsumerCall(at_ms + held_ms, "q", "DeleteMessageBatch", size - singles))
        calls += [ConsumerCall(at_ms + held_ms, "q", "DeleteMessage", 1)] * singles
    recorded = Counter(getattr(call, "action", "SendMessage") for call in calls)

    bench.repeat(calls, is_scheduled=True, drain_ms=at_ms, actions=frozenset(recorded))

    assert bench.count_calls() == pytest.approx(recorded, rel=0.1) and not bench.messages


def test_empty_receives_keep_their_sizes_and_waits_and_a_backlog_is_drained(bench):
    polls = [ConsumerCall(10 * at, "q", RECEIVE, 3, 0, True) for at in range(200)]
    calls = [*polls, ConsumerCall(0, "q", RECEIVE, 1, 20_000, True), send(30_000, 0)]

    bench.repeat(calls, 2, is_scheduled=True, drain_ms=30_000)

    asked = Counter((one["MaxNumberOfMessages"], one["WaitTimeSeconds"]) for _, one in bench.requests[:201])
    assert (asked, bench.count_calls()) == ({(3, 0): 200, (1, 10): 1}, {RECEIVE: 201, "SendMessage": 1})
    assert not bench.messages and len(bench.requests) <= 207


@pytest.mark.parametrize("goal", [10, 50, 75, 100])
def test_the_papers_receivers_poll_without_waiting_and_as_often_in_vain(bench, goal):
    bench.take_s = lambda _: 0.002
    bench.generate(replace(cqs_row(goal), queues=1, messages=5 * goal))

    outcomes = [one.outcome for one in bench.seen if one.event == "receive" and one.at_ms < 1_010_000]
    assert 100 * outcomes.count("empty") / len(outcomes) == pytest.approx(CQS_PAPER[goal].empty_percent, abs=12)
    assert {one["WaitTimeSeconds"] for action, one in bench.requests if action == RECEIVE} == {0}


def test_receives_that_an_outage_has_cost_are_made_up_for(bench):
    bench.fail = lambda action: action == RECEIVE and 2 < bench.now_s < 5 and AWAY
    calls = [call for at in range(300) for call in (send(100 * at, at), ConsumerCall(100 * at + 50, "q", RECEIVE, 1))]

    bench.repeat(calls, is_scheduled=True, drain_ms=30_000)

    late = [one.index for one in bench.seen if one.event == "delete" and one.at_ms - 100 * one.index > 1_000_500]
    assert 20 <= min(late) < max(late) < 50


def test_an_unanswered_receive_is_not_waited_for_when_every_message_has_ended(bench):
    bench.fail = lambda _: 1 < bench.now_s < 1.5 and AWAY
    bench.generate(replace(LOAD, visibility_s=3_600))

    assert "unknown" in bench.list_outcomes("receive") and bench.now_s < 10


def split_delay_s(bench, event):
    """The most that the generator, and the server, are blamed for."""
    own = [one for one in bench.seen if one.event == event]
    return max(one.lag_us for one in own) / 1e6, max(one.ended_us - one.due_us - one.lag_us for one in own) / 1e6


def test_the_wait_of_a_fifo_group_is_the_generators(bench):
    bench.take_s = lambda _: 0.1
    bench.repeat([send(10 * index, index, key="g") for index in range(100)], is_consumed=False)

    assert [one.index for one in bench.seen if one.event == "send"] == list(range(100))
    assert split_delay_s(bench, "send") == pytest.approx((8.8, 0.2), abs=0.15)
    assert Note.GROUP_WAIT in bench.list_outcomes("note")


@pytest.mark.parametrize("key", ["", "g"])
def test_every_send_that_a_stall_holds_up_counts_against_the_server(bench, key):
    """A generator that counted only the stalled call would show "coordinated omission"."""
    bench.take_s = lambda _: max(0.001, 5 - bench.now_s)
    bench.repeat([send(100 * index, index, key=key) for index in range(100)])

    slow = [one for one in bench.seen if one.event == "send" and one.ended_us - one.due_us - one.lag_us > 1e6]
    assert len(slow) >= 40 and split_delay_s(bench, "send")[0] < 0.1


def test_a_delete_that_the_generator_begins_late_is_its_fault(bench):
    call_at = bench.loop.call_at
    bench.loop.call_at = lambda when, *rest, **more: call_at(4 if 0.5 < when < 4 else when, *rest, **more)
    bench.repeat([send(0, 0, held_ms=1_000)])

    assert split_delay_s(bench, "delete") == pytest.approx((3, 0), abs=0.1)


def test_a_delete_behind_a_slow_change_is_not_the_generators_fault(bench):
    bench.take_s = lambda action: 2 if action == "ChangeMessageVisibility" else 0.001
    events = [Event(0, "received", 5_000), Event(10, "hidden", 9_000), Event(20, "deleted", 0)]
    bench.repeat([Call(0, [Entry(0, 200, [Copy("q", 0, events)])])])

    assert (*split_delay_s(bench, "change"), *split_delay_s(bench, "delete")) == pytest.approx((0, 2, 0, 0), abs=0.1)


def test_a_sender_without_a_core_does_not_blame_the_server(bench, monkeypatch):
    monkeypatch.setattr(scheduler, "measure_busy_s", bench.loop.time)
    bench.take_s = lambda _: 0.1
    bench.generate(replace(LOAD, messages=100, send_rate=100))

    generator_s, server_s = split_delay_s(bench, "send")
    assert generator_s > 7 and server_s < 2


def test_unanswered_sends_are_bounded_in_bytes_and_their_wait_is_the_servers(bench, monkeypatch):
    monkeypatch.setattr(scheduler, "BYTES_MAX", 1_000_000)
    bench.take_s = lambda action: 1 if action == "SendMessage" else 0.001
    bench.repeat([send(0, index, size=250_000) for index in range(20)], is_scheduled=True)

    assert (bench.most_unanswered, split_delay_s(bench, "send")) == (4, pytest.approx((0, 5), abs=0.1))


def test_one_tenant_in_five_sends_about_four_messages_of_five():
    load = named("quick").scaled(50_000)
    streams = generate_calls(load, plan_workload(load, "run"), "", 1, 0, 1)

    tenants = Counter(call.entries[0].group for calls in streams for call in calls)

    assert 0.7 < sum(count for _, count in tenants.most_common(200)) / 50_000 < 0.85
    assert len(tenants) > 900 and max(tenants.values()) < 50_000 / 5


def test_each_queue_has_tasks_by_its_share_and_a_workload_its_receivers():
    queues = {str(at): QueuePlan(Definition(""), count) for at, count in enumerate((900, 100, 0))}
    queues |= plan_workload(replace(LOAD, receivers=7), "run").queues

    shares = sum((Counter(share_receivers(queues, task, 4)) for task in range(4)), Counter())

    assert shares == {"0": 4, "1": 1, "2": 1, "run-0": 7}
