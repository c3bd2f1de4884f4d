"""What a session is given, and what it returns."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from cqs.store.cassandra.statements import Statement

Row = tuple[Any, ...]
Named = dict[str, Any]


def whole(rows: Iterable[Row]) -> list[Row]:
    """The rows without missing cells. A row's cells end one by one (by TTL, by writes with equal stamps and unequal
    TTLs, or were never all there: an UPDATE after a DELETE), and its key may outlive them: such a row is gone."""
    return [row for row in rows if None not in row]


class Write(NamedTuple):
    """A statement and its values."""

    statement: Statement
    values: Sequence[object]


class Decision(NamedTuple):
    """The result of a conditional write. `found`: the rows that conflicted, by column."""

    is_applied: bool
    found: list[Named]
