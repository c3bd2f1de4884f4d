"""How far receives deviate from the order of sends (BDQS, section V.A), excluding duplicates.

    out-of-order rate      (M - L) / M, L = length of the longest increasing subsequence       2,1,3,4,5 → 20 %
    average displacement   mean of |received place - correct place|                            2,1,3,4,5 → 0.4

Exact for any M, in bounded memory. A received order splits into parts wherever everything before is smaller than
everything after, and the longest subsequences of the parts add up:

    received place   0 1 2 3 4 5 6         correct places before a cut are all smaller: the running maximum
    correct place    1 0│2│5 3 4│6         equals the place
    L =              1  +1+  2  +1  = 5

Parts of one message, which are nearly all when order is good, are only counted. Each other part is streamed through
patience sorting by one task: 4 bytes per pile, so 40 MB for ten million messages in the worst case (the message sent
first is received last), and a few kB for a random order.

Places are exact, too, and no task sees the whole order:

    range-partitioned sort        partition 0: a b c │ partition 1: d e │ partition 2: f
    place in the partition                     0 1 2                0 1                0
    + rows in partitions before                0 1 2                3 4                5
    - first place of the group                 each group counts from 0

The sorted rows are staged as Parquet together with their places, because repeating a range sort may partition
differently.

The sent place is the order of addresses (in a FIFO queue, of sequence numbers); the received place is the order of
receive numbers, which come from a counter of the cache and not from a clock. Each shard has an order of its own.
Messages of pools have no places: their order is that of turns and priorities (`spark_jobs.checks.fairness`).
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from spark_jobs.common.staging import materialize, partition_by, sort_globally

_ROW_BITS = 33
"""monotonically_increasing_id: the partition in the high bits, the row within it in the low bits."""
BUCKET_ROWS = 100_000


def rank_rows(rows: DataFrame, by: Sequence[str], keys: Sequence[str], name: str, stage: str) -> DataFrame:
    """The rows with column `name`: their place, counted from 0, in the order of `keys` within their group `by`; and
    `{name}_base`: a number unique to the group. `stage` is a directory for intermediate files."""
    order = [*by, *keys]
    numbered = materialize(sort_globally(rows, *order).withColumn("_at", F.monotonically_increasing_id()), stage)
    cut = numbered.withColumn("_part", F.shiftright("_at", _ROW_BITS))
    sizes = cut.groupBy("_part").agg(F.count("*").alias("_rows"))
    above = Window.orderBy("_part").rowsBetween(Window.unboundedPreceding, -1)
    offsets = sizes.select("_part", F.coalesce(F.sum("_rows").over(above), F.lit(0)).alias("_offset"))
    row_mask = (1 << _ROW_BITS) - 1
    place = F.col("_offset") + F.col("_at").bitwiseAND(F.lit(row_mask))
    counted = cut.join(F.broadcast(offsets), "_part").withColumn("_place", place).drop("_part", "_offset", "_at")
    base = f"{name}_base"
    bases = counted.groupBy(*by).agg(F.min("_place").alias(base))
    return counted.join(bases, list(by)).withColumn(name, F.col("_place") - F.col(base)).drop("_place")


def running_max(
    rows: DataFrame, by: Sequence[str], position: str, value: Column, *, is_own_included: bool
) -> DataFrame:
    """The rows with column `running`: the largest `value` up to their `position` (from 0, dense) in their group, -1 for
    none. Computed in buckets of BUCKET_ROWS: the maximum of earlier buckets is carried over, so no window spans more
    rows."""
    bucketed = rows.withColumn("_bucket", F.floor(F.col(position) / BUCKET_ROWS)).withColumn("_value", value)
    largest = bucketed.groupBy(*by, "_bucket").agg(F.max("_value").alias("_largest"))
    earlier = Window.partitionBy(*by).orderBy("_bucket").rowsBetween(Window.unboundedPreceding, -1)
    carried = largest.withColumn("_carried", F.max("_largest").over(earlier)).drop("_largest")
    last = Window.currentRow if is_own_included else -1
    within = Window.partitionBy(*by, "_bucket").orderBy(position).rowsBetween(Window.unboundedPreceding, last)
    own = bucketed.withColumn("_own", F.max("_value").over(within))
    joined = own.join(carried, [*by, "_bucket"])
    running = F.greatest(F.coalesce("_own", F.lit(-1)), F.coalesce("_carried", F.lit(-1)))
    return joined.withColumn("running", running).drop("_bucket", "_value", "_own", "_carried")


if TYPE_CHECKING:
    import pyarrow as pa

ORDER_SENT = ["sequence", "address"]
"""Lifecycles in the order of sends: by sequence number in a FIFO queue, by address in others."""
ORDER_RECEIVED = ["first_place", "first_received_ms", "address"]
IS_PLACED = "is_known AND deliveries > 0 AND NOT is_pool"
"""The lifecycles whose order is measured."""
SHARD = ["uid", "shard"]
"""The columns within which places are comparable."""
_GROUP = "received_base"


def rank_messages(
    messages: DataFrame, by: Sequence[str], sent: Sequence[str], received: Sequence[str], stage: str
) -> DataFrame:
    """Each message's group, `received` columns, and two places counted from 0: "sent", the correct one, and "received".
    `sent` and `received` are the columns that order sends and receives; each must define a total order."""
    wanted = messages.select(*dict.fromkeys([*by, *sent, *received]))
    in_sent = rank_rows(wanted, by, sent, "sent", f"{stage}/sent").select(*by, "sent", *received)
    places = rank_rows(in_sent, by, received, "received", f"{stage}/received")
    return materialize(places, f"{stage}/places")


def measure_order(places: DataFrame, by: Sequence[str], stage: str) -> DataFrame:
    """For each group: `messages`, `longest` (L), `out_of_order` (a rate), `displacement` (in places). `places` is the
    result of `rank_messages`; `stage` is a directory for intermediate files."""
    totals = places.groupBy(*by, _GROUP).agg(
        F.count("*").alias("messages"), F.avg(F.abs(F.col("received") - F.col("sent"))).alias("displacement")
    )
    longest = _longest(places.select(_GROUP, "sent", "received"), stage)
    return totals.join(longest, _GROUP).select(
        *by,
        "messages",
        "longest",
        ((F.col("messages") - F.col("longest")) / F.col("messages")).alias("out_of_order"),
        "displacement",
    )


def measure_order_by(order: DataFrame, messages: DataFrame, by: Sequence[str], stage: str) -> DataFrame:
    """For each group of `messages`, which may span several queues: `messages`, and `out_of_order` and
    `displacement`, the means over its queues weighted by messages. Places are computed within each shard and group.
    `order` is that of whole shards, by SHARD, or of queues, by `uid`; it is reused if each has only one group.
    `messages` have these columns and those named in ORDER_SENT and ORDER_RECEIVED. Counts (runs Spark jobs)."""
    unit = [name for name in SHARD if name in order.columns]
    parts = messages.groupBy(*unit, *by).agg(F.lit(1).alias("_")).drop("_")
    if parts.count() == order.count():
        ranked = order.join(parts, unit)
    else:
        names = list(dict.fromkeys([*unit, *by]))
        ranked = measure_order(rank_messages(messages, names, ORDER_SENT, ORDER_RECEIVED, stage), names, stage)
    return average_order(ranked, by)


def average_order(order: DataFrame, by: Sequence[str], *more: Column) -> DataFrame:
    """For each group of rows of `measure_order`: `messages`, `more` aggregates, and the weighted means."""
    count = F.sum("messages")
    means = [(F.sum(F.col(name) * F.col("messages")) / count).alias(name) for name in ("out_of_order", "displacement")]
    return order.groupBy(*by).agg(count.alias("messages"), *more, *means)


def _longest(places: DataFrame, stage: str) -> DataFrame:
    """`longest` by group."""
    before = running_max(places, [_GROUP], "received", F.col("sent"), is_own_included=False)
    is_start = F.col("running") == F.col("received") - 1
    is_alone = is_start & (F.col("sent") == F.col("received"))
    marked = before.select(_GROUP, "sent", "received", is_start.alias("is_start"), is_alone.alias("is_alone"))
    marked = materialize(marked, f"{stage}/parts")
    alone = marked.groupBy(_GROUP).agg(F.count_if("is_alone").alias("alone"))
    start = F.when(F.col("is_start"), F.col("received"))
    parts = running_max(marked.where("NOT is_alone"), [_GROUP], "received", start, is_own_included=True)
    named = parts.select(F.col(_GROUP).alias("group"), F.col("running").alias("part"), "received", "sent")
    ordered = partition_by(named, "group", "part").sortWithinPartitions("group", "part", "received")
    lengths = ordered.mapInArrow(_lengths, "group long, length long")
    tangled = lengths.groupBy(F.col("group").alias(_GROUP)).agg(F.sum("length").alias("tangled"))
    longest = F.col("alone") + F.coalesce("tangled", F.lit(0))
    return alone.join(tangled, _GROUP, "left").select(_GROUP, longest.alias("longest"))


class PatienceSort:
    """Patience sorting of distinct numbers below 2³¹, fed one after the other."""

    def __init__(self) -> None:
        self._tops = array("i")

    def add(self, values: Iterable[int]) -> None:
        tops = self._tops
        for value in values:
            if not tops or value > tops[-1]:
                tops.append(value)
            else:
                tops[bisect_left(tops, value)] = value

    def __len__(self) -> int:
        """Length of the longest increasing subsequence of the numbers added so far."""
        return len(self._tops)


def _lengths(batches: Iterable[pa.RecordBatch]) -> Iterable[pa.RecordBatch]:
    """One row per part that ends in this task: its group and the length of its longest subsequence."""
    import pyarrow as pa

    def told(group: int, length: int) -> pa.RecordBatch:
        return pa.RecordBatch.from_pydict({"group": [group], "length": [length]})

    piles, present = PatienceSort(), None
    for batch in batches:
        columns = batch.to_pydict()
        keys = list(zip(columns["group"], columns["part"], strict=True))
        for first, end in _runs(keys):
            if keys[first] != present:
                if present is not None:
                    yield told(present[0], len(piles))
                piles, present = PatienceSort(), keys[first]
            piles.add(columns["sent"][first:end])
    if present is not None:
        yield told(present[0], len(piles))


def _runs(keys: Sequence[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Start and end of each run of equal neighbours."""
    first = 0
    for end in range(1, len(keys) + 1):
        if end == len(keys) or keys[end] != keys[first]:
            yield first, end
            first = end
