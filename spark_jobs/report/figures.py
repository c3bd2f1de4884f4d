"""Builds `report.json`, which has a report's figures for the console, for `--compare` and for other programs. A report
has up to two views: what the journal says, and what the clients saw."""

from __future__ import annotations

from dataclasses import asdict, replace
from typing import Any

from spark_jobs.audit import Audit
from spark_jobs.report.findings import MEANINGS
from spark_jobs.views import JOURNAL, Differences, Load, Views


def name_views(found: Audit | Views) -> dict[str, Audit]:
    """Returns the result's views by name. An audit by itself is the journal's view."""
    return found.by_name if isinstance(found, Views) else {JOURNAL: found}


def to_figures(found: Audit | Views, load: Load | None) -> dict[str, Any]:
    """Converts the result to the content of `report.json`. The top level is the view that `view` names, but for
    `verdict`, which covers all views. Findings are worst first."""
    views = name_views(found)
    name, differences = (found.leading, found.differences) if isinstance(found, Views) else (JOURNAL, Differences())
    figures = replace(views[name], verdict=found.verdict).as_dict()
    if figures["store"] is not None and found.verdict.lost is None:
        figures["store"]["lost"] = None
    figures["tables"]["findings"].sort(key=lambda row: list(MEANINGS).index(row["kind"]))
    return figures | {
        "totals": _totals(views[name]),
        "view": name,
        "views": {one: {"totals": _totals(view), "verdict": asdict(view.verdict)} for one, view in views.items()},
        "differences": asdict(differences),
        "load": asdict(load) if load else None,
    }


def _totals(view: Audit) -> dict[str, Any]:
    rates = {"duplicate_rate": view.totals.duplicate_rate, "loss_rate": view.verdict.loss_rate(view.totals)}
    return asdict(view.totals) | rates
