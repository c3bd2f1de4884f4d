"""Limits how many receives of a node read from the store at once, so that they leave room for the fill that ends this.

A take from the store makes dozens of reads, often over the tombstones of a busy queue. If every waiting consumer began
one when a cache is lost, the store would be too slow for all of them, and for the fill. So the limit starts low, and
follows the time that takes need, as TCP's window does:

    a take was quick, and others wait       one more may run
    a take was slow, or failed              half as many may run
    none is under way                       the limit starts anew

All queues share the limit, so the slow takes of one delay the others. With a limit for each, a few queues could keep a
slow store too slow for the heartbeats, without which the node can't return to its cache.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TypeVar

from cqs.clock import Clock
from cqs.errors import CqsError

FIRST_LIMIT = 2
SLOW_S = 1.0
WAIT_S_MAX = 1.0
_T = TypeVar("_T")
_U = TypeVar("_U")


class TakeLimit:
    """Runs takes from the store in the order of their arrival, a limited number at a time. Belongs to one event
    loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._limit, self._running = FIRST_LIMIT, 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def run(self, take: Callable[[], Awaitable[_T]], otherwise: _U) -> _T | _U:
        """Returns the take's result, or `otherwise` if its turn does not come within WAIT_S_MAX. Raises as the take
        does."""
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        self._admit()
        try:
            if not turn.done():
                await asyncio.wait([turn], timeout=WAIT_S_MAX)
            return await self._time(take) if turn.done() else otherwise
        finally:
            if turn.done():
                self._running -= 1
            else:
                self._waiting.remove(turn)
            self._admit()

    async def _time(self, take: Callable[[], Awaitable[_T]]) -> _T:
        began_s = self._clock.monotonic_s()
        try:
            result = await take()
        except CqsError:
            self._halve()
            raise
        if self._clock.monotonic_s() - began_s > SLOW_S:
            self._halve()
        elif self._waiting:
            self._limit += 1
        return result

    def _halve(self) -> None:
        self._limit = max(1, self._limit // 2)

    def _admit(self) -> None:
        while self._waiting and self._running < self._limit:
            self._running += 1
            self._waiting.popleft().set_result(None)
        if not self._running:
            self._limit = FIRST_LIMIT
