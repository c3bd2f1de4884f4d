"""The report's tables by queue, tenant, run, pool and topic."""

from collections.abc import Mapping, Sequence
from typing import Any

from spark_jobs.audit import Audit
from spark_jobs.report.html import Series, bars, table
from spark_jobs.report.sources import folder_of, view_section
from spark_jobs.views import JOURNAL

GROUPS_SHOWN = 20
_FATES = {
    "acknowledged": "acknowledged",
    "received": "received",
    "lost": "lost",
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


def render_groups(tables: Mapping[str, _Rows], view: str = JOURNAL) -> str:
    """Renders a section for each kind of group that any message has. `tables`: those of an audit."""
    return "".join(_group_section(kind, tables[f"{kind}s"], view) for kind in _NAMES)


def _group_section(kind: str, rows: _Rows, view: str) -> str:
    if not any(row[kind] for row in rows):
        return ""
    shown = [{**row, **_order_of(row), "lost": _count_lost(row)} for row in rows[:GROUPS_SHOWN]]
    names = [str(row[kind]) or f"(no {kind})" for row in shown]
    drawn = "".join(
        f"<h3>{heading}</h3>{bars(names, Series(heading, [row[column] for row in shown], css))}"
        for heading, column, css in _PLOTS
        if len(shown) > 1 and any(row[column] for row in shown)
    )
    folder = folder_of(view, f"{kind}s")
    more = f"<p>The {GROUPS_SHOWN} largest; all are in {folder} beside this page.</p>" if rows[GROUPS_SHOWN:] else ""
    head = {name: name for name in _NAMES[kind] if any(row.get(name) for row in rows)}
    calls = {"receives": "receive calls", "empty": "of them empty"} if any(row.get("receives") for row in shown) else {}
    fates = f"<h3>What became of the messages</h3>{table(head | _FATES, shown)}"
    times = f"<h3>Order and latency</h3>{table(head | _TIMES | calls, shown)}"
    return view_section(f"{kind.title()}s", view, more + fates + times + drawn)


def _count_lost(row: Mapping[str, Any]) -> int | None:
    """Counts a group's lost messages, or returns None if that is not proven. Its column `lost` has only one kind."""
    rate = row.get("loss_rate")
    return None if rate is None else round(rate * row["acknowledged"]) or row.get("lost", 0)


def _order_of(row: Mapping[str, Any]) -> dict[str, float | None]:
    """Returns the cells that show a group's order. A group whose order was not measured, such as a pool, shows none."""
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


def render_pools(found: Audit) -> str:
    """Renders the fairness of pools and the waits of their tenants, which only the journal's view has."""
    pools = found.tables.get("pools")
    if not pools:
        return ""
    shown = [{**row, "tenant": row["tenant"] or "(local items)"} for row in found.tables["pool_tenants"][:GROUPS_SHOWN]]
    is_cut = sum(pool["tenants"] for pool in pools) > GROUPS_SHOWN
    more = f"<p>The {GROUPS_SHOWN} that fared worst; all are in pool_tenants/ beside this page.</p>" if is_cut else ""
    waits = f"<h3>Waiting time, from vesting to first delivery</h3>{more}{table(_POOL_TENANTS, shown)}"
    busiest = f"<p>The {GROUPS_SHOWN} busiest; all are in pools/ beside this page.</p>" if pools[GROUPS_SHOWN:] else ""
    return view_section("Pools", JOURNAL, f"<p>{_FAIRNESS}</p>{busiest}{table(_POOLS, pools[:GROUPS_SHOWN])}{waits}")


_TOPICS = {
    "topic": "topic",
    "acknowledged": "publishes",
    "unmatched": "unmatched",
    "duplicate": "duplicates",
    "delivered": "copies delivered",
    "dead_lettered": "dead-lettered",
    "kept": "kept",
    "dropped": "dropped",
}
_WEBHOOKS = {
    "topic": "topic",
    "endpoint": "webhook",
    "queued": "copies",
    "delivered": "delivered",
    "retried": "retries",
    "dead_lettered": "dead-lettered",
    "kept": "kept",
    "dropped": "dropped",
    "reason": "last failure",
}
_DROPS = {
    "topic": "topic",
    "endpoint": "subscriber",
    "copies": "copies",
    "reason": "reason",
    "publish_id": "first publish",
}
_NOT_SENT = {"detail": "publish", "queue": "queue", "address": "message"}


def render_topics(found: Audit) -> str:
    """Renders the tables of publishes, webhooks and dropped copies, which only the journal's view has."""
    if found.publishes is None:
        return ""
    parts = (
        ("Publishes and their copies", _TOPICS, found.publishes.topics, "topics"),
        ("Webhooks", _WEBHOOKS, found.publishes.webhooks, "webhooks"),
        ("Copies that were acknowledged and not sent", _NOT_SENT, found.publishes.not_sent, "findings"),
        ("Dropped copies", _DROPS, found.publishes.drops, "dropped_copies"),
    )
    body = ""
    for heading, head, rows, folder in parts:
        more = f"<p>The first {GROUPS_SHOWN}; all are in {folder}/ beside this page.</p>" if rows[GROUPS_SHOWN:] else ""
        body += f"<h3>{heading}</h3>{more}{table(head, rows[:GROUPS_SHOWN])}" if rows else ""
    return view_section("Topics", JOURNAL, body) if body else ""
