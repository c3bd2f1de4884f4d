"""What a soak shows over time: its plot, the growth from its first calm to its last, and silent queues. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from statistics import fmean
from typing import NamedTuple

from benchmarks.shards.plot import Panel
from tests.drills.history import History

EARLY, LATE = (0.15, 0.3), (0.85, 1.0)
"""The shares of the run that are compared. The load is the same in both, and no fault is planned."""
SILENT_S_MAX = 90.0
"""A FIFO queue may wait for a failover, and then for the visibility timeouts of receives that the fault cut short."""


class Sample(NamedTuple):
    """`node_mb`: of the larger API node. `redis_mb`, `rows`: of all together, rows since the start."""

    at_s: float
    node_mb: float
    redis_mb: float
    rows: int
    backlog: int


def build_panels(samples: Sequence[Sample], history: History) -> list[Panel]:
    """With a value for the time between each two samples."""
    spans, ends = list(pairwise(samples)), samples[1:]
    memory = {"API node": [one.node_mb for one in ends], "Redis": [one.redis_mb for one in ends]}
    rows = [(last.rows - first.rows) / (last.at_s - first.at_s) for first, last in spans]
    return [
        Panel("resident memory, MB", memory),
        build_latency_panel([one.at_s for one in samples], history),
        Panel("rows read from Cassandra per second", {"all nodes": rows}),
        Panel("messages waiting", {"all queues": [one.backlog for one in ends]}),
    ]


def build_latency_panel(times_s: Sequence[float], history: History) -> Panel:
    writes = [call for call in history.calls if call.action in ("SendMessageBatch", "DeleteMessageBatch")]
    took_ms = [
        sorted(1_000 * (call.ended_s - call.started_s) for call in writes if first_s < call.ended_s <= last_s)
        for first_s, last_s in pairwise(times_s)
    ]
    latency = {f"p{cut}": [some[len(some) * cut // 100] if some else 0 for some in took_ms] for cut in (50, 99)}
    return Panel("sends and deletes, ms", latency, is_logarithmic=True)


def describe_growth(panels: Sequence[Panel]) -> Iterator[str]:
    for panel in panels:
        for name, values in panel.lines.items():
            early, late = (fmean(values[int(a * len(values)) : int(b * len(values)) + 1]) for a, b in (EARLY, LATE))
            factor = f" ({late / early:.2f} ×)" if early else ""
            yield f"{panel.title}, {name}: early {early:,.0f}, late {late:,.0f}{factor}, highest {max(values):,.0f}"


def find_silences(history: History, spans: Sequence[tuple[float, float]]) -> Iterator[str]:
    """The queues that delivered nothing for SILENT_S_MAX, within times in which they had writers and readers."""
    delivered = defaultdict(list)
    for receive in history.receives:
        delivered[receive.queue].append(receive.ended_s)
    for queue in sorted({send.queue for send in history.sends}):
        for since_s, until_s in spans:
            times = [since_s, *sorted(at_s for at_s in delivered[queue] if since_s < at_s < until_s), until_s]
            if (silent_s := max(last - first for first, last in pairwise(times))) > SILENT_S_MAX:
                yield f"{queue} delivered nothing for {silent_s:.0f} s"
