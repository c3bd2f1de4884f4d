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


class Tallies:
    """Keeps a tally for each limited queue that has had a send lately. A purge begins a new one."""

    def __init__(self, clock: Clock) -> None:
        self._tallies: TTLCache[int, Tally] = TTLCache(_QUEUES_MAX, _KEPT_S, clock.monotonic_s)

    def __getitem__(self, queue: Queue) -> Tally:
        tally = self._tallies[queue.storage_id] = self._tallies.get(queue.storage_id) or Tally()
        return tally
