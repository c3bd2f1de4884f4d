"""Columns as members of a JSON object. A line of text is joined of such pieces, some written by the event loop and some
by the recorder."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from cqs.events import Line
from cqs.journal.calls import Fields

_DEFAULTS = {field.name: field.default for field in msgspec.structs.fields(Line)}


def columns_of(names: Iterable[str], rows: Iterable[Sequence[Any]]) -> Fields:
    """Rows, at least one, as columns. Raises ValueError unless each has a value for each name."""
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


def members_of(columns: Fields) -> bytes:
    """`"name":[…],"name":[…]`; empty without columns. What is not valid Unicode becomes question marks. Raises
    TypeError for a value that JSON does not have."""
    try:
        text = msgspec.json.encode(columns)
    except UnicodeEncodeError:
        text = msgspec.json.encode({name: list(map(_unicode_of, values)) for name, values in columns.items()})
    return text[1:-1]


def _unicode_of(value: Any) -> Any:
    return value.encode(errors="replace").decode() if isinstance(value, str) else value
