"""Adds up the streaming audit's counts, and derives the figures by queue, tenant, test run and hour. Needs no Spark.

A share consists of the messages of one tenant, or of one run, in one queue. It is counted as if it were a queue of its
own, under a name that no queue can have, so that it needs no state or formula of its own:

    queue orders, uid 7, tenant acme, run r1  ──►  orders, 7    tenant:acme, hash(7, …)    run:r1, hash(7, …)

Every message may have a tenant of its own. To bound the state, only the SHARES_MAX largest shares are carried from one
batch to the next; one that is dropped and comes again is counted from then on.

Latencies are kept as counts per value, exact up to 2 seconds and to 0.1 % above:

    0 1 2 … 2,047 │ 2,048 2,050 … 4,094 │ 4,096 4,100 …        ms
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from itertools import accumulate
from math import ceil
from operator import itemgetter
from typing import Any

from spark_jobs.checks.deliveries import REASONS
from spark_jobs.checks.figures import GROUPS, KINDS, PERCENTILES
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.order import ORDER_COUNTS
from spark_jobs.checks.queues import CALL_COUNTS

COUNTED_KINDS = (
    *(Kind.CORRUPTED, Kind.RESURRECTED, Kind.POPPED_TWICE, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER),
    *(Kind.FIFO_TWO_CONSUMERS, Kind.NEVER_STORED, Kind.LOST, Kind.PERHAPS_ENDED, Kind.LOST_TO_POP),
)
COUNTS = (
    *("acknowledged", "received", "deleted", "ended_otherwise", "waiting", "held", "duplicates", "late", "overtaken"),
    *(name for name, kind in KINDS.items() if kind in COUNTED_KINDS),
    *(*REASONS, *ORDER_COUNTS, *CALL_COUNTS, "latency_sum"),
)
SHARES_MAX = 10_000
GROUPS_SHOWN = 1_000
HOURS_KEPT = 48
STILL_WAITING = -1
"""Stands for the hour of the first delivery in the latencies of messages that have had none."""
_OF_SHARES = [name for name in COUNTS if name not in ("never_stored", *CALL_COUNTS)]
"""The other counts are of calls, which have no tenant and no run."""
_NAMES = frozenset(COUNTS)
_EXACT_BITS = 11
_LATENCIES_A_ROW = 256
Rank = tuple[int, int]
"""Orders shares, the largest first: the negated number of acknowledged messages, and the uid."""


class Totals:
    """Holds the COUNTS of some messages, and how many of them had each latency, by the start of an hour."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.latencies: dict[int, Counter[int]] = defaultdict(Counter)
        self.latency_max: int | None = None

    def add(self, row: Mapping[str, Any]) -> None:
        """Adds a row with any of COUNTS and `latency_max`. With `from_ms`, it also has this many `messages` of one
        `latency_ms`, or `latencies`, which are such pairs."""
        for name, value in row.items():
            if value is not None and name in _NAMES:
                self.counts[name] += value
        if (latency_max := row.get("latency_max")) is not None:
            self.latency_max = max(self.latency_max or 0, latency_max)
        if row.get("messages"):
            dropped = max(0, row["latency_ms"].bit_length() - _EXACT_BITS)
            self.latencies[row["from_ms"]][row["latency_ms"] >> dropped << dropped] += row["messages"]
        if "latencies" in row:
            self.latencies[row["from_ms"]].update(dict(row["latencies"]))

    def merge(self, other: Totals) -> None:
        """Adds all that the other has."""
        self.counts.update(other.counts)
        self.add({"latency_max": other.latency_max})
        for from_ms, own in other.latencies.items():
            if positive := +own:
                self.latencies[from_ms].update(positive)

    def list_rows(self) -> Iterator[dict[str, Any]]:
        """Yields the rows that add up to these totals."""
        if self.counts:
            yield {**self.counts, "latency_max": self.latency_max}
        for from_ms, own in self.latencies.items():
            pairs = [pair for pair in own.items() if pair[1] > 0]
            for start in range(0, len(pairs), _LATENCIES_A_ROW):
                yield {"from_ms": from_ms, "latencies": pairs[start : start + _LATENCIES_A_ROW]}

    def merge_hours(self, before_ms: float) -> None:
        """Puts the latencies of earlier hours under the start 0."""
        for from_ms in [ms for ms in self.latencies if ms and ms < before_ms]:
            self.latencies[0].update(self.latencies.pop(from_ms))

    def measure_order(self) -> dict[str, float]:
        """Returns the two figures of `spark_jobs.checks.order`."""
        counts = self.counts
        return {
            "out_of_order": _divide(counts["placed"] - counts["in_order"], counts["placed"]),
            "displacement": _divide(counts["displaced"], counts["placed"] - counts["overtaken"]),
        }

    def to_figures(self, *, is_queue: bool) -> dict[str, Any]:
        """Returns the figures of a queue, or those of a tenant or run."""
        counts, latencies = self.counts, Counter[int]()
        for own in self.latencies.values():
            latencies.update(own)
        measured = counts["received"] + sum(self.latencies.get(STILL_WAITING, {}).values())
        return {
            **{name: counts[name] for name in (COUNTS if is_queue else _OF_SHARES)},
            "latency_max": self.latency_max,
            "duplicate_rate": _divide(counts["duplicates"], counts["acknowledged"]),
            **self.measure_order(),
            "latency_mean": counts["latency_sum"] / measured if measured else None,
            **_find_percentiles(latencies),
        }


