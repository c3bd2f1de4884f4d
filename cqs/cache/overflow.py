"""Describes the messages that do not fit into the cache when a shard, one part of a queue, has a long backlog.

The cache holds only the shard's first messages, its window. The others, the overflow, are only in the store. Positions
are addresses.

    addresses ─►   ████████░██░░█████████████│················································
                   window    ▲ deferred      start                                 new sends ▲

A shard with an overflow is partial, any other is whole. A top-up (`cqs.coherence.loading.top_up`) moves messages into
the window.
"""

import msgspec

from cqs.model import ids

CHECK_MS = 1_000
"""How often the cache reports a partial shard, so that a node checks whether to top it up."""
LOW_WATER = 1_000
"""With fewer ready messages than this, a partial shard tells receives that it needs a top-up."""
TOP_UP_LEASE_MS = 3_000
"""After its last page, a top-up keeps others from beginning for this long."""
PENDING_MAX = 1_000
"""How many messages a shard remembers that were sent during a top-up and not admitted to the window."""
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
    """How many of the messages were delayed or in flight."""
    blocked: int = 0
    """How many of the messages belonged to a tenant that could not be served."""


class Notes(msgspec.Struct, frozen=True, kw_only=True):
    """Holds what one top-up leaves for the next. The cache keeps it, and looks only at `count_after_ms`."""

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
    def is_counted(self) -> bool:
        """Whether `count` is known. After a fill it is not, until a node has counted the store."""
        return self.notes.count_after_ms is None

    @property
    def lowest(self) -> int:
        """The address below which no message is missing."""
        return min(self.start, self.notes.deferred.start) if self.notes.deferred else self.start
