"""Words the stored results that answer the five papers, for the tables of `benchmarks.page`."""

from __future__ import annotations

import json
from statistics import geometric_mean

import msgspec

from benchmarks import results, table
from benchmarks.hint_points import Sweep, cells
from benchmarks.table import Row
from spark_jobs.workload import CQS_PAPER

HINT_RECEIVERS = 16


def list_headlines() -> list[Row]:
    """Returns each paper's claims beside our figures, and the modules that measure them."""
    one, three = (_select("paper", {"Cassandra nodes": size}) for size in (1, 3))
    (endured,) = _select("endurance")
    (scaled,) = _select("scaling", {"load": "32 queues", "nodes": 4})
    uniform, skewed, _ = (
        f"{row['item p50 ms']} and {row['item p99.9 ms']:.0f} ms" for row in _select("pools.pickup", {"queue": "pool"})
    )
    scaling, fixed = _select("shards.ramp")
    embedded, cluster = (
        round(int(_select("topics", {"server": name, "delivery": "raw"})[0]["deliveries/min"]), -4)
        for name in ("cqs", "cqs-redis-cassandra")
    )
    pushes = [f"{row['push p50 ms']:.1f}" for row in _select("zero_hop", {"route": "zero hop", "threads": 1})]
    low, high = "ms, load under 25 %", "ms, load over 90 %"
    rows = [
        ("CQS", f"{max(row.sent_per_s for row in CQS_PAPER.values())} messages/s",
         f"{_find_peak(one)} with one Cassandra node, {_find_peak(three)} with three", "paper"),
        ("CQS", "a goal of 10 ms for a send/receive/delete",
         f"at 100 messages/s, {_join_actions(one[0])} ms with one node, {_join_actions(three[0])} with three", "paper"),
        ("CQS", "loses one message in two million, duplicates two",
         f"{endured['lost']} lost and {endured['duplicates']:,} duplicated of {endured['acknowledged']:,}",
         "endurance"),
        ("BDQS", "linear scaling to 70 nodes",
         f"four API nodes, each with {100 * float(scaled['node cores']):.0f} % of a core, "
         f"carry {scaled['÷ 1 node']:.1f} times one's load", "scaling"),
        ("BDQS", "better order costs duplicates", "it costs throughput; see below", "hint"),
        ("QuiCK", "picks up skewed work in 193 ms (median) and 8.2 s (p99.9)",
         f"{skewed}; uniform work in {uniform}; on one server, at a rate too low for a backlog",
         "pools.pickup"),
        ("EQS", "flat latency under a rising load",
         f"on throttled Redis servers, from {scaling[low]} to {scaling[high]} ms; "
         f"to {float(fixed[high]) / 1_000:.1f} s without autoscaling", "shards.ramp"),
        ("EQS", "over a million deliveries a minute, without a disk",
         f"{embedded:,} raw ones on one server, {cluster:,} on the cluster", "topics"),
        ("ZDMQ", "2 to 4 ms", f"a lone send of 1 kB, 64 kB and 1 MB takes {'/'.join(pushes)} ms", "zero_hop"),
    ]  # fmt: skip
    return [{"paper": paper, "claim": claim, "ours": ours, "module": f"`{name}`"} for paper, claim, ours, name in rows]


def list_cqs_rows() -> list[Row]:
    """Returns the table of the CQS paper for one Cassandra node, with the latency of each action."""
    shown = ("goal a queue", "sent/s", "empty %", "calls/s a node", "avg ms", "median ms", "p90 ms", "p95 ms", "max ms")
    return [
        {**{title: row[title] for title in shown}, "by action": _join_actions(row)}
        for row in _select("paper", {"Cassandra nodes": 1})
    ]


def list_hint_rows() -> list[Row]:
    """Returns order, duplicates and throughput for each consistency hint."""
    sweep = msgspec.json.decode((results.FOLDER / "hint.json").read_bytes(), type=Sweep)
    return [
        {
            "hint": one.hint,
            "displacement": round(one.displacement, 1),
            "duplicates %": f"{one.duplicates_percent:g}",
            "messages/s": round(one.messages_per_s),
        }
        for one in cells(sweep.points)
        if one.receivers == HINT_RECEIVERS
    ]


def list_costs() -> list[Row]:
    """Returns what the journal, the audit and the replay cost."""
    rounds = json.loads((results.FOLDER / "journal-sqlite.json").read_text())["rounds"]
    singles, batches = (
        100
        * (geometric_mean(full / off for off, full in zip(cpu["off"], cpu["full"], strict=True) if off and full) - 1)
        for cpu in (rounds[f"{shape}, CPU us/call"] for shape in ("singles", "batches"))
    )
    (audit,), (replay,) = _select("endurance"), _select("replay_cost", {"checkout": "own"})
    rows = [
        ("journal", f"{singles:.0f} % more CPU in a server on SQLite; {batches:.0f} % with batches of ten", "journal"),
        ("audit", f"{audit['audit s']} s for {audit['events']:,} events", "endurance"),
        ("replay", f"{replay['CPU µs/call']} µs of CPU for each call", "replay_cost"),
    ]
    return [{"part": part, "cost": cost, "module": f"`{name}`"} for part, cost, name in rows]


def _select(name: str, wanted: Row | None = None) -> list[Row]:
    return [row for row in table.load(name).rows if (wanted or {}).items() <= row.items()]


def _find_peak(rows: list[Row]) -> int:
    return max(round(float(str(row["sent/s"]).split()[0].replace(",", ""))) for row in rows)


def _join_actions(row: Row) -> str:
    return "/".join(f"{float(row[f'{action}, median ms']):.0f}" for action in ("send", "receive", "delete"))
