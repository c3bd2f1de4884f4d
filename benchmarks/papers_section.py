"""Words the stored results that answer the five papers, and the journal's cost, for `benchmarks.page`."""

import json
from collections.abc import Callable
from pathlib import Path
from statistics import geometric_mean

from benchmarks import table
from benchmarks.markdown import cite, format_list, format_rows
from benchmarks.table import Row
from spark_jobs.workload import CQS_PAPER

_PAPER_PEAK = max(row.sent_per_s for row in CQS_PAPER.values())
_ACTIONS = ("send", "receive", "delete")
_ONE_NODE: Row = {"Cassandra nodes": 1}
_ENDURANCE = {
    "Cassandra nodes": "Cassandra nodes",
    "acknowledged": "messages",
    "messages/s": "messages a second",
    "node kills": "kills of API nodes",
    "Redis kills": "kills of Redis",
    "Cassandra kills": "kills of Cassandra",
    "failed calls": "calls that failed three times",
    "lost": "lost",
    "duplicates": "duplicates",
    "verdict": "Spark's verdict",
    "duplicates, audit": "duplicates by Spark's count",
    "audit s": "seconds for the audit",
}
"""The titles of the figures that the page shows."""


def _word_peak(rows: list[Row]) -> str:
    """Returns the highest rate of the run `paper` for each size of the ring."""

    def find_peak(nodes: int) -> float:
        own = _select(rows, {"Cassandra nodes": nodes})
        return max(float(str(row["sent/s"]).split()[0].replace(",", "")) for row in own)

    return (
        f"Our cluster sends {find_peak(1):,.0f} messages a second with one Cassandra node. It sends "
        f"{find_peak(3):,.0f} messages a second with three nodes, which share the same cores and each store "
        f"every message."
    )


def _word_latency(rows: list[Row]) -> str:
    lightest = _select(rows, _ONE_NODE)[0]
    send, receive, delete = (float(str(lightest[f"{action}, median ms"]).replace(",", "")) for action in _ACTIONS)
    return (
        f"At {str(lightest['sent/s']).split()[0]} messages a second, our median send takes {send:.0f} ms, a receive "
        f"{receive:.0f} ms and a delete {delete:.0f} ms."
    )


def _word_losses(rows: list[Row]) -> str:
    (row,) = rows
    return (
        f"Of {row['acknowledged']:,} messages, our cluster lost {row['lost']:,} and duplicated {row['duplicates']:,}."
    )


def _word_scaling(rows: list[Row]) -> str:
    (row,) = _select(rows, {"load": "32 queues", "nodes": 4})
    share = 100 * float(row["node cores"])
    return (
        f"With {share:.0f} % of a core for each API node, four of our nodes carry {row['÷ 1 node']:.1f} times as many "
        f"messages as one node."
    )


def _word_pickup(rows: list[Row]) -> str:
    (row,) = _select(rows, {"load": "Pareto", "queue": "pool"})
    return (
        f"Our times are {row['item p50 ms']:,.0f} ms and {float(row['item p99.9 ms']) / 1_000:.1f} s on one server, "
        f"with {row['workers']} workers, up to {row['most in a zone']:,} items in a tenant's backlog, and "
        f"{row['most waiting']:,} items in all."
    )


def _word_ramp(rows: list[Row]) -> str:
    (scaled,), (fixed,) = (_select(rows, {"autoscaling": state}) for state in ("on", "off"))
    low, high = "ms, load under 25 %", "ms, load over 90 %"
    return (
        f"Our queue spreads over more throttled Redis servers as the load rises. A message arrives in {scaled[low]:,} "
        f"ms under a low load and {scaled[high]:,} ms under a high load. If the queue stays on one server, a message "
        f"takes {fixed[high]:,.0f} ms under the high load."
    )


