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
from pyspark.sql import Column, DataFrame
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


def event_in(*names: EventName | str) -> str:
    """Whether a row is one of these events, as SQL."""
    return f"event IN ({', '.join(repr(str(name)) for name in names)})"


def is_event(*names: EventName | str) -> Column:
    """The same as a column."""
    return F.expr(event_in(*names))


IS_RECEIVE = event_in(EventName.RECEIVED, EventName.FROM_STORE)
_IS_HIDE = event_in(EventName.HIDDEN)
HIDE_MS = f"if({_IS_HIDE}, greatest(least(at_ms, hidden_until_ms), received_ms), NULL)"
"""When a visibility change takes effect, but never before its receive, whatever the clocks; null on other rows."""


def select_message_events(events: DataFrame) -> DataFrame:
    """Events of messages, plus the arrival of moved messages in the other queue. A doubtful outcome says only that the
    message may no longer hold up its FIFO group."""
    is_doubt = is_event(EventName.DOUBTFUL) & F.col("is_fifo")
    own = events.where(is_event(*_KINDS, EventName.GIVEN_BACK) | is_doubt).selectExpr(*_EVENT_COLUMNS)
    return union_all(with_pool_tenant(own), select_arrivals(events))


def with_pool_tenant(rows: DataFrame) -> DataFrame:
    """In rows of pools, replaces the zone in `tenant` by the zone's tenant (`cqs.pool.tenant_of`)."""
    return rows.withColumn("tenant", F.expr("if(is_pool, substring_index(tenant, '/', 1), tenant)"))


def build_simple_transitions(message_events: DataFrame) -> DataFrame:
    """Transitions of messages that were received at most once, without the state from previous transitions."""
    return with_time(message_events.where(~is_event(EventName.GIVEN_BACK))).selectExpr(
        "*",
        f"{IS_RECEIVE} AS is_delivery",
        "false AS is_replay",
        "string(NULL) AS previous_event",
        *[f"bigint(NULL) AS {name}" for name in ("previous_until_ms", "deleted_before_ms", "stepped_ms")],
    )


def build_transitions(message_events: DataFrame, skew_ms: int = 0) -> DataFrame:
    """What happened to messages, with clocks that differ by up to `skew_ms`: each step with `time_ms`, `is_delivery`,
    `is_replay`; from the previous step that hid the message, `previous_until_ms` (null: none) and `previous_event`;
    `deleted_before_ms`: when it had been deleted or moved to another queue; `stepped_ms`: by how much that is earlier
    than this receive, although the same server logged it later. Each has the `run` that only its send states."""
    given_back = message_events.where(is_event(EventName.GIVEN_BACK)).select("address", "receive_number").distinct()
    own = message_events.where(~is_event(EventName.GIVEN_BACK))
    timed = with_time(own.join(given_back, ["address", "receive_number"], "left_anti"))
    in_time = "PARTITION BY address ORDER BY time_ms, receive_number, at_ms, number"
    before = f"OVER ({in_time} ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)"
    about_now = (
        f"OVER (PARTITION BY address ORDER BY time_ms RANGE BETWEEN {skew_ms} PRECEDING AND {skew_ms} FOLLOWING)"
    )
    hides, is_gone = f"{_IS_HIDE} OR {IS_RECEIVE}", event_in(EventName.DELETED, EventName.MOVED)
    stated = timed.selectExpr(
        "*",
        "max(run) OVER (PARTITION BY address) AS sent_run",
        f"max({_IS_HIDE} AND hidden_until_ms <= at_ms) {about_now} AS is_shown_now",
        f"last(if({hides}, hidden_until_ms, NULL), true) {before} AS until_ms",
        f"last(if({hides}, event, NULL), true) {before} AS previous_event",
        f"last(if({IS_RECEIVE}, receive_number, NULL), true) {before} AS previous_number",
        f"min(if({is_gone}, struct(at_ms, node, incarnation, number), NULL)) {before} AS gone",
    )
    is_replay = f"coalesce({IS_RECEIVE} AND previous_number = receive_number, false)"
    is_told_first = "node = gone.node AND incarnation = gone.incarnation AND number < gone.number"
    return stated.selectExpr(
        *["sent_run AS run" if name == "run" else name for name in _EVENT_COLUMNS],
        "time_ms",
        f"{IS_RECEIVE} AND NOT {is_replay} AS is_delivery",
        f"{is_replay} AS is_replay",
        f"if({IS_RECEIVE} AND is_shown_now, time_ms, until_ms) AS previous_until_ms",
        "previous_event",
        "gone.at_ms AS deleted_before_ms",
        f"if({IS_RECEIVE} AND {is_told_first}, received_ms - gone.at_ms, NULL) AS stepped_ms",
    )


def with_time(message_events: DataFrame) -> DataFrame:
    """Adds `time_ms`: when each event happened."""
    return message_events.withColumn(
        "time_ms", F.expr(f"coalesce({HIDE_MS}, if({IS_RECEIVE}, received_ms, NULL), at_ms)")
    )


def select_arrivals(events: DataFrame) -> DataFrame:
    """The arrivals of moved messages in the other queue. Only their later events tell whether that is a pool."""
    moved = events.where(is_event(EventName.MOVED))
    renamed = {
        "event": f"'{ARRIVED}'",
        **{name: f"to_{name}" for name in ("address", "queue", "uid", "generation", "shard")},
        "is_fifo": "sequence > 0",
        "is_pool": "false",
        "receive_number": "0L",
    }
    return moved.selectExpr(*[f"{renamed.get(name, name)} AS {name}" for name in _EVENT_COLUMNS])
