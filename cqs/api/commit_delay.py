"""Decides how long a send waits for further sends to its queue, so that they share one request to a remote store.

A request costs the node and the store far more than a message in it, and two queues never share a request. So a node
that writes to many queues at once is busy with requests of one message each. On such a node, a send waits for as long
as its queue's last write took, if another write of that queue is under way. Elsewhere waiting would only add latency.

Only writes that succeed count as load, so queues that hang or fail make no other queue wait.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeVar

SIBLINGS_MIN = 8
"""A node is busy if so many writes of other queues succeed during one write."""
DELAY_S_MAX = 0.05
QUEUES_MAX = 10_000
"""The most queues that are tracked. Beyond that, all are forgotten, and each has no delay until its next write has
ended."""

T = TypeVar("T")


@dataclass(slots=True)
class _Writes:
    """Counts the writes of one queue, and holds its current delay."""

    running: int = 0
    succeeded: int = 0
    delay_s: float = 0.0


class CommitDelay:
    """Times each queue's writes, and derives from that how long its sends wait to be batched. Belongs to one event
    loop."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._by_uid: dict[int, _Writes] = {}
        self._succeeded = 0

    def get_s(self, queue_uid: int) -> float:
        """Returns how long the queue's sends should wait now, which is 0 unless a write of it is under way."""
        own = self._by_uid.get(queue_uid)
        return own.delay_s if own is not None and own.running else 0.0

    async def observe(self, queue_uid: int, write: Awaitable[T]) -> T:
        """Awaits a send or a delete of the queue, and updates the queue's delay if it succeeds."""
        if (own := self._by_uid.get(queue_uid)) is None:
            if len(self._by_uid) >= QUEUES_MAX:
                self._by_uid.clear()
            own = self._by_uid[queue_uid] = _Writes()
        began_s, others_before = self._now_s(), self._succeeded - own.succeeded
        own.running += 1
        try:
            result = await write
        finally:
            own.running -= 1
        own.succeeded += 1
        self._succeeded += 1
        is_busy = self._succeeded - own.succeeded - others_before >= SIBLINGS_MIN
        own.delay_s = min(self._now_s() - began_s, DELAY_S_MAX) if is_busy else 0.0
        return result
