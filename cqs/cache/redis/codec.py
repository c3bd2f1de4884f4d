"""Encodes messages, leases and results between Python and the scripts.

    address    16 bytes, big-endian: byte order is numeric order
    meta       "sent_ms sequence group"                    never changes; "" = no group
    standing   "visible_ms is_flight number count first_ms", or "0": ready and never received
    lease      "ends_ms number count first_ms place mark"  ends_ms 0 = not in flight
    content    a Message without its address, as MessagePack

Bodies are copied as they are, never escaped or parsed. A leading zero in a meta stands for `Received.is_recorded`.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, cast

import msgspec

from cqs.cache.interface import (
    CONTENT_BYTES_MAX,
    REOFFERED_MAX,
    BackoffRule,
    Entry,
    Received,
    Residency,
    State,
    TakeRequest,
    Ticket,
)
from cqs.cache.overflow import Notes, Overflow
from cqs.cache.paths import encode_tenant
from cqs.cache.sends import CALL_COST, ITEM_COST, SHORT_BYTES, SHORT_ITEM, SentEntry, Stage, name_queue, pack_item
from cqs.errors import CacheUnavailable
from cqs.model.message import Attribute, Message
from cqs.model.pool import Pool
from cqs.model.sharding.shard import Shard

ADDRESS_BYTES = 16
RESIDENCY = {b"a": Residency.ABSENT, b"i": Residency.INITIALIZING, b"r": Residency.READY}
_NEVER_RECEIVED = b"0"


class _Content(msgspec.Struct, array_like=True, gc=False):
    """The fields of a content, in their order."""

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


def encode_addresses(addresses: Iterable[int]) -> list[bytes]:
    return [address.to_bytes(ADDRESS_BYTES) for address in addresses]


def decode_address(word: bytes) -> int:
    return int.from_bytes(word, "big")


def encode_content(message: Message, has_room: Callable[[int], bool]) -> bytes:
    """Encodes a message without its address. Returns b"" for one that is too large, or for whose bytes there is no
    room."""
    if len(message.body) >= CONTENT_BYTES_MAX:
        return b""
    content = _encoder.encode(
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
    return content if len(content) <= CONTENT_BYTES_MAX and has_room(len(content)) else b""


def decode_content(address: int, word: bytes) -> Message:
    """Decodes what `encode_content` wrote. Raises CacheUnavailable when `word` is not a valid content."""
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


def encode_entries(entries: Iterable[Entry], is_fifo: bool, has_room: Callable[[int], bool]) -> list[bytes]:
    """Encodes each entry as four arguments of `put.lua` and `fill.lua`: its address, standing, meta and content."""
    words: list[bytes] = []
    meta_format = b"%d %020d %b" if is_fifo else b"%d %d %b"
    for entry in entries:
        content = encode_content(entry.message, has_room) if entry.message else b""
        meta = meta_format % (entry.sent_ms, entry.sequence, entry.group.encode() if entry.group else b"")
        if not content and type(entry) is SentEntry and entry.invocation:
            meta = b"0" + meta
        standing = _NEVER_RECEIVED
        if entry.visible_ms or entry.receive_count or entry.receive_number:
            lease = entry.state is State.IN_FLIGHT, entry.receive_number, entry.receive_count, entry.first_receive_ms
            standing = b"%d %d %d %d %d" % (max(0, entry.visible_ms), *lease)
        words += entry.address.to_bytes(ADDRESS_BYTES), standing, meta, content
    return words


def encode_sends(shard: Shard, entries: Iterable[Any], budget_bytes: int) -> list[bytes]:
    """Returns the arguments by which `put_sends.lua` records the attempts of these `SentEntry`s, or none if they have
    no attempts. The calls and their items alternate. Their cost in bytes is left out if there is a repeat."""
    calls: dict[bytes, bytes] = {}
    number, stage, pack, cost, has_repeat = shard.number, Stage.STORED, SHORT_ITEM.pack, 0, False
    for one in entries:
        if (call := one.invocation) is not None:
            if call.origin or call.attempt > 1:
                item, has_repeat = pack_item(call, one.address, stage, number, 0), has_repeat or call.attempt > 1
            else:
                item = pack(call.key[15], SHORT_BYTES, one.address.to_bytes(ADDRESS_BYTES), 1, stage, number)
            name = call.key[:15]
            calls[name] = calls[name] + item if name in calls else item
            cost += len(item) + ITEM_COST
    queue, words = name_queue(shard), []
    for name, items in calls.items():
        words += [queue + name, items]
    cost_word = b"" if has_repeat else b"%d" % (cost + CALL_COST * len(calls))
    return words and [*words, b"%d" % len(words), cost_word, b"%d" % budget_bytes]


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


def decode_received(words: Sequence[Any], received_ms: int) -> list[Received]:
    """Decodes the messages in the answer of `take.lua`: address, meta, lease and content of each."""
    received: list[Received] = []
    each = iter(words)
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
                message=decode_content(address, content) if content is not None else None,
                receive_count=int(count),
                first_receive_ms=int(first),
                receive_number=int(number),
                received_ms=received_ms,
                hidden_until_ms=int(ends) or received_ms,
                is_recorded=content is None and sent.startswith(b"0") and sent != b"0",
            )
        )
    return received
