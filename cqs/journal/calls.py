"""Defines the protocol between the server and the recorder, the process that writes the journal's files.

A call is one report to the event listener, such as a send of ten messages, and has an event for each. A pack holds many
calls, and a group holds a pack's events of one kind, as columns.

All are flat lists for `marshal`. Version 2 of its format does not search for repetitions, which would take longer than
writing them. Values that many calls share are stored once per frame.

    to the recorder    (events missing before, pack)    or None: end of the stream
              pack     ([queue, …], [event, events, time in ms, index of the queue, shared value, … per call, in order],
                        {event: group})
             group     (events, finished columns as JSON, RAW fields)
    back               (events done, number of these lost, [note, …], why no file can be written or "")

The event loop writes numbers as JSON in half the time that `marshal` takes, and the recorder need not look at them.
Calls of a kind that has no group are not written: their events are among the missing ones.

Columns travel as members of a JSON object. A line of text is joined of such pieces, some written by the event loop and
some by the recorder.
"""

from __future__ import annotations

import marshal
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import msgspec

from cqs.events import Line

_FORMAT = 2
Fields = dict[str, Any]
"""Columns: for each field's name, its values in several events."""
Place = tuple[str, str, int, int, bool, bool, bool, int]
PLACE = ("account", "queue", "uid", "generation", "is_fifo", "is_pool", "is_single_delivery", "shard")
"""The fields of a Place, which is a queue or one of its shards."""
Group = tuple[int, bytes, Fields]
RAW = ("address", "to_address", "md5", "attributes")
"""Fields that take work to write, which is left to the recorder: addresses as numbers; digests, joined; and the
attributes in which a sender states run, name and index."""
CALL = 5
"""Number of values per call."""
Pack = tuple[list[Place], list[Any], dict[str, Group]]
NOTHING: Pack = [], [], {}
Note = tuple[str, str, dict[str, Any]]
"""An entry that the recorder sends to the server's log: its level, event and fields."""
GOODBYE = marshal.dumps(None, _FORMAT)
"""The frame that tells the recorder to close its file and exit."""


class Report(NamedTuple):
    """Tells the server what happened to the events that the recorder has been given since the last report."""

    lines: int
    """Number of events done: written or lost."""
    lost: int
    notes: list[Note]
    trouble: str = ""
    """Why nothing can be written now, or "" if all is well."""


def encode_frame(missing: int, pack: Pack) -> bytes:
    """Encodes a pack for the recorder, with the number of events that are missing before it. Raises ValueError for
    values that marshal can't write."""
    return marshal.dumps((missing, pack), _FORMAT)


def unpack(data: bytes) -> tuple[int, Pack]:
    """Returns how many events are missing before the calls of a frame, and the calls."""
    missing, pack = marshal.loads(data)
    return missing, pack


def count_events(pack: Pack) -> int:
    """Returns the number of events in the pack."""
    return sum(events for events, _, _ in pack[2].values())


def pack_report(report: Report) -> bytes:
    return marshal.dumps(tuple(report), _FORMAT)


def unpack_report(data: bytes) -> Report:
    return Report(*marshal.loads(data))


_DEFAULTS = {field.name: field.default for field in msgspec.structs.fields(Line)}


def to_columns(names: Iterable[str], rows: Iterable[Sequence[Any]]) -> Fields:
    """Returns rows, at least one, as columns. Raises ValueError unless each has a value for each name."""
    return dict(zip(names, zip(*rows, strict=True), strict=True))


def shortened(columns: Fields) -> Fields:
    """Leaves out columns that have only default values, and reduces those with equal values to one."""
    found: Fields = {}
    for name, values in columns.items():
        first = values[0]
        if first != values[-1] or values.count(first) < len(values):
            found[name] = values
        elif first != _DEFAULTS[name]:
            found[name] = [first]
    return found


def encode_members(columns: Fields) -> bytes:
    """Encodes columns as the members of a JSON object: `"name":[…],"name":[…]`; empty without columns. What is not
    valid Unicode becomes question marks. Raises TypeError for a value that JSON does not have."""
    try:
        text = msgspec.json.encode(columns)
    except UnicodeEncodeError:
        text = msgspec.json.encode({name: list(map(_unicode_of, values)) for name, values in columns.items()})
    return text[1:-1]


def _unicode_of(value: Any) -> Any:
    return value.encode(errors="replace").decode() if isinstance(value, str) else value
