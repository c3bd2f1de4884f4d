"""The layout of a queue: its shards (the exchanges of EQS), and which of them take sends and are read.

    shard   0          1        │ 2          │ 3          4
            writable            │ draining   │ retired
                       writable ┘   readable ┘               extent ┘

A shard is what a queue without a layout is: it has a storage id, rows in the store and a place in the cache. Messages
never move between shards. The last shards stop taking sends first; once empty they are retired, and receives skip them.
A retired shard is not forgotten: it is swept, purged and deleted with its queue, and read again if a message turns up.

Shard 0 has the uid of its queue. The others' are derived from it, so a receipt handle names its shard to a node of any
layout version.
"""

from __future__ import annotations

import msgspec

SHARDS_MAX = 64
UID_BITS = 48
UID_MASK = (1 << UID_BITS) - 1
UID_STEP = 0x9E37_79B9_7F4B
"""From the uid of one shard to the next; odd, so it can be divided by. Stored data depends on it."""
_STEP_INVERSE = pow(UID_STEP, -1, 1 << UID_BITS)


class Layout(msgspec.Struct, frozen=True, kw_only=True):
    """1 ≤ writable ≤ readable ≤ extent ≤ SHARDS_MAX. It is versioned with its queue."""

    writable: int = 1
    readable: int = 1
    extent: int = 1
    changed_ms: int = 0
    """When `writable` last changed."""

    def resize(self, writable: int, now_ms: int) -> Layout:
        """The layout in which so many shards take sends; those above them drain."""
        if writable == self.writable:
            return self
        readable, extent = max(self.readable, writable), max(self.extent, writable)
        return msgspec.structs.replace(self, writable=writable, readable=readable, extent=extent, changed_ms=now_ms)


def derive_uid(queue_uid: int, shard: int) -> int:
    """The uid of a queue's shard. With the shard's uid and its number negated: the uid of the queue."""
    return (queue_uid + shard * UID_STEP) & UID_MASK


def find_number(queue_uid: int, shard_uid: int) -> int | None:
    """Which shard of the queue has this uid; None if no shard of it can."""
    number = (shard_uid - queue_uid) * _STEP_INVERSE & UID_MASK
    return number if number < SHARDS_MAX else None
