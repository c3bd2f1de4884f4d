"""The records by which a cluster recognizes a repeated send (`cqs.coherence.repeated_sends`).

    key                                  record
    queue (8) │ invocation's key (16)    address (16) │ attempt (1) │ stage (1) │ shard (2) │ origin (16) │ took (2)

A record is never changed, and stays true for ever. So it belongs to no shard or incarnation, and any server may have
it. A server has two tables for all its queues: one for the keys that a repeat has written, and one for all others. A
table has two generations. When the newer has used its period or its bytes, an empty one replaces the older.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from enum import IntEnum

import msgspec

from cqs.cache.interface import Entry
from cqs.invocation import WINDOW_MS
from cqs.message import Message
from cqs.sharding.shard import Shard, find_first

_KEY, _RECORD, _KEYED = struct.Struct(">Q16s"), struct.Struct(">16sBBH16sH"), struct.Struct(">Q16s16sBBH16sH")
KEY_BYTES, RECORD_BYTES, ATTEMPT_AT = _KEY.size, _RECORD.size, 16
TOOK_MS_MAX = 65_535
RECORDS_MAX = 16
"""The most records of one key in a generation."""
KEY_COST, RECORD_COST = 96, 48
"""The bytes of Redis's memory that a key and a record are counted as."""
FIRSTS_MS, REPEATS_MS = WINDOW_MS, 3_600_000
"""The periods of the two tables."""
FIRSTS_DIVISOR, REPEATS_DIVISOR = 10, 40
"""A generation may use this part of the budget for contents: all four together, a quarter."""
BUDGET_BYTES_MIN = 1_000_000
"""Stands in for a smaller budget."""


class Stage(IntEnum):
    """Says how far one attempt's copy has come. Only the sender of a repeat chooses among the last three, once."""

    UNCERTAIN = 0
    """It may not be stored."""
    STORED = 1
    KEPT = 2
    """It stays, and so do all others."""
    REPLACING = 3
    """It stays, and the copies of earlier attempts are not needed."""
    WITHDRAWN = 4
    """It is not needed, since an earlier attempt is stored."""


class Copy(msgspec.Struct, frozen=True, gc=False, order=True):
    """Describes the message that one attempt at a send has written. `origin` is `Invocation.origin`."""

    attempt: int
    address: int
    stage: Stage
    shard: int
    origin: int
    took_ms: int = 0
    """How long after the time of its address the sender of a repeat decided."""


class SentEntry(Entry, gc=False, kw_only=True):
    """Holds a new message's entry, with the key and record that its put adds."""

    record: bytes = b""


def encode(shard: Shard, messages: Iterable[Message], stage: Stage, took_ms: int = 0) -> list[bytes]:
    """Returns the key and record of each message, or b"" for one without an invocation."""
    queue, number, pack = find_first(shard).storage_id, shard.number, _KEYED.pack
    return [
        pack(queue, call.key, one.address.to_bytes(16), call.attempt, stage, number, call.origin.to_bytes(16), took_ms)
        if (call := one.invocation)
        else b""
        for one in messages
    ]


def decode(records: bytes) -> list[Copy] | None:
    """Returns the copies that one key's records describe, by attempt, each at its last stage. Returns None if there
    are so many that some may have been left out."""
    found = sorted(
        Copy(attempt, int.from_bytes(address), Stage(stage), shard, int.from_bytes(origin), took_ms)
        for address, attempt, stage, shard, origin, took_ms in set(_RECORD.iter_unpack(records))
    )
    return list({one.address: one for one in found}.values()) if len(found) < RECORDS_MAX else None
