"""The journal's schema in Spark, and the two tables of events by message.

    message events   one row per event of a message, as logged; a moved message also arrives in the other queue
    transitions      the same in order of time, each with the state that the previous one left:

            sent ── received (hidden until 30) ── hidden (until 5) ── received at 6 …
                                                                      previous_until_ms = 5: correctly visible again

A receive whose message was released does not count, and a repeat with the same attempt ID (same receive number) is the
same receive. Changes that make a message visible immediately count from when they were requested: they are logged after
they are durable, and the message may be received again before that.

Sorting by message is the most expensive operation, so only messages for which the order of events matters get
transitions (`spark_jobs.checks.lifecycles`). The schema is derived from `cqs.events.Line`, so that writer and reader
can't diverge.
"""

from __future__ import annotations

import msgspec
from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F
from pyspark.sql.types import (
    ArrayType,
    BooleanType,
    DataType,
    LongType,
    MapType,
    StringType,
    StructField,
    StructType,
)

from cqs.events import COLUMNS, EventName, Line
from spark_jobs.common.staging import union_all

CORRUPT = "_corrupt"
_TYPES: dict[object, DataType] = {
    str: StringType(),
    EventName: StringType(),
    int: LongType(),
    bool: BooleanType(),
    dict[str, int]: MapType(StringType(), LongType()),
}
DEFAULTS: dict[str, float | int | str | bool] = {
    field.name: field.default for field in msgspec.structs.fields(Line) if field.default is not msgspec.NODEFAULT
}
"""The meaning of an omitted field; `counts` has no default."""

FIELDS = [field.name for field in msgspec.structs.fields(Line)]
REQUIRED = [field.name for field in msgspec.structs.fields(Line) if field.required]
EVENT_NAMES = [name.value for name in EventName]


def line_schema() -> StructType:
    """Every field of a line that holds one event, and CORRUPT."""
    return _schema(is_text=False)


def text_schema() -> StructType:
    """Every field of a line of text, in columns, and CORRUPT for an invalid line."""
    return _schema(is_text=True)


def _schema(*, is_text: bool) -> StructType:
    columns = [
        StructField(
            field.name, ArrayType(_TYPES[field.type]) if is_text and field.name in COLUMNS else _TYPES[field.type]
        )
        for field in msgspec.structs.fields(Line)
    ]
    return StructType([*columns, StructField(CORRUPT, StringType())])


ARRIVED = "arrived"
"""The step with which a moved message begins its lifecycle in the other queue."""
QUEUE = ["account", "queue", "uid"]
_KINDS = [
    EventName.SENT,
    EventName.RECEIVED,
    EventName.FROM_STORE,
    EventName.DELETED,
    EventName.HIDDEN,
    EventName.EXPIRED,
    EventName.MOVED,
]
_BY = ("node", "incarnation")
_RECEIVES = [EventName.RECEIVED.value, EventName.FROM_STORE.value]
_EVENT_COLUMNS = [
    *("address", "event", "node", "incarnation", "number", "at_ms", *QUEUE, "generation", "is_fifo", "tenant"),
    *("sequence", "md5", "bytes", "message_id", "sent_ms", "visible_ms", "begun_ms", "run", "sender", "index"),
    *("receiver_id", "call", "receive_number", "receive_count", "received_ms", "hidden_until_ms", "is_pool"),
    *("is_pop", "shard"),
]


def message_event_schema() -> StructType:
    """The schema of message events."""
    fields = {field.name: field for field in line_schema()}
    return StructType([fields[name] for name in _EVENT_COLUMNS])


def is_event(*names: EventName | str) -> Column:
    """Whether a row is one of these events."""
    return F.col("event").isin([str(name) for name in names])


def select_message_events(events: DataFrame) -> DataFrame:
    """Events of messages, plus the arrival of moved messages in the other queue. A doubtful outcome says only that the
    message may no longer hold up its FIFO group."""
    is_doubt = is_event(EventName.DOUBTFUL) & F.col("is_fifo")
    own = events.where(is_event(*_KINDS, EventName.GIVEN_BACK) | is_doubt).select(*_EVENT_COLUMNS)
    return union_all(with_pool_tenant(own), select_arrivals(events))


def with_pool_tenant(rows: DataFrame) -> DataFrame:
    """In rows of pools, replaces the zone in `tenant` by the zone's tenant (`cqs.pool.tenant_of`)."""
    tenant = F.when(F.col("is_pool"), F.substring_index("tenant", "/", 1)).otherwise(F.col("tenant"))
    return rows.withColumn("tenant", tenant)


