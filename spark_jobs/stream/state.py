"""The state of the streaming audit: the events of messages that can still change, and totals of those that can't.

    events of open messages (state n-1) ─┐
    events of batch n ───────────────────┴─► lifecycles, transitions ─┬─► still open: their events    (state n)
                                                                      └─► settled ─► totals by queue  (n-1 + these)

These are the tables of the batch audit (`spark_jobs.journal.tables`), so all formulas are the batch audit's own.

A share is what one tenant or one run has in one queue. It is counted as if it were a queue of its own, under a name
that no queue can have, so that it needs no state or formula of its own:

    queue orders, uid 7, tenant acme, run r1  ──►  orders, 7    tenant:acme, hash(7, …)    run:r1, hash(7, …)

Every message may have a tenant of its own. To bound the state, only the SHARES_MAX largest shares are carried from one
batch to the next; one that is dropped and comes again is counted from then on.

A send that was answered as a duplicate needs an original (`spark_jobs.checks.loss`). So the state also has the
originals that no event has mentioned yet, and the addresses of FIFO messages that left it recently:

    sent ──────► ended ─────► left the state
      └─ within five minutes: a duplicate is answered with it       so it is retained for as long
         settled, without any event ──► never stored
"""

from __future__ import annotations

from collections.abc import Mapping

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.deliveries import (
    DELETED,
    SHOWN,
    TIMED_OUT,
    TOO_SHORT,
    is_hidden_too_short,
    is_redelivery,
    is_resurrected,
    redelivery_reason,
)
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.groups import FATES, column_name
from spark_jobs.checks.latency import IS_RECEIVED, WAITED_MS
from spark_jobs.checks.loss import is_corrupted, sent_at_ms
from spark_jobs.checks.pops import IS_POPPED_TWICE
from spark_jobs.common.staging import local_frame, union_all
from spark_jobs.journal.tables import ARRIVED, QUEUE, is_event

REASONS = {
    "again_timed_out": TIMED_OUT,
    "again_made_visible": SHOWN,
    "again_hidden_too_short": TOO_SHORT,
    "again_after_delete": DELETED,
}
_OF_LIFECYCLES = (
    *("acknowledged", "received", "deleted", "ended_otherwise", "waiting", "held", "duplicates", "corrupted", "late"),
    "popped_twice",
)
_OF_TRANSITIONS = ("resurrected", "hidden_too_short", *REASONS)
_OF_ANSWERS = (column_name(Kind.NEVER_STORED),)
_OF_FIFO = (column_name(Kind.FIFO_ORDER), column_name(Kind.FIFO_TWO_CONSUMERS))
_OF_ORDER = ("placed", "in_order", "displaced", "overtaken")
_OF_RECEIVES = ("receives", "empty", "given_back")
COUNTS = (*_OF_LIFECYCLES, *_OF_TRANSITIONS, *_OF_ANSWERS, *_OF_FIFO, *_OF_ORDER, *_OF_RECEIVES, "latency_sum")
OF_QUEUES_ONLY = (*_OF_ANSWERS, *_OF_RECEIVES)
"""Counts of calls, which have no tenant and no run."""
MOST = "latency_max"
TOTALS = ", ".join(("account string", "queue string", *(f"{name} long" for name in ("uid", *COUNTS, MOST))))
_ENDS = (EventName.DELETED, EventName.EXPIRED, EventName.MOVED)


def mark_closed(message_events: DataFrame, gone: DataFrame, settled_ms: int) -> DataFrame:
    """`is_closed` for each message: it ended, was deleted with its queue, or has no beginning, and no later event of it
    is logged. `gone` is the result of `spark_jobs.checks.lifecycles.find_purges`."""
    begins, heard_ms = is_event(EventName.SENT, ARRIVED), F.greatest("at_ms", "received_ms")
    uid, generation = (F.coalesce(F.max(F.when(begins, F.col(name))), F.max(name)) for name in ("uid", "generation"))
    told = message_events.groupBy("address").agg(
        uid.alias("uid"),
        generation.alias("generation"),
        F.max(begins).alias("is_known"),
        F.max(is_event(*_ENDS)).alias("is_ended"),
        F.max(heard_ms).alias("last_ms"),
    )
    is_gone = (F.col("generation") < F.col("purged_below")) | F.col("queue_deleted_ms").isNotNull()
    is_over = F.col("is_ended") | ~F.col("is_known") | F.coalesce(is_gone, F.lit(False))
    is_closed = (is_over & (F.col("last_ms") <= settled_ms)).alias("is_closed")
    return told.join(F.broadcast(gone), "uid", "left").select("address", is_closed)


def count_totals(lifecycles: DataFrame, transitions: DataFrame, skew_ms: int) -> DataFrame:
    """Counts by queue and `is_closed`, which both have. A message that is not known is late: its beginning was counted
    before, or is not in the journal."""
    by, known = [*QUEUE, "is_closed"], F.col("is_known")
    of_lifecycles = lifecycles.groupBy(*by).agg(
        *map(F.expr, FATES),
        F.count_if(known & (F.col("deliveries") == 0) & (F.col("fate") == "")).alias("waiting"),
        F.count_if(is_corrupted()).alias("corrupted"),
        F.count_if(F.expr(IS_POPPED_TWICE)).alias("popped_twice"),
        F.count_if(~known & F.col("is_closed")).alias("late"),
        _sum(F.expr(f"if({IS_RECEIVED}, {WAITED_MS}, NULL)")).alias("latency_sum"),
        F.max(F.expr(f"if({IS_RECEIVED}, {WAITED_MS}, NULL)")).alias(MOST),
    )
    of_transitions = transitions.groupBy(*by).agg(
        F.count_if(is_resurrected(skew_ms)).alias("resurrected"),
        F.count_if(F.expr(is_hidden_too_short(skew_ms))).alias("hidden_too_short"),
        *[
            F.count_if(is_redelivery() & (redelivery_reason(skew_ms) == why)).alias(name)
            for name, why in REASONS.items()
        ],
    )
    return add_totals(of_lifecycles, of_transitions, by=by)


