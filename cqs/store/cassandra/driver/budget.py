"""A limit on the bytes that are on their way to or from Cassandra, shared fairly between queues. The same
class limits reads, with partitions in place of bytes.

Cassandra serves requests in the order of their arrival, so all that is in flight delays every other queue, and the
heartbeats. The excess waits here instead:

    queue a   ████ ████ ████ ████ ─┐   in turns    ┌────────────────────┐
    queue b   █ ───────────────────┴─────────────► │ ████ ████ █        │ ──► Cassandra
              the oldest call first                └────────────────────┘
                                                   at most half for each

Unlike a waiter of `cqs.util.fair_semaphore`, a call keeps its age across steps, is measured only at its turn, and gives
up at a deadline. Scans rely on that deadline to know how late a write can arrive (low_water.py).
"""

from __future__ import annotations

import asyncio
import time
from bisect import insort
from collections.abc import Callable, Hashable
from dataclasses import dataclass

from cqs.errors import StoreBehind
from cqs.store.cassandra.driver.congestion import CongestionWindow

BEHIND_S = 2.0
WAITERS_MAX = 2_000
"""The maximum number of waiting calls of one queue."""
_BEHIND = "Cassandra is behind with this queue's messages. Nothing was written."


@dataclass(frozen=True, slots=True, eq=False)
class _Waiter:
    since_s: float
    measure: Callable[[], int]
    granted: asyncio.Future[int]


class ByteBudget:
    """Limits the bytes in flight, and lets the queues that wait take turns. Belongs to one event loop. Needs no task. A
    request that exceeds a limit by itself is sent alone."""

    def __init__(self, limit: int | CongestionWindow, now_s: Callable[[], float] = time.monotonic) -> None:
        self._limit = limit
        self._now_s = now_s
        self._total = 0
        self._held: dict[Hashable, int] = {}
        self._waiters: dict[Hashable, list[_Waiter]] = {}
        """The waiting calls of each queue, in the order of the queues' turns."""

    @property
    def _bytes_max(self) -> float:
        return self._limit if isinstance(self._limit, int) else self._limit.size

    def check(self, queue: Hashable) -> None:
        """Admits or refuses a new call. Raises StoreBehind while the queue has too many waiting, or one older than
        BEHIND_S."""
        waiters = self._waiters.get(queue)
        if waiters and (len(waiters) >= WAITERS_MAX or self._now_s() - waiters[0].since_s >= BEHIND_S):
            raise StoreBehind(_BEHIND)

    async def acquire(self, queue: Hashable, measure: Callable[[], int], since_s: float, wait_s: float) -> int:
        """Waits for the queue's turn and for room. Returns the bytes that the caller now holds and must release: what
        `measure` said at its turn, above 0. `since_s`: when its call began. Raises StoreBehind after `wait_s`."""
        if not self._waiters and self._fits_share(queue, size := measure()) and self._fits_total(size):
            self._add(queue, size)
            return size
        waiter = _Waiter(since_s, measure, asyncio.get_running_loop().create_future())
        insort(self._waiters.setdefault(queue, []), waiter, key=lambda one: one.since_s)
        self._grant()
        try:
            if not waiter.granted.done():
                await asyncio.wait([waiter.granted], timeout=wait_s)
            if not waiter.granted.done():
                raise StoreBehind(_BEHIND)
        except (StoreBehind, asyncio.CancelledError):
            self._withdraw(queue, waiter)
            raise
        return waiter.granted.result()

    def release(self, queue: Hashable, size: int) -> None:
        """Gives back acquired bytes, and admits the waiters that now fit."""
        self._add(queue, -size)
        if self._waiters and isinstance(self._limit, CongestionWindow):
            self._limit.grow(size)
        self._grant()

    def _withdraw(self, queue: Hashable, waiter: _Waiter) -> None:
        if waiter.granted.done():
            self._add(queue, -waiter.granted.result())
        else:
            self._waiters[queue].remove(waiter)
            if not self._waiters[queue]:
                del self._waiters[queue]
        self._grant()

    def _grant(self) -> None:
        """Admits waiters while they fit. A queue that has its share is passed over. Any other keeps its turn, or small
        requests could starve it."""
        while True:
            for queue, waiters in self._waiters.items():
                if self._fits_share(queue, size := waiters[0].measure()):
                    break
            else:
                return
            if not self._fits_total(size):
                return
            self._add(queue, size)
            self._waiters.pop(queue).pop(0).granted.set_result(size)
            if waiters:
                self._waiters[queue] = waiters

    def _fits_share(self, queue: Hashable, size: int) -> bool:
        return queue not in self._held or self._held[queue] + size <= self._bytes_max // 2

    def _fits_total(self, size: int) -> bool:
        return not self._total or self._total + size <= self._bytes_max

    def _add(self, queue: Hashable, size: int) -> None:
        self._total += size
        if held := self._held.pop(queue, 0) + size:
            self._held[queue] = held
