"""The records by which a cluster recognizes a repeated send (`cqs.coherence.retries.cluster`).

    key      queue (8) │ invocation's key (16)
    record   size (1) │ address (16) │ attempt (1) │ stage (1) │ shard (2) │ unless both are 0: origin (16) │ took (2)

The keys of a batch differ only in their last byte, so its records are kept together. The rest of the key names the
call, and that byte with a record is an item.

A record is never changed, and stays true for ever. So it belongs to no shard or incarnation, and any server may have
it. A server has two tables for all its queues: one for the keys that a repeat has written, and one for all others. A
table has several generations. When the newest has used its period or its bytes, an empty one replaces the oldest.
"""

import struct
from collections.abc import Iterable, Iterator
from enum import IntEnum
from functools import lru_cache
from typing import Protocol

import msgspec

from cqs.cache.interface import Entry
from cqs.model.invocation import WINDOW_MS, Invocation
from cqs.model.sharding.shard import Shard, find_first

SHORT_ITEM, _LONG_ITEM = struct.Struct(">BB16sBBH"), struct.Struct(">BB16sBBH16sH")
_RECORD = struct.Struct(">x16sBBH16sH")
CALL_BYTES, KEY_BYTES, ATTEMPT_AT = 23, 24, 17
SHORT_BYTES, RECORD_BYTES = SHORT_ITEM.size - 1, _RECORD.size
TOOK_MS_MAX = 65_535
RECORDS_MAX = 16
"""The most records of one key in a generation."""
CALL_COST, ITEM_COST = 96, 4
"""The bytes of Redis's memory that a call is counted as, and an item beyond its length."""
FIRSTS_MS, REPEATS_MS = WINDOW_MS, 3_600_000
"""The periods of the two tables."""
FIRSTS_GENERATIONS, REPEATS_GENERATIONS = 5, 2
FIRSTS_DIVISOR, REPEATS_DIVISOR = 25, 40
"""A generation may use this part of the budget for contents, or of a server's free memory: all together, a quarter."""
BUDGET_BYTES_MIN = 1_000_000
"""Stands in for a smaller budget."""


class Stage(IntEnum):
    """Says how far one attempt's copy has come. Only its sender chooses among the last three, once."""

    UNCERTAIN = 0
    """It may not be stored."""
    STORED = 1
    KEPT = 2
    """It stays, and so do all others."""
    REPLACING = 3
    """It stays, and the copies of earlier attempts are not needed."""
    WITHDRAWN = 4
    """It is not needed, since an earlier attempt is stored, or the store has refused it."""


class Copy(msgspec.Struct, frozen=True, gc=False, order=True):
    """Describes the message that one attempt at a send has written. `origin` is `Invocation.origin`."""

    attempt: int
    address: int
    stage: Stage
    shard: int
    origin: int
    took_ms: int = 0
    """How long after the time of its address its sender decided or gave up; 0 before that."""

    @property
    def is_abandoned(self) -> bool:
        """Whether this is a repeat whose write has ended with an unknown outcome. It never replaces another copy."""
        return self.attempt > 1 and self.stage <= Stage.STORED and self.took_ms > 0


class SentEntry(Entry, gc=False, kw_only=True):
    """Holds a new message's entry, with the attempt that its put records as stored."""

    invocation: Invocation | None = None


class Addressed(Protocol):
    """A message or an entry, with the attempt that has sent it."""

    @property
    def address(self) -> int: ...
    @property
    def invocation(self) -> Invocation | None: ...


@lru_cache(4_096)
def name_queue(shard: Shard) -> bytes:
    """Returns the beginning of all keys of the shard's queue."""
    return find_first(shard).storage_id.to_bytes(8)


def encode(shard: Shard, messages: Iterable[Addressed], stage: Stage, took_ms: int = 0) -> list[bytes]:
    """Returns the key and record of each message, or b"" for one without an invocation."""
    queue, number = name_queue(shard), shard.number
    return [
        queue + call.key[:-1] + pack_item(call, one.address, stage, number, took_ms)
        if (call := one.invocation)
        else b""
        for one in messages
    ]


def pack_item(call: Invocation, address: int, stage: Stage, shard: int, took_ms: int) -> bytes:
    """Returns the item of one attempt's copy."""
    fields = address.to_bytes(16), call.attempt, stage, shard
    if call.origin or took_ms:
        return _LONG_ITEM.pack(call.key[-1], RECORD_BYTES, *fields, call.origin.to_bytes(16), took_ms)
    return SHORT_ITEM.pack(call.key[-1], SHORT_BYTES, *fields)


def split(joined: bytes, prefix_bytes: int = 0) -> Iterator[bytes]:
    """Yields the records in a text, each with the bytes that stand before it."""
    start = 0
    while start < len(joined):
        end = start + prefix_bytes + max(joined[start + prefix_bytes], SHORT_BYTES)
        yield joined[start:end]
        start = end


def decode(records: bytes) -> list[Copy] | None:
    """Returns the copies that one key's records describe, by attempt, each at its last stage. Returns None if there
    are so many that some may have been left out."""
    unpacked = {_RECORD.unpack(one.ljust(RECORD_BYTES, b"\0")) for one in split(records)}
    found = sorted(
        Copy(attempt, int.from_bytes(address), Stage(stage), shard, int.from_bytes(origin), took_ms)
        for address, attempt, stage, shard, origin, took_ms in unpacked
    )
    last: dict[int, Copy] = {}
    for one in found:
        took_ms = one.took_ms or last.get(one.address, one).took_ms
        last[one.address] = one if took_ms == one.took_ms else msgspec.structs.replace(one, took_ms=took_ms)
    return list(last.values()) if len(found) < RECORDS_MAX else None
