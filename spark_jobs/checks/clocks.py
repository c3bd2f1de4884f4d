"""Turns clocks that differ by more than an audit allows into a doubt, so that they can't cause a false alarm."""

from collections.abc import Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame

from spark_jobs.checks.evidence import CLOCKS, Doubt

_DRIFT_MS = 600_000
"""Clocks that are seen to differ are doubted for this long before and after."""


class ClockDifference(NamedTuple):
    """Says by how much two clocks differed at least, and when that was first and last seen."""

    size_ms: int
    first_ms: int
    last_ms: int


def find_clocks_set_back(messages: DataFrame, skew_ms: int) -> list[ClockDifference]:
    """Finds whether a server dated the end of a message more than `skew_ms` before its delivery. Runs a Spark job."""
    set_back = messages.where(f"stepped_ms > {skew_ms}")
    rows = set_back.selectExpr("max(stepped_ms) AS size_ms", "min(ended_ms)", "max(last_ms)").collect()
    return [ClockDifference(*row) for row in rows if row.size_ms]


def doubt_clocks(differences: Sequence[ClockDifference]) -> list[Doubt]:
    """Returns one doubt that covers all the differences, if there are any."""
    times = [time_ms for one in differences for time_ms in (one.first_ms, one.last_ms)]
    return [Doubt("clock", CLOCKS, min(times) - _DRIFT_MS, max(times) + _DRIFT_MS)] if times else []
