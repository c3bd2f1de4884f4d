"""The sections of a report about queues, tenants and runs: bars and a table of the largest ones."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from spark_jobs.page import section, table
from spark_jobs.svg import Series, bars

GROUPS_SHOWN = 20
_COLUMNS = {
    "acknowledged": "acknowledged",
    "received": "received",
    "duplicates": "duplicates",
    "not_received": "not received",
    "held": "held",
    "corrupted": "corrupted",
    "loss_rate": "ε",
    "out_of_order": "out of order",
    "displacement": "displacement",
    "p50": "p50 ms",
    "p99": "p99 ms",
    "max": "max ms",
}
_HEADS = {
    "queue": {"queue": "queue", **_COLUMNS, "receives": "receives", "empty": "empty"},
    "tenant": {"account": "account", "tenant": "tenant", **_COLUMNS},
    "run": {"run": "run", **_COLUMNS},
}
_PLOTS = (
    ("Displacement, places", "displacement", "b"),
    ("Duplicates", "duplicates", "c"),
    ("Send to receive, p99 ms", "p99", "a"),
)
_Rows = Sequence[Mapping[str, Any]]


def groups(tables: Mapping[str, _Rows]) -> str:
    """A section for each kind of group that any message has. `tables`: those of an audit."""
    return "".join(_section(kind, tables[f"{kind}s"]) for kind in _HEADS)


def _section(kind: str, rows: _Rows) -> str:
    if not any(row[kind] for row in rows):
        return ""
    shown = rows[:GROUPS_SHOWN]
    names = [str(row[kind]) or f"(no {kind})" for row in shown]
    drawn = "".join(
        f"<h3>{heading}</h3>{bars(names, Series(heading, [float(row[column]) for row in shown], css))}"
        for heading, column, css in _PLOTS
        if len(shown) > 1 and any(row[column] for row in shown)
    )
    more = f"<p>The {GROUPS_SHOWN} largest; all are in {kind}s/ beside this page.</p>" if rows[GROUPS_SHOWN:] else ""
    return section(f"{kind.title()}s", drawn + more + table(_HEADS[kind], shown))
