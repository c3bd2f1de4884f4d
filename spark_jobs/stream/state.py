"""The state of the streaming audit: the steps of messages that can still change, and totals of those that can't.

    steps of open messages (state n-1) ─┐
    steps of batch n ───────────────────┴─► one row per message ─┬─► still open: their steps      (state n)
                                                                 └─► closed ─► totals by queue    (n-1 + these)

The row and its rules are those of the batch audit (`spark_jobs.checks`).

A share is what one tenant or one run has in one queue. It is counted as if it were a queue of its own, under a name
that no queue can have, so that it needs no state or formula of its own:

    queue orders, uid 7, tenant acme, run r1  ──►  orders, 7    tenant:acme, hash(7, …)    run:r1, hash(7, …)

Every message may have a tenant of its own. To bound the state, only the SHARES_MAX largest shares are carried from one
batch to the next; one that is dropped and comes again is counted from then on.

Latencies are kept as counts per value, exact up to 2 seconds and to 0.1 % above:

    0 1 2 … 2,047 │ 2,048 2,050 … 4,094 │ 4,096 4,100 …        ms
"""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.deliveries import REASONS
from spark_jobs.checks.figures import HOUR_MS, KINDS, add_up
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.messages import CALL_COUNTS
from spark_jobs.checks.order import ORDER_COUNTS
from spark_jobs.common.staging import aggregate, union_all
from spark_jobs.journal.tables import QUEUE, event_in

CERTAIN_AT_ONCE = (Kind.CORRUPTED, Kind.RESURRECTED, Kind.POPPED_TWICE)
CERTAIN_WHEN_CLOSED = (Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS, Kind.NEVER_STORED)
VIOLATIONS = (*CERTAIN_AT_ONCE, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS)
"""The wrong deliveries."""
_FOUND = (*CERTAIN_AT_ONCE, *CERTAIN_WHEN_CLOSED, Kind.LOST, Kind.PERHAPS_ENDED, Kind.LOST_TO_POP)
COUNTS = (
    *("acknowledged", "received", "deleted", "ended_otherwise", "waiting", "held", "duplicates", "late", "overtaken"),
    *(name for name, kind in KINDS.items() if kind in _FOUND),
    *(*REASONS, *ORDER_COUNTS, *CALL_COUNTS, "latency_sum"),
)
OF_QUEUES_ONLY = ("never_stored", *CALL_COUNTS)
"""Counts of calls, which have no tenant and no run."""
TOTALS = ", ".join(("account string", "queue string", *(f"{name} long" for name in ("uid", *COUNTS, "latency_max"))))
LATENCIES = "account string, queue string, uid long, from_ms long, latency_ms long, messages long"
SHARES_MAX = 10_000
HOURS_KEPT = 48
IS_SHARE = "contains(queue, ':')"
"""Whether a row is of a share, and not of a whole queue."""
RECENT_MS = 360_000
"""A deduplication ID is valid for five minutes; clocks may differ."""
_EXACT_BITS = 11


def clamp_times(steps: DataFrame, clock_ms: int, limit_ms: int) -> DataFrame:
    """A step that is dated after the limit gets the time at which it is read, or it would not settle. Such a record of
    the oldest message is left out, since it would cover messages that are not sent yet."""
    kept = steps.where(f"at_ms <= {limit_ms} OR NOT {event_in(EventName.ALIVE)}")
    return kept.withColumn("at_ms", F.expr(f"if(at_ms > {limit_ms}, {clock_ms}, at_ms)"))


def mark_closed(messages: DataFrame, settled_ms: int) -> DataFrame:
    """Adds `is_closed`: it has ended, is passed or has no beginning, and nothing later than `settled_ms` is logged of
    it. A FIFO message stays for as long as a repeated send may be answered with it. Only closed messages stay
    `is_passed`, and only these `may_have_ended`."""
    is_quiet = f"greatest(last_ms, ended_ms) <= {settled_ms}"
    is_passed = f"is_passed AND {is_quiet}"
    is_recent = f"is_fifo AND coalesce(sent_ms > {settled_ms - RECENT_MS}, false)"
    told = {
        "is_closed": f"{is_passed} OR (fate != '' OR NOT is_known) AND {is_quiet} AND NOT ({is_recent})",
        "is_passed": is_passed,
        "may_have_ended": f"if({is_passed}, may_have_ended, '')",
    }
    return messages.withColumns({name: F.expr(value) for name, value in told.items()})


def retain_queue_steps(steps: DataFrame, until_ms: int) -> DataFrame:
    """The steps that decide what becomes of a queue's messages. Those of a kind until that time are merged."""
    kinds = EventName.PURGED, EventName.QUEUE_DELETED, EventName.QUEUE_DOUBTFUL, EventName.ALIVE
    own = steps.where(event_in(*kinds)).selectExpr("*", f"greatest(at_ms, {until_ms}) AS moment")
    latest = [f"max({name}) AS {name}" for name in ("at_ms", "generation", "oldest_ms")]
    return aggregate(own, [*QUEUE, "event", "moment"], *latest).drop("moment")


def add_totals(*parts: DataFrame) -> DataFrame:
    """As TOTALS: the sums by queue. A part may lack columns that another has."""
    return aggregate(union_all(*parts), QUEUE, *add_up(COUNTS), "max(latency_max) AS latency_max")


def round_latencies(counts: DataFrame) -> DataFrame:
    """The same rows, with `latency_ms` rounded down."""
    step = f"bigint(pow(2, greatest(0, length(bin(latency_ms)) - {_EXACT_BITS})))"
    return counts.withColumn("latency_ms", F.expr(f"latency_ms - latency_ms % {step}"))


def add_latencies(before: DataFrame, counts: DataFrame, latest_ms: int) -> DataFrame:
    """The sum of both, as LATENCIES. Hours older than HOURS_KEPT, and those of shares, are merged: start 0."""
    from_ms = f"if(from_ms < {latest_ms - HOURS_KEPT * HOUR_MS} OR {IS_SHARE}, 0, from_ms)"
    rows = union_all(before, counts.where("messages > 0").select(before.columns)).withColumn("from_ms", F.expr(from_ms))
    return aggregate(rows, [*QUEUE, "from_ms", "latency_ms"], "sum(messages) AS messages")


def with_shares(rows: DataFrame) -> DataFrame:
    """Each row, and a copy for its `tenant` and for its `run`, if it has one."""
    names = ", ".join(f"concat('{label}:', nullif({label}, ''))" for label in ("tenant", "run"))
    copies = rows.withColumn("queue", F.expr(f"explode(array(queue, {names}))")).where("queue IS NOT NULL")
    return copies.withColumn("uid", F.expr(f"if({IS_SHARE}, xxhash64(uid, queue), uid)"))


def with_labels(rows: DataFrame) -> DataFrame:
    """Sets `tenant` and `run`: that of a share of this kind, otherwise null."""
    names = {one: f"if(startswith(queue, '{one}:'), substr(queue, {len(one) + 2}), NULL)" for one in ("tenant", "run")}
    return rows.withColumns({label: F.expr(name) for label, name in names.items()})


def retain_largest(totals: DataFrame) -> DataFrame:
    """The totals of all queues and of the largest shares."""
    largest = totals.where(IS_SHARE).orderBy(F.desc("acknowledged"), "uid").limit(SHARES_MAX)
    return union_all(totals.where(f"NOT {IS_SHARE}"), largest)
