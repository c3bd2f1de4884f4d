"""Encodes messages, leases and results between Python and the scripts.

    address    16 bytes, big-endian: byte order is numeric order
    meta       "sent_ms sequence group"                    never changes; "" = no group
    standing   "visible_ms is_flight number count first_ms", or "0": ready and never received
    lease      "ends_ms number count first_ms place mark"  ends_ms 0 = not in flight
    content    a Message without its address, as MessagePack

Bodies are copied as they are, never escaped or parsed. A leading zero in a meta stands for `Received.is_recorded`.
"""

from collections.abc import Sequence
from typing import Any, cast

import msgspec

from cqs.cache.interface import REOFFERED_MAX, BackoffRule, Entry, Received, Residency, State, TakeRequest, Ticket
from cqs.cache.overflow import Notes, Overflow
from cqs.cache.paths import encode_tenant
from cqs.cache.sends import SentEntry
from cqs.errors import CacheUnavailable
from cqs.model.message import Attribute, Message
from cqs.model.pool import Pool

ADDRESS_BYTES = 16
RESIDENCY = {b"a": Residency.ABSENT, b"i": Residency.INITIALIZING, b"r": Residency.READY}
_NEVER_RECEIVED = b"0"


class _Content(msgspec.Struct, array_like=True, gc=False):
    body: str
    sent_ms: int
    visible_ms: int
    sender_id: str
    group: str | None
    sequence: int
    dedup_id: str | None
    trace_header: str | None
    moved_id: str | None
    source_arn: str | None
    attributes: tuple[tuple[str, str, bytes], ...] = ()
    earlier_receives: int = 0
    earlier_first_ms: int = 0
    arrived_ms: int = 0


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Content)


def encode_address(address: int) -> bytes:
    return address.to_bytes(ADDRESS_BYTES, "big")


def decode_address(word: bytes) -> int:
    return int.from_bytes(word, "big")


def encode_message(message: Message) -> bytes:
    """Encodes a message without its address. The result is never empty."""
    return _encoder.encode(
        _Content(
            message.body,
            message.sent_ms,
            message.visible_ms,
            message.sender_id,
            message.group,
            message.sequence,
            message.dedup_id,
            message.trace_header,
            message.moved_id,
            message.source_arn,
            tuple((one.name, one.data_type, one.value) for one in message.attributes) if message.attributes else (),
            message.earlier_receives,
            message.earlier_first_ms,
            message.arrived_ms,
        )
    )


def decode_message(address: int, word: bytes) -> Message:
    """Decodes what `encode_message` wrote. Raises CacheUnavailable when `word` is not a valid content."""
    try:
        content = _decoder.decode(word)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise CacheUnavailable(f"Redis holds a damaged message: {error}") from error
    return Message(
        address=address,
        body=content.body,
        sent_ms=content.sent_ms,
        visible_ms=content.visible_ms,
        sender_id=content.sender_id,
        attributes=tuple(Attribute(*one) for one in content.attributes) if content.attributes else (),
        trace_header=content.trace_header,
        group=content.group,
        dedup_id=content.dedup_id,
        sequence=content.sequence,
        moved_id=content.moved_id,
        source_arn=content.source_arn,
        earlier_receives=content.earlier_receives,
        earlier_first_ms=content.earlier_first_ms,
        arrived_ms=content.arrived_ms,
    )


def encode_entry(entry: Entry, *, is_fifo: bool, content: bytes) -> tuple[bytes, bytes, bytes, bytes]:
    """Encodes an entry, as `put.lua` and `fill.lua` expect it."""
    group = entry.group.encode() if entry.group else b""
    meta = (b"%d %020d %b" if is_fifo else b"%d %d %b") % (entry.sent_ms, entry.sequence, group)
    if not content and type(entry) is SentEntry and entry.invocation:
        meta = b"0" + meta
    standing = _NEVER_RECEIVED
    if entry.visible_ms or entry.receive_count or entry.receive_number:
        standing = b"%d %d %d %d %d" % (
            max(0, entry.visible_ms),
            entry.state is State.IN_FLIGHT,
            entry.receive_number,
            entry.receive_count,
            entry.first_receive_ms,
        )
    return entry.address.to_bytes(ADDRESS_BYTES, "big"), standing, meta, content


