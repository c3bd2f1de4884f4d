"""Clock skew between nodes: the audit does not treat it as a fault if it is given the bound."""

from __future__ import annotations

from pathlib import Path

from pyspark.sql import SparkSession

from cqs.ids import text_of
from cqs.journal.options import JournalOptions
from cqs.testing.clock import ManualClock
from cqs.testing.journal import JournalHere
from tests.spark.following import follow, list_findings
from tests.spark.golden import Golden, receipt_of


def count(kind, judged):
    return [found for _, found in list_findings(judged)].count(kind)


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

    assert count("hidden too short", follow(spark, tmp_path)) == 1
    assert count("hidden too short", follow(spark, tmp_path, 50)) == 0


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

    assert count("resurrected", follow(spark, tmp_path)) == 3
    assert list_findings(follow(spark, tmp_path, 50)) == []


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

    judged = follow(spark, tmp_path)

    assert count("resurrected", judged) == 2
    assert judged.skew_ms == 500
    stepped = {row.address: row.stepped_ms for row in judged.messages.collect()}
    assert stepped == {text_of(first.address): 500, text_of(again.address): None}
