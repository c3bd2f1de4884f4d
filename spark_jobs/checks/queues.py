"""Collects the events of a whole queue that decide what became of its messages: its purges, its deletion, and the
servers' records of its oldest stored message. Such a record shows that every older message has left the store.

A step is one event from the journal, and a queue's generation is the number of its purges.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Any

from pyspark.sql import DataFrame

from cqs.events import EventName, Found
from spark_jobs.checks.evidence import LOGGED_LATE_MS, Evidence
from spark_jobs.checks.window import is_within
from spark_jobs.common.staging import aggregate
from spark_jobs.journal.pruning import HELD_MS, RETENTION_MS
from spark_jobs.journal.tables import (
    BEGINS,
    CENSUS,
    IS_ARCHIVED,
    IS_RECEIVE,
    IS_SOURCE_GONE,
    OTHER_COPY,
    QUEUE,
    event_in,
)

CALL_COUNTS = ("receives", "empty", "given_back")
BEHIND = ("behind_ms", "behind_min_ms", "behind_max_ms")
_OF_A_QUEUE = event_in(EventName.PURGED, EventName.QUEUE_DELETED, EventName.QUEUE_DOUBTFUL, EventName.ALIVE)


@dataclass(slots=True)
class QueueFacts:
    """Holds the events of a whole queue that bear on its messages, such as its purges and its deletion."""

    account: str | None = None
    queue: str | None = None
    asked_ms: int = 0
    """The time of its last receive."""
    has_pops: bool = False
    is_archive: bool = False
    """Whether deleted messages have arrived in it."""
    purges: list[tuple[int, int]] = field(default_factory=list)
    doubts: list[tuple[int, int]] = field(default_factory=list)
    """The generation and time of each purge, and of each purge or deletion with an unknown outcome."""
    deleted_ms: int | None = None
    begun_ms: dict[int, int] = field(default_factory=dict)
    """When the purge or deletion of each of those times began, if that is recorded."""
    records: list[tuple[int, int]] = field(default_factory=list)
    """When a server read the time of the oldest stored message (`cqs.node.oldest`), and that time. Both ascend."""

    def find_missing_ms(self, sent_ms: int, evidence: Evidence) -> int | None:
        """Returns when a message from that time was known to have left the store, if it was. Without any record, that
        is after the longest possible life."""
        first = bisect_right(self.records, sent_ms, key=itemgetter(1))
        times = [at_ms for at_ms, _ in self.records[first : first + 1]]
        if not self.records and evidence.is_live:
            times = [sent_ms + RETENTION_MS + HELD_MS]
        return min((at_ms for at_ms in times if at_ms <= evidence.recorded_ms), default=None)


def merge_queue_steps(steps: DataFrame, evidence: Evidence) -> DataFrame:
    """Selects the steps of whole queues, and merges steps of one kind where no rule could tell them apart. It merges
    those until `evidence.forgotten_ms`, and those until `evidence.recorded_ms` that no gap, expiry, purge or
    deletion separates."""
    boundaries = ", ".join(f"{time_ms}L" for time_ms in evidence.list_boundaries())
    is_record = event_in(EventName.ALIVE)
    ends = f"count_if(NOT {is_record}) OVER (PARTITION BY uid ORDER BY at_ms + if({is_record}, {LOGGED_LATE_MS}, 0))"
    period = f"""CASE WHEN at_ms > {evidence.recorded_ms} THEN at_ms WHEN at_ms <= {evidence.forgotten_ms} THEN -1
        ELSE ends + size(filter(array({boundaries}), ms -> ms <= at_ms)) END"""
    latest = [f"max({name}) AS {name}" for name in ("at_ms", "begun_ms", "generation", "oldest_ms")]
    own = steps.where(f"{_OF_A_QUEUE} OR {event_in(EventName.EXPIRED)}").selectExpr("*", f"{ends} AS ends")
    own = own.where(_OF_A_QUEUE).selectExpr("*", f"{period} AS period")
    return aggregate(own, [*QUEUE, "event", "outcome", "period"], *latest).drop("period")


def summarize_queues(steps: DataFrame, evidence: Evidence) -> DataFrame:
    """Returns a row per queue. CALL_COUNTS and `is_silent` are of the steps that are `is_new` and in the window.
    `behind_ms` is how far a node's clock is behind its cache's at least, since a receive is logged after its take."""
    is_in, is_empty = f"is_new AND {is_within(evidence.window)}", event_in(EventName.RECEIVED_NOTHING)
    is_asked = f"({IS_RECEIVE} OR {is_empty})"
    is_behind = f"is_new AND {event_in(EventName.RECEIVED)} AND received_ms - at_ms > {evidence.skew_ms}"
    empty = f"coalesce(sum(if({is_empty} AND {is_in}, count, 0)), 0)"
    labels = {name: f"if({BEGINS}, xxhash64({name}), NULL)" for name in ("tenant", "run")}
    return aggregate(
        steps.where("queue IS NOT NULL"),
        QUEUE,
        f"count_if({IS_RECEIVE} AND number = call AND {is_in}) + {empty} AS receives",
        f"{empty} AS empty",
        f"count_if({event_in(EventName.GIVEN_BACK)} AND {is_in}) AS given_back",
        f"max({event_in(EventName.SENT)} AND {is_in}) AND NOT max({is_asked} AND {is_in}) AS is_silent",
        f"max(if({is_behind}, received_ms - at_ms, 0)) AS behind_ms",
        *[f"{end}(if({is_behind}, at_ms, NULL)) AS behind_{end}_ms" for end in ("min", "max")],
        f"max(CASE WHEN {is_empty} AND received_ms > 0 THEN received_ms WHEN {is_asked} THEN at_ms END) AS asked_ms",
        *("max(is_pop OR is_single_delivery) AS has_pops", "max(is_fifo) AS has_fifo", "max(is_pool) AS has_pool"),
        f"max({event_in(CENSUS)}) AS has_census",
        f"max({event_in(EventName.DOUBTFUL)}) AS has_doubts",
        f"max({IS_ARCHIVED}) AS has_archived",
        f"max({IS_SOURCE_GONE}) AS has_unrecorded_moves",
        f"max({event_in(OTHER_COPY)}) AS has_other_copies",
        "max(run != '' OR sender != '' OR index >= 0) AS has_senders",
        *[f"min({label}) != max({label}) AS has_{name}s" for name, label in labels.items()],
    )


def gather_facts(queues: Iterable[dict[str, Any]], steps: Sequence[dict[str, Any]]) -> dict[int, QueueFacts]:
    """Returns the facts by uid, from the rows of `summarize_queues` and `merge_queue_steps`."""
    read = itemgetter("account", "queue", "asked_ms", "has_pops", "has_archived")
    facts = {row["uid"]: QueueFacts(*read(row)) for row in queues}
    settled = {(step["uid"], step["begun_ms"]) for step in steps if step["outcome"]}
    for step in sorted(steps, key=itemgetter("at_ms")):
        queue, at_ms = facts.setdefault(step["uid"], QueueFacts()), step["at_ms"]
        if step["begun_ms"]:
            queue.begun_ms[at_ms] = step["begun_ms"]
        match step["event"]:
            case EventName.PURGED:
                queue.purges.append((step["generation"], at_ms))
            case EventName.QUEUE_DOUBTFUL if step["outcome"] == Found.ABSENT:
                queue.purges.append((step["generation"] + 1, at_ms))
            case EventName.QUEUE_DOUBTFUL if (step["uid"], step["begun_ms"]) not in settled:
                queue.doubts.append((step["generation"], at_ms))
            case EventName.QUEUE_DELETED:
                queue.deleted_ms = min(queue.deleted_ms or at_ms, at_ms)
            case EventName.ALIVE if not queue.records or step["oldest_ms"] > queue.records[-1][1]:
                queue.records.append((at_ms, step["oldest_ms"]))
    return facts
