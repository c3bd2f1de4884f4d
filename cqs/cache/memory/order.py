"""The ready messages and their order: the part of the memory cache in which standard and FIFO shards differ.

The shard owns entries, states and counts; a ready queue owns the order. The shard reports every transition of a
message:

        join ──► │                  │ ──► next, start ──► in flight ──► finish
      rejoin ──► │   ready queue    │ ◄─────────── undo, unlock ◄──┘
                 │                  │ ──► leave
"""

from collections.abc import Sequence
from typing import Protocol

from cqs.cache.interface import Entry


class ReadyQueue(Protocol):
    """Decides in which order the ready messages of one shard are delivered."""

    groups_in_flight: int
    """Message groups with something in flight; 0 on a standard shard."""

    def join(self, entry: Entry, now_ms: int) -> None:
        """Appends a ready message at the back (FIFO: at its position)."""

    def rejoin(self, entries: Sequence[Entry]) -> None:
        """Puts messages that returned at the front, in this order (FIFO: at their positions)."""

    def undo(self, entry: Entry, now_ms: int) -> None:
        """Puts an in-flight message back in its old place, as if it had never been delivered. It includes `unlock`."""

    def leave(self, entry: Entry, now_ms: int) -> None:
        """Records that the message is no longer ready, or was removed, without having been returned by `next`. Its
        state already says so; the object never enters the queue again."""

    def has_next(self) -> bool:
        """Returns whether a take that began now would get a message from `next`."""

    def next(self, now_ms: int) -> Entry | None:
        """Takes the next message out of the queue; the caller starts or drops it before the next call."""

    def close_turn(self) -> None:
        """Ends a take, so that the next call of `next` begins another."""

    def start(self, entry: Entry, now_ms: int) -> None:
        """Records that the message is now in flight."""

    def finish(self, entry: Entry, now_ms: int) -> None:
        """Records that the message was removed while in flight."""

    def unlock(self, entry: Entry, now_ms: int) -> None:
        """Records that the message is no longer in flight, and `rejoin` or `join` follows."""

    def fill(self, entry: Entry, now_ms: int) -> None:
        """Adds a ready message that was read from the store. It precedes those put during the fill."""

    def end_fill(self) -> None:
        """Completes the fill; `next` may be called from now on."""

    def head(self) -> Entry | None:
        """Returns roughly the ready message that expires next: the one that has waited longest."""

    def noisy_groups(self, now_ms: int) -> int:
        """Counts the tenants that are noisy now, of those seen by takes; 0 on a FIFO shard."""