def build_simple_transitions(message_events: DataFrame) -> DataFrame:
    """Transitions of messages that were received at most once, without the state from previous transitions."""
    nothing = {"previous_until_ms": "long", "previous_event": "string"}
    nothing |= {"deleted_before_ms": "long", "stepped_ms": "long"}
    return (
        with_time(message_events.where(~is_event(EventName.GIVEN_BACK)))
        .withColumn("is_delivery", F.col("event").isin(_RECEIVES))
        .withColumn("is_replay", F.lit(False))
        .withColumns({name: F.lit(None).cast(kind) for name, kind in nothing.items()})
    )


def build_transitions(message_events: DataFrame, skew_ms: int = 0) -> DataFrame:
    """What happened to messages, with clocks that differ by up to `skew_ms`: each step with `time_ms`, `is_delivery`,
    `is_replay`; from the previous step that hid the message, `previous_until_ms` (null: none) and `previous_event`;
    `deleted_before_ms`: when it had been deleted or moved to another queue; `stepped_ms`: by how much that is earlier
    than this receive, although the same server logged it later. Each has the `run` that only its send states."""
    given_back = message_events.where(is_event(EventName.GIVEN_BACK)).select("address", "receive_number").distinct()
    own = message_events.where(~is_event(EventName.GIVEN_BACK))
    timed = with_time(own.join(given_back, ["address", "receive_number"], "left_anti"))
    is_gone = is_event(EventName.DELETED, EventName.MOVED)
    hides, receives = is_event(EventName.HIDDEN), F.col("event").isin(_RECEIVES)
    by_message = Window.partitionBy("address")
    in_time = by_message.orderBy("time_ms", "receive_number", "at_ms", "number")
    before = in_time.rowsBetween(Window.unboundedPreceding, -1)
    about_now = by_message.orderBy("time_ms").rangeBetween(-skew_ms, skew_ms)
    shows = hides & (F.col("hidden_until_ms") <= F.col("at_ms"))
    is_shown_now = receives & F.max(shows).over(about_now)
    until_ms = F.last(F.when(hides | receives, F.col("hidden_until_ms")), ignorenulls=True).over(before)
    number = F.last(F.when(receives, F.col("receive_number")), ignorenulls=True).over(before)
    gone = F.min(F.when(is_gone, F.struct("at_ms", *_BY, "number"))).over(before)
    is_told_first = F.col("number") < gone["number"]
    for name in _BY:
        is_told_first &= F.col(name) == gone[name]
    is_replay = F.coalesce(receives & (number == F.col("receive_number")), F.lit(False))
    return timed.select(
        *[F.max(name).over(by_message).alias(name) if name == "run" else name for name in _EVENT_COLUMNS],
        "time_ms",
        (receives & ~is_replay).alias("is_delivery"),
        is_replay.alias("is_replay"),
        F.when(is_shown_now, F.col("time_ms")).otherwise(until_ms).alias("previous_until_ms"),
        F.last(F.when(hides | receives, F.col("event")), ignorenulls=True).over(before).alias("previous_event"),
        gone["at_ms"].alias("deleted_before_ms"),
        F.when(receives & is_told_first, F.col("received_ms") - gone["at_ms"]).alias("stepped_ms"),
    )


def hide_ms() -> Column:
    """When a visibility change takes effect, but never before its receive, whatever the clocks; null on other rows."""
    return F.when(is_event(EventName.HIDDEN), F.greatest(F.least("at_ms", "hidden_until_ms"), "received_ms"))


def with_time(message_events: DataFrame) -> DataFrame:
    """Adds `time_ms`: when each event happened."""
    asked_ms = F.coalesce(hide_ms(), F.when(F.col("event").isin(_RECEIVES), F.col("received_ms")))
    return message_events.withColumn("time_ms", F.coalesce(asked_ms, F.col("at_ms")))


def select_arrivals(events: DataFrame) -> DataFrame:
    """The arrivals of moved messages in the other queue. Only their later events tell whether that is a pool."""
    moved = events.where(is_event(EventName.MOVED))
    renamed = {
        "event": F.lit(ARRIVED),
        "address": F.col("to_address"),
        "queue": F.col("to_queue"),
        "uid": F.col("to_uid"),
        "generation": F.col("to_generation"),
        "shard": F.col("to_shard"),
        "is_fifo": F.col("sequence") > 0,
        "is_pool": F.lit(False),
        "receive_number": F.lit(0).cast("long"),
    }
    return moved.select([renamed.get(name, F.col(name)).alias(name) for name in _EVENT_COLUMNS])
