"""The journal's schema in Spark, and the events that the audit follows.

The schema is derived from `cqs.events.Line`, so that writer and reader can't diverge.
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

_FIELD_TYPES = {field.name: _TYPES[field.type] for field in msgspec.structs.fields(Line)}
REQUIRED = [field.name for field in msgspec.structs.fields(Line) if field.required]
EVENT_NAMES = [name.value for name in EventName]


def text_schema() -> StructType:
    """Every field of a line of text, in columns, and CORRUPT for an invalid line."""
    columns = [StructField(name, ArrayType(kind) if name in COLUMNS else kind) for name, kind in _FIELD_TYPES.items()]
    return StructType([*columns, StructField(CORRUPT, StringType())])


ARRIVED = "arrived"
"""The step with which a moved message begins its life in the other queue."""
STORED = "stored"
"""The step that says that the store has the message."""
QUEUE = ["account", "queue", "uid"]
_STEP_COLUMNS = [
    *("address", "event", "node", "incarnation", "number", "at_ms", *QUEUE, "generation", "is_fifo", "tenant"),
    *("sequence", "md5", "message_id", "visible_ms", "begun_ms", "run", "sender", "index", "call", "receive_number"),
    *("received_ms", "hidden_until_ms", "is_pool", "is_pop", "is_single_delivery", "shard", "count", "oldest_ms"),
]
STEPS = StructType([StructField(name, _FIELD_TYPES[name]) for name in _STEP_COLUMNS])


def event_in(*names: EventName | str) -> str:
    """Whether a row is one of these events, as SQL."""
    return f"event IN ({', '.join(repr(str(name)) for name in names)})"


def is_event(*names: EventName | str) -> Column:
    """The same as a column."""
    return F.expr(event_in(*names))


IS_RECEIVE = event_in(EventName.RECEIVED, EventName.FROM_STORE)
IS_HIDE = event_in(EventName.HIDDEN)
BEGINS = event_in(EventName.SENT, ARRIVED)
IS_HISTORY = event_in(
    *(EventName.SENT, ARRIVED, EventName.RECEIVED, EventName.FROM_STORE, EventName.HIDDEN),
    *(EventName.DELETED, EventName.EXPIRED, EventName.MOVED),
)
"""Steps that are known to have changed their message."""
TIME_MS = (
    f"CASE WHEN {IS_RECEIVE} THEN received_ms "
    f"WHEN {IS_HIDE} THEN greatest(least(at_ms, hidden_until_ms), received_ms) ELSE at_ms END"
)
"""When a step happened. A change that makes a message visible at once is logged after it is durable, and the message
may be received again before that; so it counts from when it was requested, but never from before its receive."""


def select_steps(events: DataFrame) -> DataFrame:
    """As STEPS: the events, and the arrivals of moved messages in the other queue, of which only later events tell
    whether it is a pool. The steps of a queue itself have no address."""
    renamed = {
        "event": f"'{ARRIVED}'",
        **{name: f"to_{name}" for name in ("address", "queue", "uid", "generation", "shard")},
        "is_fifo": "sequence > 0",
        **dict.fromkeys(("is_pool", "is_single_delivery"), "false"),
        "receive_number": "0L",
    }
    moved = events.where(is_event(EventName.MOVED))
    arrivals = moved.selectExpr(*[f"{renamed.get(name, name)} AS {name}" for name in _STEP_COLUMNS])
    return union_all(events.select(_STEP_COLUMNS), arrivals)


def sent_at_ms(address: str = "address") -> str:
    """When a message was assigned its address (`cqs.ids`), by the clock of its node; as SQL."""
    return f"shiftright(bigint(conv(concat(substr({address}, 1, 8), substr({address}, 10, 4)), 16, 10)), 6)"
