"""What the streaming audit publishes: `figures.json` for the console, `cqs_audit.prom` for Prometheus.

The figures include everything known so far. The verdict waits: a finding that a later line may explain (a message
hidden too short, a FIFO rule) is a doubt until it is settled.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Any

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.util.plural import counted
from spark_jobs.checks.figures import GROUPS, HOUR_MS, KINDS, PERCENTILES, Grouping, add_up, divide, summarize
from spark_jobs.checks.findings import Kind, Totals
from spark_jobs.checks.verdict import State, Verdict, decide_verdict, describe_loss
from spark_jobs.common import files
from spark_jobs.common.staging import collect_all, materialize, union_all
from spark_jobs.journal.integrity import Integrity, check_integrity
from spark_jobs.journal.tables import QUEUE
from spark_jobs.stream import state
from spark_jobs.stream.checkpoint import StateDirectory, StateMetadata
from spark_jobs.stream.state import CERTAIN_AT_ONCE, CERTAIN_WHEN_CLOSED, COUNTS, IS_SHARE


def format_gauges(series: Mapping[str, Sequence[tuple[Mapping[str, str], float]]]) -> str:
    """Prometheus text format: one gauge per name, with its labels and values."""
    lines: list[str] = []
    for name, values in series.items():
        lines.append(f"# TYPE {name} gauge")
        for labels, value in values:
            told = ",".join(f'{key}="{_escaped(text)}"' for key, text in labels.items())
            lines.append(f"{name}{{{told}}} {value!r}" if told else f"{name} {value!r}")
    return "\n".join(lines) + "\n"


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")


FIGURES, METRICS = "figures.json", "cqs_audit.prom"
QUEUES_SHOWN = 1_000
_GAUGES = {
    **{name: name for name in COUNTS if name not in ("waiting", "latency_sum")},
    **{name: name for name in ("duplicate_rate", "out_of_order", "displacement")},
    **{name: f"{name}_ms" for name in ("latency_mean", "latency_max")},
    **{name: f"latency_{name}_ms" for name in PERCENTILES},
}
"""The figures of each queue in Prometheus: figure and metric name."""
_ORDER = (
    divide("placed - in_order", "placed", "out_of_order"),
    divide("displaced", "placed - overtaken", "displacement"),
)
_RATES = (
    divide("duplicates", "acknowledged", "duplicate_rate"),
    *_ORDER,
    "latency_sum / nullif(received, 0) AS latency_mean",
)
_GROUPINGS = {
    "queues": Grouping(QUEUE, f"NOT {IS_SHARE}"),
    "tenants": Grouping(GROUPS["tenants"], "tenant IS NOT NULL"),
    "runs": Grouping(GROUPS["runs"], "run IS NOT NULL"),
    "latencies": Grouping(["from_ms"], f"NOT {IS_SHARE} AND messages > 0"),
}


def publish(here: StateDirectory, begun: DataFrame, output: str, integrity: Integrity) -> None:
    """Writes both files, each atomically. `begun`: the counts of messages that are still open."""
    metadata, closed = here.read_metadata(), here.read("totals", state.TOTALS)
    counts = state.with_labels(union_all(closed, here.read("latencies", state.LATENCIES), begun))
    sums = materialize(summarize(counts, _GROUPINGS, COUNTS), f"{output}/stage/figures")
    of = {name: sums.where(f"grouping = '{name}'") for name in _GROUPINGS}
    rows = collect_all(
        **{name: _select_shown(of[name], name) for name in GROUPS},
        latencies=of["latencies"].select("from_ms", "messages", *PERCENTILES).orderBy("from_ms").limit(QUEUES_SHOWN),
        totals=of["queues"].selectExpr(*add_up(COUNTS)).selectExpr("*", *_ORDER),
        closed=closed.where(f"NOT {IS_SHARE}").selectExpr(*add_up(COUNTS)),
        shares=closed.selectExpr(f"count_if({IS_SHARE}) >= {state.SHARES_MAX} AS forgets_small_groups"),
    )
    [totals], [over], [shares] = (rows.pop(name) for name in ("totals", "closed", "shares"))
    verdict = _judged(totals, over, metadata, integrity)
    figures = {
        "verdict": asdict(verdict),
        "totals": totals | {"late_lines": metadata.late_lines},
        "waiting": totals["waiting"],
        "lost": metadata.lost,
        **rows,
        **shares,
        "watermark_ms": metadata.mark_ms,
        "read_until_ms": metadata.latest_ms,
        "bad_lines": integrity.bad,
        "gaps": [asdict(gap) for gap in integrity.gaps],
    }
    files.write(f"{output}/{FIGURES}", json.dumps(figures).encode())
    files.write(
        f"{output}/{METRICS}", _metrics(rows["queues"], totals["waiting"], verdict, integrity, metadata).encode()
    )


def _select_shown(groups: DataFrame, name: str) -> DataFrame:
    """The groups with losses, and then the largest."""
    counts = [count for count in COUNTS if name == "queues" or count not in state.OF_QUEUES_ONLY]
    rows = groups.selectExpr(*GROUPS[name], *counts, "latency_max", *_RATES, *PERCENTILES)
    first = F.expr("lost = 0"), F.expr("perhaps_ended = 0"), F.desc("acknowledged")
    return rows.orderBy(*first, *GROUPS[name]).limit(QUEUES_SHOWN)


def _judged(count: dict[str, Any], over: dict[str, int], metadata: StateMetadata, integrity: Integrity) -> Verdict:
    """`over`: the counts of closed messages."""
    names = (
        "acknowledged",
        "received",
        "deleted",
        "ended_otherwise",
        "duplicates",
        "held",
        "out_of_order",
        "displacement",
    )
    late, slow = count["late"], [name for name, kind in KINDS.items() if kind in CERTAIN_WHEN_CLOSED]
    found = {kind.value: count[name] for name, kind in KINDS.items() if kind in (*CERTAIN_AT_ONCE, Kind.LOST_TO_POP)}
    totals = Totals(
        **{name: count[name] for name in names},
        holes=count["waiting"] + count["held"] + late,
        found=found | {KINDS[name].value: over[name] for name in slow} | {Kind.NOT_RECEIVED.value: count["waiting"]},
        signs={"unsent": late + metadata.late_lines},
        skew_ms=metadata.skew_ms,
    )
    verdict = decide_verdict(totals, integrity, is_drained=False)
    if count["lost"]:  # Each was certain when it was found, whatever gaps there are at other times.
        text = f"{describe_loss(count['lost'], count['corrupted'])}: see `lost` in {FIGURES}"
        others = () if verdict.state is State.PROVEN else verdict.reasons
        verdict = Verdict(State.VIOLATED, count["lost"] + count["corrupted"], (text, *others))
    if metadata.violations and verdict.state is not State.VIOLATED:
        kinds = ", ".join(f"{kind}: {number}" for kind, number in sorted(metadata.violations.items()))
        text = f"deliveries broke a rule while the journal was complete ({kinds})"
        verdict = Verdict(State.VIOLATED, None, (text, *verdict.reasons))
    if verdict.state is State.PROVEN and (running := check_integrity(metadata.files).gaps):
        until = datetime.fromtimestamp(min(gap.from_ms or 0 for gap in running) / 1_000, UTC)
        text = f"this holds until {until:%Y-%m-%d %H:%M:%S} UTC: later events of running servers are still to come"
        verdict = replace(verdict, reasons=(*verdict.reasons, text))
    unsettled = sum(count[name] - over[name] for name in slow)
    in_gap = " or in a gap" if integrity.gaps else ""
    doubts = (
        (
            count["perhaps_ended"],
            f"message is gone without an end, which may be missing from the journal: see `lost` in {FIGURES}",
            f"messages are gone without an end, which may be missing from the journal: see `lost` in {FIGURES}",
        ),
        (
            unsettled,
            "delivery or answer seems to break a rule, but lines still to come may explain it",
            "deliveries or answers seem to break a rule, but lines still to come may explain them",
        ),
        (
            metadata.late_lines,
            "event came too late for the order of receives and FIFO: use a longer --delay-ms",
            "events came too late for the order of receives and FIFO: use a longer --delay-ms",
        ),
        (
            late,
            f"message was logged too late{in_gap}, or nobody sent it: cqs audit batch tells which",
            f"messages were logged too late{in_gap}, or nobody sent them: cqs audit batch tells which",
        ),
    )
    return with_doubts(verdict, [counted(number, one, many) for number, one, many in doubts if number])


def with_doubts(verdict: Verdict, doubts: Sequence[str]) -> Verdict:
    """A doubt rules out a proof."""
    if not doubts:
        return verdict
    if verdict.state is State.PROVEN:
        return Verdict(State.UNPROVEN, None, tuple(doubts))
    return replace(verdict, reasons=(*verdict.reasons, *doubts))


def _metrics(
    rows: Sequence[dict[str, Any]], waiting: int, verdict: Verdict, integrity: Integrity, metadata: StateMetadata
) -> str:
    series: dict[str, list[tuple[dict[str, str], float]]] = {
        f"cqs_audit_{told}": [
            ({label: str(row[label]) for label in QUEUE}, row[name]) for row in rows if row[name] is not None
        ]
        for name, told in _GAUGES.items()
    }
    series["cqs_audit_waiting"] = [({}, waiting)]
    series["cqs_audit_gaps"] = [({}, len(integrity.gaps))]
    recent = [gap for gap in integrity.gaps if gap.until_ms is None or gap.until_ms > metadata.latest_ms - HOUR_MS]
    series["cqs_audit_recent_gaps"] = [({}, len(recent))]
    of_fifo = [metadata.violations.get(kind, 0) for kind in (Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS)]
    series["cqs_audit_fifo_violations"] = [({}, sum(of_fifo))]
    series["cqs_audit_bad_lines"] = [({}, integrity.bad)]
    series["cqs_audit_late_lines"] = [({}, metadata.late_lines)]
    series["cqs_audit_read_until_seconds"] = [({}, metadata.latest_ms / 1_000)]
    series["cqs_audit_verdict"] = [({"state": verdict.state.value}, 1)]
    return format_gauges(series)
