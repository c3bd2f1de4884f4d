"""Latencies as counts per value, which can be added up: percentiles of a stream in bounded state.

0 1 2 … 2,047 │ 2,048 2,050 … 4,094 │ 4,096 4,100 …        ms; exact up to 2 seconds, and to 0.1 % above
"""

from __future__ import annotations

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from spark_jobs.checks.latency import HOUR_MS, IS_RECEIVED, PERCENTILES, WAITED_MS
from spark_jobs.common.staging import union_all
from spark_jobs.journal.tables import QUEUE
from spark_jobs.stream.state import is_share

_EXACT_BITS = 11
HOURS_KEPT = 48
LATENCIES = "account string, queue string, uid long, from_ms long, latency_ms long, messages long"


def count_latencies(lifecycles: DataFrame) -> DataFrame:
    """As LATENCIES, plus `is_closed`, which the lifecycles have."""
    latency = F.expr(WAITED_MS)
    step = F.pow(F.lit(2), F.greatest(F.lit(0), F.length(F.bin(latency)) - _EXACT_BITS)).cast("long")
    from_ms = (F.floor(F.col("first_received_ms") / HOUR_MS) * HOUR_MS).alias("from_ms")
    cut = (F.floor(latency / step) * step).alias("latency_ms")
    return lifecycles.where(IS_RECEIVED).groupBy(*QUEUE, "is_closed", from_ms, cut).agg(F.count("*").alias("messages"))


def add_latencies(before: DataFrame, new: DataFrame, latest_ms: int) -> DataFrame:
    """The sum of both, as LATENCIES. Hours older than HOURS_KEPT, and those of shares, are merged: start 0."""
    is_old = F.col("from_ms") < latest_ms - HOURS_KEPT * HOUR_MS
    rows = union_all(before, new).withColumn("from_ms", F.when(is_old | is_share(), 0).otherwise(F.col("from_ms")))
    return rows.groupBy(*QUEUE, "from_ms", "latency_ms").agg(F.sum("messages").alias("messages"))


def percentiles(latencies: DataFrame, by: list[str]) -> DataFrame:
    """For each group: `messages`, and one column per percentile: the smallest latency that this share did not
    exceed."""
    summed = latencies.groupBy(*by, "latency_ms").agg(F.sum("messages").alias("messages"))
    group = Window.partitionBy(*by)
    below = F.sum("messages").over(group.orderBy("latency_ms"))
    ranked = summed.withColumn("below", below).withColumn("all", F.sum("messages").over(group))
    cuts = [
        F.min(F.when(F.col("below") >= F.ceil(F.col("all") * part), F.col("latency_ms"))).alias(name)
        for name, part in PERCENTILES.items()
    ]
    return ranked.groupBy(*by).agg(F.sum("messages").alias("messages"), *cuts)
