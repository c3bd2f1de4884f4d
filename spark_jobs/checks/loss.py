"""Lost and unexpected messages, and what may explain them.

Loss is ε = Mloss / M (BDQS, section V.A): a message is lost if it was never received, or arrived with a different
checksum. It is not lost if it expired, was purged, moved, or deleted with its queue; nor if it was sent or became
visible after the last receive. Waiting differs from lost only if the queues were drained, or if the message is known
to be missing from the store: by reading that, or because a server has recorded that it holds only younger ones.

A message may have ended without a record, so that it is neither lost nor proven to have ended:

    in doubt        a purge or deletion of its queue had an unknown outcome, and the client got an error
    by age          Cassandra drops what is as old as the longest retention period, also while no server runs

A fault during a pop may cost its message, which is the price of single delivery and no loss:

    unanswered      the journal says that a pop deleted the message and that it reached nobody
    in doubt        it is missing, and a pop's delete of it had an unknown outcome
    unrecorded      it is missing, and a node was killed since its send, whose last events are not in the journal.
                    That node may have answered, which only the clients know

The last two apply only to messages that nobody received, in queues that have single delivery or were popped from.

A message without a recorded send is unexpected, unless:

    deduplicated    a later send was answered as its duplicate, so it was sent. If it is nowhere, that response
                    promised a message that does not exist (never stored)
    in doubt        a send or delete of it had an unknown outcome, and the client got an error: it may exist
    older           its address shows that it was sent before the journal began
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pyspark.sql import DataFrame

from cqs.topic import KEPT_ACCOUNT
from spark_jobs.checks.findings import Kind, Rule
from spark_jobs.journal.integrity import Gap, GapKind
from spark_jobs.journal.pruning import RETENTION_MS
from spark_jobs.journal.tables import sent_at_ms

ALWAYS_STORED_MS = RETENTION_MS - 3_600_000
"""Every store keeps messages at least this long, whatever the clocks of its nodes say."""
UNANSWERED = "its pop reached nobody"
IN_DOUBT = "the delete of its pop had an unknown outcome"
UNRECORDED = "a node was killed before it recorded the pop, which it may have answered"
NOT_RECORDED = "received, but its send is not recorded"
IS_WAITING = "is_known AND deliveries = 0 AND fate = ''"
IS_THERE = "(is_known OR deliveries > 0 OR fate != '')"
"""Whether the journal shows that the message existed."""
CORRUPTED = Rule(
    Kind.CORRUPTED,
    "received_md5_min != md5 OR received_md5_max != md5",
    "coalesce(first_received_ms, moved_ms)",
    "concat('sent ', md5, ' received ', if(received_md5_min != md5, received_md5_min, received_md5_max))",
)
"""Delivered, or moved to another queue, with a body whose MD5 is not that of the body sent."""
NEVER_MS = 1 << 62


@dataclass(frozen=True, slots=True)
class Evidence:
    """What is known besides the events."""

    began_ms: int
    """When the journal began."""
    gaps: Sequence[Gap]
    skew_ms: int = 0
    has_store: bool = False
    is_drained: bool = False


def not_received(condition: str, skew_ms: int = 0, unless: str = "false") -> list[Rule]:
    """For messages that meet the condition: they were due when their queue was last asked (`asked_ms`, by a clock that
    may be `skew_ms` ahead), or not. No receiver can drain a topic's kept copies. `unless` excuses those that were."""
    return [
        Rule(Kind.NOT_RECEIVED, f"{condition} AND {_is_due(skew_ms)} AND NOT ({unless})", "sent_ms"),
        Rule(Kind.NOT_DUE, f"{condition} AND NOT {_is_due(skew_ms)}", "sent_ms"),
    ]


def _is_due(skew_ms: int) -> str:
    return f"(coalesce(greatest(sent_ms, visible_ms) + {skew_ms} <= asked_ms, true) AND account != '{KEPT_ACCOUNT}')"


