"""Packs prepared writes into requests of Cassandra's native protocol, version 4.

    EXECUTE   id ║ consistency ║ flags ║ values ║ timestamp
    BATCH     unlogged ║ count ║ (prepared ║ id ║ values) … ║ consistency ║ flags ║ timestamp
    values    count ║ (length ║ bytes) …                       length -1: null, -2: unset

The driver makes the same bytes at a higher cost. Only the column types of messages and leases are known here.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, BinaryIO, NamedTuple

from cqs.store.cassandra.statements import UNSET

_EXECUTE, _BATCH = 0x0A, 0x0D
_UNLOGGED = _PREPARED = b"\x01"
_HAS_VALUES, _HAS_TIMESTAMP = 0x01, 0x20
_short, _int, _long = struct.Struct(">H").pack, struct.Struct(">i").pack, struct.Struct(">q").pack
_options = struct.Struct(">HB").pack
_NULL, _UNSET = _int(-1), _int(-2)


def _blob(value: bytes) -> bytes:
    return _int(len(value)) + value


_PACKS: dict[str, Callable[[Any], bytes]] = {
    "smallint": partial(struct.Struct(">ih").pack, 2),
    "int": partial(struct.Struct(">ii").pack, 4),
    "bigint": partial(struct.Struct(">iq").pack, 8),
    "blob": _blob,
    "varchar": lambda text: _blob(text.encode()),
}
Unpackable = (struct.error, TypeError, ValueError, AttributeError)
"""What is raised for values that do not fit their columns."""


class Request(NamedTuple):
    """A request without its frame's header, in the form that the driver's connections send."""

    opcode: int
    body: bytes
    tracing: bool = False
    custom_payload: None = None

    def send_body(self, out: BinaryIO, protocol_version: int) -> None:
        out.write(self.body)


class Packer:
    """Of one prepared statement. Its methods raise one of `Unpackable`."""

    __slots__ = ("_count", "_key_places", "_packs", "id")

    def __init__(self, prepared: Any) -> None:
        """`prepared`: the driver's PreparedStatement, with a partition key of several columns. Raises KeyError for a
        column type that is not known here."""
        self.id: bytes = _short(len(prepared.query_id)) + prepared.query_id
        self._packs = [_PACKS[column.type.typename] for column in prepared.column_metadata]
        self._count = _short(len(self._packs))
        self._key_places: Sequence[int] = prepared.routing_key_indexes
        assert len(self._key_places) > 1

    def values(self, values: Sequence[object]) -> bytes:
        pairs = zip(self._packs, values, strict=True)
        return self._count + b"".join(
            [_UNSET if value is UNSET else _NULL if value is None else pack(value) for pack, value in pairs]
        )

    def partition_key(self, values: Sequence[object]) -> bytes:
        """As Cassandra hashes it: each column as a length of two bytes, the value, and a zero."""
        return b"".join([self._packs[place](values[place])[2:] + b"\0" for place in self._key_places])


def request_of(writes: Sequence[tuple[Packer, Sequence[object]]], consistency: int, now_us: int) -> Request:
    """One write alone, several as an unlogged batch. `now_us` stamps those that have no timestamp of their own."""
    if len(writes) == 1:
        packer, values = writes[0]
        options = _options(consistency, _HAS_VALUES | _HAS_TIMESTAMP)
        return Request(_EXECUTE, b"".join((packer.id, options, packer.values(values), _long(now_us))))
    parts = [_UNLOGGED, _short(len(writes))]
    for packer, values in writes:
        parts += (_PREPARED, packer.id, packer.values(values))
    parts += (_options(consistency, _HAS_TIMESTAMP), _long(now_us))
    return Request(_BATCH, b"".join(parts))
