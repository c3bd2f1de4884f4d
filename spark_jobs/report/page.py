"""The report of one audit: the verdict first, then its reasons, tables and plots. The page is self-contained HTML
without scripts; its figures are written beside it as JSON."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from html import escape
from itertools import pairwise
from typing import Any

from spark_jobs.audit import ROWS_SHOWN, Audit
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.verdict import State
from spark_jobs.common import files
from spark_jobs.journal.integrity import Gap
from spark_jobs.report.comparison import FIGURES, render_comparison
from spark_jobs.report.figures import name_views, to_figures
from spark_jobs.report.html import STYLE, Series, bars, facts, lines, number, section, table, tiles
from spark_jobs.views import Load, Views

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


def render_groups(tables: Mapping[str, _Rows]) -> str:
    """A section for each kind of group that any message has. `tables`: those of an audit."""
    return "".join(_group_section(kind, tables[f"{kind}s"]) for kind in _NAMES)


def _group_section(kind: str, rows: _Rows) -> str:
    if not any(row[kind] for row in rows):
        return ""
    shown = [{**row, **_order_of(row)} for row in rows[:GROUPS_SHOWN]]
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


def _order_of(row: Mapping[str, Any]) -> dict[str, float | None]:
    """A group whose order was not measured, such as a pool, shows none."""
    if row.get("placed") == 0:
        return {"percent": None, "displacement": None}
    return {"percent": 100 * row["out_of_order"]}


_POOLS = {"account": "account", "queue": "pool", "tenants": "tenants", "received": "received", "fairness": "fairness"}
_POOL_TENANTS = {
    "queue": "pool",
    "tenant": "tenant",
    "acknowledged": "acknowledged",
    "received": "received",
    "p50": "p50 ms",
    "p99": "p99 ms",
    "max": "max ms",
    "share": "share",
}
_FAIRNESS = (
    "Fairness is Jain's index of the tenants' shares: 1 if all are equal. A tenant's share is how fast it was served "
    "while it had messages waiting, relative to round robin and at most 1. Weights, limits and pauses lower it."
)


def _pools(found: Audit) -> str:
    pools = found.tables.get("pools")
    if not pools:
        return ""
    shown = [{**row, "tenant": row["tenant"] or "(local items)"} for row in found.tables["pool_tenants"][:GROUPS_SHOWN]]
    is_cut = sum(pool["tenants"] for pool in pools) > GROUPS_SHOWN
    more = f"<p>The {GROUPS_SHOWN} that fared worst; all are in pool_tenants/ beside this page.</p>" if is_cut else ""
    waits = f"<h3>Waiting time, from vesting to first delivery</h3>{more}{table(_POOL_TENANTS, shown)}"
    return section("Pools", f"<p>{_FAIRNESS}</p>{table(_POOLS, pools[:GROUPS_SHOWN])}{waits}")


_TOPICS = {
    "topic": "topic",
    "acknowledged": "publishes",
    "unmatched": "unmatched",
    "duplicate": "duplicates",
    "delivered": "copies delivered",
    "dead_lettered": "dead-lettered",
    "dropped": "dropped",
}
_DROPS = {"topic": "topic", "endpoint": "queue", "copies": "copies", "reason": "reason", "publish_id": "first publish"}
_NOT_SENT = {"detail": "publish", "queue": "queue", "address": "message"}


def _topics(found: Audit) -> str:
    if found.publishes is None:
        return ""
    parts = (
        ("Publishes and their copies", _TOPICS, found.publishes.topics, "topics"),
        ("Copies that were acknowledged and not sent", _NOT_SENT, found.publishes.not_sent, "findings"),
        ("Dropped copies", _DROPS, found.publishes.drops, "dropped_copies"),
    )
    body = ""
    for heading, head, rows, folder in parts:
        more = f"<p>{GROUPS_SHOWN} rows; all are in {folder}/ beside this page.</p>" if rows[GROUPS_SHOWN:] else ""
        body += f"<h3>{heading}</h3>{more}{table(head, rows[:GROUPS_SHOWN])}" if rows else ""
    return section("Topics", body) if body else ""


PAGE = "report.html"
SPANS_DRAWN_MAX = 2_000
_EXAMPLES_SHOWN = 20
_DAY_MS = 86_400_000
_ALWAYS_LISTED = (Kind.CORRUPTED, Kind.RESURRECTED, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS)
_APPARENT = "As it appears in the lines that were read. The reasons at the top say what else may explain it."
_MEANING = {
    State.PROVEN: "Nothing was lost, and the journal proves it.",
    State.VIOLATED: "Something happened that must not happen.",
    State.UNPROVEN: "Nothing is certain to be wrong, but not everything could be proven.",
}


def remove_report(output: str) -> None:
    """Removes an earlier report, so that nobody mistakes it for that of an audit that fails."""
    for name in (PAGE, FIGURES):
        files.remove(files.join(output, name))


def write_report(
    found: Audit | Views,
    output: str,
    *,
    title: str,
    command: str,
    jepsen: Mapping[str, int] | None = None,
    faults: Sequence[str] = (),
    faults_by_span: Mapping[int, int] | None = None,
    before: Mapping[str, Any] | None = None,
    load: Load | None = None,
) -> str:
    """Writes page and figures to `output`, and returns the page's path. `before`: the figures of an earlier run to
    compare with; `faults`: descriptions of injected faults, and `faults_by_span` their number, by the span's start."""
    figures: dict[str, Any] = to_figures(found, load) | {
        "title": title,
        "command": command,
        "made": datetime.now(UTC).isoformat(timespec="seconds"),
        "jepsen": dict(jepsen or {}),
        "faults": list(faults),
        "faults_by_span": dict(faults_by_span or {}),
    }
    leading = replace(name_views(found)[figures["view"]], verdict=found.verdict)
    files.write(files.join(output, FIGURES), json.dumps(figures, indent=1, default=str).encode())
    page = files.join(output, PAGE)
    files.write(page, _page(leading, figures, before).encode(errors="replace"))
    return page


