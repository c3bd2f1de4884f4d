"""The sections of a report about queues, tenants and runs: bars and a table of the largest ones."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from spark_jobs.page import section, table
from spark_jobs.svg import Series, bars

GROUPS_SHOWN = 20
_FATES = {
    "acknowledged": "acknowledged",
    "received": "received",
    "duplicates": "duplicates",
    "duplicate_rate": "λ",
    "not_received": "not received",
    "held": "held",
    "corrupted": "corrupted",
    "loss_rate": "ε",
}
_TIMES = {
    "percent": "out of order %",
    "displacement": "displacement",
    "p50": "p50 ms",
    "p99": "p99 ms",
    "max": "max ms",
}
_NAMES = {"queue": ["account", "queue"], "tenant": ["account", "tenant"], "run": ["run"]}
_PLOTS = (
    ("Displacement, places", "displacement", "b"),
    ("Duplicates", "duplicates", "c"),
    ("Send to receive, p99 ms", "p99", "a"),
)
_Rows = Sequence[Mapping[str, Any]]


def groups(tables: Mapping[str, _Rows]) -> str:
    """A section for each kind of group that any message has. `tables`: those of an audit."""
    return "".join(_section(kind, tables[f"{kind}s"]) for kind in _NAMES)


def _section(kind: str, rows: _Rows) -> str:
    if not any(row[kind] for row in rows):
        return ""
    shown = [{**row, "percent": 100 * row["out_of_order"]} for row in rows[:GROUPS_SHOWN]]
    names = [str(row[kind]) or f"(no {kind})" for row in shown]
    drawn = "".join(
        f"<h3>{heading}</h3>{bars(names, Series(heading, [row[column] for row in shown], css))}"
        for heading, column, css in _PLOTS
        if len(shown) > 1 and any(row[column] for row in shown)
    )
    more = f"<p>The {GROUPS_SHOWN} largest; all are in {kind}s/ beside this page.</p>" if rows[GROUPS_SHOWN:] else ""
    head = {name: name for name in _NAMES[kind]}
    calls = {"receives": "receives", "empty": "empty"} if kind == "queue" else {}
    fates = f"<h3>What became of the messages</h3>{table(head | _FATES, shown)}"
    times = f"<h3>Order and latency</h3>{table(head | _TIMES | calls, shown)}"
    return section(f"{kind.title()}s", more + drawn + fates + times)