def add_totals(*parts: DataFrame, by: list[str] | None = None) -> DataFrame:
    """Sums of totals by queue; a part may lack columns, and columns that are not totals are dropped."""
    rows = union_all(local_frame(parts[0].sparkSession, [], TOTALS), *parts)
    counts = [_sum(F.col(name)).alias(name) for name in COUNTS]
    return rows.groupBy(*(by or QUEUE)).agg(*counts, F.max(MOST).alias(MOST))


def purges_frame(spark: SparkSession, gone: Mapping[int, tuple[int | None, int | None, int | None]]) -> DataFrame:
    """By queue uid: the generation below which everything was purged, when it was last purged, and when it was
    deleted."""
    rows = [(uid, *told) for uid, told in gone.items()]
    return local_frame(spark, rows, "uid long, purged_below long, purged_ms long, queue_deleted_ms long")


def _sum(value: Column) -> Column:
    return F.coalesce(F.sum(value), F.lit(0)).cast("long")


SHARES_MAX = 10_000
_LABELS = ("tenant", "run")


def with_shares(rows: DataFrame) -> DataFrame:
    """Each row, and a copy for its `tenant` and for its `run`, if it has one."""
    names = [F.when(F.col(label) != "", F.concat(F.lit(f"{label}:"), label)) for label in _LABELS]
    copies = rows.withColumn("queue", F.explode(F.array("queue", *names))).where("queue IS NOT NULL")
    return copies.withColumn("uid", F.when(is_share(), F.xxhash64("uid", "queue")).otherwise(F.col("uid")))


def is_share() -> Column:
    """Whether a row is of a share, and not of a whole queue."""
    return F.col("queue").contains(":")


def select_shares(rows: DataFrame, label: str) -> DataFrame:
    """The rows of shares of this kind ("tenant" or "run"), with the column of that name."""
    name = F.substr(F.col("queue"), F.lit(len(label) + 2))
    return rows.where(F.col("queue").startswith(f"{label}:")).withColumn(label, name)


def retain_largest(totals: DataFrame) -> DataFrame:
    """The totals of all queues and of the largest shares."""
    largest = totals.where(is_share()).orderBy(F.desc("acknowledged"), "uid").limit(SHARES_MAX)
    return union_all(totals.where(~is_share()), largest)


ANSWERED = "account string, queue string, uid long, address string, at_ms long, is_doubtful boolean"
RECENT = "address string, sent_ms long"
RECENT_MS = 360_000
"""A deduplication ID is valid for five minutes; clocks may differ."""


def find_unknown_originals(
    answered: DataFrame, events: DataFrame, heard: DataFrame, lifecycles: DataFrame, recent: DataFrame
) -> DataFrame:
    """As ANSWERED: what was answered, earlier or in these events, and is neither in `lifecycles` nor in `recent`.
    `heard`: the message events of all open messages, which tell whether its send was doubtful."""
    new = events.where(is_event(EventName.DEDUPLICATED)).select(*QUEUE, "address", "at_ms")
    doubts = heard.where(is_event(EventName.DOUBTFUL)).groupBy("address").agg(F.lit(True).alias("_doubted"))
    told = union_all(answered, new).join(doubts, "address", "left")
    is_doubtful = F.coalesce(F.max(F.coalesce("_doubted", "is_doubtful")), F.lit(False)).alias("is_doubtful")
    first = told.groupBy(*QUEUE, "address").agg(F.min("at_ms").alias("at_ms"), is_doubtful)
    there = lifecycles.where("is_known OR deliveries > 0 OR fate != ''").select("address")
    return first.join(union_all(there, recent.select("address")), "address", "left_anti")


def retain_recent(recent: DataFrame, lifecycles: DataFrame, settled_ms: int) -> DataFrame:
    """As RECENT: earlier messages and those leaving the state now, for as long as a send may still be answered with
    them."""
    leave = lifecycles.where("is_fifo AND is_known AND is_closed").select("address", "sent_ms")
    return union_all(recent, leave).where(F.col("sent_ms") > settled_ms - RECENT_MS)


def count_never_stored(unknown: DataFrame, settled_ms: int, began_ms: int) -> DataFrame:
    """By queue and `is_closed`: `never_stored`; `late` are those from before the journal, and those of doubtful sends,
    which may wait."""
    is_excused = (sent_at_ms(F.col("address")) < began_ms) | F.col("is_doubtful")
    rows = unknown.withColumn("is_closed", F.col("at_ms") <= settled_ms)
    return rows.groupBy(*QUEUE, "is_closed").agg(
        F.count_if(~is_excused).alias("never_stored"), F.count_if(is_excused & F.col("is_closed")).alias("late")
    )
