"""The order of receives (`spark_jobs.checks.order`), one part at a time, within each shard.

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

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.order import ORDER_RECEIVED, ORDER_SENT, SHARD, measure_order, rank_messages, running_max
from spark_jobs.common.staging import materialize, union_all
from spark_jobs.journal.tables import QUEUE

_COLUMNS = [*QUEUE, "shard", *ORDER_SENT, "first_place", "first_received_ms"]
PENDING = (
    "account string, queue string, uid long, shard long, sequence long, address string, first_place long, "
    "first_received_ms long"
)
FLOORS = "uid long, shard long, floor struct<sequence: long, address: string>"
"""By shard: the last counted message in the order of sends."""


@dataclass(frozen=True, slots=True)
class Marks:
    """The time up to which everything has arrived, for the batch before and for this one, and the delay before counting
    is forced."""

    before_ms: int
    settled_ms: int
    delay_ms: int


@dataclass(frozen=True, slots=True)
class Part:
    """`totals`: by queue and `is_closed` (final). `pending` and `floors`: the state."""

    totals: DataFrame
    pending: DataFrame
    floors: DataFrame


def advance_order(pending: DataFrame, floors: DataFrame, lifecycles: DataFrame, marks: Marks, stage: str) -> Part:
    """The part that ends in this batch. `lifecycles`: those of all open messages; `stage` is a directory for
    intermediate files."""
    rows = materialize(_rows(pending, floors, lifecycles, marks), f"{stage}/rows")
    is_late = F.coalesce(_sent() <= F.col("floor"), F.lit(False))
    ahead = rows.where(~is_late)
    places = rank_messages(ahead, SHARD, ORDER_SENT, ["is_waiting", *ORDER_RECEIVED], f"{stage}/all")
    cut = materialize(_cuts(places, marks), f"{stage}/cuts")
    placed = ahead.join(places.select(*SHARD, "address", "received"), [*SHARD, "address"]).join(cut, SHARD, "left")
    is_closed = F.coalesce(F.col("received") <= F.col("cut"), F.lit(False))
    split = materialize(placed.where("NOT is_waiting").withColumn("is_closed", is_closed), f"{stage}/split")
    split_places = rank_messages(split, [*SHARD, "is_closed"], ORDER_SENT, ORDER_RECEIVED, f"{stage}/parts")
    counted = measure_order(split_places, [*SHARD, "is_closed"], f"{stage}/parts").select(
        "uid",
        "is_closed",
        F.col("messages").alias("placed"),
        F.col("longest").alias("in_order"),
        F.round(F.col("displacement") * F.col("messages")).cast("long").alias("displaced"),
    )
    queues = rows.select(*QUEUE).distinct()
    overtaken = (
        rows.where(is_late & ~F.col("is_waiting"))
        .groupBy(*SHARD, (F.col("first_received_ms") <= marks.settled_ms).alias("is_closed"))
        .agg(F.count("*").alias("placed"), F.count("*").alias("overtaken"))
    )
    totals = union_all(counted, overtaken).join(queues, "uid")
    left = split.where(~F.col("is_closed") & (F.col("first_received_ms") <= marks.settled_ms)).select(*_COLUMNS)
    reached = split.where("is_closed").select(*SHARD, _sent().alias("floor"))
    return Part(totals, left, union_all(floors, reached).groupBy(*SHARD).agg(F.max("floor").alias("floor")))


def _rows(pending: DataFrame, floors: DataFrame, lifecycles: DataFrame, marks: Marks) -> DataFrame:
    """What was received and is not counted, and of each shard the first waiting message; with the `floor`."""
    came = lifecycles.where(F.expr("is_known AND deliveries > 0") & (F.col("first_received_ms") > marks.before_ms))
    received = union_all(pending, came.select(*_COLUMNS)).withColumn("is_waiting", F.lit(False))
    waits = lifecycles.where("is_known AND deliveries = 0 AND fate = ''").join(F.broadcast(floors), SHARD, "left")
    first = (
        waits.where(F.col("floor").isNull() | (_sent() > F.col("floor")))
        .groupBy(*QUEUE, "shard")
        .agg(F.min(_sent()).alias("first"))
        .select(
            *QUEUE,
            "shard",
            "first.sequence",
            "first.address",
            F.lit(0).cast("long").alias("first_place"),
            F.lit(None).cast("long").alias("first_received_ms"),
            F.lit(True).alias("is_waiting"),
        )
    )
    rows = union_all(received.dropDuplicates([*SHARD, "address"]), first)
    return rows.join(F.broadcast(floors), SHARD, "left")


def _cuts(places: DataFrame, marks: Marks) -> DataFrame:
    """By shard: `cut`, the last received place that is counted now; -1 for none."""
    is_settled = ~F.col("is_waiting") & (F.col("first_received_ms") <= marks.settled_ms)
    edges = places.groupBy(*SHARD).agg(
        F.coalesce(F.min(F.when(~is_settled, F.col("received"))), F.count("*")).alias("edge")
    )
    ends = running_max(places, SHARD, "received", F.col("sent"), is_own_included=True).join(edges, SHARD)
    inside = ends.where(F.col("received") < F.col("edge"))
    is_apart = F.col("running") == F.col("received")
    exact = inside.groupBy(*SHARD).agg(F.coalesce(F.max(F.when(is_apart, F.col("received"))), F.lit(-1)).alias("exact"))
    is_old = F.col("first_received_ms") <= marks.settled_ms - marks.delay_ms
    is_too_old = F.col("first_received_ms") <= marks.settled_ms - 2 * marks.delay_ms
    left = inside.join(exact, SHARD).groupBy(*SHARD, "exact")
    forced = left.agg(
        F.max(F.when(is_old, F.col("received"))).alias("old"),
        F.max((F.col("received") > F.col("exact")) & is_too_old).alias("is_stuck"),
    )
    return forced.select(
        *SHARD, F.when(F.col("is_stuck"), F.greatest("exact", "old")).otherwise(F.col("exact")).alias("cut")
    )


def _sent() -> Column:
    return F.struct(*ORDER_SENT)
