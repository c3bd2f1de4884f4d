"""Deliveries after a message's first: how many there are, their reasons, and which of them break a rule.

    duplicate           any such delivery. λ = Mdup / M (BDQS, section V.A) counts them all, as receivers see them
    hidden too short    an earlier receive or a visibility change still hid the message
    resurrected         its delete had been acknowledged, or it had moved to another queue. SQS allows this, rarely;
                        CQS promises that it never happens while no replica is lost

A receive that was released to the queue is not a delivery; a repeat with the same attempt ID is the same delivery.
"""

from __future__ import annotations

from pyspark.sql import DataFrame

from cqs.events import EventName
from spark_jobs.checks.findings import Kind, Rule, apply_rules, time_text
from spark_jobs.journal.tables import QUEUE

TIMED_OUT = "timeout ran out"
SHOWN = "made visible"
TOO_SHORT = "hidden too short"
DELETED = "after its delete"
REASONS = {
    "again_timed_out": TIMED_OUT,
    "again_made_visible": SHOWN,
    "again_hidden_too_short": TOO_SHORT,
    "again_after_delete": DELETED,
}
"""The reasons of duplicates, by the name of their count."""
DUPLICATE = Rule(
    Kind.DUPLICATE, "deliveries > 1", "first_received_ms", "concat(deliveries, ' deliveries')", "deliveries - 1"
)
POPPED_TWICE = Rule(Kind.POPPED_TWICE, "pops > 1", "first_received_ms", "concat(pops, ' pops')")
"""Rules for messages."""


def select_redeliveries(messages: DataFrame, skew_ms: int, *kept: str) -> DataFrame:
    """One row for each of their `redeliveries`, with its `reason`."""
    rows = messages.selectExpr(*QUEUE, "tenant", "run", "address", *kept, "inline(redeliveries)")
    return with_reason(rows, skew_ms)


def with_reason(deliveries: DataFrame, skew_ms: int = 0) -> DataFrame:
    """Adds `reason`, which is null for a message's first delivery."""
    reason = f"""CASE WHEN previous_event IS NULL THEN NULL
        WHEN {resurrected(skew_ms).condition} THEN '{DELETED}'
        WHEN {hidden_too_short(skew_ms).condition} THEN '{TOO_SHORT}'
        WHEN previous_event = '{EventName.HIDDEN}' THEN '{SHOWN}' ELSE '{TIMED_OUT}' END"""
    return deliveries.selectExpr("*", f"{reason} AS reason")


def hidden_too_short(skew_ms: int = 0) -> Rule:
    """For deliveries: more than `skew_ms` before the message should have become visible, unless it was deleted."""
    is_early = f"received_ms + {skew_ms} < previous_until_ms AND deleted_before_ms IS NULL"
    detail = f"concat('hidden until ', {time_text('previous_until_ms')}, ', then ', event)"
    return Rule(Kind.HIDDEN_TOO_SHORT, is_early, "received_ms", detail)


def resurrected(skew_ms: int = 0) -> Rule:
    """For deliveries: more than `skew_ms` after a delete of the message was acknowledged, or after its move."""
    detail = f"concat('gone at ', {time_text('deleted_before_ms')})"
    return Rule(Kind.RESURRECTED, f"received_ms > deleted_before_ms + {skew_ms}", "received_ms", detail)


def find_wrong_deliveries(deliveries: DataFrame, skew_ms: int, *kept: str) -> DataFrame:
    """Findings: those that are resurrected, or were hidden too short."""
    return apply_rules(deliveries, [resurrected(skew_ms), hidden_too_short(skew_ms)], *kept)


def find_resends(messages: DataFrame) -> DataFrame:
    """Findings: messages that repeat an index of their run's sender, because the sender got no answer and retried. They
    are not the queue's duplicates."""
    numbered = messages.where("is_known AND NOT is_arrival AND sender != '' AND index >= 0")
    firsts = numbered.selectExpr("*", "min(address) OVER (PARTITION BY uid, run, sender, index) AS first")
    return apply_rules(firsts, [Rule(Kind.SENT_AGAIN, "address != first", "sent_ms", "concat('repeats ', first)")])
