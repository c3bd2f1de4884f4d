"""Latency, empty receives, and figures over time.

Latency is the time in ms from when a send was durable (or its delay was over) to the first delivery. It is exact on one
node, and between nodes as exact as their clocks.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.window import Window
from spark_jobs.journal.tables import is_event

HOUR_MS = 3_600_000
PERCENTILES = {"p50": 0.5, "p90": 0.9, "p95": 0.95, "p99": 0.99, "p999": 0.999}
ACCURACY = 10_000
"""Percentile ranks are accurate to 1 in 10,000."""


def latency_columns() -> list[Column]:
    """Aggregates over lifecycles: `mean`, `cut` (percentiles), `max`; null without any."""
    latency = F.when(is_received(), waited_ms())
    cut = F.percentile_approx(latency, list(PERCENTILES.values()), ACCURACY)
    return [F.avg(latency).alias("mean"), cut.alias("cut"), F.max(latency).alias("max")]


def waited_ms() -> Column:
    """The latency of lifecycles that have one."""
    return F.greatest(F.lit(0), F.col("first_received_ms") - F.greatest("sent_ms", "visible_ms"))


def is_received() -> Column:
    """Whether a lifecycle has a latency."""
    return F.col("is_known") & (F.col("deliveries") > 0)


def named_cuts(summed: DataFrame) -> DataFrame:
    """With one column per percentile instead of `cut`."""
    return summed.withColumns({name: F.col("cut")[place] for place, name in enumerate(PERCENTILES)}).drop("cut")


def latencies_over_time(lifecycles: DataFrame, span_ms: int, by: Sequence[str] = ()) -> DataFrame:
    """For each group and span of first deliveries (`from_ms`): `messages`, `mean`, the percentiles, `max`."""
    from_ms = (F.floor(F.col("first_received_ms") / span_ms) * span_ms).alias("from_ms")
    summed = (
        lifecycles.where(is_received()).groupBy(*by, from_ms).agg(F.count("*").alias("messages"), *latency_columns())
    )
    return named_cuts(summed)


def distribution(lifecycles: DataFrame) -> DataFrame:
    """`messages` by `below_ms`, the smallest power of two above their latency."""
    bits = F.when(waited_ms() > 0, F.length(F.bin(waited_ms()))).otherwise(0)
    below_ms = F.pow(F.lit(2), bits).cast("long").alias("below_ms")
    return lifecycles.where(is_received()).groupBy(below_ms).agg(F.count("*").alias("messages"))


_SPANS_MAX = 300


def choose_span(began_ms: int, ended_ms: int, window: Window | None) -> int:
    """An hour; or a minute or a second, if the judged part of a journal of this period is too short to plot hours."""
    if window is not None:
        began_ms, ended_ms = max(began_ms, window.since_ms), min(ended_ms, window.until_ms)
    return next((span_ms for span_ms in (1_000, 60_000) if ended_ms - began_ms <= _SPANS_MAX * span_ms), HOUR_MS)


def figures_over_time(lifecycles: DataFrame, transitions: DataFrame, places: DataFrame, span_ms: int) -> DataFrame:
    """For each span (`from_ms`): the results of `latencies_over_time` for first deliveries, `again` (later deliveries),
    and the mean `displacement` of messages first delivered in it. Spans without any delivery are omitted."""

    def span(time_ms: str) -> Column:
        return (F.floor(F.col(time_ms) / span_ms) * span_ms).alias("from_ms")

    again = (
        transitions.where("is_delivery AND previous_event IS NOT NULL")
        .groupBy(span("received_ms"))
        .agg(F.count("*").alias("again"))
    )
    displaced = places.groupBy(span("first_received_ms")).agg(
        F.avg(F.abs(F.col("received") - F.col("sent"))).alias("displacement")
    )
    told = (
        latencies_over_time(lifecycles, span_ms)
        .join(again, "from_ms", "full_outer")
        .join(displaced, "from_ms", "full_outer")
    )
    return told.fillna(0)


def count_receives(events: DataFrame, by: Sequence[str]) -> DataFrame:
    """For each group: `receives` (calls answered), `empty` ones, and `given_back` messages."""
    found = is_event(EventName.RECEIVED, EventName.FROM_STORE) & (F.col("number") == F.col("call"))
    nothing = F.when(is_event(EventName.RECEIVED_NOTHING), F.col("count")).otherwise(0)
    summed = events.groupBy(*by).agg(
        F.count_if(found).alias("found"),
        F.sum(nothing).alias("empty"),
        F.count_if(is_event(EventName.GIVEN_BACK)).alias("given_back"),
    )
    return summed.select(*by, (F.col("found") + F.col("empty")).alias("receives"), "empty", "given_back")
