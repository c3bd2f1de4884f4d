"""Tells whether a Redis server is slow, from how long it takes to answer the health checks. They share the connection
with all other calls, so they wait as long as those do.

This verdict takes seconds to change and leaves out the node's own lag, as a report must. It is therefore too sluggish
to refuse sends by. `Connection.is_behind` does that job: it follows every call, and ends with the next answer."""

import asyncio
from collections import deque

from cqs.cache.redis.replies import Reply

SLOW_S = 0.2
SAMPLES, LATE_MIN = 5, 3
"""A server is slow if this many of its last answers were late. A single stall makes only one late."""
TURNS = 4
"""The iterations of the event loop in which an answer that has arrived reaches its caller. An answer gets them beyond
SLOW_S, so that a busy node does not blame the server."""
TOO_SLOW = f"it is slow: answers take more than {SLOW_S * 1_000:.0f} ms, which delays its queues"


class SlownessWatch:
    """Keeps which of one server's last answers were late. Belongs to one event loop."""

    def __init__(self) -> None:
        self._were_late: deque[bool] = deque(maxlen=SAMPLES)

    @property
    def is_slow(self) -> bool:
        return sum(self._were_late) >= LATE_MIN

    def sample(self, answer: asyncio.Future[Reply]) -> asyncio.Future[Reply]:
        """Records whether the answer to a call that was just made comes late. Returns that answer."""
        answer.get_loop().call_later(SLOW_S, self._check, answer, TURNS)
        return answer

    def _check(self, answer: asyncio.Future[Reply], turns: int) -> None:
        if turns and not answer.done():
            answer.get_loop().call_soon(self._check, answer, turns - 1)
        else:
            self._were_late.append(not answer.done())
