"""Latency, empty receives, and figures over time.

Latency is the time in ms from when a send was durable (or its delay was over) to the first delivery. It is exact on one
node, and between nodes as exact as their clocks.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.window import Window
from spark_jobs.common.staging import aggregate
from spark_jobs.journal.tables import IS_RECEIVE, event_in

HOUR_MS = 3_600_000
PERCENTILES = {"p50": 0.5, "p90": 0.9, "p95": 0.95, "p99": 0.99, "p999": 0.999}
ACCURACY = 10_000
"""Percentile ranks are accurate to 1 in 10,000."""
IS_RECEIVED = "is_known AND deliveries > 0"
"""Whether a lifecycle has a latency."""
WAITED_MS = "greatest(0, first_received_ms - greatest(sent_ms, visible_ms))"
"""The latency of lifecycles that have one."""


def latency_columns() -> list[str]:
    """Aggregates over lifecycles, as SQL: `mean`, `max` and the percentiles, which Spark computes at once; null without
    any."""
    latency = f"if({IS_RECEIVED}, {WAITED_MS}, NULL)"
    shares = ", ".join(f"{share}D" for share in PERCENTILES.values())
    cuts = f"percentile_approx({latency}, array({shares}), {ACCURACY})"
    named = [f"{cuts}[{place}] AS {name}" for place, name in enumerate(PERCENTILES)]
    return [f"avg({latency}) AS mean", f"max({latency}) AS max", *named]


def latencies_over_time(lifecycles: DataFrame, span_ms: int, by: Sequence[str] = ()) -> DataFrame:
    """For each group and span of first deliveries (`from_ms`): `messages`, `mean`, `max`, the percentiles."""
    received = _with_span(lifecycles.where(IS_RECEIVED), "first_received_ms", span_ms)
    return aggregate(received, [*by, "from_ms"], "count(*) AS messages", *latency_columns())


def _with_span(rows: DataFrame, time_ms: str, span_ms: int) -> DataFrame:
    return rows.withColumn("from_ms", F.expr(f"floor({time_ms} / {span_ms}) * {span_ms}"))


def distribution(lifecycles: DataFrame) -> DataFrame:
    """`messages` by `below_ms`, the smallest power of two above their latency."""
    below_ms = F.expr(f"bigint(pow(2, if({WAITED_MS} > 0, length(bin({WAITED_MS})), 0))) AS below_ms")
    return lifecycles.where(IS_RECEIVED).groupBy(below_ms).agg(F.expr("count(*) AS messages"))


_SPANS_MAX = 300


def choose_span(began_ms: int, ended_ms: int, window: Window | None) -> int:
    """An hour; or a minute or a second, if the judged part of a journal of this period is too short to plot hours."""
    if window is not None:
        began_ms, ended_ms = max(began_ms, window.since_ms), min(ended_ms, window.until_ms)
    return next((span_ms for span_ms in (1_000, 60_000) if ended_ms - began_ms <= _SPANS_MAX * span_ms), HOUR_MS)


def figures_over_time(lifecycles: DataFrame, transitions: DataFrame, places: DataFrame, span_ms: int) -> DataFrame:
    """For each span (`from_ms`): the results of `latencies_over_time` for first deliveries, `again` (later deliveries),
    and the mean `displacement` of messages first delivered in it. Spans without any delivery are omitted."""
    later = _with_span(transitions.where("is_delivery AND previous_event IS NOT NULL"), "received_ms", span_ms)
    again = aggregate(later, ["from_ms"], "count(*) AS again")
    first = _with_span(places, "first_received_ms", span_ms)
    displaced = aggregate(first, ["from_ms"], "avg(abs(received - sent)) AS displacement")
    told = (
        latencies_over_time(lifecycles, span_ms)
        .join(again, "from_ms", "full_outer")
        .join(displaced, "from_ms", "full_outer")
    )
    return told.fillna(0)


def count_receives(events: DataFrame, by: Sequence[str]) -> DataFrame:
    """For each group: `receives` (calls answered), `empty` ones, and `given_back` messages."""
    empty = f"sum(if({event_in(EventName.RECEIVED_NOTHING)}, count, 0))"
    return aggregate(
        events,
        by,
        f"count_if({IS_RECEIVE} AND number = call) + {empty} AS receives",
        f"{empty} AS empty",
        f"count_if({event_in(EventName.GIVEN_BACK)}) AS given_back",
    )
