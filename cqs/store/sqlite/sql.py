"""Runs SQLite statements over many rows at once.

A statement costs about as much as a row: Python binds, SQLite starts and ends, the GIL is released and reacquired, and
a busy event loop may hold it meanwhile. So n rows go in as multi-row INSERTs of 64, 32, … 1 rows (at most seven for
fewer than 128), and ids as IN lists, padded to the next power of two by repeating the last one. As only powers of two
occur as texts, the connection's prepared statement cache holds all of them.
"""

import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache

from cqs.model import ids

ROWS_MAX = 64
IDS_MAX = 256

Value = int | str | bytes | None


@lru_cache(maxsize=128)
def _write_insert(before: str, columns: int, count: int, after: str) -> str:
    row = f"({','.join('?' * columns)})"
    return f"{before} VALUES {','.join([row] * count)}{after}"


@lru_cache(maxsize=128)
def _write_list(before: str, count: int, after: str) -> str:
    return f"{before} ({','.join('?' * count)}) {after}"


def insert(connection: sqlite3.Connection, before: str, rows: Sequence[tuple[Value, ...]], after: str = "") -> int:
    """Inserts the rows with as few statements as possible, and returns how many it changed. `before` is the SQL up to
    VALUES, and `after` follows the values."""
    start = changed = 0
    while start < len(rows):
        count = min(ROWS_MAX, 1 << (len(rows) - start).bit_length() - 1)
        values: list[Value] = []
        for row in rows[start : start + count]:
            values += row
        changed += connection.execute(_write_insert(before, len(rows[0]), count, after), values).rowcount
        start += count
    return changed


def over_ids(
    connection: sqlite3.Connection, before: str, keys: Sequence[int], after: str = "", first: Iterable[Value] = ()
) -> Iterator[sqlite3.Cursor]:
    """Runs a statement with an IN list for each chunk of the row ids `keys`, and yields its cursor. `before` is the SQL
    up to the list, and `after` follows it. `first` has the values for placeholders in `before`. Statements run only as
    the caller iterates."""
    for start in range(0, len(keys), IDS_MAX):
        chunk = list(keys[start : start + IDS_MAX])
        count = 1 << (len(chunk) - 1).bit_length()
        chunk += chunk[-1:] * (count - len(chunk))
        yield connection.execute(_write_list(before, count, after), (*first, *chunk))


def delete(connection: sqlite3.Connection, before: str, keys: Sequence[int], first: Iterable[Value] = ()) -> None:
    """Runs a DELETE for all the row ids, as `over_ids` does."""
    for _ in over_ids(connection, before, keys, first=first):
        pass


def present(connection: sqlite3.Connection, table: str, storage_id: int, addresses: Sequence[int]) -> set[int]:
    """Returns which of the addresses (message ids) have a row of this storage id in `table`, which is "messages" or
    "claims"."""
    found: set[int] = set()
    select = f"SELECT id, tail FROM {table} WHERE queue = ? AND id IN"
    for cursor in over_ids(connection, select, [ids.key_of(address) for address in addresses], first=(storage_id,)):
        found.update(ids.pack(key, tail) for key, tail in cursor)
    return found.intersection(addresses)
