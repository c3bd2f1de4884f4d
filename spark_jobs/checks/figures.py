"""Computes the audit's figures by queue, tenant, test run and time. Messages, redeliveries, findings and measurements
of order are each reduced to counts that can be added up. One aggregation derives every table from those counts:

    messages, redeliveries, findings, orders ─► counts ─► grouping sets ─► figures, each row with its `grouping`

Latency is the time in ms from when a send was durable (or its delay was over) to the first delivery. It is exact on one
node, and between nodes as exact as their clocks. It is counted by value, so that percentiles can be added up too.
A message that still waits counts at its present age, or else a stuck queue would seem fast. It is in no span of time.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame

from spark_jobs.checks.deliveries import REASONS
from spark_jobs.checks.findings import Kind
from spark_jobs.common.staging import aggregate
from spark_jobs.journal.tables import QUEUE

GROUPS = {"queues": QUEUE, "tenants": ["account", "tenant"], "runs": ["run"]}
LABELS = [*QUEUE, "tenant", "run"]
HOUR_MS = 3_600_000
PERCENTILES = {"p50": 0.5, "p90": 0.9, "p95": 0.95, "p99": 0.99, "p999": 0.999}
IS_WAITING = "is_known AND deliveries = 0 AND fate = ''"
IS_LATE = "is_closed AND is_heard AND NOT is_known AND is_followed IS NOT TRUE"
"""The SQL condition that a message was closed without a send, and neither a census nor a fault explains that."""
IS_RECEIVED = "is_known AND deliveries > 0"
"""The SQL condition that a message was both sent and delivered, and so has a latency."""
WAITED_MS = "greatest(0, first_received_ms - greatest(sent_ms, visible_ms))"
"""The SQL for the latency of a delivered message."""
DUE_MS = "if(is_known, greatest(sent_ms, visible_ms), NULL)"
"""The SQL for when a message could first be delivered."""
DUPLICATES = "greatest(deliveries - 1, 0) + int(is_second_copy IS TRUE)"
"""The SQL for how many of a message's deliveries were duplicates."""
FATES = {
    "acknowledged": "count_if(is_known)",
    "received": f"count_if({IS_RECEIVED})",
    "deleted": "count_if(is_known AND fate = 'deleted')",
    "ended_otherwise": "count_if(is_known AND fate NOT IN ('', 'deleted'))",
    "duplicates": f"sum({DUPLICATES})",
    "held": "count_if(deliveries > 0 AND fate = '' AND NOT is_passed)",
    "holes": "count_if(is_heard AND (NOT is_known OR fate = ''))",
}
"""The SQL aggregates that count what became of the messages, by column name."""
KINDS = {kind.value.replace(" ", "_"): kind for kind in Kind if kind is not Kind.DUPLICATE}
"""The kinds of findings, by the name of the column that counts them."""


class Grouping(NamedTuple):
    """Defines a table of figures by its key columns, and by an SQL condition that selects its counts."""

    by: Sequence[str]
    condition: str = "true"


def with_span(rows: DataFrame, time_ms: str, span_ms: int) -> DataFrame:
    """Adds `from_ms`: when the span of that time begins."""
    return rows.selectExpr("*", f"floor({time_ms} / {span_ms}) * {span_ms} AS from_ms")


def measure_age(due_ms: str, now_ms: int) -> str:
    """Returns the SQL for how long a message has been due, which is null while it is delayed."""
    return f"if({due_ms} <= {now_ms}, {now_ms} - {due_ms}, NULL)"


def measure_wait(now_ms: int | None) -> str:
    """Returns the SQL for a message's latency, or for its age at `now_ms` if it still waits. Without that time, only
    delivered messages have one."""
    age = "NULL" if now_ms is None else f"if({IS_WAITING} AND NOT is_missing, {measure_age(DUE_MS, now_ms)}, NULL)"
    return f"if({IS_RECEIVED}, {WAITED_MS}, {age})"


def count_messages(messages: DataFrame, by: Sequence[str], span_ms: int, now_ms: int | None, *more: str) -> DataFrame:
    """Computes FATES and the aggregates `more` for each group, span of first delivery and `latency_ms`. The column
    `messages` counts those that have a latency (see `measure_wait`)."""
    waited = messages.selectExpr("*", f"{measure_wait(now_ms)} AS latency_ms")
    return aggregate(
        with_span(waited, f"if({IS_RECEIVED}, first_received_ms, NULL)", span_ms),
        [*by, "from_ms", "latency_ms"],
        *[f"{count} AS {name}" for name, count in FATES.items()],
        *("count(latency_ms) AS messages", "sum(latency_ms) AS latency_sum", "max(latency_ms) AS latency_max"),
        *more,
    )


def count_redeliveries(deliveries: DataFrame, by: Sequence[str]) -> DataFrame:
    """Counts each group's redeliveries, in a column for each of REASONS."""
    return aggregate(deliveries, by, *[f"count_if(reason = '{why}') AS {name}" for name, why in REASONS.items()])


def count_findings(found: DataFrame, by: Sequence[str]) -> DataFrame:
    """Counts each group's findings, in a column for each of KINDS."""
    return aggregate(found, by, *[f"sum(if(kind = '{kind}', amount, 0)) AS {name}" for name, kind in KINDS.items()])


def add_up(names: Iterable[str]) -> list[str]:
    """Returns the aggregates that add these counts."""
    return [f"coalesce(sum({name}), 0) AS {name}" for name in names]


def divide(count: str, whole: str, name: str) -> str:
    """Returns the SQL for a rate, which is 0 if there is nothing to divide by."""
    return f"coalesce(({count}) / nullif({whole}, 0), 0) AS {name}"


def summarize(counts: DataFrame, groupings: Mapping[str, Grouping], names: Sequence[str]) -> DataFrame:
    """Aggregates the counts into a row for each group of each `grouping`. It has the sums of `names` and `messages`,
    `latency_max`, and for each of PERCENTILES the smallest latency that this share did not exceed. Keys of other
    groupings are null."""
    keys = list(dict.fromkeys(key for grouping in groupings.values() for key in grouping.by))
    wanted = ", ".join(f"if({grouping.condition}, '{name}', NULL)" for name, grouping in groupings.items())
    users = {key: ", ".join(repr(name) for name, one in groupings.items() if key in one.by) for key in keys}
    copies = counts.selectExpr("*", f"explode(array({wanted})) AS grouping").where("grouping IS NOT NULL")
    keyed = copies.selectExpr(
        *[f"if(grouping IN ({users[key]}), {key}, NULL) AS {key}" for key in keys],
        *("grouping", "latency_ms", "latency_max", "messages", *names),
    )
    by, sums = ["grouping", *keys], [*add_up([*names, "messages"]), "max(latency_max) AS latency_max"]
    rising = f"OVER (PARTITION BY {', '.join(by)} ORDER BY latency_ms ROWS BETWEEN UNBOUNDED PRECEDING AND"
    ranked = aggregate(keyed, [*by, "latency_ms"], *sums).selectExpr(
        "*", f"sum(messages) {rising} CURRENT ROW) AS below", f"sum(messages) {rising} UNBOUNDED FOLLOWING) AS total"
    )
    cuts = [
        f"min(if(below >= ceil(total * {share}D), latency_ms, NULL)) AS {name}" for name, share in PERCENTILES.items()
    ]
    return aggregate(ranked, by, *sums, *cuts)
