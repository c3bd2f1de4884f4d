"""Holds what a node remembers of the lengths of limited queues, for the times when the cache can't count them."""

import asyncio
import math
from dataclasses import dataclass

from cachetools import TTLCache

from cqs.model.queue import Queue
from cqs.util.clock import Clock

_QUEUES_MAX, _KEPT_S = 100_000, 600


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

    def compute_room(self, messages_max: int, nodes: int) -> int:
        """Returns how many more messages fit, if every node has admitted as many as this one."""
        return max(0, messages_max - self.counted - nodes * self.admitted)

    def is_decisive(self, messages_max: int) -> bool:
        """Returns whether the count says if a message fits. An unfinished one can only show that none does."""
        return self.is_whole or self.counted >= messages_max

    def record(self, counted: int, admitted: int, now_s: float, *, is_whole: bool = True) -> None:
        """Enters a count that has ended, with the admitted messages that it may have missed."""
        self.counted, self.admitted, self.counted_s, self.is_whole = counted, admitted, now_s, is_whole


class Tallies:
    """Keeps a tally for each limited queue that has had a send lately. A purge begins a new one."""

    def __init__(self, clock: Clock) -> None:
        self._tallies: TTLCache[int, Tally] = TTLCache(_QUEUES_MAX, _KEPT_S, clock.monotonic_s)

    def __getitem__(self, queue: Queue) -> Tally:
        tally = self._tallies[queue.storage_id] = self._tallies.get(queue.storage_id) or Tally()
        return tally