def _page(found: Audit, figures: Mapping[str, Any], before: Mapping[str, Any] | None) -> str:
    verdict = found.verdict
    reasons = "".join(f"<li>{escape(reason)}</li>" for reason in verdict.reasons)
    meaning = _MEANING[verdict.state]
    if verdict.state is State.PROVEN and found.totals.of(Kind.LOST_TO_POP):
        meaning = "Nothing was lost but what single delivery has cost, and the journal proves it."
    if verdict.state is State.PROVEN and found.publishes and found.publishes.dropped:
        meaning += " Topics dropped copies that no queue would take."
    body = [
        f'<header class="{verdict.state.value}"><p class="run">{escape(str(figures["title"]))}</p>'
        f"<h1>{verdict.state.value}</h1><p>{meaning}</p><ul>{reasons}</ul></header>",
        tiles(_tiles(found)),
        render_comparison(found.totals, verdict.lost, before) if before else "",
        _clients(figures),
        _faults(figures),
        _waits(found),
        _time(found, figures),
        _topics(found),
        _pools(found),
        render_groups(found.tables),
        _findings(found),
        _journal(found, figures),
    ]
    return (
        f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{escape(str(figures["title"]))}: '
        f'{verdict.state.value}</title><meta name="viewport" content="width=device-width">'
        f"<style>{STYLE}</style><main>{''.join(body)}</main></html>"
    )


def _tiles(found: Audit) -> list[tuple[str, str, str]]:
    totals, verdict, store = found.totals, found.verdict, found.store
    fifo = totals.of(Kind.FIFO_ORDER) + totals.of(Kind.FIFO_TWO_CONSUMERS)
    loss_rate = verdict.loss_rate(totals)
    return [
        ("acknowledged", number(totals.acknowledged), "messages sent or moved in"),
        ("lost", verdict.lost_text, "acknowledged, then lost" if loss_rate is None else f"ε = {loss_rate:.2g}"),
        ("duplicates", number(totals.duplicates), f"λ = {totals.duplicate_rate:.2g}"),
        ("out of order", f"{totals.out_of_order:.2%}", "promised only within FIFO groups"),
        ("displacement", number(totals.displacement), "places, on average"),
        ("FIFO violations", number(fifo), "found within groups"),
        ("deleted", number(totals.deleted), f"and {number(totals.ended_otherwise)} moved, expired or purged"),
        ("in the store", *((number(store.stored), "compared with the journal") if store else ("-", "it was not read"))),
    ]


def _clients(figures: Mapping[str, Any]) -> str:
    if not figures["jepsen"]:
        return ""
    head = {name: name for name in figures["jepsen"]}
    return section("As the clients saw it", table(head, [figures["jepsen"]]))


def _faults(figures: Mapping[str, Any]) -> str:
    if not figures["faults"]:
        return ""
    items = "".join(f"<li>{escape(fault)}</li>" for fault in figures["faults"])
    return section("Injected faults", f"<ul>{items}</ul>")


