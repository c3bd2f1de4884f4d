"""Shares half of a queue's rate among the nodes while its cache can't be used, and so can't count deliveries.

The nodes take turns by the clock, so they need not talk. A turn that is not used is lost. The other half of the rate is
the margin for takes of uneven length, and for nodes that disagree on who is alive.
"""

from collections.abc import Awaitable, Callable
from math import ceil

from cachetools import LRUCache

from cqs.cache.interface import Received
from cqs.coherence.shared import Mechanism
from cqs.model.queue import Queue

TURN_MS_MIN = 100
_QUEUES_MAX = 10_000


class RateShares(Mechanism):
    """Limits this node's takes from the store to its share of each queue's rate."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._delivered: LRUCache[tuple[int, int], int] = LRUCache(_QUEUES_MAX)
        """The deliveries by queue uid and turn."""
        self._taking: set[int] = set()

    async def take(
        self, queue: Queue, rate: float, take: Callable[[int], Awaitable[list[Received] | None]]
    ) -> list[Received] | None:
        """Calls `take` with the number of messages that are left in this node's turn, and returns its result. Otherwise
        it returns no messages, and has a waiting receive try again in the next turn. A queue has one take at a time, so
        a slow store saves nothing up."""
        turn_ms = max(TURN_MS_MIN, ceil(2_000 / rate))
        turn, past_ms = divmod(self.clock.now_ms(), turn_ms)
        delivered = self._delivered.get((queue.uid, turn), 0)
        left = max(1, int(rate * turn_ms / 2_000)) - delivered
        if left <= 0 or queue.uid in self._taking or not self._is_ours(turn):
            self.waiters.wake_within(queue.uid, (turn_ms - past_ms) / 1_000)
            return []
        self._taking.add(queue.uid)
        try:
            taken = await take(left)
        finally:
            self._taking.remove(queue.uid)
        self._delivered[queue.uid, turn] = delivered + len(taken or ())
        return taken

    def _is_ours(self, turn: int) -> bool:
        names = [node.name for node in self.cluster.membership.nodes if node.is_open] or [self.cluster.name]
        return names[turn % len(names)] == self.cluster.name
