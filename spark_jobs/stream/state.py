"""Keeps the streaming audit's running totals by queue, tenant and test run. They count closed messages, for which no
further event is expected.

A share consists of the messages of one tenant, or of one run, in one queue. It is counted as if it were a queue of its
own, under a name that no queue can have, so that it needs no state or formula of its own:

    queue orders, uid 7, tenant acme, run r1  ──►  orders, 7    tenant:acme, hash(7, …)    run:r1, hash(7, …)

Every message may have a tenant of its own. To bound the state, only the SHARES_MAX largest shares are carried from one
batch to the next; one that is dropped and comes again is counted from then on.

Latencies are kept as counts per value, exact up to 2 seconds and to 0.1 % above:

    0 1 2 … 2,047 │ 2,048 2,050 … 4,094 │ 4,096 4,100 …        ms
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.deliveries import REASONS
from spark_jobs.checks.figures import (
    HOUR_MS,
    IS_WAITING,
    KINDS,
    LABELS,
    add_up,
    count_findings,
    count_messages,
    count_redeliveries,
)
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.order import ORDER_COUNTS
from spark_jobs.checks.queues import CALL_COUNTS
from spark_jobs.common.staging import aggregate, union_all
from spark_jobs.journal.tables import CENSUS, QUEUE, event_in

_FOUND = (
    *(Kind.CORRUPTED, Kind.RESURRECTED, Kind.POPPED_TWICE, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER),
    *(Kind.FIFO_TWO_CONSUMERS, Kind.NEVER_STORED, Kind.LOST, Kind.PERHAPS_ENDED, Kind.LOST_TO_POP),
)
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
_EXACT_BITS = 11


def clamp_times(steps: DataFrame, clock_ms: int, limit_ms: int) -> DataFrame:
    """Corrects the steps that are dated in the future. A step that is dated after the limit gets the time at which it
    is read, or it would not settle. Such a record of what is stored is left out, since it would cover messages that
    are not sent yet."""
    kept = steps.where(f"at_ms <= {limit_ms} OR NOT {event_in(EventName.ALIVE, CENSUS)}")
    return kept.withColumn("at_ms", F.expr(f"if(at_ms > {limit_ms}, {clock_ms}, at_ms)"))


def count_all(messages: DataFrame, found: DataFrame) -> DataFrame:
    """Counts the messages and findings by their labels and `is_closed`. `late` ones were closed without a send."""
    by, waiting = [*LABELS, "is_closed"], f"count_if({IS_WAITING} AND NOT is_passed) AS waiting"
    return union_all(
        count_messages(messages, by, HOUR_MS, waiting, "count_if(is_closed AND is_heard AND NOT is_known) AS late"),
        count_redeliveries(messages.selectExpr(*by, "inline(redeliveries)"), by),
        count_findings(found, by),
    )


def negate(counts: DataFrame, names: Sequence[str]) -> DataFrame:
    """Changes the sign of these columns."""
    return counts.selectExpr(*[f"-{name} AS {name}" if name in names else name for name in counts.columns])


def add_totals(*parts: DataFrame) -> DataFrame:
    """Adds up the parts by queue, as TOTALS. A part may lack columns that another has."""
    return aggregate(union_all(*parts), QUEUE, *add_up(COUNTS), "max(latency_max) AS latency_max")


def round_latencies(counts: DataFrame) -> DataFrame:
    """Rounds `latency_ms` down to its histogram bucket."""
    step = f"bigint(pow(2, greatest(0, length(bin(latency_ms)) - {_EXACT_BITS})))"
    return counts.withColumn("latency_ms", F.expr(f"latency_ms - latency_ms % {step}"))


def add_latencies(before: DataFrame, counts: DataFrame, latest_ms: int) -> DataFrame:
    """Returns the sum of both, as LATENCIES. Hours older than HOURS_KEPT, and those of shares, are merged: start 0."""
    from_ms = f"if(from_ms < {latest_ms - HOURS_KEPT * HOUR_MS} OR {IS_SHARE}, 0, from_ms)"
    rows = union_all(before, counts.where("messages != 0").select(before.columns)).withColumn(
        "from_ms", F.expr(from_ms)
    )
    return aggregate(rows, [*QUEUE, "from_ms", "latency_ms"], "sum(messages) AS messages").where("messages > 0")


def with_shares(rows: DataFrame) -> DataFrame:
    """Returns each row, and a copy for its `tenant` and for its `run`, if it has one."""
    names = ", ".join(f"concat('{label}:', nullif({label}, ''))" for label in ("tenant", "run"))
    copies = rows.withColumn("queue", F.expr(f"explode(array(queue, {names}))")).where("queue IS NOT NULL")
    return copies.withColumn("uid", F.expr(f"if({IS_SHARE}, xxhash64(uid, queue), uid)"))


def with_labels(rows: DataFrame) -> DataFrame:
    """Sets `tenant` and `run`: that of a share of this kind, otherwise null."""
    names = {one: f"if(startswith(queue, '{one}:'), substr(queue, {len(one) + 2}), NULL)" for one in ("tenant", "run")}
    return rows.withColumns({label: F.expr(name) for label, name in names.items()})


def retain_largest(totals: DataFrame) -> DataFrame:
    """Returns the totals of all queues and of the largest shares."""
    largest = totals.where(IS_SHARE).orderBy(F.desc("acknowledged"), "uid").limit(SHARES_MAX)
    return union_all(totals.where(f"NOT {IS_SHARE}"), largest)
