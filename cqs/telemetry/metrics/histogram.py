"""Histograms for the hot path: `Histogram` for Prometheus, `CallTimes` for the charts of a queue.

A value is only appended to a list. The list is folded into the buckets in bulk: when the histogram is read, and when
`NodeMetrics.fold` finds it long.

    observe ──► pending ── sorted, and cut at the bounds ──► counts, total

`CallTimes` has logarithmic buckets, four for each doubling of the time:

    bucket    0    1    2    3    4    5    6    7    8      9      10     11     12 …    79
    from      0    4    8    12   16   20   24   28   32     40     48     56     64 …    7.5 s      µs (times 1.024)
"""

import threading
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from functools import cache
from itertools import accumulate
from math import ceil

from cqs.telemetry.metrics.declarations import MESSAGE_TIME_BOUNDS, Metric

_NS = 1_000_000_000
_FOLDING = threading.Lock()
"""Keeps a scrape's thread and the event loop from folding the same values. Appending needs no lock."""


class Histogram:
    """Counts integers (nanoseconds, bytes, jobs) in buckets; `unit` of them make one of the metric's base unit. Belongs
    to one event loop; a scrape's thread may read."""

    __slots__ = ("_bounds", "_counts", "_total", "observe", "observe_all", "pending", "unit")

    def __init__(self, bounds: tuple[float, ...], unit: int = _NS) -> None:
        self._bounds, self.unit = _scale(bounds, unit), unit
        self._counts, self._total = [0] * (len(bounds) + 1), 0
        self.pending: list[int] = []
        """The values that are not in the buckets yet."""
        self.observe: Callable[[int], None] = self.pending.append
        self.observe_all: Callable[[Iterable[int]], None] = self.pending.extend

    @classmethod
    def of(cls, metric: Metric, unit: int = _NS) -> Histogram:
        """Returns an empty histogram with the metric's buckets."""
        return cls(metric.bounds, unit)

    @property
    def counts(self) -> list[int]:
        """The number of values in each bucket, not cumulated. The last bucket counts everything above the bounds."""
        if self.pending:
            self.fold()
        return self._counts

    @property
    def total(self) -> int:
        if self.pending:
            self.fold()
        return self._total

    @property
    def count(self) -> int:
        return sum(self.counts)

    @property
    def sum(self) -> float:
        """The sum of all values, in base units."""
        return self.total / self.unit

    def quantile(self, share: float) -> float:
        """Returns the upper bound, in base units, of the bucket in which that share of the values is reached; the last
        bound for values above it, 0 without values."""
        reached = list(accumulate(self.counts))
        bucket = min(bisect_left(reached, share * reached[-1]), len(self._bounds) - 1)
        return self._bounds[bucket] / self.unit if reached[-1] else 0.0

    def add(self, other: Histogram) -> None:
        """Adds the counts of another histogram with the same buckets."""
        counts, total = other.counts, other.total
        with _FOLDING:
            self._counts = [mine + theirs for mine, theirs in zip(self._counts, counts, strict=True)]
            self._total += total

    def fold(self) -> None:
        """Moves the pending values into the buckets."""
        with _FOLDING:
            if values := sorted(self.pending):
                self._count_sorted(values)
                del self.pending[: len(values)]  # Last, so that a reader who finds nothing pending need not wait.

    def _count_sorted(self, values: list[int]) -> None:
        bounds, start = self._bounds, 0
        while start < len(values):
            bucket = bisect_left(bounds, values[start])
            end = bisect_right(values, bounds[bucket], start) if bucket < len(bounds) else len(values)
            self._counts[bucket] += end - start
            start = end
        self._total += sum(values)


@cache
def _scale(bounds: tuple[float, ...], unit: int) -> list[int]:
    return [round(bound * unit) for bound in bounds]


class MessageTimes(Histogram):
    """Counts the milliseconds between two events in the lives of messages, and keeps the longest. Two clocks can yield
    a negative time, which counts as 0: Prometheus would take a falling sum for a restart."""

    __slots__ = ("_longest_ms",)

    def __init__(self) -> None:
        super().__init__(MESSAGE_TIME_BOUNDS, 1_000)
        self._longest_ms = 0

    def take_longest_s(self) -> float:
        """Returns the longest time since the last call, or 0 if there was none."""
        self.fold()
        longest_ms, self._longest_ms = self._longest_ms, 0
        return longest_ms / 1_000

    def _count_sorted(self, values: list[int]) -> None:
        negative = bisect_left(values, 0)
        values[:negative] = [0] * negative
        self._longest_ms = max(self._longest_ms, values[-1])
        super()._count_sorted(values)


BUCKETS = 80
_UNITS = (1, 2, 3, *(quarter << doubled for doubled in range(19) for quarter in (4, 5, 6, 7)))
_LAST_NS = tuple(4_096 * units - 1 for units in _UNITS)
"""The highest time in each bucket but the last."""


class CallTimes(Histogram):
    """Counts the nanoseconds that one kind of call took, for a chart's median and 99th percentile."""

    __slots__ = ()

    def __init__(self) -> None:
        super().__init__(_LAST_NS, 1)

    def look(self) -> tuple[float, float]:
        """Returns the median and the 99th percentile, in ms, of the calls since the last look, and resets the counts.
        Both are the ends of buckets, at most a quarter too high (plus 4 µs), and at most 7.5 s. Both are 0 if there
        were no calls."""
        if self._total:
            half_ns, most_ns = self.quantile(0.5) + 1, self.quantile(0.99) + 1
            self._counts, self._total = [0] * BUCKETS, 0
        elif self.pending:  # Too few to have been folded, so only two of them need a bucket.
            times = sorted(self.pending)
            self.pending.clear()
            half_ns, most_ns = _find_end_ns(times, 0.5), _find_end_ns(times, 0.99)
        else:
            return 0.0, 0.0
        return half_ns / 1_000_000, most_ns / 1_000_000


def _find_end_ns(times: list[int], share: float) -> int:
    """Returns the end of the bucket in which that share of the sorted times is reached."""
    return _LAST_NS[bisect_left(_LAST_NS, times[ceil(share * len(times)) - 1], hi=BUCKETS - 2)] + 1


class IntervalHistogram:
    """Gives quantiles of what some histograms have counted between two samples. Belongs to whoever samples; all
    histograms have the `bounds` of `metric`."""

    def __init__(self, metric: Metric) -> None:
        self._recent = Histogram.of(metric)
        self._seen = [0] * len(self._recent.counts)

    def look(self, histograms: Iterable[Histogram]) -> None:
        """Takes a sample. From now on `quantile_ms` covers the values since the previous look."""
        counts = [sum(column) for column in zip(*(one.counts for one in histograms), strict=True)] or self._seen
        self._recent._counts = [max(0, now - before) for now, before in zip(counts, self._seen, strict=True)]
        self._seen = counts

    def quantile_ms(self, share: float) -> float:
        """Returns the upper bound of the bucket in which that share is reached; 0 without values."""
        return self._recent.quantile(share) * 1_000
