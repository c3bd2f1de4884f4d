"""Observations written by hand, one queue for each case, in one audit. Times are in ms."""

from contextlib import nullcontext

import pytest
from msgspec.structs import astuple
from pyarrow import parquet

from spark_jobs.audit import Rules
from spark_jobs.clients.audit import audit_clients
from spark_jobs.common.staging import local_frame
from spark_jobs.replay.observations import OBSERVATION, Observation
from tests.spark.production import production_settings

LEASE_MS, END_MS = 1_000, 9_000
CASES = {}


class Calls:
    def __init__(self, queue):
        self.queue, self.rows = queue, []

    def add(self, client, event, outcome, began, ended, **known):
        times = {"at_ms": began, "began_us": began * 1_000, "ended_us": ended * 1_000}
        self.rows.append(Observation("run", client, self.queue, event, outcome, **times, **known))

    def name(self, index, id_=None):
        return {"sender": f"s-{self.queue}", "index": index, "message_id": id_ or f"id{index}"}

    def send(self, index, began, ended=None, outcome="ok", id_=None):
        group = "g" if self.queue.endswith(".fifo") else ""
        self.add("s", "send", outcome, began, ended or began + 1, **self.name(index, id_), md5="body", group=group)

    def receive(self, indexes, began, ended=None, client="r", id_=None, md5="body", deleted=0):
        """`deleted`: when the deletes begin; 0 = at once, None = never."""
        ended = ended or began + 1
        for position, index in enumerate(indexes):
            known = self.name(index, id_)
            self.add(client, "receive", "ok", began, ended, **known, md5=md5, position=position, hidden_ms=LEASE_MS)
            if deleted is not None:
                at = (deleted or ended + 1) + 2 * position
                self.add(client, "delete", "ok", at, at + 1, **known)


def case(queue, found=None, **figures):
    """Registers the calls of a queue, with the findings and the figures that they must give."""

    def register(play):
        calls = Calls(queue)
        play(calls)
        calls.add("r", "receive", "empty", END_MS, END_MS + 1)
        CASES[queue] = (calls.rows, found or {}, {"out_of_order": 0, "duplicates": 0, "loss_rate": 0} | figures)

    return register


def send_in_turn(calls, count):
    for index in range(count):
        calls.send(index, 10 * index)


@case("swapped", out_of_order=0.2, displacement=0.4)
def _(calls):
    send_in_turn(calls, 5)
    for place, index in enumerate((1, 0, 2, 3, 4)):
        calls.receive([index], 100 + 10 * place)


@case("overlapping-receives", displacement=0)
def _(calls):
    send_in_turn(calls, 2)
    calls.receive([1], 100, 110)
    calls.receive([0], 105, 120, client="other")


@case("overlapping-sends.fifo", displacement=0)
def _(calls):
    calls.send(0, 0, 10)
    calls.send(1, 5, 20)
    calls.receive([1], 100)
    calls.receive([0], 30, 110, client="long poll")


@case("swapped-in-a-response.fifo", {"fifo order": 1}, out_of_order=0.5)
def _(calls):
    send_in_turn(calls, 2)
    calls.receive([1, 0], 100)


@case("two-consumers.fifo", {"fifo two consumers": 1})
def _(calls):
    send_in_turn(calls, 2)
    calls.receive([0], 100, deleted=200)
    calls.receive([1], 110, client="other")


@case("quit.fifo", {"duplicate": 2}, duplicates=2)
def _(calls):
    send_in_turn(calls, 3)
    calls.receive([0, 1], 100, deleted=None)
    calls.receive([0, 1, 2], 100 + LEASE_MS, client="other")


@case("lost-and-changed", {"not received": 1, "corrupted": 1}, loss_rate=0.5)
def _(calls):
    send_in_turn(calls, 4)
    calls.receive([0, 1], 100)
    calls.receive([-1], 110, id_="id2", md5="no client wrote this")


