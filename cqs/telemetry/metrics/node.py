"""Gathers everything that this process counts and measures in one object.

    MetricsListener ─► queues ──┐
    Dispatcher ──────► calls    ├──► /metrics, /jmx      (cqs.telemetry.metrics.collector, cqs.api)
    timed cache, store, commits ├──► charts              (cqs.node.statistics samples them)
    loop lag, watched values  ──┘

The owner of a value that is read rather than counted (open connections, the store's size) registers a reader with
`watch`.
"""

from collections.abc import Callable, Mapping, Sequence

import msgspec

from cqs.model.topic import TopicName
from cqs.store.interface import StoreReport
from cqs.telemetry.metrics.calls import Calls, Commits
from cqs.telemetry.metrics.consumers import Consumers
from cqs.telemetry.metrics.declarations import (
    CACHE_SECONDS,
    DUE_LAG,
    FILL_SECONDS,
    LOOP_LAG,
    STORE_SECONDS,
    Kind,
    Metric,
)
from cqs.telemetry.metrics.depths import Depths
from cqs.telemetry.metrics.histogram import Histogram
from cqs.telemetry.metrics.listener import MetricsListener
from cqs.telemetry.metrics.queues import PLACES, QueueStats, QueueTable
from cqs.telemetry.metrics.tenants import Ranking
from cqs.telemetry.metrics.timed import LayerTimes
from cqs.telemetry.metrics.timeseries import NODE_PEAKS, NODE_SUMS, QUEUE_PEAKS, QUEUE_SUMS, Ring
from cqs.telemetry.metrics.topics import TopicTable
from cqs.telemetry.metrics.unserved import UnservedQueues

PENDING_MAX = 128


class Build(msgspec.Struct, frozen=True, kw_only=True):
    """Names the versions and backends in use."""

    version: str = ""
    python: str = ""
    store: str = ""
    cache: str = ""


class NodeMetrics:
    """Holds all counters, histograms and gauges of this process. Belongs to the event loop; a scrape's thread may read.
    `is_leader` tells whether this node exports the metrics that all nodes share. With several data centres, it does not
    decide who exports the message counts of queues."""

    def __init__(
        self,
        *,
        places: int = PLACES,
        patterns: Sequence[str] = (),
        build: Build | None = None,
        started_ms: int = 0,
        is_leader: Callable[[], bool] = lambda: True,
    ) -> None:
        self.build = build or Build()
        self.started_ms = started_ms
        self.is_leader = is_leader
        self.store_report: Callable[[], StoreReport] = StoreReport
        """Describes the store's hosts, files or servers, as far as known. It is called in the loop, and queries
        nobody."""
        self.list_troubles: Callable[[], Sequence[str]] = tuple
        """Returns the problems that /ready lists. It is called in the loop."""
        self.list_public_troubles: Callable[[], Sequence[str]] = tuple
        """Returns the same problems in words that any caller may see."""
        self.consumers = Consumers()
        self.unserved = UnservedQueues()
        self.history_sizes: Mapping[TopicName, tuple[int, int]] = {}
        """The messages and bytes in each topic's history, as the leader last counted them."""
        self.kept_copies: Mapping[TopicName, int] = {}
        """By topic, how many copies of published messages were refused and wait to be sent again."""
        self.rankings: dict[int, Ranking] = {}
        """The largest tenants, by the uid of their pool."""
        self.queues = QueueTable(places, patterns)
        self.depths = Depths()
        self.topics = TopicTable(places)
        self.topics.now_ms = started_ms
        self.listener = MetricsListener(self.queues, self.depths, self.topics)
        self.redeliveries = self.listener.redeliveries
        self.calls = Calls(self.fold)
        self.cache = LayerTimes(CACHE_SECONDS)
        self.store = LayerTimes(STORE_SECONDS)
        self.loop_lag = Histogram.of(LOOP_LAG)
        self.commits = Commits()
        self.fill_duration = Histogram.of(FILL_SECONDS)
        self.due_lag = Histogram.of(DUE_LAG)
        self.ring = Ring(NODE_SUMS, NODE_PEAKS)
        """The node's history for charts, in ring buffers."""
        self._watched: dict[Metric, Callable[[], float]] = {}

    def watch(self, metric: Metric, read: Callable[[], float]) -> None:
        """Registers a metric that is read rather than counted. `read` returns the value of a gauge, or of a counter
        kept by its owner; called in the loop, must be quick. A later reader replaces an earlier one."""
        assert metric.kind is not Kind.HISTOGRAM, f"{metric.name} can't be watched"
        assert not metric.labels, f"{metric.name} can't be watched"
        self._watched[metric] = read

    def watched(self) -> dict[Metric, float]:
        """Returns the current values of the watched metrics; call in the loop."""
        return {metric: read() for metric, read in self._watched.items()}

    def fold(self) -> None:
        """Folds each histogram that has more than PENDING_MAX pending values. API calls bring this about, and so does
        each sample, for the work that has no call."""
        commits = self.commits
        histograms = [commits.jobs, commits.wait, commits.duration, self.loop_lag, self.fill_duration, self.due_lag]
        for calls in (self.calls.by_action, self.cache.by_call, self.store.by_call):
            histograms += [one.duration for one in calls.values()]
        for stats in self.queues.in_use.values():
            histograms += stats.histograms
        for histogram in histograms:
            if len(histogram.pending) > PENDING_MAX:
                histogram.fold()

    def hit_ratio(self, now_s: int) -> float:
        """Returns the share of received messages that the cache served in the last ten minutes; 1 when none was
        received."""
        recent = self.ring.recent(now_s)
        return hit_ratio(recent)


def hit_ratio(recent: Mapping[str, float]) -> float:
    """Returns the cache hits as a share of receives, from the values of `Ring.recent`."""
    received = recent["received"]
    return 1.0 if not received else 1.0 - recent["from_store"] / received


def compute_mean_s(recent: Mapping[str, float], total_ms: str, count: str) -> float:
    """Returns a mean time from two fields of `Ring.recent`, or 0 if nothing was counted."""
    return recent[total_ms] / recent[count] / 1_000 if recent.get(count) else 0.0


def ring_of(stats: QueueStats, messages: int) -> Ring | None:
    """Returns the ring buffers of the queue's charts, created at its first traffic or when it is first seen with
    messages (dead letters, or messages found after a restart); None for a queue that never had any."""
    if stats.ring is None and (messages or any(getattr(stats, field) for field in QUEUE_SUMS)):
        stats.ring = Ring(QUEUE_SUMS, QUEUE_PEAKS)
    return stats.ring
