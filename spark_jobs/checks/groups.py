"""Figures per group: per queue, per tenant, per run, each one row per group with the same columns."""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.findings import Kind, is_kind
from spark_jobs.checks.latency import IS_RECEIVED, PERCENTILES, latencies_over_time, latency_columns
from spark_jobs.common.staging import aggregate, union_all
from spark_jobs.journal.tables import QUEUE

GROUPS = {"queues": QUEUE, "tenants": ["account", "tenant"], "runs": ["run"]}
COUNTS = ("acknowledged", "received", "deleted", "ended_otherwise", "duplicates", "held", "holes")
FATES = (
    "count_if(is_known) AS acknowledged",
    f"count_if({IS_RECEIVED}) AS received",
    "count_if(is_known AND fate = 'deleted') AS deleted",
    "count_if(is_known AND fate NOT IN ('', 'deleted')) AS ended_otherwise",
    "coalesce(sum(greatest(deliveries - 1, 0)), 0) AS duplicates",
    "count_if(deliveries > 0 AND fate = '') AS held",
    "count_if(NOT is_known OR fate = '') AS holes",
)
"""The COUNTS as aggregates over lifecycles: what became of the messages."""


def column_name(kind: Kind) -> str:
    return kind.value.replace(" ", "_")


def count_findings(findings: DataFrame, by: Sequence[str]) -> DataFrame:
    """Findings of each group, one column per kind."""
    kinds = [kind for kind in Kind if kind is not Kind.DUPLICATE]
    return aggregate(findings, by, *[f"sum(if(kind = '{kind}', amount, 0)) AS {column_name(kind)}" for kind in kinds])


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
    summed = aggregate(lifecycles, by, *FATES, *latency_columns())
    figures = summed.join(count_findings(found, by), list(by), "left")
    figures = figures.join(_gone_by(found, by, lost_kinds), list(by), "left")
    figures = figures.join(order, [name for name in order.columns if name in by], "left")
    if called is not None:
        figures = figures.join(called, "uid", "left")
    kept = [name for name in figures.columns if name not in (*by, "gone")]
    counts = [name for name in kept if name not in ("mean", "max", *PERCENTILES)]
    rated = figures.fillna(0, counts).selectExpr(
        *by,
        *kept,
        "coalesce(duplicates / nullif(acknowledged, 0), 0) AS duplicate_rate",
        "coalesce(gone / nullif(acknowledged, 0), 0) AS loss_rate",
    )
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
    return found.where(is_kind(*lost_kinds, Kind.CORRUPTED))


def _gone_by(found: DataFrame, by: Sequence[str], lost_kinds: Sequence[Kind]) -> DataFrame:
    """`gone`: how many messages are lost; a message lost in two ways counts once."""
    return aggregate(select_lost(found, lost_kinds), by, "count(DISTINCT address) AS gone")
