"""Shows the stored runs of a cluster beside their control, for `benchmarks.page` and `benchmarks.excerpts`."""

from pathlib import Path

from benchmarks import chart, results, table
from benchmarks.cluster_cost import CONTROL, OWN
from benchmarks.markdown import format_run
from benchmarks.table import Row
from spark_jobs.workload import CQS_PAPER

PARTS = ("node µs", "Redis µs", "Cassandra µs")
PAPER_QUEUES = 10
_DELIVERED_MIN = 0.95
"""The share of the offered rate that counts as all of it in a short window."""


def pair_with_controls(name: str, folder: Path) -> list[tuple[Row, Row]]:
    """Returns each of our rows of `send-latency` or `paper`, with the control's row for the same load."""
    rows = table.load(name, folder).rows
    return list(zip(*([row for row in rows if row["server"] == server] for server in (OWN, CONTROL)), strict=True))


def is_carried(row: Row) -> bool:
    """Returns whether the cluster delivered the rate that a row of `send-latency` offered."""
    return float(row["delivered/s"]) >= _DELIVERED_MIN * float(row["offered/s"])


def render_rates(folder: Path) -> str:
    """Returns the table of the latency and the cost at each rate."""
    rows: list[Row] = [
        {
            "queues": own["queues"],
            "messages/s": own["offered/s"] if is_carried(own) else f"{own['delivered/s']:,} of {own['offered/s']:,}",
            **{title: own[title] for title in ("median ms", "p99 ms", *PARTS)},
            "control, median ms": control["median ms"],
            "control µs": control["server µs"],
        }
        for own, control in pair_with_controls("send-latency", folder)
    ]
    return format_run(rows, "send-latency", folder)


def render_paper(folder: Path) -> str:
    """Returns the table of the CQS paper's load, with the figures of the cluster, the paper and the control."""
    rows: list[Row] = []
    for own, control in pair_with_controls("paper", folder):
        paper = CQS_PAPER[int(own["goal"])]
        rows.append(
            {
                "goal": f"{PAPER_QUEUES * int(own['goal']):,}",
                "sent/s": f"{own['sent/s']:,} ({paper.sent_per_s})",
                "received/s": own["received/s"],
                "median ms": f"{own['median ms']} ({paper.median_ms})",
                "p95 ms": f"{own['p95 ms']} ({paper.p95_ms})",
                "send, median ms": own["send, median ms"],
                "control, sent/s": control["sent/s"],
                "control, median ms": control["median ms"],
            }
        )
    return format_run(rows, "paper", folder)


def _load_curves(folder: Path, server: str) -> dict[str, list[tuple[float, float]]]:
    """Returns the offered and the delivered rate of each step, by the cluster's state."""
    curves: dict[str, list[tuple[float, float]]] = {}
    for row in table.load("offered-rate", folder).rows:
        if row["server"] == server:
            curves.setdefault(str(row["state"]), []).append((float(row["offered/s"]), float(row["delivered/s"])))
    return curves


def render_overload_chart(folder: Path = results.FOLDER) -> str:
    panels = {f"{state}: delivered messages a second": {OWN: one} for state, one in _load_curves(folder, OWN).items()}
    return chart.draw_curves(panels, "offered messages a second")


def list_overload_rows(folder: Path) -> list[Row]:
    """Returns a row for each state of the cluster, with the highest delivered rate, and that of the last step."""
    controls = _load_curves(folder, CONTROL)
    return [
        {
            "delivered messages/s": state,
            "highest": round(max(delivered for _, delivered in points)),
            "last step": round(points[-1][1]),
            "control, last step": round(controls[state][-1][1]),
        }
        for state, points in _load_curves(folder, OWN).items()
    ]
