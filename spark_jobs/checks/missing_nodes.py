"""Signs that a journal is missing: that of a node whose directory was not given, or of a time before the journal began.
Whatever such a journal could explain is not a violation (`spark_jobs.checks.verdict`).

    unsent       a message has events, but no send, and neither an intent nor a gap stands for that
    unreceived   a message was deleted without a receive, although its receipt handle came from one. Not in a pool,
                 where a cancel or the purge of a zone needs none
    untaken      receive numbers of a shard are missing: the cache assigns them consecutively, whichever node asks
    silent       a queue has sends but no receive, not even an empty one

A counter that started over (because its cache restarted, or the queue was idle) continues at least RESTART ahead; that
is not a sign. A node leaves no sign if it did not send, received only after all others, and its receipt handles were
not used on another node.
"""

from __future__ import annotations

from pyspark.sql import DataFrame

from cqs.events import EventName
from spark_jobs.checks.findings import Kind, kind_in
from spark_jobs.checks.window import Window, is_within
from spark_jobs.common.staging import aggregate, collect_all
from spark_jobs.journal.tables import event_in

RESTART = 1 << 20
"""The least jump of a receive counter that starts over. It then begins above every number that it assigned before: at
2,000,000 for each second since 2020."""
IS_UNSENT = "is_heard AND NOT is_followed"
IS_UNRECEIVED = "is_known AND deliveries = 0 AND fate = 'deleted' AND NOT is_pool AND NOT is_unanswered"
"""The SQL conditions that a message shows the sign "unsent" or "unreceived"."""


def count_signs(messages: DataFrame, queues: DataFrame, events: DataFrame, window: Window | None) -> dict[str, int]:
    """Counts how often each sign of a missing journal occurs. `messages` are those of the window."""
    is_claimed = f"exists(findings, f -> f.{kind_in(Kind.ORPHAN, Kind.NEVER_STORED)})"
    unsent = f"count_if({IS_UNSENT} AND NOT is_unanswered OR {is_claimed}) AS unsent"
    rows = collect_all(
        messages=messages.selectExpr(unsent, f"count_if({IS_UNRECEIVED}) AS unreceived"),
        numbers=_count_untaken(events.where(is_within(window, "received_ms"))),
        queues=queues.selectExpr("count_if(is_silent) AS silent"),
    )
    return {name: count for (row,) in rows.values() for name, count in row.items()}


def _count_untaken(events: DataFrame) -> DataFrame:
    """Counts the receive numbers that the journal skips. Numbers from a node that received from the store come from its
    own counter and have no neighbours."""
    is_popped = f"{event_in(EventName.GIVEN_BACK)} AND (is_pop OR is_single_delivery)"
    taken = events.where(f"{event_in(EventName.RECEIVED)} OR {is_popped}")
    buckets = aggregate(
        taken.selectExpr("uid", "shard", "receive_number AS number", f"floor(receive_number / {RESTART}) AS bucket"),
        ["uid", "shard", "bucket"],
        *("min(number) AS first", "max(number) AS last", "count(DISTINCT number) AS taken"),
    )
    ahead = buckets.selectExpr("*", "first - lag(last) OVER (PARTITION BY uid, shard ORDER BY bucket) - 1 AS ahead")
    return ahead.selectExpr(f"coalesce(sum(last - first + 1 - taken + if(ahead < {RESTART}, ahead, 0)), 0) AS untaken")
