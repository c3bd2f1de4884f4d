"""Defines the table `waits`: a short row for each message, in which whatever does not apply is null."""

import pyarrow as pa
from pyspark.sql import DataFrame

from spark_jobs.checks.figures import DUE_MS, measure_age, measure_wait
from spark_jobs.common.parquet import TIMESTAMP
from spark_jobs.common.staging import timestamp_of

_COLUMNS = {
    **{name: (pa.string(), f"nullif({name}, '')") for name in ("account", "queue", "tenant", "message_id", "address")},
    "publish_id": (pa.string(), "publish_id"),
    "status": (
        pa.string(),
        """CASE WHEN state IN ('lost', 'undecided') THEN state WHEN fate != '' THEN fate WHEN is_missing THEN 'gone'
        WHEN deliveries > 0 THEN 'received' ELSE 'waiting' END""",
    ),
    "sent_at": (TIMESTAMP, "sent_at"),
    "due_at": (TIMESTAMP, timestamp_of(DUE_MS)),
    "first_received_at": (TIMESTAMP, "first_received_at"),
    "ended_at": (TIMESTAMP, "ended_at"),
    "wait_ms": (pa.int64(), "wait_ms"),
    "deliveries": (pa.int64(), "deliveries"),
}
"""The type of each column, and its SQL in terms of the table `messages`."""
WAITS = pa.schema({name: kind for name, (kind, _) in _COLUMNS.items()})


def select_waits(messages: DataFrame, now_ms: int | None, *more: str) -> DataFrame:
    """Returns WAITS and the columns `more` for the messages that the audit follows. `now_ms`: see `measure_wait`."""
    rows = messages.where("is_followed").selectExpr("*", f"{measure_wait(now_ms)} AS wait_ms")
    return rows.selectExpr(*(f"{sql} AS {name}" for name, (_, sql) in _COLUMNS.items()), *more)


def update_waits(waiting: DataFrame, now_ms: int, *more: str) -> DataFrame:
    """Returns these rows of messages that still wait as of a later time, with the columns `more`."""
    age = f"{measure_age('unix_millis(due_at)', now_ms)} AS wait_ms"
    return waiting.selectExpr(*(age if name == "wait_ms" else name for name in WAITS.names), *more)