def _word_deliveries(rows: list[Row]) -> str:
    rates = {row["server"]: round(int(row["deliveries/min"]), -4) for row in _select(rows, {"delivery": "raw"})}
    return (
        f"With a disk, one of our servers makes {rates['cqs']:,} deliveries a minute, and our cluster makes "
        f"{rates['cqs-redis-cassandra']:,}, both without SNS's JSON envelope."
    )


def _word_pushes(rows: list[Row]) -> str:
    lone = _select(rows, {"route": "zero hop", "threads": 1})
    times = ", ".join(f"{row['push p50 ms']:.1f} ms for {int(row['bytes']) // 1_000:,} kB" for row in lone)
    return f"With a single client, the median send to our cluster takes {times}."


_CLAIMS: list[tuple[str, str, str, Callable[[list[Row]], str]]] = [
    ("CQS", f"reports {_PAPER_PEAK} messages a second with eight Cassandra nodes", "paper", _word_peak),
    ("CQS", "sets a goal of 10 ms for a send, a receive or a delete", "paper", _word_latency),
    ("CQS", "reports one lost message and two duplicates in two million messages", "endurance", _word_losses),
    ("BDQS", "reports linear scaling up to 70 nodes", "scaling", _word_scaling),
    (
        "QuiCK",
        "reports that 128 workers pick up unevenly spread work in 193 ms (median) and 8.2 s (p99.9), from backlogs of "
        "up to 60 items",
        "pools-pickup",
        _word_pickup,
    ),
    ("EQS", "reports that the latency stays flat under a rising load", "shards-ramp", _word_ramp),
    ("EQS", "reports over a million deliveries a minute, without a disk", "topics", _word_deliveries),
    ("ZDMQ", "reports a latency of 2 to 4 ms", "zero-hop", _word_pushes),
]
"""The paper, its claim, the run that answers it, and the function that words that run's rows."""


def render_claims(folder: Path) -> str:
    """Returns the list of the papers' claims, each followed by our figures."""
    paths = {name: path for _, _, name, _ in _CLAIMS if (path := table.locate(name, folder)).exists()}
    items = (
        f"**The {paper} paper** {claim}. "
        + (f"{word(table.load(name, folder).rows)} (`{name}`)" if name in paths else "We have not measured this.")
        for paper, claim, name, word in _CLAIMS
    )
    return f"{format_list(items)}\n\n{cite(paths.values())}"


def render_cqs_table(folder: Path) -> str:
    """Returns the table of the CQS paper for each size of the ring."""
    shown = ("Cassandra nodes", "goal a queue", "sent/s", "empty %", "avg ms", "median ms", "p95 ms", "max ms")
    rows = [{title: row[title] for title in shown} for row in table.load("paper", folder).rows]
    return f"{format_rows(rows)}\n\n{cite([table.locate('paper', folder)])}"


def render_endurance(folder: Path) -> str:
    """Returns the table of the long run with kills."""
    (run,) = table.load("endurance", folder).rows
    run["messages/s"] = round(int(run["acknowledged"]) // int(run["load s"]), -1)
    rows: list[Row] = [{"figure": title, "result": run[key]} for key, title in _ENDURANCE.items()]
    return f"{format_rows(rows)}\n\n{cite([table.locate('endurance', folder)])}"


def render_journal(folder: Path) -> str:
    """Returns the table of the CPU that the journal adds to a call."""
    path = table.locate("journal-sqlite", folder)
    rounds = json.loads(path.read_text())["rounds"]
    rows: list[Row] = []
    for shape, title in (("singles", "single messages"), ("batches", "batches of ten")):
        cpu = rounds[f"{shape}, CPU us/call"]
        ratio = geometric_mean(full / off for off, full in zip(cpu["off"], cpu["full"], strict=True) if off and full)
        rows.append({"load": title, "added CPU time for a call": f"{100 * (ratio - 1):+.0f} %"})
    return f"{format_rows(rows)}\n\n{cite([path])}"


def _select(rows: list[Row], wanted: Row) -> list[Row]:
    return [row for row in rows if wanted.items() <= row.items()]
