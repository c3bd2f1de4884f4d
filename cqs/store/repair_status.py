"""Judges whether Cassandra was repaired recently enough, for the doctor, the metrics and the console.

A repair makes the replicas agree. Cassandra keeps the tombstone of each delete until then, so an overdue repair costs
disk space and speed.
"""

import math

import msgspec

from cqs.util.finding import Level

OVERDUE_S = 2 * 86_400
"""The age from which a repair is overdue. It leaves room for daily rounds."""


class RepairStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the last complete repair of the table that has waited longest. Nodes share it as JSON."""

    table: str = ""
    since_ms: int | None = None
    """Every token range has been repaired since then; None = no such time was found within OVERDUE_S."""
    is_since_creation: bool = False
    """There has been no complete repair, and `since_ms` is when the keyspace was created."""
    is_needed: bool = True
    """False if there is only one copy."""
    is_unsafe: bool = False
    """The table purges tombstones without waiting for a repair, as it does after a single copy was raised to more."""
    problem: str = ""
    """Why all this is unknown, as a sentence; "" = it is known."""
    has_full: bool = False
    """There were full repairs among the records that were read."""

    def measure_age_s(self, now_ms: int) -> float:
        """Returns the last repair's age: NaN if it is unknown, infinite if none was found, 0 if none is needed."""
        if self.problem:
            return math.nan
        if not self.is_needed:
            return 0
        return math.inf if self.since_ms is None else max(0, now_ms - self.since_ms) / 1_000

    def assess(self, now_ms: int) -> Level:
        """Returns ERROR if the table is unsafe, WARNING if the repair is overdue or its time is unknown, and otherwise
        OK."""
        if self.is_unsafe:
            return Level.ERROR
        return Level.WARNING if self.problem or self.measure_age_s(now_ms) > OVERDUE_S else Level.OK

    def describe(self, now_ms: int) -> str:
        """Explains the status to an operator, in whole sentences."""
        if self.problem:
            return f"The time of Cassandra's last complete repair is unknown. {self.problem}"
        if not self.is_needed:
            return "The keyspace has one copy, so it needs no repair."
        if self.is_unsafe:
            return f"Table {self.table} can forget a delete that a replica has missed: run `cqs schema apply`."
        age = _format_span(self.measure_age_s(now_ms))
        if self.since_ms is None:
            text = f"Table {self.table} has had no complete repair for over {_format_span(OVERDUE_S)}."
        elif self.is_since_creation:
            text = f"Table {self.table} has had no complete repair in the {age} of its life."
        else:
            text = f"The last complete repair of table {self.table} began {age} ago."
        if self.assess(now_ms) is not Level.OK:
            text += " Until the next one, its deletes take disk space and slow down reads."
        elif not self.is_since_creation:
            return text  # Our own job runs a full repair before a late incremental one.
        return f"{text} Its full repairs do not count, only incremental ones." if self.has_full else text


def _format_span(span_s: float) -> str:
    size_s, unit = (86_400, "days") if span_s >= 172_800 else (3_600, "h") if span_s >= 3_600 else (60, "min")
    return f"{round(span_s / size_s, 1):g} {unit}"
