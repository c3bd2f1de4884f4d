"""Runs one batch of the streaming audit, which judges the new events together with those of open messages.

A step is one event from the journal. A message is open until no further step is expected, and is then closed; late
information reopens it. A window counts the messages that were sent in one minute. Parked messages are a waiting backlog
that is kept out of the batches.

    state n-1: open steps ─┐               ┌─► still open ─► state n
    new events ────────────┼─► judged ─────┼─► closed ─────► the tables, the totals
    reopened messages ─────┘               └─► all, less what they counted before ─► the windows

State n follows from state n-1 and the files alone, so a batch that runs again after a crash has the same result.

Planning a Spark job costs more than the rows of a usual batch do. So such a batch has few, after the one that decodes
its files: survey the queues, judge, inspect the result, write the open steps, count, write the closed messages and
their findings, and write the waits. Corrections, FIFO groups, a backlog and notable findings add theirs only when they
occur.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from cqs.telemetry.audit.statement import Status
from spark_jobs.checks import accounts, census
from spark_jobs.checks.accounts import IS_NOTABLE
from spark_jobs.checks.clocks import doubt_clocks
from spark_jobs.checks.evidence import MISSING_NODE, Doubt
from spark_jobs.checks.figures import LABELS
from spark_jobs.checks.findings import FINDINGS, Kind, kind_in
from spark_jobs.checks.judging import Judged, judge_steps
from spark_jobs.checks.missing_nodes import IS_UNRECEIVED
from spark_jobs.checks.queues import CALL_COUNTS, merge_queue_steps
from spark_jobs.checks.survey import Survey, survey_queues
from spark_jobs.common.progress import Stage, enter_stage
from spark_jobs.common.staging import (
    collect_all,
    hold_if_small,
    local_frame,
    materialize,
    to_spark,
    union_all,
    write_parquet,
)
from spark_jobs.journal.coverage import Delays
from spark_jobs.journal.set_backs import SetBack, correct_steps
from spark_jobs.journal.tables import CHANGES, TIME_MS, Step, event_in, to_arrow
from spark_jobs.stream import backlog, entries
from spark_jobs.stream.checkpoint import VERSION, StateDirectory, StateMetadata
from spark_jobs.stream.corrections import Reopened, Span, list_changed_times, read_censuses, reopen, select_unknown
from spark_jobs.stream.counting import Counting
from spark_jobs.stream.entries import Entry
from spark_jobs.stream.figures import find_period
from spark_jobs.stream.migration import read_counts, read_steps
from spark_jobs.stream.order import Marks
from spark_jobs.stream.tables import SCHEMAS, TableChanges
from spark_jobs.stream.verdicts import sum_windows, write_verdicts
from spark_jobs.stream.waits import write_waits

LISTED_MAX = 1_000
_IS_LISTED = kind_in(Kind.LOST, Kind.PERHAPS_ENDED)
_LISTED = SCHEMAS["lost"].names
_IS_PROVISIONAL = f"NOT is_closed AND {IS_NOTABLE} AND status != '{Status.PENDING}'"
_Rows = dict[str, list[dict[str, Any]]]


class _Sizes(NamedTuple):
    """Says how many messages and findings a batch has of each sort, so that no Spark job runs for none."""

    closed_messages: int
    parkable_messages: int
    closed_findings: int
    notable_findings: int
    provisional_findings: int


@dataclass(slots=True)
class Batch:
    """Computes the stream's next state (`here`, `now`) from the previous one (`before`, `then`) and the new events.
    `now` comes with the new coverage, and is completed here."""

    before: StateDirectory
    here: StateDirectory
    then: StateMetadata
    now: StateMetadata
    delays: Delays
    tables: TableChanges
    set_backs: Sequence[SetBack] = ()
    """The changes of a clock that the new events show, for which the old steps are not yet corrected."""

    @property
    def stage(self) -> str:
        return f"{self.here.output}/stage"

    def run(self, new: DataFrame, late: Sequence[Span], resize: Callable[[int], None]) -> StateMetadata:
        """Writes the rows of the state and the tables' new files, and returns the metadata. `late` are the times of
        late files, and `resize` gets the number of old steps. Raises JobError."""
        enter_stage(Stage.JUDGING)
        steps, parked = self._gather(new, late, resize)
        steps, survey, reopened = self._survey(hold_if_small(steps), late)
        judged = self._judge(steps, survey)
        prior = self._read_prior_findings(reopened)
        messages, found = self._find(judged, parked, prior)
        sizes, shown = self._inspect(messages, found, parked)
        unsettled = census.select_unsettled(steps, judged.evidence)
        places = self._keep_open(messages, parked, unsettled, sizes.parkable_messages)
        enter_stage(Stage.COUNTING)
        changes = self._count(messages, found, judged.queues, parked, reopened, sizes)

        rows: _Rows = {"tallies": [], "judged": [], "lost": []}
        if sizes.notable_findings or prior:
            rows |= self._tally(found, prior)
        rows |= shown | {"windows": sum_windows(changes, ["window_ms"]).to_pylist()}
        again = {row["address"] for row in rows["judged"]}
        self.now = replace(
            self.now,
            ledger=self.then.ledger.add(rows, self.now.latest_ms),
            lost=[*rows["lost"], *(one for one in self.then.lost if one["address"] not in again)][:LISTED_MAX],
        )
        enter_stage(Stage.WRITING)
        self._write_verdicts(changes)
        self._write_tables(messages, found, sizes)
        self._write_waits(messages, places)
        self._write_losses(found, reopened, has_losses=bool(rows["lost"]))
        return replace(self.now, version=VERSION, replaced=self.tables.replaced)

    def _gather(
        self, new: DataFrame, late: Sequence[Span], resize: Callable[[int], None]
    ) -> tuple[DataFrame, DataFrame | None]:
        """Returns the steps of new and open messages, and the index of those that stay parked, if there is one."""
        old, parked, taken = correct_steps(read_steps(self.before, self.then.version), self.set_backs), None, []
        resize(count := self.before.count("open") + self.before.count("queues"))
        if self.then.has_backlog:
            parked = self.before.read("backlog", backlog.INDEX).fillna({"is_known": True})
            new = backlog.omit_parked(new, parked)
        steps = union_all(old, new.selectExpr("*", "true AS is_new"))
        if parked:
            taken = backlog.find_touched(parked, steps, self.now.to_evidence(self.delays), self.then.recorded_ms)
            if taken:
                resize(count + len(taken) * backlog.MESSAGES_A_FILE)
                steps = union_all(steps, backlog.read_files(parked, f"{self.here.output}/backlog", taken))
            counted = backlog.note_counts(parked, steps, self.now.to_evidence(self.delays))
            parked = materialize(counted, f"{self.stage}/parked").where(~F.col("file").isin(taken))
        if late:
            until_ms = self.then.to_evidence(self.delays).recorded_ms
            steps = union_all(steps, read_censuses(self.tables, min(late)[0], until_ms))
        self.now = replace(self.now, taken_back=taken)
        return steps, parked

    def _survey(self, steps: DataFrame, late: Sequence[Span]) -> tuple[DataFrame, Survey, Reopened | None]:
        """Reopens the closed messages that need it. Returns all steps to judge, their survey, and those messages."""
        is_late = f"is_new AND {event_in(*CHANGES, EventName.GIVEN_BACK)} AND {TIME_MS} <= {self.then.mark_ms}"
        survey = survey_queues(
            steps,
            self.now.to_evidence(self.delays),
            late=steps.selectExpr(f"count_if({is_late}) AS lines"),
            unknown=select_unknown(steps, self.then).limit(1),
        )
        late_lines = self.then.late_lines + survey.others["late"][0]["lines"]
        self.now = replace(self.now.with_inferred(doubt_clocks(survey.clock_differences)), late_lines=late_lines)
        changed, reopened = list_changed_times(self.then, self.now), None
        if changed or late or survey.others["unknown"]:
            reopened = reopen(self.tables, steps, self.then, changed, late, self.stage)
        if reopened:
            steps = union_all(steps, reopened.select_steps())
        if reopened or survey.clock_differences:
            survey = survey_queues(steps, self.now.to_evidence(self.delays))
        return steps, survey, reopened

    def _judge(self, steps: DataFrame, survey: Survey) -> Judged:
        """Judges the messages, and stores the steps of whole queues, which a new doubt may keep from being merged."""
        evidence = self.now.to_evidence(self.delays)
        judged = judge_steps(steps, evidence, self.stage, self._infer_nodes, survey=survey, keeps_steps=True)
        self.now = self.now.with_inferred(judged.evidence.doubts, judged.skew_ms)
        if judged.evidence == evidence:
            self.here.write("queues", pa.Table.from_pylist(survey.steps, to_arrow(Step)))
        else:
            self.here.write("queues", merge_queue_steps(steps, judged.evidence))
        return judged

    def _read_prior_findings(self, reopened: Reopened | None) -> DataFrame | None:
        """Returns what earlier batches have counted for the messages of this one, or None for nothing."""
        parts = [self.before.read("findings", to_spark(FINDINGS))] if self.before.count("findings") else []
        parts += [reopened.findings] if reopened else []
        return union_all(*parts) if parts else None

    def _infer_nodes(self, judged: Judged) -> list[Doubt]:
        """Returns a doubt if a node's journal seems to be missing. Servers that record no runs show a missing one only
        by signs. It may have gone on for a delay."""
        if self.now.has_runs:
            return []
        is_unsent = f"exists(findings, f -> f.{kind_in(Kind.UNEXPECTED, Kind.NEVER_STORED)})"
        is_in_gap = " OR ".join(
            f"window_ms <= {gap.until_ms} AND last_ms >= {gap.from_ms or 0}" for gap in self.now.gaps if gap.until_ms
        )
        signs = judged.messages.where(
            f"is_closed AND ({is_unsent} OR {IS_UNRECEIVED}) AND NOT ({is_in_gap or 'false'})"
        )
        [(from_ms, until_ms)] = signs.selectExpr("min(window_ms)", "max(last_ms)").collect()
        return [Doubt("node", MISSING_NODE, from_ms, until_ms + self.delays.delay_ms)] if until_ms else []

    def _find(self, judged: Judged, parked: DataFrame | None, prior: DataFrame | None) -> tuple[DataFrame, DataFrame]:
        """Returns the messages and their findings. A FIFO finding is about two messages, the delivered one and the
        overtaken one. It no longer changes once the overtaken message is closed. While it is undecided or pending and
        that message is open, the delivered message stays open too."""
        if "has_fifo" not in judged.features:
            return judged.messages, judged.select_findings()
        messages, unfinished = judged.messages, [backlog.select_unfinished(parked)] if parked else []
        found = materialize(judged.select_findings(*unfinished), f"{self.stage}/findings", is_lazy=True)
        prior = prior or local_frame(self.here.spark, [], to_spark(FINDINGS))
        if union_all(found, prior).where(f"other != '' AND (status != '{Status.PENDING}' OR is_closed)").isEmpty():
            return messages, found
        kept = prior.where("other != ''").join(messages.selectExpr("address AS other"), "other", "left_anti")
        kept = kept.join(found.where("other != ''"), ["address", "at_ms"], "left_anti")
        is_unsure = f"status IN ('{Status.UNDECIDED}', '{Status.PENDING}')"
        held = found.where(f"{is_unsure} AND NOT is_other_closed").selectExpr("address", "1 AS held")
        messages = messages.join(held.distinct(), "address", "left")
        messages = materialize(
            messages.withColumn("is_closed", F.expr("is_closed AND held IS NULL")).drop("held"), f"{self.stage}/held"
        )
        found = union_all(found.drop("is_closed"), kept).join(messages.select("address", "is_closed"), "address")
        return messages, materialize(found, f"{self.stage}/kept")

    def _inspect(self, messages: DataFrame, found: DataFrame, parked: DataFrame | None) -> tuple[_Sizes, _Rows]:
        """Returns the sizes of the result, and the examples and sightings for the statement."""
        rows = collect_all(
            messages=messages.selectExpr(
                "count_if(is_closed) AS closed_messages",
                f"count_if({backlog.can_park(self.now.settled_ms)}) AS parkable_messages",
            ),
            findings=found.selectExpr(
                "count_if(is_closed) AS closed_findings",
                f"count_if({IS_NOTABLE} OR {_IS_LISTED}) AS notable_findings",
                f"count_if({_IS_PROVISIONAL}) AS provisional_findings",
            ),
            examples=accounts.choose_examples(messages, found),
            sightings=accounts.choose_sightings(messages, *([backlog.select_sightings(parked)] if parked else [])),
        )
        return _Sizes(**rows.pop("messages")[0], **rows.pop("findings")[0]), rows

    def _keep_open(
        self, messages: DataFrame, parked: DataFrame | None, censuses: DataFrame, parkable: int
    ) -> DataFrame | None:
        """Writes these censuses and the steps of open messages, and parks the waiting ones if they are many. Returns
        the `file` of each `address` that it has parked, if any."""
        places = None
        can_park, still_open = backlog.can_park(self.now.settled_ms), messages.where("NOT is_closed")
        indexes = [parked] if parked and not (self.now.taken_back and parked.isEmpty()) else []
        if parkable >= backlog.MESSAGES_A_FILE:
            folder = f"{self.here.output}/backlog"
            index, places = backlog.park(messages.where(can_park), parkable, folder, self.here.number)
            indexes.append(index)
            still_open = still_open.where(f"NOT ({can_park})")
        if has_backlog := bool(indexes):
            self.here.write("backlog", union_all(local_frame(self.here.spark, [], backlog.INDEX), *indexes))
        self.here.write("open", union_all(still_open.selectExpr("inline(steps)"), censuses))
        self.now = replace(self.now, has_backlog=has_backlog)
        return places

    def _count(
        self,
        messages: DataFrame,
        found: DataFrame,
        queues: DataFrame,
        parked: DataFrame | None,
        reopened: Reopened | None,
        sizes: _Sizes,
    ) -> pa.Table:
        """Stores the new counts, enters the figures into the metadata, and returns how the windows have changed."""
        ordered = union_all(messages, backlog.select_first(parked)) if parked else messages
        of_shares = [
            entries.select_placed(ordered, self.then.settled_ms),
            entries.select_counts(messages, found, self.now.latest_ms),
        ]
        of_queues = [
            entries.select_windows(messages, found if sizes.notable_findings else None),
            entries.select(queues, Entry.CLOSED, *CALL_COUNTS),
        ]
        if parked:
            of_shares += [
                entries.select(parked.where("is_known"), Entry.OPEN, "waiting", "waiting AS acknowledged", by=LABELS),
                entries.select_ages(backlog.select_ages(parked, self.now.latest_ms)),
            ]
            of_queues += [entries.select(parked, Entry.OPEN_WINDOW, "window_ms", "waiting AS sent", "waiting AS open")]
        if reopened:
            retracted = reopened.messages, reopened.findings.selectExpr("*", "true AS is_closed")
            of_shares += [entries.select_counts(*retracted, sign=-1)]
            of_queues += [entries.select_windows(*retracted, sign=-1)]
        stored = read_counts(self.before, self.then.version)
        marks = Marks(self.now.settled_ms, self.delays.delay_ms)
        summary, changes = Counting(marks, self.now.latest_ms, self.then.smallest_share).run(
            union_all(stored, *of_queues, entries.with_shares(union_all(*of_shares))),
            f"{self.here.folder}/counts",
            f"{self.stage}/counts",
        )
        self.now = replace(self.now, figures=summary.to_figures(), smallest_share=summary.smallest_share)
        return changes

    def _tally(self, found: DataFrame, prior: DataFrame | None) -> _Rows:
        """Collects how the `tallies` have changed, the latest `lost` messages, and the addresses in the published lists
        that were `judged` again."""
        lost = found.where(f"is_closed AND {_IS_LISTED}").select(_LISTED)
        tables = {"lost": lost.orderBy(F.desc("at_ms"), "address").limit(LISTED_MAX)}
        if prior:
            shown = {one.address for one in self.then.ledger.examples} | {one["address"] for one in self.then.lost}
            addresses = local_frame(self.here.spark, zip(shown), "address string")
            tables["judged"] = addresses.join(prior, "address", "left_semi")
            found = union_all(found, prior.withColumn("amount", F.expr("-amount")))
        return collect_all(tallies=accounts.count_causes(found), **tables)

    def _write_verdicts(self, changes: pa.Table) -> None:
        """Writes again each hour whose counts or gaps have changed, or that may no longer be pending."""
        before, period = (find_period(one, self.delays) for one in (self.then, self.now))
        first_ms, last_ms = sorted((before.until_ms, period.until_ms))
        passed = first_ms, last_ms if before.is_final == period.is_final else self.now.latest_ms
        spans = passed, (self.then.settled_ms, self.now.latest_ms), *list_changed_times(self.then, self.now)
        hours = {hour for span in spans for hour in self.tables.list_partitions("verdicts", *span)}
        write_verdicts(self.tables, changes, hours, period)

    def _write_tables(self, messages: DataFrame, found: DataFrame, sizes: _Sizes) -> None:
        """Publishes the closed messages with their findings, and the notable findings of open ones for one batch."""
        tables, names = self.tables, list[str]()
        if sizes.closed_messages:
            tables.append("messages", messages.where("is_closed").drop("timeline"))
        if sizes.closed_findings:
            tables.append("findings", accounts.select_findings(found.where("is_closed")))
        if sizes.provisional_findings:
            provisional, final = found.where(_IS_PROVISIONAL), tables.list_new("findings")
            self.here.write("findings", provisional.select(FINDINGS.names))
            tables.append("findings", accounts.select_findings(provisional))
            names = sorted(set(tables.list_new("findings")) - set(final))
        else:
            self.here.write("findings", FINDINGS.empty_table())
        self.now = replace(self.now, provisional=names)

    def _write_waits(self, messages: DataFrame, places: DataFrame | None) -> None:
        index = None
        if self.now.has_backlog:
            index = self.here.read("backlog", backlog.INDEX)
        elif self.then.has_backlog:
            index = local_frame(self.here.spark, [], backlog.INDEX)
        names = write_waits(self.tables, messages, index, places, self.now.latest_ms)
        self.now = replace(self.now, provisional=[*self.now.provisional, *names])

    def _write_losses(self, found: DataFrame, reopened: Reopened | None, *, has_losses: bool) -> None:
        tables, lost = self.tables, found.where(f"is_closed AND {_IS_LISTED}").select(_LISTED)
        if reopened and not reopened.findings.where(_IS_LISTED).isEmpty():
            old = tables.read_files(lost.schema, tables.give_up("lost", [""], reopened.messages))
            lost, has_losses = union_all(lost, old.join(reopened.messages, "address", "left_anti")), True
        if has_losses:
            write_parquet(lost, f"{tables.new}/lost/batch={self.here.number}")
