"""Counts and times the node's work: the API calls, and the commits in which the store makes their writes durable."""

from collections import Counter
from collections.abc import Callable

from cqs.model.action_table import ACTIONS
from cqs.telemetry.metrics.declarations import COMMIT_JOBS, COMMIT_SECONDS, COMMIT_WAIT, REQUEST_SECONDS
from cqs.telemetry.metrics.histogram import Histogram

ACTIONS_MAX = len(ACTIONS) + 1
FOLD_AFTER = 1_024
OK = "ok"
UNREADABLE = "none"
"""The action of a request that named none, or one that does not exist."""


class CallStats:
    """Counts and times the calls of one action."""

    __slots__ = ("duration", "failures", "ok")

    def __init__(self) -> None:
        self.ok = 0
        self.failures: Counter[str] = Counter()
        """The number of failed calls, by the error's code in the query protocol."""
        self.duration = Histogram.of(REQUEST_SECONDS)


class Calls:
    """Counts calls by action. Codes come from the error table and actions from the table of operations, so both are
    few. It calls `fold` after every FOLD_AFTER calls, which bounds the pending values of all histograms."""

    def __init__(self, fold: Callable[[], object] = tuple) -> None:
        self._fold, self._until_fold = fold, FOLD_AFTER
        self.by_action: dict[str, CallStats] = {}

    def record(self, action: str, code: str, took_ns: int, count: int = 1) -> None:
        """Counts calls that were answered together; `action` "" = unknown, `code` "" = success."""
        stats = self.by_action.get(action or UNREADABLE) or self._new(action or UNREADABLE)
        if code:
            stats.failures[code] += count
        else:
            stats.ok += count
        stats.duration.observe_all((took_ns,) * count)
        self._until_fold -= count
        if self._until_fold <= 0:
            self._until_fold = FOLD_AFTER
            self._fold()

    def totals(self) -> tuple[int, int]:
        """Returns the number of calls, and how many of them failed."""
        failed = sum(sum(stats.failures.values()) for stats in self.by_action.values())
        return failed + sum(stats.ok for stats in self.by_action.values()), failed

    def _new(self, action: str) -> CallStats:
        assert len(self.by_action) < ACTIONS_MAX, f"{action} is no action"
        stats = self.by_action[action] = CallStats()
        return stats


class Commits:
    """Counts the commits of a store that joins its writes."""

    def __init__(self) -> None:
        self.jobs = Histogram.of(COMMIT_JOBS, 1)
        self.wait = Histogram.of(COMMIT_WAIT)
        self.duration = Histogram.of(COMMIT_SECONDS)

    def record(self, jobs: int, waited_ns: int, took_ns: int) -> None:
        """Records the size, wait and duration of one commit."""
        self.jobs.observe(jobs)
        self.wait.observe(waited_ns)
        self.duration.observe(took_ns)
