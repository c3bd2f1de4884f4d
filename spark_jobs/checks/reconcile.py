"""Reconciles the store with the journal: what should be stored, and what is.

                          in the store              not in the store
    sent, not ended       fine                      lost        also if only its receive is recorded; unless it may
                                                                have ended (`spark_jobs.checks.loss`)
    ended                 ended but still stored    fine
    unknown to journal    orphan

A message that was never received and is still stored is only waiting; this distinguishes waiting from lost.
"""

from __future__ import annotations

from dataclasses import dataclass

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.findings import Kind, Totals, to_findings
from spark_jobs.checks.lifecycles import BODY, hashes

_STORED = ["stored_1", "stored_2"]


@dataclass(frozen=True, slots=True)
class Reconciled:
    """Counts of messages."""

    stored: int = 0
    lost: int = 0
    orphans: int = 0
    still_stored: int = 0
    corrupted: int = 0


def reconcile(lifecycles: DataFrame, stored: DataFrame) -> DataFrame:
    """Findings LOST, ORPHAN, STILL_STORED, STORED_CORRUPTED. `stored`: see `spark_jobs.stores.sqlite`."""
    there = stored.selectExpr("address", *hashes(_STORED, "md5"), "uid AS stored_uid", "true AS is_stored")
    both = lifecycles.join(there, "address", "full_outer")
    wrong = {
        Kind.LOST: "is_stored IS NULL AND (is_known OR deliveries > 0) AND fate = '' AND may_have_ended = ''",
        Kind.ORPHAN: "is_stored AND is_known IS NULL",
        Kind.STILL_STORED: "is_stored AND fate != ''",
        Kind.STORED_CORRUPTED: f"{_STORED[0]} != {BODY[0]} OR {_STORED[1]} != {BODY[1]}",
    }
    kinds = ", ".join(f"if({condition}, '{kind}', NULL)" for kind, condition in wrong.items())
    named = both.withColumns({"uid": F.coalesce("uid", "stored_uid"), "kind": F.expr(f"explode(array({kinds}))")})
    at_ms = f"""CASE kind WHEN '{Kind.LOST}' THEN coalesce(sent_ms, first_received_ms)
        WHEN '{Kind.STILL_STORED}' THEN ended_ms ELSE sent_ms END"""
    detail = f"if(kind = '{Kind.LOST}' AND NOT is_known, 'received, but its send is not recorded', coalesce(fate, ''))"
    return to_findings(named.where("kind IS NOT NULL"), F.col("kind"), at_ms=F.expr(at_ms), detail=F.expr(detail))


def count_reconciled(totals: Totals, stored: DataFrame) -> Reconciled:
    """Counts the stored messages; the other counts are those of the findings."""
    return Reconciled(
        stored=stored.count(),
        lost=totals.of(Kind.LOST),
        orphans=totals.of(Kind.ORPHAN),
        still_stored=totals.of(Kind.STILL_STORED),
        corrupted=totals.of(Kind.STORED_CORRUPTED),
    )
