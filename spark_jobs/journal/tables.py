"""Defines the journal's schema in Spark, and converts its events to steps. A step is an event with only the fields that
the audit's rules need. It names its message by the address, a time-ordered id.

The schema is derived from `cqs.events.Line`, so that writer and reader can't diverge.
"""

from typing import Any, NamedTuple, get_args, get_origin, get_type_hints

import msgspec
import pyarrow as pa
from pyspark.sql import DataFrame

from cqs.events import ARCHIVED, COLUMNS, EventName, Found, Line, Write
from spark_jobs.common.staging import to_spark, union_all


def to_arrow(fields: type | dict[str, Any]) -> pa.Schema:
    """Derives a schema from the annotations of a class, or from types by name."""

    def convert(kind: Any) -> pa.DataType:
        inner = next(iter(get_args(kind)), kind)
        if get_origin(kind) is list:
            return pa.list_(pa.struct(to_arrow(inner)))
        return {int: pa.int64(), float: pa.float64(), bool: pa.bool_()}.get(inner, pa.string())

    hints = fields if isinstance(fields, dict) else get_type_hints(fields)
    return pa.schema({name: convert(kind) for name, kind in hints.items()})


_FIELDS = [field for field in msgspec.structs.fields(Line) if field.name in ("event", "node", "incarnation", *COLUMNS)]
EVENTS = to_arrow({field.name: field.type for field in _FIELDS} | {"path": str})
DEFAULTS: dict[str, Any] = {field.name: field.default for field in _FIELDS if not field.required}
"""The meaning of an omitted field, which is null in the table of events."""


ARRIVED = "arrived"
"""The step with which a moved message begins its life in the other queue."""
STORED = "stored"
"""The step that says that the store has the message."""
MISSING = "missing"
"""The step that says that the store lacked the message by that time."""
CENSUS = "census"
"""The step that holds a census of a shard."""
COUNTED = "counted"
"""The step that says when a census last counted the message. Its `md5` is the digest of that list."""
LISTED = "listed"
"""The step that says when a census first named a message whose send may not be recorded, with the same `md5`."""
SOURCE_GONE, SOURCE_ENDED = "source_gone", "source_ended"
"""The steps that tell the copy of an unrecorded move what became of its source (`spark_jobs.checks.moves`)."""
OTHER_COPY = "other_copy"
"""The step that names the message of another attempt at the same send (`spark_jobs.checks.retries`)."""
QUEUE = ["account", "queue", "uid"]


class Step(NamedTuple):
    """A step is an event of a message or a queue, reduced to the fields of `cqs.events.Line` that the rules need."""

    address: str = ""
    event: str = ""
    node: str = ""
    incarnation: str = ""
    number: int = 0
    at_ms: int = 0
    account: str = ""
    queue: str = ""
    uid: int = 0
    generation: int = 0
    is_fifo: bool = False
    tenant: str = ""
    sequence: int = 0
    md5: str = ""
    message_id: str = ""
    visible_ms: int = 0
    begun_ms: int = 0
    run: str = ""
    sender: str = ""
    index: int = -1  # type: ignore[assignment]
    call: int = 0
    receive_number: int = 0
    received_ms: int = 0
    hidden_until_ms: int = 0
    is_pool: bool = False
    is_pop: bool = False
    is_single_delivery: bool = False
    shard: int = 0
    count: int = 0  # type: ignore[assignment]
    oldest_ms: int = 0
    intent: str = ""
    outcome: str = ""
    census: str = ""
    receive_count: int = 0
    is_replay: bool = False

    @property
    def time_ms(self) -> int:
        """When it happened: see TIME_MS."""
        if self.event == EventName.HIDDEN:
            return max(min(self.at_ms, self.hidden_until_ms), self.received_ms)
        return self.received_ms if self.event in RECEIVES else self.at_ms


