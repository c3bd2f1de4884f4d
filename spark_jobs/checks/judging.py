"""Runs the audit's rules on every message, in the executors. This module holds no rule: that for loss is in
`spark_jobs.checks.loss`, and `spark_jobs.checks.messages` lists them all.

A step is one event from the journal, and an address is a message's id. The batch audit judges the steps of a whole
journal. The streaming audit judges the new steps and those of messages that are still open.

    1. Survey the queues: their purges, their deletions and the features that they use.
    2. Sort the steps by address, and apply the rules to those of each message. That gives its row and its findings.
    3. If the rows show that a clock was wrong or a node's journal is missing, add that doubt, and repeat 2 once.
    4. Check the order within each FIFO group, which gives further findings.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from pyspark.sql import DataFrame

from spark_jobs.checks.accounts import with_times
from spark_jobs.checks.census import sort_steps
from spark_jobs.checks.clocks import doubt_clocks, find_clocks_set_back
from spark_jobs.checks.evidence import Doubt, Evidence
from spark_jobs.checks.fifo import check_timeline, select_timeline
from spark_jobs.checks.history import MESSAGES
from spark_jobs.checks.messages import add_steps, judge_batches
from spark_jobs.checks.moves import link_moves
from spark_jobs.checks.retries import link_deliveries
from spark_jobs.checks.survey import Survey, survey_queues
from spark_jobs.checks.window import is_within
from spark_jobs.common.staging import materialize, to_spark, union_all
from spark_jobs.journal.tables import Step

_FIELDS_BY_FEATURE = {
    "has_fifo": ("is_fifo", "sequence", "call"),
    "has_doubts": ("intent", "outcome"),
    "has_archived": ("outcome",),
    "has_pops": ("is_pop", "is_single_delivery"),
    "has_senders": ("run", "sender", "index"),
    "has_pool": ("is_pool",),
}
"""The fields of a step that the rules need only if some queue has that feature."""
_UNUSED_FIELDS = ("node", "count", "oldest_ms", "census")
"""The fields that no rule reads in the steps of a message."""


@dataclass(frozen=True, slots=True)
class Judged:
    """Holds a row for each queue and for each message, and the evidence by which they were judged."""

    queues: DataFrame
    messages: DataFrame
    evidence: Evidence
    features: set[str]
    """As in `Survey`."""
    skew_ms: int = 0
    """A lower bound of the difference between clocks, if it exceeds what was allowed for."""

    def select_findings(self, *unfinished: DataFrame) -> DataFrame:
        """Selects all findings, with their message's `is_closed`. `unfinished` are further steps of FIFO groups."""
        found = self.messages.selectExpr("inline(findings)", "is_closed", "true AS is_other_closed")
        if "has_fifo" not in self.features:
            return found
        timeline = union_all(select_timeline(self.messages), *unfinished)
        of_groups = check_timeline(timeline, 2 * self.evidence.skew_ms, self.evidence)
        return union_all(found, of_groups.where(is_within(self.evidence.window)))


def judge_steps(
    steps: DataFrame,
    evidence: Evidence,
    stage: str,
    find_missing_nodes: Callable[[Judged], list[Doubt]],
    *,
    survey: Survey | None = None,
    keeps_steps: bool = False,
) -> Judged:
    """Judges every message of these steps. `stage` is a directory for intermediate files. A caller that has made the
    `survey` of these steps passes it. With `keeps_steps`, each message's row holds its steps."""
    survey = survey or survey_queues(steps, evidence)
    evidence = _add_doubts(evidence, doubt_clocks(survey.clock_differences))
    judged = _apply_rules(steps, survey, evidence, stage, keeps_steps)

    set_back = find_clocks_set_back(judged.messages, evidence.skew_ms)
    if doubts := doubt_clocks(set_back) + find_missing_nodes(judged):
        judged = _apply_rules(steps, survey, _add_doubts(evidence, doubts), stage, keeps_steps)

    differences = survey.clock_differences + set_back
    return replace(judged, skew_ms=max((one.size_ms for one in differences), default=0))


def _apply_rules(steps: DataFrame, survey: Survey, evidence: Evidence, stage: str, keeps_steps: bool) -> Judged:
    fields = _choose_fields(survey.features)
    schema = add_steps(fields) if keeps_steps else MESSAGES
    if "has_unrecorded_moves" in survey.features:
        steps = link_moves(steps)
    if "has_other_copies" in survey.features:
        steps = link_deliveries(steps, stage)
    in_order = sort_steps(steps, fields, has_census="has_census" in survey.features)
    judge = partial(judge_batches, queues=survey.facts, evidence=evidence, schema=schema)
    messages = with_times(in_order.mapInArrow(judge, to_spark(schema)))
    return Judged(survey.queues, materialize(messages, f"{stage}/messages", is_lazy=True), evidence, survey.features)


def _choose_fields(features: set[str]) -> list[str]:
    """Lists the fields of a step that the rules need. The others are not shuffled, since each costs the JVM time."""
    idle = {name for names in _FIELDS_BY_FEATURE.values() for name in names}
    idle -= {name for feature in features for name in _FIELDS_BY_FEATURE.get(feature, ())}
    return [name for name in Step._fields if name not in idle and name not in _UNUSED_FIELDS]


def _add_doubts(evidence: Evidence, doubts: list[Doubt]) -> Evidence:
    return replace(evidence, doubts=[*evidence.doubts, *doubts])