def with_absence(messages: DataFrame, evidence: Evidence) -> DataFrame:
    """Adds what the rules need: `is_missing` from the store without an end; `is_unreceived`, and may be waiting;
    `is_end_doubted`; and `pop_loss`, how single delivery cost it, or null."""
    skew_ms, since_ms = evidence.skew_ms, f"coalesce(sent_ms, {sent_at_ms()})"
    is_missing = f"{IS_THERE} AND fate = '' AND NOT is_stored" if evidence.has_store else "is_passed"
    known = messages.selectExpr(
        "*",
        f"{is_missing} AS is_missing",
        f"{IS_WAITING} AND NOT is_passed AND (may_have_ended = '' OR is_stored) AS is_unreceived",
        f"coalesce(doubtful_ms + {skew_ms} > coalesce(sent_ms, first_received_ms), false) AS is_end_doubted",
    )
    is_drained = evidence.is_drained and not evidence.has_store
    is_gone = f"is_unreceived AND {_is_due(skew_ms)}" if is_drained else "is_missing AND may_have_ended = ''"
    kills = [gap.until_ms or NEVER_MS for gap in evidence.gaps if gap.kind in (GapKind.NO_END, GapKind.NO_LAST)]
    pop_loss = f"""CASE WHEN is_unanswered THEN '{UNANSWERED}'
        WHEN NOT (has_pops AND deliveries = 0 AND {is_gone}) THEN NULL
        WHEN is_end_doubted THEN '{IN_DOUBT}'
        WHEN {since_ms} - {skew_ms} <= {max(kills, default="NULL")} THEN '{UNRECORDED}' END"""
    return known.selectExpr("*", f"{pop_loss} AS pop_loss")


def list_loss_rules(evidence: Evidence) -> list[Rule]:
    """The rules for the rows of `with_absence`. Those about the store find nothing if it was not read."""
    since_ms, is_older = "coalesce(sent_ms, first_received_ms)", f"{sent_at_ms()} < {evidence.began_ms}"
    is_lost = "is_missing AND may_have_ended = '' AND pop_loss IS NULL AND NOT is_end_doubted"
    is_away = "is_missing" if evidence.has_store else f"(is_missing OR {IS_WAITING})"
    is_untried = "doubtful_ms IS NULL AND answered_ms IS NULL"
    is_nowhere = f"answered_ms IS NOT NULL AND NOT {IS_THERE} AND NOT is_stored"
    may_wait = "false" if evidence.is_drained or evidence.has_store else "doubtful_ms IS NOT NULL"
    unsent = [
        Rule(Kind.UNEXPECTED, f"NOT is_known AND deliveries > 0 AND {is_untried}", "first_received_ms"),
        Rule(Kind.ORPHAN, f"is_stored AND NOT is_heard AND {is_untried}", "NULL"),
        Rule(Kind.NEVER_STORED, f"{is_nowhere} AND NOT ({may_wait})", "answered_ms"),
        Rule(Kind.NOT_RECEIVED, f"{is_nowhere} AND {may_wait}", "answered_ms"),
    ]
    moved_id = "if(message_id NOT IN ('', address), 'moved here; its message id is ' || message_id, '')"
    excuse = "is_end_doubted" if evidence.is_drained else "false"
    return [
        CORRUPTED,
        Rule(Kind.LOST, is_lost, since_ms, f"if(is_known, {moved_id}, '{NOT_RECORDED}')"),
        *not_received("is_unreceived AND pop_loss IS NULL", evidence.skew_ms, excuse),
        Rule(Kind.PERHAPS_ENDED, f"may_have_ended != '' AND {is_away}", since_ms, "may_have_ended"),
        Rule(Kind.LOST_TO_POP, "pop_loss IS NOT NULL", f"coalesce(sent_ms, {sent_at_ms()})", "pop_loss"),
        Rule(Kind.STILL_STORED, "is_stored AND fate != ''", "ended_ms", "fate"),
        Rule(Kind.STORED_CORRUPTED, "stored_md5 != md5", "sent_ms", "fate"),
        *[rule._replace(condition=f"{rule.condition} AND NOT {is_older}") for rule in unsent],
        *[rule._replace(kind=Kind.OLDER, condition=f"{rule.condition} AND {is_older}") for rule in unsent],
    ]
