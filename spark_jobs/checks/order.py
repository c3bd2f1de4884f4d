"""How far receives deviate from the order of sends (BDQS, section V.A), excluding duplicates.

    out-of-order rate      (M - L) / M, L = length of the longest increasing subsequence       2,1,3,4,5 → 20 %
    average displacement   mean of |received place - correct place|                            2,1,3,4,5 → 0.4

Exact for any M, in bounded memory. A received order splits into parts wherever everything before is smaller than
everything after, and the longest subsequences of the parts add up:

    received place   0 1 2 3 4 5 6         correct places before a cut are all smaller: the running maximum
    correct place    1 0│2│5 3 4│6         equals the place
    L =              1  +1+  2  +1  = 5

Parts of one message, which are nearly all when order is good, are in order. Each other part is streamed through
patience sorting by one task: 4 bytes per pile, so 40 MB for ten million messages in the worst case (the message sent
first is received last), and a few kB for a random order.

Places are exact, too, and no task sees the whole order:

    range-partitioned sort        partition 0: a b c │ partition 1: d e │ partition 2: f
    place in the partition                     0 1 2                0 1                0
    + rows in partitions before                0 1 2                3 4                5
    - first place of the group                 each group counts from 0

The sorted rows are staged as Parquet together with their places, because repeating a range sort may partition
differently. In a session for small data one task has all rows anyway: places are row numbers, and an order is one part.

The sent place is the order of addresses (in a FIFO queue, of sequence numbers); the received place is the order of
receive numbers, which come from a counter of the cache and not from a clock. Each shard has an order of its own.
Messages of pools have no places: their order is that of turns and priorities (`spark_jobs.checks.fairness`).
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from spark_jobs.common.staging import aggregate, is_small, materialize, partition_by, sort_globally

_ROW_BITS = 33
"""monotonically_increasing_id: the partition in the high bits, the row within it in the low bits."""
BUCKET_ROWS = 100_000


def rank_rows(rows: DataFrame, by: Sequence[str], keys: Sequence[str], name: str, stage: str) -> DataFrame:
    """The rows with column `name`: their place, counted from 0, in the order of `keys` within their group `by`; and
    `{name}_base`: a number unique to the group. `stage` is a directory for intermediate files."""
    if is_small(rows):
        group = ", ".join(by)
        return rows.coalesce(1).selectExpr(
            "*",
            f"rank() OVER (ORDER BY {group}) - 1L AS {name}_base",
            f"row_number() OVER (PARTITION BY {group} ORDER BY {', '.join(keys)}) - 1L AS {name}",
        )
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
    totals = aggregate(places, [*by, _GROUP], "count(*) AS messages", "avg(abs(received - sent)) AS displacement")
    parts = places.selectExpr("*", "0L AS part") if is_small(places) else _split(places, stage)
    named = parts.selectExpr(f"{_GROUP} AS group", "part", "received", "sent")
    ordered = partition_by(named, "group", "part").sortWithinPartitions("group", "part", "received")
    lengths = ordered.mapInArrow(_count_misplaced, "group long, misplaced long").withColumnRenamed("group", _GROUP)
    summed = totals.join(aggregate(lengths, [_GROUP], "sum(misplaced) AS misplaced"), _GROUP, "left")
    return summed.selectExpr(
        *by,
        "messages",
        "messages - coalesce(misplaced, 0) AS longest",
        "coalesce(misplaced, 0) / messages AS out_of_order",
        "displacement",
    )


def measure_order_by(order: DataFrame, messages: DataFrame, by: Sequence[str], stage: str) -> DataFrame:
    """For each group of `messages`, which may span several queues: `messages`, and `out_of_order` and
    `displacement`, the means over its queues weighted by messages. Places are computed within each shard and group.
    `order` is that of whole shards, by SHARD, or of queues, by `uid`; it is reused if each has only one group.
    `messages` have these columns and those named in ORDER_SENT and ORDER_RECEIVED. Counts (runs Spark jobs)."""
    unit = [name for name in SHARD if name in order.columns]
    parts = messages.select(*dict.fromkeys([*unit, *by])).distinct()
    if parts.count() == order.count():
        ranked = order.join(parts, unit)
    else:
        names = list(dict.fromkeys([*unit, *by]))
        ranked = measure_order(rank_messages(messages, names, ORDER_SENT, ORDER_RECEIVED, stage), names, stage)
    return average_order(ranked, by)


def average_order(order: DataFrame, by: Sequence[str], *more: Column) -> DataFrame:
    """For each group of rows of `measure_order`: `messages`, `more` aggregates, and the weighted means."""
    means = [F.expr(f"sum({name} * messages) / sum(messages) AS {name}") for name in ("out_of_order", "displacement")]
    return order.groupBy(*by).agg(F.expr("sum(messages) AS messages"), *more, *means)


def _split(places: DataFrame, stage: str) -> DataFrame:
    """The places in parts of several messages, with `part`: the received place at which theirs begins."""
    before = running_max(
        places.select(_GROUP, "sent", "received"), [_GROUP], "received", F.col("sent"), is_own_included=False
    )
    marked = before.selectExpr(_GROUP, "sent", "received", "running = received - 1 AS is_start")
    tangled = materialize(marked.where("NOT (is_start AND sent = received)"), f"{stage}/parts")
    start = F.expr("if(is_start, received, NULL)")
    return running_max(tangled, [_GROUP], "received", start, is_own_included=True).withColumnRenamed("running", "part")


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


def _count_misplaced(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """One row per group in this task: how many messages are outside the longest subsequences of their parts."""
    import pyarrow as pa

    misplaced: Counter[int] = Counter()
    piles, present = PatienceSort(), None
    for batch in batches:
        columns = batch.to_pydict()
        keys = list(zip(columns["group"], columns["part"], strict=True))
        for first, end in _runs(keys):
            if keys[first] != present:
                piles, present = PatienceSort(), keys[first]
            before = len(piles)
            piles.add(columns["sent"][first:end])
            misplaced[keys[first][0]] += end - first - (len(piles) - before)
    if misplaced:
        yield pa.RecordBatch.from_pydict({"group": list(misplaced), "misplaced": list(misplaced.values())})


def _runs(keys: Sequence[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Start and end of each run of equal neighbours."""
    first = 0
    for end in range(1, len(keys) + 1):
        if end == len(keys) or keys[end] != keys[first]:
            yield first, end
            first = end
