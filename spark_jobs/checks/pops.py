"""Single delivery: its promise, that no message is popped twice, and its price, the messages that faults have cost.

    unanswered    the journal says that a pop deleted the message and that it reached nobody
    in doubt      it is missing, and a pop's delete of it had an unknown outcome
    unrecorded    it is missing, and a node was killed since its send, whose last events are not in the journal. That
                  node may have answered, which only the clients know

The last two apply only to messages that nobody received, in queues that have single delivery or were popped from. Any
other missing message is lost (`spark_jobs.checks.loss`).
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.findings import COLUMNS, Kind, is_kind, to_findings
from spark_jobs.checks.loss import sent_at_ms
from spark_jobs.common.staging import broadcast_if_small, union_all
from spark_jobs.journal.integrity import Gap, GapKind
from spark_jobs.journal.tables import is_event

UNANSWERED = "its pop reached nobody"
IN_DOUBT = "the delete of its pop had an unknown outcome"
UNRECORDED = "a node was killed before it recorded the pop, which it may have answered"
IS_POPPED_TWICE = "pops > 1"
"""The condition on lifecycles."""
HAS_POPS = "is_pop OR is_single_delivery"
"""The condition on events that tells a queue with pops."""
_NEVER_MS = 1 << 62


def find_popped_twice(lifecycles: DataFrame) -> DataFrame:
    """Findings: one per message."""
    detail = F.concat(F.col("pops").cast("string"), F.lit(" pops"))
    twice = lifecycles.where(IS_POPPED_TWICE)
    return to_findings(twice, Kind.POPPED_TWICE, at_ms=F.col("first_received_ms"), detail=detail)


def find_lost_to_pops(
    lifecycles: DataFrame, events: DataFrame, missing: DataFrame, gaps: Sequence[Gap], skew_ms: int
) -> DataFrame:
    """Findings: one per message, at the time of its send. `missing`: the `address` of those known to be gone without an
    end."""
    sent_ms = F.coalesce("sent_ms", sent_at_ms(F.col("address")))
    given_back = events.where(is_event(EventName.GIVEN_BACK) & F.col("is_pop")).select("address")
    unanswered = lifecycles.where("pops = 0").join(given_back, "address", "left_semi")
    doubts = events.where(is_event(EventName.DOUBTFUL)).groupBy("address").agg(F.max("at_ms").alias("doubtful_ms"))
    kills = [gap.until_ms or _NEVER_MS for gap in gaps if gap.kind in (GapKind.NO_END, GapKind.NO_LAST)]
    how = F.when(F.col("doubtful_ms") + skew_ms > sent_ms, IN_DOUBT)
    if kills:
        how = how.when(sent_ms - skew_ms <= max(kills), UNRECORDED)
    explained = (
        lifecycles.where("deliveries = 0")
        .join(missing, "address", "left_semi")
        .join(given_back, "address", "left_anti")
        .join(events.where(HAS_POPS).select("uid").distinct(), "uid", "left_semi")
        .join(doubts, "address", "left")
        .where(how.isNotNull())
    )
    return union_all(
        to_findings(unanswered, Kind.LOST_TO_POP, at_ms=sent_ms, detail=F.lit(UNANSWERED)),
        to_findings(explained, Kind.LOST_TO_POP, at_ms=sent_ms, detail=how),
    )


def with_lost_to_pops(found: DataFrame, lost_to_pops: DataFrame) -> DataFrame:
    """These findings in place of those that call the same messages lost or waiting."""
    named = broadcast_if_small(lost_to_pops.select("address", F.lit(True).alias("is_named")))
    is_replaced = is_kind(Kind.LOST, Kind.NOT_RECEIVED, Kind.NOT_DUE) & F.col("is_named").isNotNull()
    return union_all(found.join(named, "address", "left").where(~is_replaced).select(*COLUMNS), lost_to_pops)
