"""Words the stored results that answer the papers, the endurance test and the journal's cost, for `benchmarks.page`."""

import json
from collections.abc import Callable
from pathlib import Path
from statistics import geometric_mean

from benchmarks import table
from benchmarks.markdown import cite, format_list, format_run, wrap
from benchmarks.table import Row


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
    rates = {(row["server"], row["delivery"]): round(int(row["deliveries/min"]), -4) for row in rows}
    return (
        f"From a topic to twenty queues, with messages of 5 kB on disk, one server makes {rates['cqs', 'raw']:,} raw "
        f"deliveries a minute, or {rates['cqs', 'envelope']:,} in the JSON envelope of SNS. A cluster makes "
        f"{rates['cqs-redis-cassandra', 'raw']:,} or {rates['cqs-redis-cassandra', 'envelope']:,}."
    )


def _word_pushes(rows: list[Row]) -> str:
    lone = _select(rows, {"route": "zero hop", "threads": 1})
    times = ", ".join(f"{row['push p50 ms']:.1f} ms for {int(row['bytes']) // 1_000:,} kB" for row in lone)
    return f"With a single client, the median send to our cluster takes {times}."


_CLAIMS: list[tuple[str, str, str, Callable[[list[Row]], str]]] = [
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


def word_endurance(folder: Path) -> str:
    """Returns a paragraph on the long run with kills."""
    (run,) = table.load("endurance", folder).rows
    kills = sum(int(run[f"{kind} kills"]) for kind in ("node", "Redis", "Cassandra"))
    return wrap(
        f"In an endurance test, a cluster with {run['Cassandra nodes']} Cassandra nodes, default settings and a "
        f"journal carried {run['acknowledged']:,} messages. Meanwhile its API nodes, Redis servers and Cassandra nodes "
        f"were killed {kills} times in all. The clients counted **{run['lost']:,} lost messages and "
        f'{run["duplicates"]:,} duplicates**. The verdict of the Spark audit was "{run["verdict"]}". ("Proven" means '
        f"that the journal accounts for every acknowledged message, and that no guarantee was broken.)"
    )


def render_journal(folder: Path) -> str:
    """Returns the table of the CPU that the journal adds to a call."""
    path = table.locate("journal-sqlite", folder)
    rounds = json.loads(path.read_text())["rounds"]
    rows: list[Row] = []
    for shape, title in (("singles", "single messages"), ("batches", "batches of ten")):
        cpu = rounds[f"{shape}, CPU us/call"]
        ratio = geometric_mean(full / off for off, full in zip(cpu["off"], cpu["full"], strict=True) if off and full)
        rows.append({"load": title, "added CPU time for a call": f"{100 * (ratio - 1):+.0f} %"})
    return format_run(rows, "journal-sqlite", folder)


def _select(rows: list[Row], wanted: Row) -> list[Row]:
    return [row for row in rows if wanted.items() <= row.items()]
