"""Congestion control for large messages. The window is how many of their bytes may be in flight to or from Cassandra,
and it follows the latency of small writes.

No fixed number suits both a Cassandra that has CPU to spare and one that has none. So large work yields to small, as
LEDBAT (RFC 6817) does: the lowest recent latency is that of a quiet store, and what exceeds it is time in a queue.

    a small write or a heartbeat was slow           the window is halved, once for each round trip
    it was not, and large requests are waiting      the window grows by WINDOW_MIN for each window that is answered

Large requests are no samples, since their own size makes them slow.
"""

from __future__ import annotations

import math
from collections.abc import Hashable

from cqs.limits import MESSAGE_SIZE_MAX

WINDOW_MIN = MESSAGE_SIZE_MAX
WINDOW_MAX = 7 << 20
"""The largest window. With the small writes in flight, it adds up to a connection's limit,
`streams.UNANSWERED_BYTES_MAX`."""
DELAY_S_MAX = 0.025
"""A write is slow if it takes this much longer than twice the lowest latency."""
PERIOD_S = 300.0
"""The lowest latency is that of this period and the one before it, so that a lasting change becomes normal."""


class CongestionWindow:
    """Adapts `size`, the bytes of large messages that may be in flight, to the latency of small writes."""

    def __init__(self) -> None:
        self.size = WINDOW_MIN
        self._is_congested = False
        self._halved_s = self._period_end_s = -math.inf
        self._lowest: dict[Hashable, float] = {}
        self._lowest_before: dict[Hashable, float] = {}

    def observe(self, route: Hashable, began_s: float, ended_s: float, *, has_failed: bool = False) -> None:
        """Records the latency of a small request, and halves the window if that shows congestion. The request is
        compared only with those of the same `route`. One that has failed may be slow, but never sets the lowest
        latency."""
        if ended_s >= self._period_end_s:
            self._lowest, self._lowest_before, self._period_end_s = {}, self._lowest, ended_s + PERIOD_S
        latency_s = ended_s - began_s
        self._lowest[route] = min(math.inf if has_failed else latency_s, self._lowest.get(route, math.inf))
        lowest_s = min(self._lowest[route], self._lowest_before.get(route, math.inf))
        self._is_congested = latency_s > 2 * lowest_s + DELAY_S_MAX
        if self._is_congested and began_s >= self._halved_s:
            self.size, self._halved_s = max(WINDOW_MIN, self.size // 2), ended_s

    def grow(self, answered: int) -> None:
        """Widens the window, unless there is congestion. `answered` is the size of a large request that ended while
        others waited."""
        if not self._is_congested:
            self.size = min(WINDOW_MAX, self.size + WINDOW_MIN * answered // self.size)
