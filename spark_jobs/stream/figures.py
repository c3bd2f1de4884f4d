"""What the streaming audit publishes: `figures.json` for the console, `cqs_audit.prom` for Prometheus.

The figures include everything known so far. The verdict waits: a finding that a later line may explain (a message
hidden too short, a FIFO rule) is a doubt until it is settled.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from typing import Any

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from cqs.util.plural import counted
from spark_jobs.checks.findings import Kind, Totals
from spark_jobs.checks.groups import GROUPS, column_name
from spark_jobs.checks.latency import PERCENTILES
from spark_jobs.checks.verdict import State, Verdict, decide_verdict
from spark_jobs.common import files
from spark_jobs.common.staging import union_all
from spark_jobs.journal.integrity import Integrity
from spark_jobs.journal.tables import QUEUE
from spark_jobs.stream.checkpoint import StateDirectory, StateMetadata
from spark_jobs.stream.latency import LATENCIES, percentiles
from spark_jobs.stream.state import (
    COUNTS,
    MOST,
    OF_QUEUES_ONLY,
    SHARES_MAX,
    TOTALS,
    add_totals,
    is_share,
    select_shares,
)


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
    **{name: f"{name}_ms" for name in ("latency_mean", MOST)},
    **{name: f"latency_{name}_ms" for name in PERCENTILES},
}
"""The figures of each queue in Prometheus: figure and metric name."""
_AT_ONCE = (Kind.CORRUPTED, Kind.RESURRECTED, Kind.POPPED_TWICE)
_WHEN_SETTLED = (Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS, Kind.NEVER_STORED)


def publish(state: StateDirectory, output: str, integrity: Integrity) -> None:
    """Writes both files, each atomically."""
    metadata = state.read_metadata()
    settled, begun = state.read("totals", TOTALS), state.read("begun", TOTALS)
    latencies = union_all(state.read("latencies", LATENCIES), state.read("latencies_begun", LATENCIES))
    totals, is_queue = union_all(settled, begun), ~is_share()
    rows = _rows(totals.where(is_queue), latencies.where(is_queue), QUEUE)
    over, all_of = _summed(settled.where(is_queue)), _summed(totals.where(is_queue))
    verdict = _judged(all_of, over, metadata, integrity)
    spans = percentiles(latencies.where(is_queue), ["from_ms"]).orderBy("from_ms").collect()
    figures = {
        "verdict": asdict(verdict),
        "totals": all_of | _order_of(all_of) | {"late_lines": metadata.late_lines},
        "waiting": all_of["waiting"],
        "queues": rows,
        "tenants": _of_shares(totals, latencies, "tenant"),
        "runs": _of_shares(totals, latencies, "run"),
        "forgets_small_groups": settled.where(is_share()).count() >= SHARES_MAX,
        "latencies": [row.asDict() for row in spans],
        "watermark_ms": metadata.mark_ms,
        "bad_lines": integrity.bad,
        "gaps": [asdict(gap) for gap in integrity.gaps],
    }
    files.write(f"{output}/{FIGURES}", json.dumps(figures).encode())
    files.write(f"{output}/{METRICS}", _metrics(rows, all_of["waiting"], verdict, integrity, metadata).encode())


def _of_shares(totals: DataFrame, latencies: DataFrame, label: str) -> list[dict[str, Any]]:
    own = select_shares(totals, label)
    rows = [] if own.isEmpty() else _rows(own, select_shares(latencies, label), GROUPS[f"{label}s"])
    return [{name: value for name, value in row.items() if name not in OF_QUEUES_ONLY} for row in rows]


def _rows(totals: DataFrame, latencies: DataFrame, by: list[str]) -> list[dict[str, Any]]:
    """One per group, largest first."""
    rates = {
        "duplicate_rate": _of("duplicates", F.col("acknowledged")),
        "out_of_order": _of(F.col("placed") - F.col("in_order"), F.col("placed")),
        "displacement": _of("displaced", F.col("placed") - F.col("overtaken")),
        "latency_mean": F.try_divide("latency_sum", "received"),
    }
    told = add_totals(totals, by=by).withColumns(rates).join(percentiles(latencies, by).drop("messages"), by, "left")
    return [row.asDict() for row in told.orderBy(F.desc("acknowledged"), *by).limit(QUEUES_SHOWN).collect()]


def _of(count: Column | str, whole: Column) -> Column:
    part = F.col(count) if isinstance(count, str) else count
    return F.when(whole > 0, part / whole).otherwise(F.lit(0.0))


def _summed(totals: DataFrame) -> dict[str, int]:
    sums = [F.coalesce(F.sum(name), F.lit(0)).alias(name) for name in COUNTS]
    return dict(totals.agg(*sums).collect()[0].asDict())


def _order_of(count: dict[str, int]) -> dict[str, float]:
    placed = count["placed"]
    told = placed - count["overtaken"]
    return {
        "out_of_order": (placed - count["in_order"]) / placed if placed else 0.0,
        "displacement": count["displaced"] / told if told else 0.0,
    }


def _judged(count: dict[str, int], over: dict[str, int], metadata: StateMetadata, integrity: Integrity) -> Verdict:
    names = ("acknowledged", "received", "deleted", "ended_otherwise", "duplicates", "held")
    late = count["late"]
    found = {kind.value: count[column_name(kind)] for kind in _AT_ONCE}
    found |= {kind.value: over[column_name(kind)] for kind in _WHEN_SETTLED}
    order = _order_of(count)
    totals = Totals(
        **{name: count[name] for name in names},
        out_of_order=order["out_of_order"],
        displacement=order["displacement"],
        holes=count["waiting"] + count["held"] + late,
        found=found | {Kind.NOT_RECEIVED.value: count["waiting"]},
        signs={"unsent": late + metadata.late_lines},
        skew_ms=metadata.skew_ms,
    )
    verdict = decide_verdict(totals, integrity, is_drained=False)
    unsettled = sum(count[column_name(kind)] - over[column_name(kind)] for kind in _WHEN_SETTLED)
    doubts = (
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
            "message was logged too late, or nobody sent it: python -m spark_jobs tells which",
            "messages were logged too late, or nobody sent them: python -m spark_jobs tells which",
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
    series["cqs_audit_bad_lines"] = [({}, integrity.bad)]
    series["cqs_audit_late_lines"] = [({}, metadata.late_lines)]
    series["cqs_audit_read_until_seconds"] = [({}, metadata.latest_ms / 1_000)]
    series["cqs_audit_verdict"] = [({"state": verdict.state.value}, 1)]
    return format_gauges(series)
