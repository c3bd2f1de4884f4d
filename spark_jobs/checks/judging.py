"""The Spark job that judges each message by its steps, which are its events from the journal, grouped by its address
(its id). The batch audit runs the job on a whole journal. The streaming audit runs it on the new steps and on those of
messages that are still open.

steps ─┬─► by queue ─► facts ─┐
       └─► by address ────────┴─► messages ─┬─► findings
                                            └─► by FIFO group ─► findings
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from pyspark.sql import DataFrame

from spark_jobs.checks.accounts import with_times
from spark_jobs.checks.census import sort_steps
from spark_jobs.checks.evidence import CLOCKS, Doubt, Evidence
from spark_jobs.checks.fifo import check_timeline, select_timeline
from spark_jobs.checks.history import MESSAGES
from spark_jobs.checks.messages import add_steps, judge_batches
from spark_jobs.checks.moves import link_moves
from spark_jobs.checks.queues import BEHIND, gather_facts, merge_queue_steps, summarize_queues
from spark_jobs.checks.window import is_within
from spark_jobs.common.staging import collect_all, local_frame, materialize, to_spark, union_all
from spark_jobs.journal.tables import Step

_NEEDED_WITH = {
    **dict.fromkeys(("is_fifo", "sequence", "call"), "has_fifo"),
    **dict.fromkeys(("intent", "outcome"), "has_doubts"),
    **dict.fromkeys(("is_pop", "is_single_delivery"), "has_pops"),
    **dict.fromkeys(("run", "sender", "index"), "has_senders"),
    **{"is_pool": "has_pool", "node": None, "count": None, "oldest_ms": None, "census": None},
}
"""The fields that are shuffled only if a queue has that feature, since the JVM's cost is by the field."""
_DRIFT_MS = 600_000
"""Clocks that are seen to differ are doubted for so long before and after."""


@dataclass(frozen=True, slots=True)
class Judged:
    """Holds the rows of queues (`summarize_queues`) and of messages, and the evidence with what was inferred from
    them."""

    queues: DataFrame
    messages: DataFrame
    evidence: Evidence
    features: set[str]
    """The names of the columns of `queues` that are set for at least one queue, such as `has_fifo`."""
    skew_ms: int = 0
    """A lower bound of the difference between clocks, if it exceeds what was allowed for."""

    def select_findings(self, *unfinished: DataFrame) -> DataFrame:
        """Selects all findings, with their message's `is_closed`. `unfinished` are further steps of FIFO groups."""
        found = self.messages.selectExpr("inline(findings)", "is_closed", "true AS is_other_closed")
        if "has_fifo" not in self.features:
            return found
        line, evidence = union_all(select_timeline(self.messages), *unfinished), self.evidence
        return union_all(found, check_timeline(line, 2 * evidence.skew_ms, evidence).where(is_within(evidence.window)))


def judge_steps(
    steps: DataFrame,
    evidence: Evidence,
    stage: str,
    infer: Callable[[Judged], list[Doubt]],
    *,
    keeps_steps: bool = False,
) -> Judged:
    """Judges every message of these steps, and does so again if the result casts doubt on the journal: by its clocks,
    or by what `infer` finds. `stage` is a directory for intermediate files."""
    summary = summarize_queues(steps, evidence)
    rows = collect_all(queues=summary, steps=merge_queue_steps(steps, evidence))
    facts = gather_facts(rows["queues"], rows["steps"])
    queues = local_frame(steps.sparkSession, [tuple(row.values()) for row in rows["queues"]], summary.schema)
    features = {name for row in rows["queues"] for name, value in row.items() if value}
    needed = [name for name in Step._fields if name not in _NEEDED_WITH or _NEEDED_WITH[name] in features]
    schema = add_steps(needed) if keeps_steps else MESSAGES
    linked = link_moves(steps) if "has_unrecorded_moves" in features else steps
    in_order = sort_steps(linked, needed, has_census="has_census" in features)

    def judge(known: Evidence, more: list[Doubt]) -> Judged:
        known = replace(known, doubts=[*known.doubts, *more])
        apply_rules = partial(judge_batches, queues=facts, evidence=known, schema=schema)
        messages = materialize(with_times(in_order.mapInArrow(apply_rules, to_spark(schema))), f"{stage}/messages")
        return Judged(queues, messages, known, features)

    behind = [[row[name] for name in BEHIND] for row in rows["queues"]]
    judged = judge(evidence, doubt_clocks(behind))
    set_back = judged.messages.where(f"stepped_ms > {evidence.skew_ms}")
    stepped = set_back.selectExpr("max(stepped_ms)", "min(ended_ms)", "max(last_ms)").collect()
    if more := doubt_clocks(stepped) + infer(judged):
        judged = judge(judged.evidence, more)
    return replace(judged, skew_ms=max(row[0] or 0 for row in (*behind, *stepped)))


def doubt_clocks(differences: list[Any]) -> list[Doubt]:
    """Returns the doubt that follows from differences: the size of each, and when it was first and last seen."""
    times = [time_ms for size_ms, *span in differences if size_ms for time_ms in span]
    return [Doubt("clock", CLOCKS, min(times) - _DRIFT_MS, max(times) + _DRIFT_MS)] if times else []
