"""How long the tenants of a pool waited, and how fairly they were served.

Waiting times do not show fairness: a tenant that sends 100,000 messages waits behind its own. So each tenant is
compared with round robin, by counting first deliveries. A tenant's turn begins when it has a vested message and its
previous turn is over, and ends with its next delivery:

    deliveries   A  A  A  A  A  B  A
    B's turn       └────────────┘        due = 2 tenants waited when it began; taken = 5 deliveries

    share = min(1, Σ due / Σ taken)      over a tenant's turns; round robin gives 1 whatever the loads
    fairness = (Σ share)² / (n Σ share²) Jain's index over n tenants: 1 if all are equal, 1/n if one is served alone

Other deliveries in the first and the last millisecond of a turn are not counted. The journal knows no weights, limits
or pauses, so a tenant that they hold back has a smaller share. A tenant without any delivery has none.
"""

from __future__ import annotations

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from spark_jobs.checks.latency import IS_RECEIVED, WAITED_MS, latency_columns
from spark_jobs.common.staging import aggregate, materialize, union_all
from spark_jobs.journal.tables import QUEUE

BUCKET_MS = 60_000
_TENANT = ["uid", "tenant"]


def measure_tenants(lifecycles: DataFrame, stage: str) -> DataFrame:
    """For each queue and `tenant`: `acknowledged`, `received`, the latencies, and `share`. `stage` is a directory for
    intermediate files."""
    counts = "count_if(is_known) AS acknowledged", f"count_if({IS_RECEIVED}) AS received"
    waits = aggregate(lifecycles, [*QUEUE, "tenant"], *counts, *latency_columns())
    turns = materialize(_find_turns(lifecycles), f"{stage}/turns")
    timeline = materialize(_build_timeline(turns), f"{stage}/timeline")
    at_start = timeline.selectExpr("uid", "ms AS began_ms", "began - ended AS waiting", "ended AS earlier")
    at_end = timeline.selectExpr("uid", "ms AS ended_ms", "ended - ended_now AS before")
    due, taken = F.expr("greatest(waiting, 1)"), F.expr("greatest(before - earlier, 0) + 1")
    shares = (
        turns.join(at_start, ["uid", "began_ms"])
        .join(at_end, ["uid", "ended_ms"])
        .groupBy(*_TENANT)
        .agg(F.least(F.sum(due) / F.sum(taken), F.lit(1.0)).alias("share"))
    )
    return waits.join(shares, _TENANT, "left").select(*waits.columns, "share")


def measure_fairness(tenants: DataFrame) -> DataFrame:
    """For each queue of `measure_tenants`: `tenants`, `received`, and `fairness`, which is null without a delivery."""
    share = F.col("share")
    index = F.try_divide(F.sum(share) ** 2, F.count(share) * F.sum(share**2))
    return tenants.groupBy(*QUEUE).agg(
        F.count("*").alias("tenants"), F.sum("received").alias("received"), index.alias("fairness")
    )


def _find_turns(lifecycles: DataFrame) -> DataFrame:
    """One row per first delivery: `began_ms`, `ended_ms`. The turns of one tenant do not overlap."""
    ended_ms = F.col("first_received_ms")
    backwards = Window.partitionBy(*_TENANT).orderBy(ended_ms.desc(), F.desc("address"))
    vested_ms = F.min(ended_ms - F.expr(WAITED_MS)).over(backwards)
    began_ms = F.greatest(vested_ms, F.lead(ended_ms).over(backwards))
    return lifecycles.where(IS_RECEIVED).select(*_TENANT, began_ms.alias("began_ms"), ended_ms.alias("ended_ms"))


def _build_timeline(turns: DataFrame) -> DataFrame:
    """For each queue and `ms` in which a turn began or ended: how many had `began` and `ended` by its end, and
    `ended_now`. Sums of earlier buckets are carried over, so that no window has more than BUCKET_MS rows."""
    edges = union_all(
        turns.selectExpr("uid", "began_ms AS ms", "1 AS began", "0 AS ended"),
        turns.selectExpr("uid", "ended_ms AS ms", "0 AS began", "1 AS ended"),
    )
    names = ("began", "ended")
    sums = [F.sum(name).alias(name) for name in names]
    moments = edges.groupBy("uid", "ms").agg(*sums).withColumn("bucket", F.floor(F.col("ms") / BUCKET_MS))
    earlier = Window.partitionBy("uid").orderBy("bucket")
    carried = (
        moments.groupBy("uid", "bucket")
        .agg(*sums)
        .select("uid", "bucket", *[(F.sum(name).over(earlier) - F.col(name)).alias(f"_{name}") for name in names])
    )
    within = Window.partitionBy("uid", "bucket").orderBy("ms")
    totals = [(F.sum(name).over(within) + F.col(f"_{name}")).alias(name) for name in names]
    return moments.join(carried, ["uid", "bucket"]).select("uid", "ms", *totals, F.col("ended").alias("ended_now"))
