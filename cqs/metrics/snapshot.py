"""What a scrape reads in the event loop, before `cqs.metrics.collector` formats it in a thread."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from cqs.metrics import declarations as d
from cqs.metrics.depths import Depth
from cqs.metrics.topics import TopicStats
from cqs.topic import TopicName


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the values that a scrape read in the loop."""

    now_ms: int
    depths: list[Depth] | None
    """Of the admitted queues, and the rest as one named `_other`; None = another node exports them."""
    watched: dict[d.Metric, float]
    gauges: Mapping[d.Metric, Mapping[tuple[str, ...], float]] = {}
    """Those with labels: their series by the labels' values."""
    topics: Sequence[tuple[TopicName, TopicStats]] = ()