class Summary:
    """Holds what is published of any number of groups, in bounded space. Each task makes one, and the driver merges
    them."""

    def __init__(self) -> None:
        self.whole = Totals()
        """The totals of all queues."""
        self._groups: dict[str, list[dict[str, Any]]] = {name: [] for name in GROUPS}
        self._ranks: list[Rank] = []

    def add_group(self, grouping: str, figures: dict[str, Any]) -> None:
        """Enters the key and figures of one of the `queues`, `tenants` or `runs`."""
        self._groups[grouping].append(figures)
        if len(self._groups[grouping]) >= 2 * GROUPS_SHOWN:
            self._trim()

    def add_share(self, rank: Rank) -> None:
        """Enters a share that the new state has."""
        self._ranks.append(rank)
        if len(self._ranks) >= 2 * SHARES_MAX:
            self._trim()

    def export(self) -> dict[str, Any]:
        """Returns the content, ready for JSON."""
        self._trim()
        return {"whole": list(self.whole.list_rows()), "ranks": self._ranks, **self._groups}

    def merge(self, exported: Mapping[str, Any]) -> None:
        """Adds the content of a summary of other groups."""
        for row in exported["whole"]:
            self.whole.add(row)
        for name, groups in self._groups.items():
            groups += exported[name]
        self._ranks += map(tuple, exported["ranks"])
        self._trim()

    @property
    def smallest_share(self) -> Rank | None:
        """The last share that the next batch keeps, or None if there is room for more."""
        return sorted(self._ranks)[SHARES_MAX - 1] if len(self._ranks) >= SHARES_MAX else None

    def to_figures(self) -> dict[str, Any]:
        """Returns its parts of `figures.json`."""
        self._trim()
        hours = sorted(pair for pair in self.whole.latencies.items() if pair[0] != STILL_WAITING)[:GROUPS_SHOWN]
        return {
            "forgets_small_groups": self.smallest_share is not None,
            **self._groups,
            "latencies": [{"from_ms": ms, "messages": own.total(), **_find_percentiles(own)} for ms, own in hours],
            "totals": {name: self.whole.counts[name] for name in COUNTS} | self.whole.measure_order(),
        }

    def _trim(self) -> None:
        """Keeps the largest shares, and the groups with losses and then the largest."""
        self._ranks = sorted(self._ranks)[:SHARES_MAX]
        for name, groups in self._groups.items():
            groups.sort(key=itemgetter(*GROUPS[name]))
            groups.sort(key=lambda one: (not one["lost"], not one["perhaps_ended"], -one["acknowledged"]))
            del groups[GROUPS_SHOWN:]


def _divide(count: int, whole: int) -> float:
    return count / whole if whole else 0.0


def _find_percentiles(latencies: Mapping[int, int]) -> dict[str, int | None]:
    """Returns for each of PERCENTILES the smallest latency that this part of the messages did not exceed."""
    if not (values := sorted(latencies)):
        return dict.fromkeys(PERCENTILES)
    below = list(accumulate(latencies[value] for value in values))
    return {name: values[bisect_left(below, ceil(below[-1] * part))] for name, part in PERCENTILES.items()}
