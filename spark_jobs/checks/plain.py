"""Finds the plain messages in a batch of events with array operations, so that the audit's slower rules run only on the
other messages.

A plain message was sent to a standard queue or a pool, received once with the same checksum, and then deleted. It may
be a topic's copy. No rule finds anything in it.
"""

from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from cqs.events import EventName
from cqs.telemetry.audit.statement import WINDOW_MS
from spark_jobs.checks.history import FROM_SEND, MESSAGES, Message, parse_address_ms
from spark_jobs.journal.tables import COUNTED

_LIFE = (EventName.SENT, EventName.RECEIVED, EventName.DELETED)
_CONSTANTS = msgspec.structs.asdict(
    Message(is_known=True, is_followed=True, is_heard=True, deliveries=1, fate="deleted", state="ended")
)


def select_plain(steps: pa.RecordBatch, starts: Any, settled_ms: int) -> tuple[Any, pa.RecordBatch]:
    """Returns which of the messages whose steps begin at `starts` are plain, and the rows of those."""

    def read(name: str) -> Any:
        return steps[name].to_numpy(zero_copy_only=False)

    def fold(how: Any, values: Any) -> Any:
        return how.reduceat(values.astype(np.int64), starts)

    kinds = pc.index_in(steps["event"], pa.array([*_LIFE, EventName.PUBLISHED, COUNTED])).fill_null(-1).to_numpy()
    is_plain = fold(np.add, (kinds < 0) | read("is_fifo") | read("is_pop")) == 0
    for name in ("uid", "is_pool"):
        is_plain &= fold(np.minimum, read(name)) == fold(np.maximum, read(name))
    for kind in range(len(_LIFE)):
        is_plain &= fold(np.add, kinds == kind) == 1
    is_plain &= fold(np.add, kinds == len(_LIFE)) <= 1
    sent, received, deleted = (fold(np.maximum, np.arange(len(steps)) * (kinds == kind)) for kind in range(len(_LIFE)))
    at_ms, received_ms = read("at_ms"), read("received_ms")
    is_plain &= (received_ms[received] < at_ms[deleted]) & (at_ms[deleted] > 0)
    is_plain &= pc.equal(steps["md5"].take(sent), steps["md5"].take(received)).to_numpy(zero_copy_only=False)

    sent, received, deleted = sent[is_plain], received[is_plain], deleted[is_plain]
    columns = {name: steps[name].take(sent) for name in (*FROM_SEND, "address", "visible_ms", "is_pool", "incarnation")}
    last_ms, zones = fold(np.maximum, np.maximum(at_ms, received_ms))[is_plain], columns["tenant"]
    published = fold(np.maximum, np.where(kinds == len(_LIFE), np.arange(len(steps)), -1))[is_plain]
    publishes = steps["message_id"].take(pa.array(published, mask=published < 0))
    columns |= {
        "publish_id": pc.list_element(pc.split_pattern(publishes, " "), 0),
        "tenant": pc.if_else(columns["is_pool"], pc.list_element(pc.split_pattern(zones, "/"), 0), zones),
        "message_id": columns["address"],
        "window_ms": [parse_address_ms(one) // WINDOW_MS * WINDOW_MS for one in columns["address"].to_pylist()],
        "sent_ms": at_ms[sent],
        "first_place": read("receive_number")[received],
        **dict.fromkeys(("first_received_ms", "last_received_ms"), received_ms[received]),
        **dict.fromkeys(("deleted_ms", "ended_ms"), at_ms[deleted]),
        "last_ms": last_ms,
        "is_closed": last_ms <= settled_ms,
    }
    for field in MESSAGES:
        if field.name not in columns:
            columns[field.name] = pa.array([_CONSTANTS[field.name]], field.type).take(np.zeros_like(sent))
    return is_plain, pa.RecordBatch.from_pydict(columns, MESSAGES)