def _time(found: Audit, figures: Mapping[str, Any]) -> str:
    spans = fill_empty_spans(found.tables["spans"])
    if not spans:
        return ""
    is_long = spans[-1]["from_ms"] - spans[0]["from_ms"] >= _DAY_MS
    labels = [format_time(span["from_ms"])[0 if is_long else 11 :] for span in spans]

    moments = [float(span["from_ms"]) for span in spans]

    def drawn(heading: str, names: Sequence[str]) -> str:
        """A plot of messages received for the first time, where there were any."""
        every = [
            Series(name, [span[name] if span["messages"] else None for span in spans], css)
            for name, css in zip(names, "abc", strict=False)
        ]
        return f"<h3>{heading}</h3>{lines(moments, labels, every)}"

    def counted(heading: str, name: str, values: Sequence[float], css: str) -> str:
        return f"<h3>{heading}</h3>{lines(moments, labels, [Series(name, values, css)])}" if any(values) else ""

    faults: Mapping[int, int] = figures["faults_by_span"]
    plots = [
        drawn("Send to receive, ms", ["p50", "p95", "p99"]),
        counted("Messages received", "messages", [span["messages"] for span in spans], "a"),
        counted("Redeliveries", "again", [span["again"] for span in spans], "b"),
        counted("Injected faults", "faults", [faults.get(span["from_ms"], 0) for span in spans], "c"),
        drawn("Displacement, places", ["displacement"]) if any(span["displacement"] for span in spans) else "",
    ]
    is_cut = len(found.tables["spans"]) == ROWS_SHOWN
    note = f"<p>The first {ROWS_SHOWN} spans with deliveries; all are in spans/ beside this page.</p>" if is_cut else ""
    return section("Over time", note + "".join(plots))


def format_time(ms: int) -> str:
    """In UTC; the number itself if there is no such date, which a damaged line may contain."""
    try:
        return datetime.fromtimestamp(ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S")
    except (ValueError, OverflowError, OSError):
        return f"{ms} ms".rjust(19)


def fill_empty_spans(spans: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Adds spans without deliveries, which the table omits, as zeros for the plots, unless there would be more than
    SPANS_DRAWN_MAX."""
    starts = [span["from_ms"] for span in spans]
    step = min((later - earlier for earlier, later in pairwise(starts)), default=0)
    if not step or (starts[-1] - starts[0]) // step >= SPANS_DRAWN_MAX:
        return list(spans)
    there = {span["from_ms"]: span for span in spans}
    zeros = dict.fromkeys(spans[0], 0)
    moments = range(starts[0], starts[-1] + step, step)
    return [there.get(moment, zeros | {"from_ms": moment}) for moment in moments]


def _waits(found: Audit) -> str:
    """A histogram, with the empty classes between the first and the last."""
    counts = {row["below_ms"].bit_length() - 1: row["messages"] for row in found.tables["waits"]}
    if not counts:
        return ""
    powers = range(min(counts), max(counts) + 1)
    labels = [f"{2 ** (power - 1):,} to {2**power - 1:,} ms" if power > 1 else f"{power} ms" for power in powers]
    drawn = bars(labels, Series("messages", [counts.get(power, 0) for power in powers]))
    return section("Latency", f"<h3>Messages by the time from send to receive</h3>{drawn}")


def _findings(found: Audit) -> str:
    listed = [kind for kind in Kind if found.totals.of(kind) or kind in _ALWAYS_LISTED]
    kinds = [{"kind": kind.value, "count": found.totals.of(kind)} for kind in listed]
    again = found.tables["redeliveries"]
    reasons = table({"reason": "redelivered because", "count": "times"}, again) if again else "<p>None.</p>"
    shown = [row for row in found.tables["findings"] if row["kind"] != Kind.DUPLICATE.value][:_EXAMPLES_SHOWN]
    rows = table({"kind": "finding", "queue": "queue", "address": "message", "detail": "detail"}, shown)
    counts = table({"kind": "finding", "count": "count"}, kinds)
    if found.verdict.lost is None:
        counts = f"<p>{_APPARENT}</p>{counts}"
    return section("Findings", counts + (f"<h3>Examples</h3>{rows}" if shown else "")) + section(
        "Redeliveries", reasons
    )


def _of_gap(gap: Gap) -> dict[str, Any]:
    times = [f"{format_time(ms)} UTC" if ms is not None else "unknown" for ms in (gap.from_ms, gap.until_ms)]
    known = {"why": gap.kind.value, "node": gap.node, "events": "unknown" if gap.lines is None else gap.lines}
    return known | dict(zip(("from", "until"), times, strict=True)) | {"file": gap.path}


def _journal(found: Audit, figures: Mapping[str, Any]) -> str:
    whole = found.integrity
    head = {name: name for name in ("why", "node", "events", "from", "until", "file")}
    gaps = table(head, [_of_gap(gap) for gap in whole.gaps]) if whole.gaps else "<p>No gaps.</p>"
    told = {
        "of nodes": ", ".join(found.nodes),
        "from": f"{format_time(found.from_ms)} UTC",
        "until": f"{format_time(found.until_ms)} UTC",
        "judged": str(found.window or "all of it"),
        "events": number(whole.lines),
        "bad lines": number(whole.bad),
        "files": str(len(whole.kept)),
        "files not read": number(found.unread),
        "files pruned": number(whole.pruned),
        "copies skipped": str(len(whole.duplicates)),
        "sampled": f"one message in {whole.sampled}" if whole.sampled > 1 else "every message",
        "command": str(figures["command"]),
        "made": str(figures["made"]),
    }
    return section("The audited journal", facts(told) + gaps)
