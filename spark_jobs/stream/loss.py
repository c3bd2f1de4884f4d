"""Losses in the stream. A server records the time of each queue's oldest stored message (`cqs.node.oldest`). An older
message without an end is no longer waiting:

    sent m ──────────── record: the oldest is younger than m ──── delay ────► settled: m is lost, and leaves the state
           └─ a gap, a silent node, or a sign of a missing one ──┘            … perhaps ended: its end may be in there
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.deliveries import POPPED_TWICE
from spark_jobs.checks.findings import Kind, apply_rules, kind_in
from spark_jobs.checks.loss import Evidence, list_loss_rules, with_absence
from spark_jobs.journal.integrity import Gap
from spark_jobs.journal.pruning import HELD_MS, RETENTION_MS
from spark_jobs.stream.checkpoint import StateMetadata
from spark_jobs.stream.coverage import find_doubted_ms, select_settled

LISTED_MAX = 1_000
_IN_A_GAP = "its end may be among events that are missing from the journal"


def with_longest_life(queues: DataFrame, settled_ms: int) -> DataFrame:
    """Where no server records the oldest message, it is as old as a message can get."""
    return queues.withColumn("oldest_ms", F.expr(f"coalesce(oldest_ms, {settled_ms - RETENTION_MS - HELD_MS})"))


def find_losses(messages: DataFrame, gaps: Sequence[Gap], skew_ms: int, now: StateMetadata) -> DataFrame:
    """The findings about whole messages, with `is_closed` and `message_id`. A gap can't hide the end of a message
    that was delivered after it."""
    gaps = select_settled(gaps, now)
    seen = messages.selectExpr("*", "greatest(first_received_ms, array_max(redeliveries.received_ms)) AS seen_ms")
    evidence = Evidence(now.began_ms, gaps, skew_ms)
    rules = [POPPED_TWICE, *list_loss_rules(evidence)]
    found = apply_rules(with_absence(seen, evidence), rules, "is_closed", "message_id", "seen_ms")
    is_doubted = f"{kind_in(Kind.LOST)} AND greatest(at_ms, seen_ms) - {skew_ms} <= {find_doubted_ms(gaps, now)}"
    doubted = {"kind": Kind.PERHAPS_ENDED, "detail": _IN_A_GAP}
    return found.withColumns({name: F.expr(f"if({is_doubted}, '{text}', {name})") for name, text in doubted.items()})


def select_listed(found: DataFrame) -> DataFrame:
    """Those of lost and perhaps lost messages. `message_id` is the one that the sender got."""
    listed = found.where(kind_in(Kind.LOST, Kind.PERHAPS_ENDED)).drop("is_closed", "amount", "seen_ms")
    return listed.withColumn("message_id", F.expr("coalesce(nullif(message_id, ''), address)"))