STEPS = to_spark(to_arrow(Step))
RECEIVES = frozenset({EventName.RECEIVED, EventName.FROM_STORE})
SENDS = frozenset({EventName.SENT, ARRIVED})
ENDS = frozenset({EventName.DELETED, EventName.MOVED, EventName.EXPIRED})
CHANGES = SENDS | RECEIVES | ENDS | {EventName.HIDDEN}
"""The steps that are known to have changed their message."""


def event_in(*names: EventName | str) -> str:
    """Returns the SQL condition that a row is one of these events."""
    return f"event IN ({', '.join(repr(str(name)) for name in names)})"


IS_RECEIVE = event_in(*RECEIVES)
IS_HIDE = event_in(EventName.HIDDEN)
BEGINS = event_in(*SENDS)
IS_ARCHIVED = f"outcome = '{ARCHIVED}'"
IS_SOURCE_GONE = f"intent = '{Write.MOVE}' AND outcome = '{Found.ABSENT}'"
TIME_MS = (
    f"CASE WHEN {IS_RECEIVE} THEN received_ms "
    f"WHEN {IS_HIDE} THEN greatest(least(at_ms, hidden_until_ms), received_ms) ELSE at_ms END"
)
"""When a step happened. A change that makes a message visible at once is logged after it is durable, and the message
may be received again before that; so it counts from when it was requested, but never from before its receive."""


def select_steps(events: DataFrame) -> DataFrame:
    """Converts the events to STEPS, and adds a step for the arrival of each moved message in its new queue. Only later
    events tell whether that queue is a pool. The steps of a queue itself have no address. The step of a publish has the
    publish's id and topic in `message_id`, and the intent of a move has the copy's address there. The two events of
    a discard have each other's. A record of missing messages becomes a step of each. A move to an archive is
    only an arrival, since its source ends by its delete."""
    renamed = {
        "event": f"if({event_in(EventName.MOVED)}, '{ARRIVED}', '{SOURCE_GONE}')",
        "intent": "''",
        "outcome": f"if({IS_ARCHIVED}, outcome, '')",
        **{name: f"to_{name}" for name in ("address", "queue", "uid", "generation", "shard")},
        "is_fifo": "sequence > 0",
        **dict.fromkeys(("is_pool", "is_single_delivery"), "false"),
        "receive_number": "0L",
    }
    moved = events.where(event_in(EventName.MOVED, EventName.DOUBTFUL))
    moved = moved.where(f"{event_in(EventName.MOVED)} OR {IS_SOURCE_GONE}")
    arrivals = moved.selectExpr(*[f"{renamed.get(name, name)} AS {name}" for name in Step._fields])
    own = {
        "message_id": f"""CASE WHEN {event_in(EventName.PUBLISHED)} THEN publish_id || ' to ' || topic
            WHEN intent = '{Write.MOVE}' THEN to_address WHEN other_copy != '' THEN other_copy ELSE message_id END""",
    }
    others = events.where(f"uid != 0 AND missing = '' AND census = '' AND NOT {IS_ARCHIVED}")
    steps = others.selectExpr(*[f"{own.get(name, name)} AS {name}" for name in Step._fields])
    return union_all(steps, arrivals, _select_records(events))


def _select_records(events: DataFrame) -> DataFrame:
    """Selects the steps MISSING and CENSUS. They have a branch of their own, since `explode` on every event is slow."""
    return events.where(f"{event_in(EventName.ALIVE)} AND (missing != '' OR census != '')").selectExpr(
        *(*QUEUE, "generation", "shard", "incarnation", "number", "at_ms", "census"),
        "explode(split(missing, ' ')) AS address",
        f"if(missing != '', '{MISSING}', '{CENSUS}') AS event",
    )


def sent_at_ms(address: str = "address") -> str:
    """Returns the SQL for the time in a message's address (`cqs.model.ids`), which is by the clock of its node."""
    return f"shiftright(bigint(conv(concat(substr({address}, 1, 8), substr({address}, 10, 4)), 16, 10)), 6)"
