"""Encodes events as the journal's lines of JSON, and numbers them. One line holds many events of one kind, with a list
of values, a column, for each field.

This runs in the recorder, the process that writes the files. A number is assigned only when its line is written, so
that a gap in the numbers means lost events.

    {"v":2,"node":"api-1","incarnation":"…","event":"received","number":[17,18],"at_ms":[…],"queue":["orders"],…
    └──────────── head ───────────────────────────────────────┘└───── columns ──────────

Numbers follow the order in which calls were reported, whichever line an event is in. The lines of a frame are in the
order of their last events, so that a file's last line has its highest number.

The server sends most columns already encoded (`cqs.journal.calls`). The recorder adds the raw fields, such as ids and
digests, and the columns of calls. A call is one report of the server, whose events share a time and a queue.

This module runs for every event of a busy server, on a core that the server may share: the frequent columns are written
without making an object for each event.
"""

from __future__ import annotations

import operator
from binascii import hexlify
from codecs import utf_8_decode
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from typing import Any

import msgspec

from cqs.events import COLUMNS, INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE, STATED_MAX, VERSION, EventName, Line
from cqs.ids import joined_texts
from cqs.journal.calls import CALL, PLACE, Fields, Pack, Place, encode_members, shortened, to_columns
from cqs.util.crc import crc32

_DIGEST_BYTES = 16
_flat = chain.from_iterable
Call = tuple[int, int, int, Place, Any]
"""One call: the number of its first event, its count of events, its time, its queue, and the value that its events
share."""


def of_calls(event: str, calls: Sequence[Call]) -> Fields:
    """Returns columns with the number, time, queue and shared values of each event."""
    firsts, sizes, at_ms, queues, common = zip(*calls, strict=True)
    where = _named(PLACE, queues)
    columns = shortened({"at_ms": at_ms} | where | _of_common(event, common, firsts))
    if sum(sizes) == len(sizes):
        return {"number": firsts} | columns
    numbers = list(_flat(map(range, firsts, map(operator.add, firsts, sizes))))
    each = {name: list(_flat(map(repeat, values, sizes))) for name, values in columns.items() if len(values) > 1}
    return {"number": numbers} | columns | each


def of_raw(fields: Fields) -> Iterator[bytes]:
    """Yields the raw fields as members of a JSON object."""
    for name in ("address", "to_address"):
        if name in fields:
            yield b'"%b":["%b"]' % (name.encode(), joined_texts(fields[name], '","').encode())
    if digests := fields.get("md5"):
        yield b'"md5":["%b"]' % hexlify(digests, ",", _DIGEST_BYTES).replace(b",", b'","')
    if any(attributes := fields.get("attributes", ())):
        yield encode_members(shortened(_of_attributes([one or {} for one in attributes])))


def _of_common(event: str, common: Sequence[Any], firsts: Sequence[int]) -> Fields:
    match event:
        case EventName.SENT:
            return _named(("sender_id", "sent_ms"), common)
        case EventName.RECEIVED | EventName.FROM_STORE:
            return {"receiver_id": common, "call": firsts}
        case EventName.DELETED:
            return {"begun_ms": common}
        case EventName.MOVED:
            return _named(("to_queue", "to_uid", "to_generation", "to_shard"), common)
    return {}


def _named(names: Sequence[str], rows: Sequence[Sequence[Any]]) -> Fields:
    """Returns rows as columns; equal rows as one."""
    if rows.count(rows[0]) == len(rows):
        rows = rows[:1]
    return to_columns(names, rows)


def _of_attributes(attributes_by_event: Sequence[dict[str, bytes]]) -> Fields:
    return {
        "run": [_text_of(one.get(RUN_ATTRIBUTE, b"")) for one in attributes_by_event],
        "sender": [_text_of(one.get(SENDER_ATTRIBUTE, b"")) for one in attributes_by_event],
        "index": [_index_of(one.get(INDEX_ATTRIBUTE, b"")) for one in attributes_by_event],
    }


def _text_of(value: bytes) -> str:
    """Decodes an attribute's value, without the beginning of a character that was cut at STATED_MAX."""
    is_whole = len(value) < STATED_MAX
    return utf_8_decode(value, "replace", is_whole)[0]


def _index_of(value: bytes) -> int:
    return int(value) if value.isdigit() and len(value) < 19 else -1


@dataclass(frozen=True, slots=True)
class Encoded:
    """Holds lines of text ready to be written, each with its newline."""

    block: bytes
    checksum: int
    counts: dict[str, int]
    """Number of events by kind."""


class Numberer:
    """Numbers the events of one incarnation, which is one run of a recorder, and encodes them as lines. `number` is the
    last one assigned, and may be reset when a write failed."""

    def __init__(self, node: str, incarnation: str, sample_every: int = 1, has_digests: bool = True) -> None:
        self._has_digests = has_digests
        self.node = node
        self.incarnation = incarnation
        self.sample_every = sample_every
        self.number = 0
        self._head = f'{{"v":{VERSION},"node":"{node}","incarnation":"{incarnation}","event":"'

    def encode(self, pack: Pack) -> Encoded:
        """Numbers the events, and encodes a line for each kind of event in the pack."""
        queues, calls, groups = pack
        by_kind: dict[str, list[Call]] = {event: [] for event in groups}
        for event, size, at_ms, index, common in zip(*(calls[at::CALL] for at in range(CALL)), strict=True):
            if event in by_kind:
                by_kind[event].append((self.number + 1, size, at_ms, queues[index], common))
                self.number += size
        lines = []
        for event in sorted(by_kind, key=lambda event: by_kind[event][-1]):
            _, members, raw = groups[event]
            if not self._has_digests:
                raw = raw | {"md5": b""}
            call_members = encode_members(of_calls(event, by_kind[event]))
            pieces = (f'{self._head}{event}"'.encode(), call_members, *of_raw(raw), members)
            lines.append(b",".join(filter(None, pieces)) + b"}")
        return _encoded(lines, {event: events for event, (events, _, _) in groups.items()})

    def one(self, event: EventName, at_ms: int, **fields: Any) -> Encoded:
        """Numbers and encodes a line about the journal itself."""
        self.number += 1
        line = Line(
            v=VERSION,
            node=self.node,
            incarnation=self.incarnation,
            number=self.number,
            event=event,
            at_ms=at_ms,
            **fields,
        )
        return _encoded([encode_line(line)], {event.value: 1})


def encode_line(line: Line) -> bytes:
    """Encodes one event as a line of text, without its newline."""
    fields = msgspec.to_builtins(line)
    return msgspec.json.encode({name: [value] if name in COLUMNS else value for name, value in fields.items()})


def _encoded(lines: list[bytes], counts: dict[str, int]) -> Encoded:
    checksum = sum(map(crc32, lines))
    lines.append(b"")
    return Encoded(b"\n".join(lines), checksum, counts)
