"""Measures for the streaming audit how far each shard's messages are received out of order, one part of the sequence at
a time (`spark_jobs.checks.order`).

A message's place is its position among the sends, or among the receives. The mark is the time until which all events
have arrived, and the delay is how late an event may arrive.

    received place   0 1 2 3 4 5 6 7 …
    sent place       1 0│2│5 3 4│6 8 …        a part is counted where the order splits: everything before is smaller,
                                 └ pending     and no message still to come, or waiting, was sent before it

Counted parts add up to the figures of the whole. A message that waits while later ones are received holds them back,
and so does an order that never splits; but not for longer than two delays. After that, what was received up to a delay
ago is counted, and a message received later although it was sent before a counted one is `overtaken`: it is out of
order, by an unknown displacement. So the state is what was received within two delays of the mark.
"""

from __future__ import annotations

from dataclasses import dataclass

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.figures import IS_WAITING
from spark_jobs.checks.order import IS_PLACED, ORDER_RECEIVED, ORDER_SENT, SHARD, count_order, rank_messages
from spark_jobs.common.staging import aggregate, materialize, partition_by, union_all
from spark_jobs.journal.tables import QUEUE

_SENT = f"struct({', '.join(ORDER_SENT)})"
_COLUMNS = [*QUEUE, "shard", *ORDER_SENT, "first_place", "first_received_ms"]
PENDING = (
    "account string, queue string, uid long, shard long, sequence long, address string, first_place long, "
    "first_received_ms long"
)
"""The schema of the received messages that are not counted yet."""
FLOORS = "uid long, shard long, floor struct<sequence: long, address: string>"
"""The schema of each shard's floor, which is its last counted message in the order of sends."""


@dataclass(frozen=True, slots=True)
class Marks:
    """Holds the time up to which everything has arrived, for the batch before and for this one, and the delay before
    counting is forced."""

    before_ms: int
    settled_ms: int
    delay_ms: int


@dataclass(frozen=True, slots=True)
class Part:
    """Holds one batch's measurement of order. `totals` are by queue and by `is_closed`, which means final. `pending`
    and `floors` go into the next state."""

    totals: DataFrame
    pending: DataFrame
    floors: DataFrame


def advance_order(pending: DataFrame, floors: DataFrame, messages: DataFrame, marks: Marks, stage: str) -> Part:
    """Measures the order of the receives that are not counted yet, and closes the part that is final. `messages`: all
    that were open; `stage` is a directory for intermediate files."""
    split = materialize(_split(_select_rows(pending, floors, messages, marks), marks), stage)
    ahead, by = split.where("NOT is_late"), [*QUEUE, "is_closed"]
    counted = count_order(rank_messages(ahead, [*SHARD, "is_closed"], ORDER_SENT, ORDER_RECEIVED), by)
    overtaken = aggregate(split.where("is_late"), by, "count(*) AS placed", "count(*) AS overtaken")
    left = ahead.where(f"NOT is_closed AND first_received_ms <= {marks.settled_ms}").select(_COLUMNS)
    reached = union_all(floors, ahead.where("is_closed").selectExpr(*SHARD, f"{_SENT} AS floor"))
    return Part(union_all(counted, overtaken), left, aggregate(reached, SHARD, "max(floor) AS floor"))


def _select_rows(pending: DataFrame, floors: DataFrame, messages: DataFrame, marks: Marks) -> DataFrame:
    """Selects what was received and is not counted, and of each shard the first waiting message, which has no time of a
    receive. `is_late`: a later one is counted already."""
    is_new = f"{IS_PLACED} AND first_received_ms > {marks.before_ms}"
    own = messages.where(f"{is_new} OR {IS_WAITING} AND NOT is_pool AND NOT is_passed").select(_COLUMNS)
    known = union_all(pending, own).join(F.broadcast(floors), SHARD, "left")
    rows = known.selectExpr(*_COLUMNS, f"coalesce({_SENT} <= floor, false) AS is_late")
    waits = aggregate(
        rows.where("first_received_ms IS NULL AND NOT is_late"), [*QUEUE, "shard"], f"min({_SENT}) AS first"
    )
    first = waits.selectExpr(*QUEUE, "shard", "first.*", "false AS is_late")
    both = union_all(rows.where("first_received_ms IS NOT NULL"), first)
    return partition_by(both, *SHARD).dropDuplicates([*SHARD, "address"])


def _split(rows: DataFrame, marks: Marks) -> DataFrame:
    """Returns the received rows, with `is_closed` for those that are counted now."""
    ranked = rank_messages(rows, [*SHARD, "is_late"], ORDER_SENT, ["first_received_ms IS NULL", *ORDER_RECEIVED])
    shard = f"PARTITION BY {', '.join(SHARD)}, is_late"
    is_settled = f"coalesce(first_received_ms <= {marks.settled_ms}, false)"
    so_far = ranked.selectExpr(
        "*",
        f"min({is_settled}) OVER ({shard} ORDER BY received) AS is_inside",
        f"max(sent) OVER ({shard} ORDER BY received) = received AS is_apart",
    )

    def last(condition: str) -> str:
        return f"max(if(is_inside AND {condition}, received, -1)) OVER ({shard})"

    old, too_old = (last(f"first_received_ms <= {marks.settled_ms - delays * marks.delay_ms}") for delays in (1, 2))
    cut = f"if({too_old} > {last('is_apart')}, {old}, {last('is_apart')})"
    closed = so_far.selectExpr(*_COLUMNS, "is_late", f"if(is_late, {is_settled}, received <= {cut}) AS is_closed")
    return closed.where("first_received_ms IS NOT NULL")
