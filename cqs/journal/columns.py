"""The columns that the recorder writes: those of calls, and the raw fields (`cqs.journal.calls`). This runs for every
event of a busy server, on a core that the server may share: the frequent columns are written without making an object
for each event."""

from __future__ import annotations

import operator
from binascii import hexlify
from codecs import utf_8_decode
from collections.abc import Iterator, Sequence
from itertools import chain, repeat
from typing import Any

from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE, STATED_MAX, EventName
from cqs.ids import joined_texts
from cqs.journal.calls import Fields, Place
from cqs.journal.members import columns_of, members_of, shortened

_DIGEST_BYTES = 16
_flat = chain.from_iterable
Call = tuple[int, int, int, Place, Any]
"""The number of its first event, how many it has, its time, its queue, and the value that they share."""


def of_calls(event: str, calls: Sequence[Call]) -> Fields:
    """Number, time, queue and shared values of each event."""
    firsts, sizes, at_ms, queues, common = zip(*calls, strict=True)
    where = _named(("account", "queue", "uid", "generation", "is_fifo"), queues)
    columns = shortened({"at_ms": at_ms} | where | _of_common(event, common, firsts))
    if sum(sizes) == len(sizes):
        return {"number": firsts} | columns
    numbers = list(_flat(map(range, firsts, map(operator.add, firsts, sizes))))
    each = {name: list(_flat(map(repeat, values, sizes))) for name, values in columns.items() if len(values) > 1}
    return {"number": numbers} | columns | each


def of_raw(fields: Fields) -> Iterator[bytes]:
    """The raw fields as members of a JSON object."""
    for name in ("address", "to_address"):
        if name in fields:
            yield b'"%b":["%b"]' % (name.encode(), joined_texts(fields[name], '","').encode())
    if digests := fields.get("md5"):
        yield b'"md5":["%b"]' % hexlify(digests, ",", _DIGEST_BYTES).replace(b",", b'","')
    if any(attributes := fields.get("attributes", ())):
        yield members_of(shortened(_of_attributes([one or {} for one in attributes])))


def _of_common(event: str, common: Sequence[Any], firsts: Sequence[int]) -> Fields:
    match event:
        case EventName.SENT:
            return _named(("sender_id", "sent_ms"), common)
        case EventName.RECEIVED | EventName.FROM_STORE:
            return {"receiver_id": common, "call": firsts}
        case EventName.DELETED:
            return {"begun_ms": common}
        case EventName.MOVED:
            return _named(("to_queue", "to_uid", "to_generation"), common)
    return {}


def _named(names: Sequence[str], rows: Sequence[Sequence[Any]]) -> Fields:
    """Rows as columns; equal rows as one."""
    if rows.count(rows[0]) == len(rows):
        rows = rows[:1]
    return columns_of(names, rows)


def _of_attributes(told: Sequence[dict[str, bytes]]) -> Fields:
    return {
        "run": [_text_of(one.get(RUN_ATTRIBUTE, b"")) for one in told],
        "sender": [_text_of(one.get(SENDER_ATTRIBUTE, b"")) for one in told],
        "index": [_index_of(one.get(INDEX_ATTRIBUTE, b"")) for one in told],
    }


def _text_of(value: bytes) -> str:
    """Without the beginning of a character that was cut at STATED_MAX."""
    is_whole = len(value) < STATED_MAX
    return utf_8_decode(value, "replace", is_whole)[0]


def _index_of(value: bytes) -> int:
    return int(value) if value.isdigit() and len(value) < 19 else -1
