"""Losses in the stream. A server records the time of each queue's oldest stored message (`cqs.node.oldest`). An older
message without an end is no longer waiting:

    sent m ──────────── record: the oldest is younger than m ──── delay ────► settled: m is lost, and leaves the state
           └─ a gap, a silent node, or a sign of a missing one ──┘            … perhaps ended: its end may be in there
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.deliveries import POPPED_TWICE
from spark_jobs.checks.findings import Kind, apply_rules, kind_in
from spark_jobs.checks.loss import NEVER_MS, Evidence, list_loss_rules, with_absence
from spark_jobs.journal.integrity import FileSummary, Gap, GapKind, check_integrity
from spark_jobs.journal.pruning import HELD_MS, RETENTION_MS
from spark_jobs.stream.checkpoint import StateMetadata

LISTED_MAX = 1_000
_IN_A_GAP = "its end may be among events that are missing from the journal"


def with_longest_life(queues: DataFrame, settled_ms: int) -> DataFrame:
    """Where no server records the oldest message, it is as old as a message can get."""
    return queues.withColumn("oldest_ms", F.expr(f"coalesce(oldest_ms, {settled_ms - RETENTION_MS - HELD_MS})"))


def list_gaps(files: Sequence[FileSummary], delay_ms: int) -> list[Gap]:
    """With the unknown end of each running node. A file that another server finished is that of a dead one, even if
    none followed it under the same name: it did nothing later than a delay after its last line."""
    return [
        replace(gap, until_ms=gap.until_ms or (gap.from_ms or 0) + delay_ms) if gap.kind is GapKind.NO_END else gap
        for gap in check_integrity(files).gaps
    ]


def find_losses(messages: DataFrame, gaps: Sequence[Gap], skew_ms: int, now: StateMetadata) -> DataFrame:
    """The findings about whole messages, with `is_closed` and `message_id`. The unknown end of a running node
    matters once that node has been silent for the whole delay."""
    gaps = [gap for gap in gaps if (gap.from_ms or 0) <= now.settled_ms]
    sampled = [file.last_ms for file in now.files if file.sampled > 1]
    doubted_ms = max(now.doubted_ms, *sampled, *(gap.until_ms or NEVER_MS for gap in gaps), 0)
    evidence = Evidence(now.began_ms, gaps, skew_ms)
    rules = [POPPED_TWICE, *list_loss_rules(evidence)]
    found = apply_rules(with_absence(messages, evidence), rules, "is_closed", "message_id")
    is_doubted = f"{kind_in(Kind.LOST)} AND at_ms - {skew_ms} <= {doubted_ms}"
    doubted = {"kind": Kind.PERHAPS_ENDED, "detail": _IN_A_GAP}
    return found.withColumns({name: F.expr(f"if({is_doubted}, '{text}', {name})") for name, text in doubted.items()})


def select_listed(found: DataFrame) -> DataFrame:
    """Those of lost and perhaps lost messages. `message_id` is the one that the sender got."""
    listed = found.where(kind_in(Kind.LOST, Kind.PERHAPS_ENDED)).drop("is_closed", "amount")
    return listed.withColumn("message_id", F.expr("coalesce(nullif(message_id, ''), address)"))
