"""Congestion control. A window is how much of some work may be in flight to or from Cassandra, and it follows the
latency of requests that must not wait: the bytes of large messages yield to small writes, and reads to heartbeats.

No fixed number suits both a Cassandra that has CPU to spare and one that has none. So a window yields as
LEDBAT (RFC 6817) does: the lowest recent latency is that of a quiet store, and what exceeds it is time in a queue.

    a timed request was slow                 the window is halved, once for each round trip
    it was not, and work is waiting          the window grows by a step for each window that is answered

Large requests are not timed, since their own size makes them slow.

A node whose heartbeats or reads of the dirty marks are late can't trust Redis, and reads from Cassandra for every
receive. Without a limit on reads, a ring that is slow for a moment would stay slow for as long as consumers ask:

    Cassandra is slow ──► heartbeats wait behind other requests ──► Redis is not trusted
            ▲                                                            │
            └─────────────── every receive makes dozens of reads ◄───────┘
"""

from __future__ import annotations

import math
from collections.abc import Hashable
from typing import NamedTuple

from cqs.limits import MESSAGE_SIZE_MAX

WINDOW_MIN = MESSAGE_SIZE_MAX
WINDOW_MAX = 7 << 20
"""The largest window. With the small writes in flight, it adds up to a connection's limit,
`streams.UNANSWERED_BYTES_MAX`."""
PERIOD_S = 300.0
"""The lowest latency is that of this period and the one before it, so that a lasting change becomes normal."""


class Rules(NamedTuple):
    """Holds the sizes of a window, and when a request counts as slow: if it takes `delay_s` longer than twice the
    lowest latency."""

    least: int
    first: int
    most: int
    step: int
    delay_s: float


LARGE_BYTES = Rules(least=WINDOW_MIN, first=WINDOW_MIN, most=WINDOW_MAX, step=WINDOW_MIN, delay_s=0.025)
READS = Rules(least=8, first=32, most=256, step=1, delay_s=0.15)
"""The dirty marks stay fresh while their read takes under a third of a second."""


class CongestionWindow:
    """Adapts `size`, the work that may be in flight, to the latency of the requests that it is shown."""

    def __init__(self, rules: Rules = LARGE_BYTES) -> None:
        self._rules = rules
        self.size: float = rules.first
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
        self._is_congested = latency_s > 2 * lowest_s + self._rules.delay_s
        if self._is_congested and began_s >= self._halved_s:
            self.size, self._halved_s = max(self._rules.least, self.size // 2), ended_s

    def grow(self, answered: int) -> None:
        """Widens the window, unless there is congestion. `answered` is the size of a request that ended while
        others waited."""
        if not self._is_congested:
            self.size = min(self._rules.most, self.size + self._rules.step * answered / self.size)
