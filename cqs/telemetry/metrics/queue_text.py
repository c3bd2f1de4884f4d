"""Writes the series of queues and topics as Prometheus text, several times as fast as the library prometheus_client.
There are some 30,000 series, and the event loop waits for the GIL while they are written.

Everything is simple: queue names need no escaping, a queue's labels are formatted once per scrape, and the values are
mostly small integers. `tests/protocol/test_metrics_text.py` parses the text with the library, has the library write it
again, in both formats, and compares the bytes.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate

from prometheus_client.utils import floatToGoString

from cqs.model.topic import TopicName
from cqs.telemetry.metrics import declarations as d
from cqs.telemetry.metrics.depths import Depth, age_s
from cqs.telemetry.metrics.histogram import Histogram
from cqs.telemetry.metrics.queues import OTHER, QueueStats
from cqs.telemetry.metrics.topics import TopicStats

_PLAIN_MAX = 1_000_000
"""Above this, Prometheus' own libraries write exponents."""
_STANDARD_ONLY, _FIFO_ONLY = frozenset({d.QUEUE_NOISY}), frozenset({d.QUEUE_GROUPS, d.QUEUE_COUNTERS["deduplicated"]})
_POOL_ONLY = frozenset({d.POOL_TENANTS, d.POOL_ZONES, d.POOL_PAUSED})
_LES = {one.name: (*map(str, one.bounds), "+Inf") for one in (d.MESSAGE_SIZE, d.MESSAGE_WAIT, d.MESSAGE_PROCESSING)}
"""The values of the label `le`, by histogram."""


def counted(queues: Sequence[QueueStats], *, is_openmetrics: bool) -> Iterator[str]:
    """Yields the lines that say what happened to the queues' messages, in the order of declaration."""
    labelled = [(stats, f'account="{stats.account}",queue="{stats.name}"') for stats in queues]
    for field, metric in d.QUEUE_COUNTERS.items():
        yield _head(metric, is_openmetrics)
        name, is_fifo_only = metric.name, metric in _FIFO_ONLY
        for stats, labels in labelled:
            if not is_fifo_only or stats.is_fifo or stats.name == OTHER:
                yield f"{name}{{{labels}}} {_number(getattr(stats, field))}\n"
    for field, metric in (("sizes", d.MESSAGE_SIZE), ("waits", d.MESSAGE_WAIT), ("processing", d.MESSAGE_PROCESSING)):
        yield _head(metric, is_openmetrics)
        for stats, labels in labelled:
            yield _format_histogram(metric.name, stats, labels, getattr(stats, field))


def published(topics: Sequence[tuple[TopicName, TopicStats]], *, is_openmetrics: bool) -> Iterator[str]:
    """Yields the lines that say what was published to the topics, and what became of it."""
    for field, metric in d.TOPIC_COUNTERS.items():
        yield _head(metric, is_openmetrics)
        for key, stats in topics:
            yield f'{metric.name}{{account="{key.account}",topic="{key.name}"}} {_number(getattr(stats, field))}\n'
    yield _head(d.TOPIC_COPIES, is_openmetrics)
    for key, stats in topics:
        for outcome, count in stats.copies.items():
            labels = f'account="{key.account}",outcome="{outcome}",topic="{key.name}"'
            yield f"{d.TOPIC_COPIES.name}{{{labels}}} {_number(count)}\n"


def depths(found: Sequence[Depth], now_ms: int, *, is_openmetrics: bool) -> Iterator[str]:
    """Yields the lines that say how full the queues are."""
    reads: list[tuple[d.Metric, Callable[[Depth], float]]] = [
        (d.QUEUE_VISIBLE, lambda depth: depth.counts.ready),
        (d.QUEUE_IN_FLIGHT, lambda depth: depth.counts.in_flight),
        (d.QUEUE_DELAYED, lambda depth: depth.counts.delayed),
        (d.QUEUE_OLDEST, lambda depth: age_s(depth.counts.oldest_ms, now_ms)),
        (d.QUEUE_RETENTION, lambda depth: depth.retention_ms / 1_000),
        (d.QUEUE_GROUPS, lambda depth: depth.counts.groups_in_flight),
        (d.QUEUE_NOISY, lambda depth: depth.counts.noisy_groups),
        (d.POOL_TENANTS, lambda depth: depth.counts.ready_tenants),
        (d.POOL_ZONES, lambda depth: depth.counts.ready_zones),
        (d.POOL_PAUSED, lambda depth: depth.paused_tenants),
        (d.QUEUE_DEAD_LETTER, lambda depth: int(depth.is_dead_letter)),
        (d.QUEUE_ARCHIVE, lambda depth: int(depth.is_archive)),
    ]
    labelled = [(depth, f'account="{depth.name.account}",queue="{depth.name.name}"') for depth in found]
    for metric, read in reads:
        yield _head(metric, is_openmetrics)
        for depth, labels in labelled:
            if _applies(metric, depth):
                yield f"{metric.name}{{{labels}}} {_number(read(depth))}\n"
    for field, metric in d.SHARD_GAUGES.items():
        yield _head(metric, is_openmetrics)
        for depth, labels in labelled:
            if depth.scale is not None:
                yield f"{metric.name}{{{labels}}} {_number(int(getattr(depth.scale, field)))}\n"


def _head(metric: d.Metric, is_openmetrics: bool) -> str:
    name = metric.name.removesuffix("_total") if is_openmetrics else metric.name
    return f"# HELP {name} {metric.documentation}\n# TYPE {name} {metric.kind.value}\n"


def _format_histogram(name: str, stats: QueueStats, labels: str, histogram: Histogram) -> str:
    reached, total = list(accumulate(histogram.counts)), histogram.sum
    start, end = f'{name}_bucket{{account="{stats.account}",le="', f'",queue="{stats.name}"}} '
    lines = [f"{start}{bound}{end}{_number(count)}\n" for bound, count in zip(_LES[name], reached, strict=True)]
    lines.append(f"{name}_count{{{labels}}} {_number(reached[-1])}\n{name}_sum{{{labels}}} {_number(total)}\n")
    return "".join(lines)


def _applies(metric: d.Metric, depth: Depth) -> bool:
    if metric in _POOL_ONLY:
        return depth.is_pool
    if metric is d.QUEUE_ARCHIVE:
        return depth.is_archive
    name = depth.name.name
    if name == OTHER:
        return metric is not d.QUEUE_RETENTION and metric is not d.QUEUE_DEAD_LETTER
    if metric is d.QUEUE_DEAD_LETTER:
        return depth.is_dead_letter
    return metric not in (_STANDARD_ONLY if name.endswith(".fifo") else _FIFO_ONLY)


def _number(value: float) -> str:
    if type(value) is int and value < _PLAIN_MAX:
        return f"{value}.0"
    return str(floatToGoString(value))  # type: ignore[no-untyped-call]