def encode_overflow(overflow: Overflow | None) -> tuple[bytes, int, bytes]:
    if overflow is None:
        return b"", 0, b""
    return encode_address(overflow.start), overflow.count, msgspec.json.encode(overflow.notes)


def decode_overflow(words: object) -> Overflow:
    start, count, notes = cast("tuple[bytes, int, bytes]", words)
    return Overflow(start=decode_address(start), count=count, notes=msgspec.json.decode(notes or b"{}", type=Notes))


def encode_tickets(tickets: Sequence[Ticket]) -> list[bytes | int]:
    """Encodes each ticket as two arguments of a script: its address and its receive number."""
    return [word for one in tickets for word in (encode_address(one.address), one.receive_number)]


def encode_backoff(rule: BackoffRule | None) -> list[bytes]:
    """Returns the argument that `backoff.lua` reads, or no argument."""
    return [b"%d %d %d" % (rule.backoff.min_ms, rule.backoff.max_ms, rule.receives_max)] if rule else []


def encode_controls(request: TakeRequest) -> bytes:
    """Encodes a take's pool version with its rate and back-off, as one argument of `take.lua`."""
    numbers = b"%d %d %d" % (request.pool_version, request.interval_us, request.paced_us)
    return b" ".join([numbers, *encode_backoff(request.backoff)])


def encode_pool(pool: Pool | None) -> list[bytes | int]:
    """Returns the arguments of `configure.lua`."""
    if pool is None:
        return [0, b"", 0]
    defaults = pool.version, pool.dequeue_max, pool.zone_concurrency, pool.tenant_concurrency, pool.tenant_rate
    limits = [
        encode_tenant(name) + b" ".join(b"-" if one is None else b"%d" % one for one in msgspec.structs.astuple(own))
        for name, own in pool.tenants.items()
    ]
    return [pool.version, b"%d %d %d %d %d" % defaults, REOFFERED_MAX, *limits]


def decode_entry(address: int, found: Sequence[bytes | None]) -> Entry | None:
    """Decodes an entry, from the answer of `lookup.lua`."""
    if not found:
        return None
    meta, lease, due = found
    assert meta is not None
    sent, sequence, group = meta.split(b" ", 2)
    entry = Entry(
        address=address,
        sent_ms=int(sent),
        sequence=int(sequence),
        group=group.decode() if group else None,
    )
    ends = 0
    if lease is not None:
        ends, entry.receive_number, entry.receive_count, entry.first_receive_ms = map(int, lease.split(b" ", 4)[:4])
    if due is not None:
        entry.state, entry.visible_ms = (State.IN_FLIGHT if ends else State.DELAYED), int(due)
    return entry


def decode_received(words: Sequence[bytes | None], received_ms: int) -> list[Received]:
    """Decodes the messages in the answer of `take.lua`: address, meta, lease and content of each."""
    received: list[Received] = []
    each = iter(cast("Sequence[Any]", words))
    for word, meta, lease, content in zip(each, each, each, each, strict=True):
        sent, sequence, group = meta.split(b" ", 2)
        ends, number, count, first, _ = lease.split(b" ", 4)
        address = int.from_bytes(word, "big")
        received.append(
            Received(
                address=address,
                sent_ms=int(sent),
                group=group.decode() if group else None,
                sequence=int(sequence),
                message=decode_message(address, content) if content is not None else None,
                receive_count=int(count),
                first_receive_ms=int(first),
                receive_number=int(number),
                received_ms=received_ms,
                hidden_until_ms=int(ends) or received_ms,
                is_recorded=content is None and sent.startswith(b"0") and sent != b"0",
            )
        )
    return received
