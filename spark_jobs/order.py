"""Measures how far messages were received out of order, with the functions that earlier releases offered. They are
built on `spark_jobs.checks.order`. A message's place is its position among the sends, or among the receives."""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame

from spark_jobs.checks.order import ORDER_RECEIVED, ORDER_SENT, SHARD, PatienceSort, count_order, rank_messages
from spark_jobs.common.staging import aggregate

__all__ = ["ORDER_RECEIVED", "ORDER_SENT", "Piles", "order_by", "order_of", "places_of"]

Piles = PatienceSort


def places_of(
    messages: DataFrame, by: Sequence[str], sent: Sequence[str], received: Sequence[str], stage: str
) -> DataFrame:
    """Returns each message's group, `received` columns and places. No function here needs the directory `stage`."""
    return rank_messages(messages, by, sent, received).select(*by, "sent", *received, "received")


def order_of(places: DataFrame, by: Sequence[str], stage: str) -> DataFrame:
    """Measures the order of each group: `messages`, `longest` (the length of the longest subsequence that is in order),
    `out_of_order` (a rate), `displacement` (in places)."""
    counts = count_order(places.repartition(*by).sortWithinPartitions(*by, "received"), by)
    rates = "(placed - in_order) / placed AS out_of_order", "displaced / placed AS displacement"
    return counts.selectExpr(*by, "placed AS messages", "in_order AS longest", *rates)


def order_by(order: DataFrame, messages: DataFrame, by: Sequence[str], stage: str) -> DataFrame:
    """Measures the order of each group of `messages`, as the means over its queues, or over its shards if `order` has
    them."""
    names = list(dict.fromkeys([*(name for name in SHARD if name in order.columns), *by]))
    ranked = order_of(places_of(messages, names, ORDER_SENT, ORDER_RECEIVED, stage), names, stage)
    means = [f"sum({name} * messages) / sum(messages) AS {name}" for name in ("out_of_order", "displacement")]
    return aggregate(ranked, by, "sum(messages) AS messages", *means)
