"""Figures per group: per queue, per tenant, per run, each one row per group with the same columns."""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.findings import Kind
from spark_jobs.checks.latency import PERCENTILES, is_received, latencies_over_time, latency_columns, named_cuts
from spark_jobs.common.staging import union_all
from spark_jobs.journal.tables import QUEUE

GROUPS = {"queues": QUEUE, "tenants": ["account", "tenant"], "runs": ["run"]}


COUNTS = ("acknowledged", "received", "deleted", "ended_otherwise", "duplicates", "held", "holes")


def column_name(kind: Kind) -> str:
    return kind.value.replace(" ", "_")


def fate_columns() -> list[Column]:
    """Aggregates over lifecycles: what became of the messages."""
    known = F.col("is_known")
    other = known & ~F.col("fate").isin("", "deleted")
    return [
        F.count_if(known).alias("acknowledged"),
        F.count_if(is_received()).alias("received"),
        F.count_if(known & (F.col("fate") == "deleted")).alias("deleted"),
        F.count_if(other).alias("ended_otherwise"),
        F.coalesce(F.sum(F.when(F.col("deliveries") > 1, F.col("deliveries") - 1)), F.lit(0)).alias("duplicates"),
        F.count_if((F.col("deliveries") > 0) & (F.col("fate") == "")).alias("held"),
        F.count_if(~known | (F.col("fate") == "")).alias("holes"),
    ]


def count_findings(findings: DataFrame, by: Sequence[str]) -> DataFrame:
    """Findings of each group, one column per kind."""
    columns = [
        F.coalesce(F.sum(F.when(F.col("kind") == kind.value, F.col("amount"))), F.lit(0)).alias(column_name(kind))
        for kind in Kind
        if kind is not Kind.DUPLICATE
    ]
    return findings.groupBy(*by).agg(*columns)


def group_figures(
    lifecycles: DataFrame,
    found: DataFrame,
    by: Sequence[str],
    *,
    order: DataFrame,
    called: DataFrame | None,
    lost_kinds: Sequence[Kind],
) -> DataFrame:
    """Everything that is known about each group. `order` is by `uid` for queues, and by the group for others; `called`,
    the receives by `uid`, is for queues only. `lost_kinds`: findings of lost messages, some of which both receivers and
    the store report; if empty, the loss is null. So are latencies where nothing was received."""
    summed = named_cuts(lifecycles.groupBy(*by).agg(*fate_columns(), *latency_columns()))
    figures = summed.join(count_findings(found, by), list(by), "left")
    figures = figures.join(_gone_by(found, by, lost_kinds), list(by), "left")
    figures = figures.join(order, [name for name in order.columns if name in by], "left")
    if called is not None:
        figures = figures.join(called, "uid", "left")
    ordered = [*by, *(name for name in figures.columns if name not in by)]
    counts = [name for name in ordered if name not in ("mean", "max", *PERCENTILES)]
    rated = figures.select(*ordered).fillna(0, counts).withColumn("duplicate_rate", _rate(F.col("duplicates")))
    rated = rated.withColumn("loss_rate", _rate(F.col("gone"))).drop("gone")
    return rated if lost_kinds else without_loss(rated)


def without_loss(figures: DataFrame) -> DataFrame:
    """For an audit that can't tell how many were lost: a count or rate of 0 would claim a proof."""
    return figures.withColumns({"lost": F.lit(None).cast("long"), "loss_rate": F.lit(None).cast("double")})


def group_latencies(lifecycles: DataFrame, span_ms: int) -> DataFrame:
    """`latencies_over_time` of each queue, tenant and run; the columns that name other kinds of group are null."""
    named = {"queues": lifecycles, "tenants": lifecycles.where("tenant != ''"), "runs": lifecycles.where("run != ''")}
    return union_all(*(latencies_over_time(named[name], span_ms, by) for name, by in GROUPS.items()))


def select_lost(found: DataFrame, lost_kinds: Sequence[Kind]) -> DataFrame:
    """The findings of lost messages: of these kinds, or with a body different from the one sent."""
    return found.where(F.col("kind").isin([kind.value for kind in (*lost_kinds, Kind.CORRUPTED)]))


def _gone_by(found: DataFrame, by: Sequence[str], lost_kinds: Sequence[Kind]) -> DataFrame:
    """`gone`: how many messages are lost; a message lost in two ways counts once."""
    return select_lost(found, lost_kinds).groupBy(*by).agg(F.count_distinct("address").alias("gone"))


def _rate(count: Column) -> Column:
    """As a share of the acknowledged messages."""
    return F.coalesce(F.when(F.col("acknowledged") > 0, count / F.col("acknowledged")), F.lit(0.0))
