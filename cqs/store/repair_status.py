"""Judges whether Cassandra was repaired recently enough, for the doctor, the metrics and the console.

A repair makes the replicas agree. It must complete within a table's gc_grace, the time for which Cassandra remembers
deletes, or deleted data can come back.
"""

from __future__ import annotations

import math

import msgspec

from cqs.util.finding import Level

DUE_SHARE = 0.75
"""The share of gc_grace after which a repair is overdue. Rounds of repairs start every half of gc_grace, and a round
may take a quarter."""


class RepairStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the last complete repair of the table that has used up the largest share of its gc_grace. Nodes of
    different versions share it as JSON."""

    table: str = ""
    grace_s: int = 0
    since_ms: int | None = None
    """Every token range has been repaired since then; None = no such time was found, so gc_grace has run out."""
    is_since_creation: bool = False
    """There has been no complete repair, and `since_ms` is when the keyspace was created."""
    is_needed: bool = True
    """False if there is only one copy."""
    problem: str = ""
    """Why all this is unknown, as a sentence; "" = it is known."""
    has_incremental: bool = False
    """There were incremental repairs among the records that were read."""

    def measure_age_s(self, now_ms: int) -> float:
        """Returns the last repair's age: NaN if it is unknown, infinite if none was found, 0 if none is needed."""
        if self.problem:
            return math.nan
        if not self.is_needed:
            return 0
        return math.inf if self.since_ms is None else max(0, now_ms - self.since_ms) / 1_000

    def assess(self, now_ms: int) -> Level:
        """Returns ERROR if gc_grace has run out, WARNING if the repair is overdue or its time is unknown, and otherwise
        OK."""
        age_s = self.measure_age_s(now_ms)
        if age_s > self.grace_s:
            return Level.ERROR
        return Level.WARNING if self.problem or age_s > DUE_SHARE * self.grace_s else Level.OK

    def describe(self, now_ms: int) -> str:
        """Explains the status to an operator, in whole sentences."""
        if self.problem:
            return f"The time of Cassandra's last complete repair is unknown. {self.problem}"
        if not self.is_needed:
            return "The keyspace has one copy, so it needs no repair."
        age, grace = _format_span(self.measure_age_s(now_ms)), _format_span(self.grace_s)
        if self.since_ms is None:
            text = f"Table {self.table} has had no complete repair within its gc_grace of {grace}."
        elif self.is_since_creation:
            text = f"Table {self.table} has had no complete repair in the {age} of its life; its gc_grace is {grace}."
        else:
            text = f"The last complete repair of table {self.table} began {age} ago; its gc_grace is {grace}."
        if self.has_incremental:
            text += " Its incremental repairs do not count."
        return f"{text} What was deleted can come back." if self.assess(now_ms) is Level.ERROR else text


def _format_span(span_s: float) -> str:
    size_s, unit = (86_400, "days") if span_s >= 172_800 else (3_600, "h") if span_s >= 3_600 else (60, "min")
    return f"{round(span_s / size_s, 1):g} {unit}"
