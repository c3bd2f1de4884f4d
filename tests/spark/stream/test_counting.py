"""The sums of the streaming audit, from one batch to the next, without Spark."""

import json

from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.stream import totals
from spark_jobs.stream.counting import Counting
from spark_jobs.stream.entries import Entry
from spark_jobs.stream.order import Marks
from spark_jobs.stream.totals import Summary


def entry(queue, uid, kind=Entry.CLOSED, account="1", **data):
    return account, queue, uid, kind, json.dumps(data), *[None] * 5


class Batches:
    """Gives each name of a queue a task of its own."""

    def __init__(self):
        self.state, self.smallest = [], None

    def add(self, *entries, latest_ms=0):
        counting, summary = Counting(Marks(0, 0), latest_ms, self.smallest), Summary()
        rows, self.state, self.changes = sorted([*self.state, *entries]), [], []
        for queue in {row[1] for row in rows}:
            for row in counting.add_up(row for row in rows if row[1] == queue):
                if row[3] == Entry.SUMMARY:
                    summary.merge(json.loads(row[4]))
                elif row[3] == Entry.CHANGE:
                    self.changes.append(json.loads(row[4]))
                else:
                    self.state.append(row)
        self.smallest = summary.smallest_share
        return summary.to_figures()


def list_sizes(figures, label):
    return [(row[label], row["acknowledged"]) for row in figures[f"{label}s"]]


def test_small_shares_are_forgotten_but_never_a_queue(monkeypatch):
    monkeypatch.setattr(totals, "SHARES_MAX", 2)
    batches, sizes = Batches(), {"small": 1, "tenant:a": 1, "large": 9, "tenant:run:b": 9, "run:r": 9}
    first = batches.add(*(entry(name, uid, acknowledged=sizes[name]) for uid, name in enumerate(sizes)))
    assert (first["forgets_small_groups"], list_sizes(first, "tenant")) == (True, [("run:b", 9), ("a", 1)])

    figures = batches.add(entry("tenant:a", 1, acknowledged=2))

    assert list_sizes(figures, "queue") == [("large", 9), ("small", 1)]
    assert (list_sizes(figures, "tenant"), list_sizes(figures, "run")) == ([("run:b", 9), ("a", 2)], [("r", 9)])
    assert list_sizes(batches.add(), "tenant") == [("run:b", 9)]


def test_tenant_spans_the_queues_of_its_account_and_a_run_all_accounts():
    places = [(name, *place) for name in ("tenant:a", "run:r") for place in enumerate("112")]

    figures = Batches().add(*(entry(name, uid, account=account, acknowledged=1) for name, uid, account in places))

    assert (list_sizes(figures, "tenant"), list_sizes(figures, "run")) == ([("a", 2), ("a", 1)], [("r", 3)])


def test_queue_with_a_loss_is_shown_before_larger_ones_and_all_are_in_the_totals(monkeypatch):
    monkeypatch.setattr(totals, "GROUPS_SHOWN", 2)

    figures = Batches().add(*(entry("q", size, acknowledged=size, lost=int(size == 1)) for size in range(10)))

    assert (list_sizes(figures, "queue"), figures["totals"]["acknowledged"]) == ([("q", 1), ("q", 9)], 45)


def test_latencies_are_rounded_merged_when_old_and_can_be_retracted_even_then():
    def count(latency_ms, messages):
        return entry("q", 1, from_ms=HOUR_MS, latency_ms=latency_ms, messages=messages, received=messages)

    batches = Batches()
    [hour] = batches.add(count(2_047, 9), count(4_099, 1))["latencies"]
    assert (hour["from_ms"], hour["p90"], hour["p95"]) == (HOUR_MS, 2_047, 4_096)
    batches.add(latest_ms=50 * HOUR_MS)

    [old] = batches.add(count(4_099, -1), latest_ms=50 * HOUR_MS)["latencies"]

    assert (old["from_ms"], old["messages"], old["p999"]) == (0, 9, 2_047)


def test_open_message_is_counted_once_however_many_batches_judge_it():
    batches, changes = Batches(), []
    waits = entry("q", 1, Entry.OPEN, acknowledged=1), entry("q", 1, Entry.OPEN_WINDOW, window_ms=7, sent=1, open=1)
    ends = entry("q", 1, acknowledged=1), entry("q", 1, Entry.CLOSED_WINDOW, window_ms=7, sent=1, ended=1)
    for entries in (waits, waits, ends, ()):
        assert batches.add(*entries)["totals"]["acknowledged"] == 1
        changes += batches.changes

    assert changes == [{"window_ms": 7, "sent": 1, "open": 1}, {"window_ms": 7, "sent": 0, "open": -1, "ended": 1}]
