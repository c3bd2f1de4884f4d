"""The table of the CQS paper, its figures next to ours: 10 queues, each with 2 senders and 2 receivers, 45 ms of
processing per message, and targets of 10 … 1,000 messages per queue and second. `benchmarks.cluster` measures it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from statistics import median

from benchmarks.results import Calls, Run, Sample
from spark_jobs.workload import CQS_PAPER, PaperRow, cqs_row

NODES = 2
_HEAD = (
    "goal a queue", "sent/s (paper)", "range", "empty receives % (paper)", "calls/s a node (paper)",
    "p50 ms of send, receive, delete (paper: all)", "p95 ms (paper: all)", "cores busy of 2: API, others, load",
    "MB an API process", "duplicates", "lost",
)  # fmt: skip
SYNCS = ("batch", "periodic")
"""Values of Cassandra's commitlog_sync. The paper does not say which it used."""
PAPER = {goal: CQS_PAPER.get(goal) for goal in sorted([*CQS_PAPER, 90, 125])}
"""The paper's rows by target. Two more targets, where this machine saturates, are only ours."""


_CORES: tuple[Callable[[Sample], float], ...] = (
    lambda one: one.cpu_s / one.load.seconds,
    lambda one: one.other_cpu,
    lambda one: one.load.generator_cpu_s / one.load.seconds,
)
"""Cores busy with the API processes, with everything else, and with the load."""


def scenario_of(goal: int, sync: str = "batch") -> str:
    """Returns a row's name in raw results. `sync`: commitlog_sync of Cassandra."""
    return f"goal-{goal}" if sync == "batch" else f"goal-{goal}-{sync}"


def flags_of(goal: int, seconds: float) -> list[str]:
    """Returns the flags of the load generator."""
    load = cqs_row(goal)
    flags = ["-mode=rate", f"-queues={load.queues}", f"-rate={goal * load.queues}", f"-size={load.bytes}", "-sign"]
    flags += [f"-clients={load.senders * load.queues}", f"-receivers={load.receivers * load.queues}"]
    flags += [f"-processing={load.process_ms}ms", f"-pause={load.pause_ms}ms"]
    return [*flags, "-warmup=2s", f"-duration={seconds}s", "-drain=60s"]


def paper_table(runs: Sequence[Run], sync: str = "batch") -> list[str]:
    """Returns the newest run's table as lines of Markdown; none if no run measured it."""
    for run in reversed(runs):
        mine: dict[str, list[Sample]] = {}
        for sample in run.samples:
            mine.setdefault(sample.scenario, []).append(sample)
        measured = {goal: mine[name] for goal in PAPER if (name := scenario_of(goal, sync)) in mine}
        rows = [_row(goal, PAPER[goal], samples) for goal, samples in measured.items()]
        if rows:
            return [line(_HEAD), line(["--:"] * len(_HEAD)), *rows]
    return []


def _row(goal: int, theirs: PaperRow | None, samples: Sequence[Sample]) -> str:
    def middle(value: Callable[[Sample], float]) -> float:
        return median(map(value, samples))

    def of_each(value: Callable[[Calls], float], places: int) -> str:
        kinds = ("send", "receive", "delete")
        told = [[value(one.load.calls[kind]) for one in samples if kind in one.load.calls] for kind in kinds]
        return ", ".join(f"{median(values):.{places}f}" for values in told if values)

    def beside(mine: str, figure: Callable[[PaperRow], int]) -> str:
        return mine if theirs is None else f"{mine} ({figure(theirs):,})"

    sent = [one.load.calls["send"].messages_per_s for one in samples]
    errors = sum(one.load.errors for one in samples)
    return line(
        (
            f"{goal:,}",
            beside(f"{median(sent):,.0f}", lambda row: row.sent_per_s),
            f"{min(sent):,.0f} to {max(sent):,.0f}",
            beside(f"{middle(_empty_percent):.0f}", lambda row: row.empty_percent),
            beside(f"{middle(_calls_per_s) / NODES:,.0f}", lambda row: row.ops_per_node),
            beside(of_each(lambda calls: calls.latency_ms.p50, 1), lambda row: row.median_ms),
            beside(of_each(lambda calls: calls.latency_ms.p95, 0), lambda row: row.p95_ms),
            ", ".join(f"{middle(cores):.2f}" for cores in _CORES),
            f"{max(one.largest_mb for one in samples):.0f}",
            str(sum(one.load.duplicates for one in samples)),
            str(sum(one.load.waiting for one in samples)) + (f", {errors} errors" if errors else ""),
        )
    )


def _empty_percent(sample: Sample) -> float:
    load = sample.load
    received = load.calls["receive"].calls if "receive" in load.calls else 0
    return 100 * load.empty_receives / max(1, load.empty_receives + received)


def _calls_per_s(sample: Sample) -> float:
    return sample.load.call_count / sample.load.seconds


def line(cells: Sequence[str]) -> str:
    """A row of a Markdown table."""
    return "| " + " | ".join(cells) + " |"
