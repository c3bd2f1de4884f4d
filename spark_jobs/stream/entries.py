"""Selects what a batch of the streaming audit counts, as entries. An entry belongs to a queue, or to a tenant's or
run's share of it (`spark_jobs.stream.totals`). All kinds have one schema, so that one shuffle and one pass serve them
(`spark_jobs.stream.counting`). The state's table `counts` consists of entries too."""

from collections.abc import Sequence
from enum import StrEnum

import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks import accounts
from spark_jobs.checks.deliveries import REASONS
from spark_jobs.checks.figures import FATES, HOUR_MS, IS_LATE, IS_WAITING, LABELS, count_messages, count_redeliveries
from spark_jobs.checks.findings import kind_in
from spark_jobs.checks.order import IS_PLACED
from spark_jobs.common.staging import union_all
from spark_jobs.journal.tables import QUEUE, to_arrow
from spark_jobs.stream.order import Placed
from spark_jobs.stream.totals import COUNTED_KINDS, STILL_WAITING

ENTRIES = pa.unify_schemas(
    [to_arrow({"account": str, "queue": str, "uid": int, "kind": str, "data": str}), to_arrow(Placed)]
)
IS_SHARE = "contains(queue, ':')"
"""The SQL condition that a row is of a share, and not of a whole queue."""


class Entry(StrEnum):
    """Names the kinds of entries. One of the kind PLACED has the fields of `Placed`, and any other JSON in `data`."""

    TOTALS = "totals"
    """A row of the `Totals` of the messages that earlier batches have closed."""
    CLOSED = "closed"
    OPEN = "open"
    """Such rows of this batch's messages."""
    EARLIER_WINDOW = "earlier window"
    """The `window_ms` of a minute, and what the batch before counted in it for open messages."""
    CLOSED_WINDOW = "closed window"
    OPEN_WINDOW = "open window"
    """The same for this batch's messages."""
    FLOOR = "floor"
    """A `shard`, and the `sequence` and `address` of its floor (`spark_jobs.stream.order`)."""
    PLACED = "placed"
    """A message whose place in the order of receives is not counted yet."""
    CHANGE = "change"
    """For the driver: how the counts of a window have changed."""
    SUMMARY = "summary"
    """For the driver: the `Summary` of a task."""


def select(rows: DataFrame, kind: Entry, *columns: str, by: Sequence[str] = QUEUE) -> DataFrame:
    """Makes an entry of each row, with these SQL expressions as its data."""
    return rows.selectExpr(*by, f"'{kind}' AS kind", _to_data(*columns))


def select_counts(messages: DataFrame, found: DataFrame, now_ms: int | None = None, sign: int = 1) -> DataFrame:
    """Counts the messages and their findings by LABELS, with the ages at `now_ms` of those that wait. The sign -1
    retracts what was counted before."""
    by, kind = [*LABELS, "is_closed"], f"if(is_closed, '{Entry.CLOSED}', '{Entry.OPEN}') AS kind"
    waiting = f"count_if({IS_WAITING} AND NOT is_passed) AS waiting"
    fates = count_messages(messages, by, HOUR_MS, now_ms, waiting, f"count_if({IS_LATE}) AS late")
    hour = f"coalesce(from_ms, {STILL_WAITING}) AS from_ms"
    sums = _apply_sign(sign, *FATES, "waiting", "late", "messages", "latency_sum")
    repeats = count_redeliveries(messages.selectExpr(*by, "inline(redeliveries)"), by)
    of_finding = f"to_json(map(replace(kind, ' ', '_'), {sign} * amount)) AS data"
    return union_all(
        fates.selectExpr(*LABELS, kind, _to_data(hour, "latency_ms", "latency_max", *sums)),
        repeats.selectExpr(*LABELS, kind, _to_data(*_apply_sign(sign, *REASONS))),
        found.where(kind_in(*COUNTED_KINDS)).selectExpr(*LABELS, of_finding, kind),
    )


def select_ages(ages: DataFrame) -> DataFrame:
    """Makes an entry of each row, which says how many waiting `messages` have an age of `latency_ms`."""
    sums = "latency_ms AS latency_max", "latency_ms * messages AS latency_sum"
    return select(ages, Entry.OPEN, f"{STILL_WAITING} AS from_ms", "latency_ms", "messages", *sums, by=LABELS)


def select_windows(messages: DataFrame, found: DataFrame | None, sign: int = 1) -> DataFrame:
    """Counts the messages, and their findings if any is notable, by queue and window."""
    windows = accounts.count_windows(messages, found, [*accounts.WINDOW, "is_closed"])
    kind = f"if(is_closed, '{Entry.CLOSED_WINDOW}', '{Entry.OPEN_WINDOW}') AS kind"
    counts = [name for name in windows.columns if name in accounts.COUNTS]
    return windows.selectExpr(*QUEUE, kind, _to_data("window_ms", *_apply_sign(sign, *counts)))


def select_placed(messages: DataFrame, since_ms: int) -> DataFrame:
    """Selects, with their LABELS, the messages that wait or were first received after that time."""
    is_new = f"{IS_PLACED} AND first_received_ms > {since_ms}"
    own = messages.where(f"{is_new} OR {IS_WAITING} AND NOT is_pool AND NOT is_passed")
    return own.selectExpr(*LABELS, f"'{Entry.PLACED}' AS kind", *Placed._fields)


def with_shares(rows: DataFrame) -> DataFrame:
    """Returns each row, and a copy for its `tenant` and for its `run`, if it has one, without those two columns."""
    names = ", ".join(f"concat('{label}:', nullif({label}, ''))" for label in ("tenant", "run"))
    copies = rows.withColumn("queue", F.expr(f"explode(array(queue, {names}))")).where("queue IS NOT NULL")
    return copies.withColumn("uid", F.expr(f"if({IS_SHARE}, xxhash64(uid, queue), uid)")).drop("tenant", "run")


def _apply_sign(sign: int, *names: str) -> list[str]:
    """Returns the SQL for these columns, negated if the sign is -1."""
    return [f"-{name} AS {name}" if sign < 0 else name for name in names]


def _to_data(*columns: str) -> str:
    return f"to_json(struct({', '.join(columns)})) AS data"
