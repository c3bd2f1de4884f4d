"""Clock skew between nodes: the audit does not treat it as a fault if it is given the bound."""

from __future__ import annotations

from pathlib import Path

from pyspark.sql import SparkSession

from cqs.ids import text_of
from cqs.journal.options import JournalOptions
from cqs.testing.clock import ManualClock
from cqs.testing.journal import JournalHere
from spark_jobs.checks.deliveries import find_hidden_too_short, find_resurrected
from spark_jobs.checks.fifo import find_fifo_violations
from spark_jobs.checks.lifecycles import build_lifecycles
from spark_jobs.checks.missing_nodes import measure_skew
from spark_jobs.journal.reader import read_journal
from spark_jobs.journal.tables import build_transitions, select_message_events
from tests.spark.golden import Golden, receipt_of


def test_message_shown_by_a_node_whose_clock_is_ahead_was_hidden_long_enough(
    spark: SparkSession, tmp_path: Path
) -> None:
    golden = Golden(tmp_path / "journal", seed=2)
    ahead = ManualClock(golden.clock.now_ms() + 40)
    other = JournalHere(JournalOptions(tmp_path / "journal", "ahead"), ahead, golden.rng)
    orders = golden.queue("orders")
    [message] = golden.send(orders, 1)
    [received] = golden.receive(orders, message)
    ahead.set_ms(golden.clock.now_ms() + 40)
    other.hidden(orders, receipt_of(orders, received), ahead.now_ms())
    golden.receive(orders, message)
    other.finish()
    golden.close()

    events = read_journal(spark, [str(tmp_path / "journal")], str(tmp_path / "stage")).events
    moments = select_message_events(events)

    assert find_hidden_too_short(build_transitions(moments), 0).count() == 1
    assert find_hidden_too_short(build_transitions(moments, 50), 50).count() == 0


def test_deletes_of_a_node_whose_clock_is_behind_are_no_faults(spark: SparkSession, tmp_path: Path) -> None:
    golden = Golden(tmp_path / "journal", seed=2)
    golden.clock.advance_ms(1_000)
    behind = ManualClock(golden.clock.now_ms() - 40)
    other = JournalHere(JournalOptions(tmp_path / "journal", "node-behind"), behind, golden.rng)
    payments = golden.queue("payments.fifo")
    messages = golden.send(payments, 3, "g")
    for message in messages:
        golden.receive(payments, message)
        golden.tick()
        behind.advance_ms(golden.clock.now_ms() - 40 - behind.now_ms())
        other.deleted(payments, [message.address])
    other.finish()
    golden.close()

    events = read_journal(spark, [str(tmp_path / "journal")], str(tmp_path / "stage")).events
    steps = build_transitions(select_message_events(events), 50).cache()
    lives = build_lifecycles(steps).cache()

    assert find_resurrected(steps, skew_ms=0).count() == 3
    assert find_resurrected(steps, skew_ms=50).count() == 0
    assert find_fifo_violations(steps, lives, skew_ms=50).count() == 0


def test_clock_that_went_back_is_seen(spark: SparkSession, tmp_path: Path) -> None:
    """A server records a delete after the receive, with an earlier time."""
    golden = Golden(tmp_path / "journal", seed=2)
    golden.journals = golden.journals[:1]
    orders = golden.queue("orders")
    first, again = golden.send(orders, 2)
    golden.consume(orders, again)
    golden.receive(orders, again)
    golden.receive(orders, first)
    golden.tick(-500)
    golden.node.deleted(orders, [first.address])
    golden.close()

    events = read_journal(spark, [str(tmp_path / "journal")], str(tmp_path / "stage")).events
    moments = select_message_events(events)
    steps = build_transitions(moments).cache()

    assert find_resurrected(steps).count() == 2
    assert measure_skew(events, steps) == 500
    of_again = moments.where(f"address = '{text_of(again.address)}'")
    assert measure_skew(of_again, build_transitions(of_again)) == 0
