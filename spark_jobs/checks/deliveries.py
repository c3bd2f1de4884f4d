"""Deliveries after a message's first: how many there are, their reasons, and which of them break a rule.

    duplicate           any such delivery. λ = Mdup / M (BDQS, section V.A) counts them all, as receivers see them
    hidden too short    an earlier receive or a visibility change still hid the message
    resurrected         its delete had been acknowledged, or it had moved to another queue. SQS allows this, rarely;
                        CQS promises that it never happens while no replica is lost

A receive that was released to the queue is not a delivery; a repeat with the same attempt ID is the same delivery.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.findings import Kind, time_text, to_findings


def find_duplicates(lifecycles: DataFrame) -> DataFrame:
    """Findings: one per message, with the number of excess deliveries."""
    extra = F.col("deliveries") - 1
    return to_findings(
        lifecycles.where("deliveries > 1"),
        Kind.DUPLICATE,
        at_ms=F.col("first_received_ms"),
        amount=extra,
        detail=F.concat(F.col("deliveries").cast("string"), F.lit(" deliveries")),
    )


def find_resends(lifecycles: DataFrame) -> DataFrame:
    """Findings: messages that repeat an index of their run's sender, because the sender got no answer and retried. They
    are not the queue's duplicates."""
    numbered = lifecycles.where("is_known AND NOT is_arrival AND sender != '' AND index >= 0")
    first = "min(address) OVER (PARTITION BY run, sender, index) AS first"
    again = numbered.selectExpr("*", first).where("address != first")
    return to_findings(again, Kind.SENT_AGAIN, at_ms=F.col("sent_ms"), detail=F.concat(F.lit("repeats "), "first"))


def is_hidden_too_short(skew_ms: int = 0) -> str:
    """The condition on a row of transitions, as SQL; deliveries of a deleted message are excluded."""
    return f"is_delivery AND received_ms + {int(skew_ms)} < previous_until_ms AND deleted_before_ms IS NULL"


def find_hidden_too_short(transitions: DataFrame, skew_ms: int = 0) -> DataFrame:
    """Findings: one per delivery more than `skew_ms` before the message should have become visible."""
    early = transitions.where(is_hidden_too_short(skew_ms))
    detail = F.concat(F.lit("hidden until "), time_text("previous_until_ms"), F.lit(", then "), F.col("event"))
    return to_findings(early, Kind.HIDDEN_TOO_SHORT, at_ms=F.col("received_ms"), detail=detail)


TIMED_OUT = "timeout ran out"
SHOWN = "made visible"
TOO_SHORT = "hidden too short"
DELETED = "after its delete"


def is_redelivery() -> Column:
    """Rows of transitions: deliveries after a message's first."""
    return F.col("is_delivery") & F.col("previous_event").isNotNull()


def redelivery_reason(skew_ms: int = 0) -> Column:
    """The reason of such a row."""
    return (
        F.when(F.col("deleted_before_ms") + skew_ms < F.col("received_ms"), DELETED)
        .when(F.expr(is_hidden_too_short(skew_ms)), TOO_SHORT)
        .when(F.col("previous_event") == EventName.HIDDEN.value, SHOWN)
        .otherwise(TIMED_OUT)
    )


def count_redeliveries(transitions: DataFrame, by: Sequence[str], skew_ms: int = 0) -> DataFrame:
    """For each group and `reason`: `count`."""
    return transitions.where(is_redelivery()).groupBy(*by, redelivery_reason(skew_ms).alias("reason")).count()


def is_resurrected(skew_ms: int = 0) -> Column:
    """The condition on a row of transitions."""
    return F.col("is_delivery") & (F.col("received_ms") > F.col("deleted_before_ms") + skew_ms)


def find_resurrected(transitions: DataFrame, skew_ms: int = 0) -> DataFrame:
    """Findings: one per delivery taken more than `skew_ms` after a delete of the message was acknowledged, or after its
    move to another queue."""
    late = transitions.where(is_resurrected(skew_ms))
    detail = F.concat(F.lit("gone at "), time_text("deleted_before_ms"))
    return to_findings(late, Kind.RESURRECTED, at_ms=F.col("received_ms"), detail=detail)
