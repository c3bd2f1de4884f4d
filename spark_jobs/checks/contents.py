"""What a journal contains at all. Planning a check costs the same with and without rows, and more than running it on a
small journal; so an audit leaves out the checks of what is not there."""

from __future__ import annotations

from dataclasses import dataclass

from pyspark.sql import DataFrame

from cqs.events import EventName
from spark_jobs.checks.pops import HAS_POPS
from spark_jobs.journal.tables import event_in

_IS_RARE = event_in(
    EventName.PURGED, EventName.QUEUE_DELETED, EventName.QUEUE_DOUBTFUL, EventName.DOUBTFUL, EventName.DEDUPLICATED
)


@dataclass(frozen=True, slots=True)
class Contents:
    """`rare`: the purges, queue deletions, unknown outcomes and deduplicated sends; if there are none, Spark knows it
    and leaves the joins with them out of its plans."""

    rare: DataFrame
    has_pops: bool
    has_fifo: bool
    has_pools: bool
    has_eventful: bool


def find_contents(events: DataFrame, sums: DataFrame) -> Contents:
    """`sums`: the result of `summarize_messages`. Runs Spark jobs."""
    [(rare, pops)] = events.selectExpr(f"count_if({_IS_RARE})", f"count_if({HAS_POPS})").collect()
    [(fifo, pooled, eventful)] = sums.selectExpr(
        "count_if(is_fifo)", "count_if(is_pool)", "count_if(is_eventful)"
    ).collect()
    return Contents(events.where(_IS_RARE) if rare else events.limit(0), pops > 0, fifo > 0, pooled > 0, eventful > 0)
