"""Holds what a node remembers of the lengths of limited queues: the places that sends have reserved, and the last
count, for the times when the cache can't count."""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import lru_cache

_QUEUES_MAX = 100_000


@dataclass(slots=True)
class Tally:
    """Holds a queue's last count, and how many messages this node has admitted since. Times are monotonic."""

    counted: int = 0
    admitted: int = 0
    is_whole: bool = False
    """Whether `counted` is a recent count of all messages. Otherwise the queue may hold any number more."""
    counted_s: float = -math.inf
    is_cached: bool = False
    """Whether the cache has counted the queue since `scan` began."""
    scan: asyncio.Task[None] | None = None
    """The latest count in the store."""
    began_s: float = -math.inf
    rests_until_s: float = -math.inf
    logged_s: float = -math.inf
    reserved: int = 0
    released: int = 0
    """How many places sends have ever reserved, and how many of these they have released."""
    _on_release: asyncio.Event = field(default_factory=asyncio.Event)

    def compute_room(self, messages_max: int, nodes: int) -> int:
        """Returns how many more messages fit, if every node has admitted as many as this one."""
        return max(0, messages_max - self.counted - nodes * self.admitted)

    def is_decisive(self, messages_max: int) -> bool:
        """Returns whether the count says if a message fits. An unfinished one can only show that none does."""
        return self.is_whole or self.counted >= messages_max

    def record(self, counted: int, admitted: int, now_s: float, *, is_whole: bool = True) -> None:
        """Enters a count that has ended, with the admitted messages that it may have missed."""
        self.counted, self.admitted, self.counted_s, self.is_whole = counted, admitted, now_s, is_whole

    def reserve(self, count: int) -> _Places:
        """Admits this many messages, whose places stay reserved until the result is left."""
        self.admitted, self.reserved = self.admitted + count, self.reserved + count
        return _Places(self, count)

    def release(self, count: int) -> None:
        self.released += count
        self._on_release.set()

    async def wait_for_releases(self) -> None:
        """Returns when as many places have been released as are reserved now."""
        reserved = self.reserved
        while self.released < reserved:
            self._on_release.clear()
            await self._on_release.wait()


@dataclass(slots=True)
class _Places:
    tally: Tally
    count: int

    def __enter__(self) -> int:
        return self.count

    def __exit__(self, *_: object) -> None:
        self.tally.release(self.count)


def keep_tallies() -> Callable[[int], Tally]:
    """Returns a function from the storage id of a limited queue to its tally. A purge begins a new one."""
    return lru_cache(_QUEUES_MAX)(lambda _: Tally())
