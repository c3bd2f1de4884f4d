"""Finds out whether a queue's ready messages are growing or shrinking.

A trend comes from the sampled depths, which every node counts in the shared cache. Rates of sends and deletes would
cover only the calls that this process has served.
"""

from collections.abc import Sequence
from itertools import pairwise
from math import hypot

import msgspec

from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.telemetry.metrics.timeseries import SAMPLE_S

from ..render.formats import duration, number
from .queue_list import get_counts, get_ring

WINDOWS_S = (120, 600)
"""The lengths of the recent periods that are searched for a trend. The first window with a trend decides. The longer
one finds slow growth, and growth in batches."""
SPAN_S_MIN = 60
PARTS = 4
"""The number of parts into which a window is divided, to check that a change is steady."""
CHANGE_MIN = 10
NOISE_FACTOR = 6
"""A change is a trend only if it is this many times the noise. The noise is the root of the summed squares of the steps
in the opposite direction."""


class Trend(msgspec.Struct, frozen=True):
    """Says that the ready messages went steadily from `first` to `last` in `span_s` seconds."""

    first: float
    last: float
    span_s: int

    @property
    def per_minute(self) -> float:
        return 60 * (self.last - self.first) / self.span_s

    @property
    def is_growing(self) -> bool:
        return self.last > self.first

    def describe(self) -> str:
        """Says how fast the queue grows, or when it will be empty at this rate."""
        if self.is_growing:
            return f"growing by {number(self.per_minute)} a minute"
        return f"empty in about {duration(60_000 * max(1, round(self.last / -self.per_minute)))}"


def find_trend(engine: Engine, queue: Queue) -> Trend | None:
    """Returns the queue's trend, or None if it is empty, steady, paused or an archive, or has too few samples."""
    ring, now_ms = get_ring(engine, queue), engine.clock.now_ms()
    if ring is None or queue.is_paused(now_ms) or not get_counts(engine, queue).ready:
        return None
    if engine.registry.is_archive(queue.key):
        return None
    age_s = max(SAMPLE_S, (now_ms - queue.created_ms) // 1_000)  # A deleted queue leaves its ring to a namesake.
    (ready,) = ring.series([ring.fields.index("visible")], min(max(WINDOWS_S), age_s), now_ms // 1_000)
    return compute_trend(ready)


def compute_trend(ready: Sequence[float | None]) -> Trend | None:
    """Computes the trend of depths that are SAMPLE_S apart, the latest last. None stands for a missing sample."""
    return next(filter(None, (_fit(ready[-window_s // SAMPLE_S - 1 :]) for window_s in WINDOWS_S)), None)


def _fit(ready: Sequence[float | None]) -> Trend | None:
    """Returns the trend of one window, or None. It requires the lowest depth to move the same way from each part of the
    window to the next, which rules out a single burst, a purge, and batches that are consumed in time."""
    depths = [depth for depth in ready if depth is not None]
    if len(depths) < PARTS or abs(change := depths[-1] - depths[0]) < CHANGE_MIN:
        return None
    bounds = [len(depths) * part // PARTS for part in range(PARTS + 1)]
    lows = [min(depths[start:end]) for start, end in pairwise(bounds)]
    if any((later - earlier) * change <= 0 for earlier, later in pairwise(lows)):
        return None
    noise = hypot(*(later - earlier for earlier, later in pairwise(depths) if (later - earlier) * change < 0))
    sampled = [index for index, depth in enumerate(ready) if depth is not None]
    span_s = SAMPLE_S * (sampled[-1] - sampled[0])
    if span_s < SPAN_S_MIN or abs(change) < NOISE_FACTOR * noise:
        return None
    return Trend(depths[0], depths[-1], span_s)


def list_growing(engine: Engine, account: str) -> tuple[list[tuple[Queue, Trend]], int]:
    """Returns the account's growing queues, the fastest first, and the number of queues with a backlog that can't be
    checked because they have no series."""
    growing, unchecked = [], 0
    for depth in engine.metrics.depths.held():
        if depth.counts.ready < CHANGE_MIN or depth.name.account != account:
            continue
        if engine.metrics.queues.get(depth.name) is None:
            unchecked += 1
        elif (queue := engine.registry.get(depth.name)) and (trend := find_trend(engine, queue)) and trend.is_growing:
            growing.append((queue, trend))
    return sorted(growing, key=lambda pair: -pair[1].per_minute), unchecked
