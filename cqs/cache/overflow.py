"""What a cache knows of a shard's overflow: the messages that are only in the store, since its window was full.

    addresses ─►   ████████░██░░█████████████│················································
                   window    ▲ deferred      start                                 new sends ▲

A shard with an overflow is partial, any other is whole. `cqs.coherence.loading.top_up` moves messages into the window.
"""

from __future__ import annotations

import msgspec

from cqs import ids

CHECK_MS = 1_000
"""How often `reveal` reports a partial shard."""
LOW_WATER = 1_000
"""A take reports a partial shard that has fewer ready messages."""
TOP_UP_LEASE_MS = 3_000
"""After its last page, a top-up keeps others from beginning for so long."""
PENDING_MAX = 1_000
"""How many skipped puts a shard keeps for the end of a top-up."""
CAPACITY_MIN = 50
"""A shard's capacity on a server that is almost full."""


class Deferred(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the messages that one pass along the store has left out, since they could not be delivered yet. Their
    addresses lie from `start` to below `end`."""

    start: int = ids.END
    end: int = 0
    began_ms: int = 0
    due_ms: int = 0
    """When the first of them may be deliverable."""
    hidden: int = 0
    blocked: int = 0
    """How many were delayed or in flight, and how many belonged to a tenant that could not be served."""


class Notes(msgspec.Struct, frozen=True, kw_only=True):
    """Holds what one top-up leaves for the next. The cache only keeps it."""

    deferred: Deferred | None = None
    delayed: int = 0
    """How many messages of the overflow are known to be delayed."""
    count_after_ms: int | None = None
    """From when a node may begin to count the overflow; None = it has been counted."""
    has_groups: bool = False
    """The messages that were read last have a group."""


class Overflow(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the messages of a shard that are only in the store. Below `start`, only deferred messages are missing
    in the cache. `count` is about how many are missing in all."""

    start: int = 0
    count: int = 0
    notes: Notes = Notes()

    @property
    def lowest(self) -> int:
        """The address below which no message is missing."""
        return min(self.start, self.notes.deferred.start) if self.notes.deferred else self.start
