"""The congestion window: how much a node may have in flight to Cassandra, counted in small requests.

No fixed number suits both a ring that has CPU to spare and one that has none. So the window follows latency, as in
LEDBAT (RFC 6817): the lowest latency is that of a quiet ring, and what exceeds it is time in a queue.

    the last SAMPLES requests were all slow    the window shrinks by as much as they were, once for each round trip
    they were not, and requests wait           the window grows by one for each window that is answered

One slow host or partition does not shrink it, since other requests are quick. Only small writes and the reads of
heartbeats and marks are timed. The others may be slow by their size, by tombstones, or by competing with other nodes.
"""

import math
from collections import deque
from collections.abc import Hashable

WINDOW_MIN, WINDOW_FIRST, WINDOW_MAX = 8, 32, 128
DELAY_S = 0.01
"""A request is slow if it takes this much longer than twice the lowest latency."""
LATE_S = 0.4
"""At this latency the window shrinks even below WINDOW_MIN, since a heartbeat's requests would soon take too long."""
SAMPLES = 4
LAG_RATE = 1_000
"""How much the smallest window grows for each second of the event loop's lag."""
LAGS_PER_REQUEST = 3
"""About how often a request and its answer wait for the event loop."""
PERIOD_S = 60.0
SENDS_PER_UNIT, NEAR_S = 2, 0.01
"""SENDS_PER_UNIT sends in a batch take as much of the window as one request, while the latency is at most NEAR_S."""
SMOOTHING = 1 / 16


class CongestionWindow:
    """Adapts `size` to the latency of the requests that it is shown."""

    def __init__(self, size: float = WINDOW_FIRST) -> None:
        self.size = size
        self.is_congested = self._is_late = False
        self._floor: float = WINDOW_MIN
        self._mean_latency_s = 0.0
        self._ratios = deque([0.0], SAMPLES)
        """For each of the last requests, its latency divided by that at which it would be slow."""
        self._shrunk_s = self._period_end_s = -math.inf
        self._lowest: dict[Hashable, float] = {}
        self._lowest_of_period: dict[Hashable, float] = {}

    def observe(self, route: Hashable, began_s: float, ended_s: float, *, has_failed: bool = False) -> None:
        """Records the latency of a request, which is compared only with those of the same `route`. One that has failed
        may be slow, but never sets the lowest latency."""
        if ended_s >= self._period_end_s:
            self._end_period(ended_s)
        latency_s = ended_s - began_s
        self._mean_latency_s += SMOOTHING * (latency_s - self._mean_latency_s)
        if not has_failed and latency_s < self._lowest_of_period.get(route, math.inf):
            self._lowest_of_period[route] = latency_s
            self._lowest[route] = min(latency_s, self._lowest.get(route, math.inf))
        self._ratios.append(latency_s / (2 * self._lowest.get(route, math.inf) + DELAY_S))
        ratio = min(self._ratios)
        self.is_congested = ratio > 1
        self._is_late = self.is_congested and latency_s >= LATE_S
        if self.is_congested and began_s >= self._shrunk_s:
            self.size, self._shrunk_s = max(1 if self._is_late else self._floor, self.size / ratio), ended_s

    def observe_lag(self, lag_s: float) -> None:
        """Records how late this node's event loop ran a request. That lag is part of every latency. If other work
        causes it, a smaller window would not end it, and would only starve the queues whose batches can't grow."""
        self._floor += SMOOTHING * (min(WINDOW_MAX, WINDOW_MIN + LAG_RATE * lag_s) - self._floor)
        if not self._is_late:
            self.size = max(self.size, self._floor)

    def weigh_sends(self, count: int) -> int:
        """Returns how much of the window this many sends take. If a batch counted as one request, a flood would only
        fill its batches, and leave as little of the CPU to consumers as before. A distant or slow ring needs more sends
        in flight for the same rate, so there each counts less. The lag of this node's own loop is left out of that
        latency: more sends in flight would add to the lag, which would admit still more."""
        ring_s = self._mean_latency_s - LAGS_PER_REQUEST * (self._floor - WINDOW_MIN) / LAG_RATE
        return int(count / SENDS_PER_UNIT / max(1, ring_s / NEAR_S))

    def grow(self, weight: int) -> None:
        """Widens the window, unless there is congestion. `weight` is that of a request that ended while others
        waited."""
        if not self.is_congested:
            self.size = min(WINDOW_MAX, self.size + weight / self.size)

    def _end_period(self, now_s: float) -> None:
        """Accepts a latency that lasts as the normal one, but only while the window is at its smallest. Otherwise the
        queue that this node builds up would become normal, and grow with each period of a long overload."""
        if self.size < self._floor + 1:
            self._lowest |= self._lowest_of_period
        self._lowest_of_period, self._period_end_s = {}, now_s + PERIOD_S
