"""Converts a message to a row of the table `messages`, and back, for all durable stores.

The message's id, its address, is split in two: `id` holds the time and a counter, and `tail` the rest. `queue` is the
storage id, which names one shard of a queue between two purges.

    id ║ queue ║ tail ║ sequence ║ sent_ms ║ visible_ms ║ grp ║ checksum ║ meta ║ body
                                  NULL when it is             CRC-32 of all   msgpack map of what differs
                                  the address's own           the others      from the defaults, or NULL

The checksum covers every other column, so that a bit flip on the disk is detected and never delivered.
"""

import struct
from functools import partial
from typing import Any

import msgspec

from cqs.model import ids
from cqs.model.invocation import Invocation
from cqs.model.message import Attribute, Message
from cqs.store.interface import Lease, Stored
from cqs.util.crc import crc32

COLUMNS = "id, queue, tail, sequence, sent_ms, visible_ms, grp, checksum, meta, body"

TAIL_BITS = ids.PARTITION_BITS + ids.INCARNATION_BITS
TAIL_MASK = (1 << TAIL_BITS) - 1

Row = tuple[int, int, int, int, int | None, int, str | None, int, bytes | None, bytes]

decode_text = partial(str, encoding="utf-8", errors="replace")
"""Decodes a text column for a driver, and replaces invalid bytes. A damaged group then fails its row's checksum, and
not the whole query."""

_HEAD = struct.Struct("<qqqqqq")


class _Meta(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """Holds the fields that few messages have. Fields may be added, never renamed."""

    sender_id: str = ""
    attributes: tuple[Attribute, ...] = ()
    trace_header: str | None = None
    dedup_id: str | None = None
    moved_id: str | None = None
    source_arn: str | None = None
    earlier_receives: int = 0
    earlier_first_ms: int = 0
    call: tuple[bytes, int, bytes] | None = None
    """The key, attempt and origin of the invocation."""
    arrived_ms: int = 0


_NO_META = msgspec.msgpack.encode(_Meta())
_encode_meta = msgspec.msgpack.Encoder().encode
_decode_meta = msgspec.msgpack.Decoder(_Meta).decode


def encode(storage_id: int, message: Message, call: Invocation | None = None) -> Row:
    """Returns the message's row, with its checksum, and with `call` as its invocation. Raises UnicodeEncodeError for
    text that is not valid Unicode (a lone surrogate)."""
    key, tail = message.address >> TAIL_BITS, message.address & TAIL_MASK
    sent_ms = None if message.sent_ms == key >> ids.COUNTER_BITS else message.sent_ms
    meta: bytes | None = _encode_meta(
        _Meta(
            message.sender_id,
            message.attributes,
            message.trace_header,
            message.dedup_id,
            message.moved_id,
            message.source_arn,
            message.earlier_receives,
            message.earlier_first_ms,
            None if call is None else (call.key, call.attempt, call.origin.to_bytes(16) if call.origin else b""),
            message.arrived_ms,
        )
    )
    if meta == _NO_META:
        meta = None
    body, group = message.body.encode(), message.group
    checksum = _checksum(key, storage_id, tail, message.sequence, sent_ms, message.visible_ms, group, meta, body)
    return (key, storage_id, tail, message.sequence, sent_ms, message.visible_ms, group, checksum, meta, body)


def decode(row: Row) -> Message | None:
    """Returns the row's message, or None if the row is damaged."""
    key, storage_id, tail, sequence, sent_ms, visible_ms, group, checksum, meta, body = row
    try:
        if checksum != _checksum(key, storage_id, tail, sequence, sent_ms, visible_ms, group, meta, body):
            return None
        rare = _Meta() if meta is None else _decode_meta(meta)
        address = ids.pack(key, tail)
        return Message(
            address=address,
            body=body.decode(),
            sent_ms=ids.ms_of(address) if sent_ms is None else sent_ms,
            visible_ms=visible_ms,
            sender_id=rare.sender_id,
            attributes=rare.attributes,
            trace_header=rare.trace_header,
            group=group,
            dedup_id=rare.dedup_id,
            sequence=sequence,
            moved_id=rare.moved_id,
            source_arn=rare.source_arn,
            earlier_receives=rare.earlier_receives,
            earlier_first_ms=rare.earlier_first_ms,
            arrived_ms=rare.arrived_ms,
            invocation=Invocation(*rare.call[:2], int.from_bytes(rare.call[2])) if rare.call else None,
        )
    except msgspec.DecodeError, ValueError, TypeError, AttributeError, struct.error:
        return None


def describe(
    key: int, tail: int, sequence: int, sent_ms: int | None, visible_ms: int, group: str | None, *lease: Any
) -> Stored:
    """Builds a `Stored` from a row's columns without the contents, followed by those of its lease. The lease's first
    column is None if there is no lease."""
    address = ids.pack(key, tail)
    return Stored(
        address,
        ids.ms_of(address) if sent_ms is None else sent_ms,
        visible_ms,
        group,
        sequence,
        None if lease[0] is None else Lease(address, *lease),
    )


def _checksum(
    key: int,
    storage_id: int,
    tail: int,
    sequence: int,
    sent_ms: int | None,
    visible_ms: int,
    group: str | None,
    meta: bytes | None,
    body: bytes,
) -> int:
    start = crc32(_HEAD.pack(key, storage_id, tail, sequence, -1 if sent_ms is None else sent_ms, visible_ms))
    if group is not None:
        start = crc32(group.encode(), start)
    if meta is not None:
        start = crc32(meta, start)
    return crc32(body, start)
