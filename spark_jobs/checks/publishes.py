"""Publishes: each copy that a publish was acknowledged for is in its queue. From there on it is a message like any
other (`spark_jobs.checks.loss`).

    outcome                       in the queue that the event names
    delivered, dead-lettered, ┬─► sent
    kept or queued            ├─► deduplicated: a FIFO queue had its deduplication id, or a pool its key
                              ├─► moved there: the pool's message of that key has the id of its first queue
                              └─► none of these: a violation
    dropped                       nothing: counted and named, as it was refused and there was no room to keep it
    a webhook's delivered         nothing: counted. The copy was queued before, and is followed in that queue
    or retried

A node records the send of a copy before the publish, so a gap may explain a missing one, but a missing node does not.
Which subscriptions matched is the server's word: the journal has neither filters nor bodies.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import DUPLICATE, UNMATCHED, EventName
from cqs.topic import Outcome
from spark_jobs.checks.findings import Kind, is_kind, to_findings
from spark_jobs.checks.loss import sent_at_ms
from spark_jobs.common.staging import union_all, write_parquet
from spark_jobs.journal.tables import is_event

TABLES = ("topics", "dropped_copies", "webhooks")
_OUTCOMES = (*(outcome.value for outcome in Outcome), UNMATCHED, DUPLICATE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Publishes:
    """Sums over all topics, and JSON-ready rows."""

    acknowledged: int
    """Publishes, with the `unmatched` and without the `duplicate` ones."""
    unmatched: int
    duplicate: int
    delivered: int
    dead_lettered: int
    kept: int = 0
    dropped: int
    queued: int = 0
    """These five count copies."""
    retried: int = 0
    """Failed calls to webhooks that were to be repeated."""
    topics: list[dict[str, Any]]
    """The same by `topic`, largest first."""
    drops: list[dict[str, Any]]
    """`topic`, `endpoint`, `reason`, the number of `copies`, and the first `publish_id`; largest first."""
    not_sent: list[dict[str, Any]]
    """The first findings of that kind."""
    webhooks: list[dict[str, Any]] = field(default_factory=list)
    """`topic`, `endpoint`, the outcomes and the last failure's `reason`; most failures first."""


def find_not_sent(publishes: DataFrame, events: DataFrame, began_ms: int) -> DataFrame:
    """Findings: one per copy. A pool may have answered with a message that was moved there before `began_ms`: OLDER."""
    copies = publishes.where(F.col("uid") != 0)
    sent = events.where(is_event(EventName.SENT, EventName.DEDUPLICATED)).select("uid", "address")
    moved = events.where(is_event(EventName.MOVED)).selectExpr("to_uid AS uid", "message_id AS address")
    missing = copies.join(union_all(sent, moved), ["uid", "address"], "left_anti")
    is_older = F.col("is_pool") & (sent_at_ms(F.col("address")) < began_ms)
    at_ms, detail = F.col("at_ms"), F.format_string("publish %s to %s", "publish_id", "topic")
    return union_all(
        to_findings(missing.where(~is_older), Kind.NOT_SENT, at_ms=at_ms, detail=detail),
        to_findings(missing.where(is_older), Kind.OLDER, at_ms=at_ms, detail=detail),
    )


def count_publishes(publishes: DataFrame, found: DataFrame, output: str, rows_max: int) -> Publishes:
    """Also writes TABLES below `output`."""
    outcome = F.col("outcome")
    figures = publishes.groupBy("topic").agg(
        F.count_distinct(F.when(outcome != DUPLICATE, F.col("publish_id"))).alias("acknowledged"),
        *[F.count_if(outcome == name).alias(name) for name in _OUTCOMES],
    )
    topics = write_parquet(figures, f"{output}/topics")
    sums = topics.agg(*[F.coalesce(F.sum(name), F.lit(0)).alias(name) for name in ("acknowledged", *_OUTCOMES)])
    by = ["topic", "endpoint", "reason"]
    dropped = publishes.where(outcome == Outcome.DROPPED.value).select(*by, "publish_id", "at_ms")
    drops = (
        write_parquet(dropped, f"{output}/dropped_copies")
        .groupBy(*by)
        .agg(F.count("*").alias("copies"), F.min("publish_id").alias("publish_id"))
    )
    webhooks = write_parquet(_count_webhooks(publishes), f"{output}/webhooks")
    tables = {
        "webhooks": webhooks.orderBy(F.expr("retried + dead_lettered + kept + dropped").desc(), "topic", "endpoint"),
        "topics": topics.orderBy(F.desc("acknowledged"), "topic"),
        "drops": drops.orderBy(F.desc("copies"), *by),
        "not_sent": found.where(is_kind(Kind.NOT_SENT)).orderBy("at_ms", "address"),
    }
    fields: dict[str, Any] = sums.collect()[0].asDict()
    for name, rows in tables.items():
        fields[name] = [row.asDict() for row in rows.limit(rows_max).collect()]
    return Publishes(**fields)


def _count_webhooks(publishes: DataFrame) -> DataFrame:
    counts = [F.count_if(F.col("outcome") == one.value).alias(one.value) for one in Outcome]
    reason = F.expr("coalesce(max_by(reason, if(reason = '', NULL, at_ms)), '')").alias("reason")
    return publishes.where(F.col("endpoint").startswith("http")).groupBy("topic", "endpoint").agg(*counts, reason)