@case("perhaps-taken", {"not due yet": 1})
def _(calls):
    send_in_turn(calls, 1)
    calls.add("r", "receive", "dropped", END_MS - 500, END_MS - 499, hidden_ms=LEASE_MS)


@case("stranger", {"unexpected": 1}, acknowledged=0)
def _(calls):
    calls.receive([7], 100)


@case("sent-again", {"sent again": 1}, acknowledged=1)
def _(calls):
    calls.send(0, 0, outcome="dropped")
    calls.send(0, 10, id_="second")
    calls.receive([0], 100, id_="first")
    calls.receive([0], 110, id_="second")


@case("stored-twice", {"duplicate": 1, "resurrected": 1}, duplicates=1)
def _(calls):
    calls.send(0, 0, id_="first")
    calls.receive([0], 100, id_="first")
    calls.receive([0], 110, id_="second")


@case("deleted-too-late", {"duplicate": 1}, duplicates=1)
def _(calls):
    send_in_turn(calls, 1)
    calls.receive([0], 100, deleted=200 + LEASE_MS)
    calls.receive([0], 300 + LEASE_MS, client="other")


@case("returned.fifo", {"duplicate": 1}, duplicates=1)
def _(calls):
    send_in_turn(calls, 2)
    calls.add("r", "receive", "ok", 50, 100, **calls.name(0), md5="body", hidden_ms=5)
    calls.add("r", "receive", "ok", 50, 100, **calls.name(1), md5="body", hidden_ms=LEASE_MS, position=1)
    calls.receive([0], 110, client="other")
    calls.add("r", "delete", "ok", 200, 201, **calls.name(1))


@case("expired")
def _(calls):
    calls.add("s", "send", "ok", 0, 1, **calls.name(0), retention_ms=5_000, is_unread=True)
    calls.add("r", "receive", "empty", 4_500, 5_500, wait_ms=1_000)


@case("gone-before-it-could-expire", {"not received": 1}, loss_rate=1)
def _(calls):
    calls.add("s", "send", "ok", 0, 1, **calls.name(0), retention_ms=5_000, is_unread=True)
    calls.add("r", "receive", "empty", 100, 1_100, wait_ms=1_000)


@case("early", {"duplicate": 1, "hidden too short": 1}, duplicates=1)
def _(calls):
    send_in_turn(calls, 1)
    calls.receive([0], 100, deleted=None)
    calls.receive([0], 200, client="other")


@case("early-after-a-kill", {"duplicate": 1}, duplicates=1)
def _(calls):
    send_in_turn(calls, 1)
    calls.receive([0], 5_000, deleted=None)
    calls.add("other", "receive", "unknown", 5_100, 5_101, hidden_ms=LEASE_MS)
    calls.receive([0], 5_200, client="other")


@pytest.fixture(scope="module", params=["small", pytest.param("production", marks=pytest.mark.extended)])
def audited(spark, tmp_path_factory, request):
    output = tmp_path_factory.mktemp("clients")
    rows = [astuple(row) for rows, _, _ in CASES.values() for row in rows]
    with production_settings(spark) if request.param == "production" else nullcontext():
        result = audit_clients(local_frame(spark, rows, OBSERVATION), str(output), Rules(is_drained=True))
    return result, parquet.read_table(output / "findings").to_pylist()


@pytest.mark.parametrize("queue", CASES)
def test_findings_and_figures(audited, queue):
    (result, findings), (_, kinds, figures) = audited, CASES[queue]
    (row,) = [row for row in result.tables["queues"] if row["queue"] == queue]

    assert sorted(one["kind"] for one in findings if one["queue"] == queue) == sorted(
        kind for kind, count in kinds.items() for _ in range(count)
    )
    assert {name: row[name] for name in figures} == pytest.approx(figures)


def test_the_verdict_counts_a_changed_body_as_lost_and_tells_of_the_outage(audited):
    verdict = audited[0].verdict

    assert (verdict.state, verdict.lost) == ("violated", 3)
    assert verdict.reasons[-1] == "1 duplicate came before the visibility timeout ended, around an outage"
