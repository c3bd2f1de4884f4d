"""Runs one batch of the streaming audit, which judges the new events together with those of open messages.

A step is one event from the journal. A message is open until no further step is expected, and is then closed; late
information reopens it. A window counts the messages that were sent in one minute. Parked messages are a waiting backlog
that is kept out of the batches.

    state n-1: open steps ─┐               ┌─► still open ─► state n
    new events ────────────┼─► judged ─────┼─► closed ─────► the tables, the totals
    reopened messages ─────┘               └─► all, less what they counted before ─► the windows

State n follows from state n-1 and the files alone, so a batch that runs again after a crash has the same result.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from cqs.statement import Status
from spark_jobs.checks import accounts, census
from spark_jobs.checks.accounts import IS_NOTABLE, WINDOW, WINDOWS, add_windows, count_windows
from spark_jobs.checks.evidence import MISSING_NODE, Doubt
from spark_jobs.checks.figures import LABELS
from spark_jobs.checks.findings import COLUMNS, FINDINGS, Kind, kind_in
from spark_jobs.checks.judging import Judged, doubt_clocks, judge_steps
from spark_jobs.checks.missing_nodes import IS_UNRECEIVED
from spark_jobs.checks.queues import BEHIND, CALL_COUNTS, merge_queue_steps, summarize_queues
from spark_jobs.common.staging import collect_all, local_frame, materialize, to_spark, union_all, write_parquet
from spark_jobs.journal.coverage import Delays
from spark_jobs.journal.tables import CHANGES, QUEUE, TIME_MS, event_in
from spark_jobs.stream import backlog, order, state
from spark_jobs.stream.checkpoint import VERSION, StateDirectory, StateMetadata
from spark_jobs.stream.corrections import Reopened, Span, list_changed_times, read_censuses, reopen
from spark_jobs.stream.figures import collect_figures, find_period
from spark_jobs.stream.migration import read_steps
from spark_jobs.stream.tables import TableChanges, name_partition

LISTED_MAX = 1_000
_IS_LISTED = kind_in(Kind.LOST, Kind.PERHAPS_ENDED)
_LISTED = [name for name in (*COLUMNS, "message_id") if name != "amount"]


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

    @property
    def stage(self) -> str:
        return f"{self.here.output}/stage"

    def run(self, new: DataFrame, late: Sequence[Span], resize: Callable[[int], None]) -> StateMetadata:
        """Writes the rows of the state and the tables' new files, and returns the metadata. `late` are the times of
        late files, and `resize` gets the number of old steps. Raises JobError."""
        steps, parked, reopened = self._gather(new, late, resize)
        judged = judge_steps(steps, self.now.to_evidence(self.delays), self.stage, self._infer_nodes, keeps_steps=True)
        self.now = self.now.with_inferred(judged.evidence.doubts, judged.skew_ms)
        self.here.write("queues", merge_queue_steps(steps, judged.evidence))
        prior = union_all(self.before.read("findings", to_spark(FINDINGS)), *([reopened.findings] if reopened else []))
        messages, found = self._find(judged, parked, prior)
        self._keep_open(messages, parked, census.select_unsettled(steps, judged.evidence))
        changes = self._count_windows(messages, found, parked, reopened)
        is_late = f"{event_in(*CHANGES, EventName.GIVEN_BACK)} AND {TIME_MS} <= {self.then.mark_ms}"
        shown = {one.address for one in self.then.ledger.examples} | {one["address"] for one in self.then.lost}
        rows = collect_all(
            windows=add_windows(changes, by=["window_ms"]),
            tallies=accounts.count_causes(union_all(found, state.negate(prior, ["amount"]))),
            examples=accounts.choose_examples(messages, found),
            judged=local_frame(self.here.spark, zip(shown), "address string").join(prior, "address", "left_semi"),
            lost=found.where(f"is_closed AND {_IS_LISTED}")
            .select(_LISTED)
            .orderBy(F.desc("at_ms"), "address")
            .limit(LISTED_MAX),
            late=new.selectExpr(f"count_if({is_late}) AS lines"),
        )
        again = {row["address"] for row in rows["judged"]}
        self.now = replace(
            self.now,
            ledger=self.then.ledger.add(rows, self.now.latest_ms),
            lost=[*rows["lost"], *(one for one in self.then.lost if one["address"] not in again)][:LISTED_MAX],
            late_lines=self.then.late_lines + rows["late"][0]["lines"],
            figures=self._count_figures(messages, found, judged.queues, parked, reopened),
        )
        self._write_verdicts(changes)
        self._write_tables(messages, found, reopened, has_losses=bool(rows["lost"]))
        return replace(self.now, version=VERSION, replaced=self.tables.replaced)

    def _gather(
        self, new: DataFrame, late: Sequence[Span], resize: Callable[[int], None]
    ) -> tuple[DataFrame, DataFrame, Reopened | None]:
        """Returns all steps to judge, the index of the messages that stay parked, and those that were reopened."""
        spark, old, taken = self.here.spark, read_steps(self.before, self.then.version), []
        resize(count := old.count())
        steps, parked = union_all(old, new.selectExpr("*", "true AS is_new")), local_frame(spark, [], backlog.INDEX)
        if self.then.has_backlog:
            parked = self.before.read("backlog", backlog.INDEX)
            taken = backlog.find_touched(parked, steps, self.now.to_evidence(self.delays))
        if taken:
            resize(count + len(taken) * backlog.MESSAGES_A_FILE)
            steps = union_all(steps, backlog.read_files(parked, f"{self.here.output}/backlog", taken))
        if self.then.has_backlog:
            counted = backlog.note_counts(parked, steps, self.now.to_evidence(self.delays))
            parked = materialize(counted, f"{self.stage}/parked")
        if late:
            until_ms = self.then.to_evidence(self.delays).recorded_ms
            steps = union_all(steps, read_censuses(self.tables, min(late)[0], until_ms))
        behind = summarize_queues(steps.where("is_new"), self.now.to_evidence(self.delays)).select(*BEHIND).collect()
        self.now = replace(self.now.with_inferred(doubt_clocks(behind)), taken_back=taken)
        if reopened := reopen(self.tables, steps, self.then, list_changed_times(self.then, self.now), late, self.stage):
            steps = union_all(steps, reopened.select_steps())
        return steps, parked.where(~F.col("file").isin(taken)), reopened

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

    def _find(self, judged: Judged, parked: DataFrame, prior: DataFrame) -> tuple[DataFrame, DataFrame]:
        """Returns the messages and their findings. A FIFO finding is about two messages, the delivered one and the
        overtaken one. It no longer changes once the overtaken message is closed. While it is undecided and that message
        is open, the delivered message stays open too."""
        messages, found = judged.messages, judged.select_findings(backlog.select_unfinished(parked))
        if "has_fifo" not in judged.features:
            return messages, materialize(found, f"{self.stage}/findings")
        found = materialize(found, f"{self.stage}/findings")
        if union_all(found, prior).where(f"other != '' AND status != '{Status.PENDING}'").isEmpty():
            return messages, found
        kept = prior.where("other != ''").join(messages.selectExpr("address AS other"), "other", "left_anti")
        kept = kept.join(found.where("other != ''"), ["address", "at_ms"], "left_anti")
        held = found.where(f"status = '{Status.UNDECIDED}' AND NOT is_other_closed").selectExpr("address", "1 AS held")
        messages = messages.join(held.distinct(), "address", "left")
        messages = materialize(
            messages.withColumn("is_closed", F.expr("is_closed AND held IS NULL")).drop("held"), f"{self.stage}/held"
        )
        found = union_all(found.drop("is_closed"), kept).join(messages.select("address", "is_closed"), "address")
        return messages, materialize(found, f"{self.stage}/kept")

    def _keep_open(self, messages: DataFrame, index: DataFrame, censuses: DataFrame) -> None:
        """Writes these censuses and the steps of open messages, and parks the waiting ones if they are many."""
        can_park, still_open = backlog.can_park(self.now.settled_ms), messages.where("NOT is_closed")
        has_backlog = self.then.has_backlog and not index.isEmpty()
        if (count := (waiting := messages.where(can_park)).count()) >= backlog.MESSAGES_A_FILE:
            index = union_all(index, backlog.park(waiting, count, f"{self.here.output}/backlog", self.here.number))
            still_open, has_backlog = still_open.where(f"NOT ({can_park})"), True
        if has_backlog:
            self.here.write("backlog", index)
        self.here.write("open", union_all(still_open.selectExpr("inline(steps)"), censuses))
        self.now = replace(self.now, has_backlog=has_backlog)

    def _count_windows(
        self, messages: DataFrame, found: DataFrame, parked: DataFrame, reopened: Reopened | None
    ) -> DataFrame:
        """Returns how the windows have changed, and stores what the open messages count in them."""
        waiting = parked.selectExpr(*WINDOW, "waiting AS sent", "waiting AS open")
        still_open = count_windows(messages.where("NOT is_closed"), found.where("NOT is_closed"))
        before = [
            self.before.read("windows", WINDOWS),
            *([count_windows(reopened.messages, reopened.findings)] if reopened else []),
        ]
        self.here.write("windows", add_windows(still_open, waiting))
        changes = add_windows(
            count_windows(messages, found), waiting, state.negate(union_all(*before), accounts.COUNTS)
        )
        return materialize(changes, f"{self.stage}/changes")

    def _count_figures(
        self, messages: DataFrame, found: DataFrame, queues: DataFrame, parked: DataFrame, reopened: Reopened | None
    ) -> dict[str, Any]:
        """Adds the closed messages to the totals, and returns the figures of all."""
        parts = [
            state.count_all(messages, found),
            queues.selectExpr(*QUEUE, *CALL_COUNTS, "true AS is_closed"),
            parked.selectExpr(*LABELS, "waiting", "waiting AS acknowledged", "false AS is_closed"),
        ]
        if reopened:
            counted = state.count_all(reopened.messages, reopened.findings.selectExpr("*", "true AS is_closed"))
            parts.append(state.negate(counted, [*state.COUNTS, "messages"]))
        known = state.retain_largest(self.before.read("totals", state.TOTALS))
        of_order = self._count_order(union_all(messages, backlog.select_first(parked)), known)
        counts = union_all(state.with_shares(state.round_latencies(union_all(*parts))), of_order)
        counts = materialize(counts, f"{self.stage}/counts")
        self.here.write("totals", state.add_totals(known, counts.where("is_closed")))
        latencies = self.before.read("latencies", state.LATENCIES).join(known, "uid", "left_semi")
        self.here.write("latencies", state.add_latencies(latencies, counts.where("is_closed"), self.now.latest_ms))
        return collect_figures(self.here, counts.where("NOT is_closed"))

    def _count_order(self, messages: DataFrame, known: DataFrame) -> DataFrame:
        pending = self.before.read("pending", order.PENDING).fillna(0, ["shard"])
        floors = self.before.read("floors", order.FLOORS).fillna(0, ["shard"]).join(known, "uid", "left_semi")
        marks = order.Marks(self.then.settled_ms, self.now.settled_ms, self.delays.delay_ms)
        part = order.advance_order(pending, floors, state.with_shares(messages), marks, f"{self.stage}/order")
        self.here.write("pending", part.pending)
        self.here.write("floors", part.floors)
        return part.totals

    def _write_verdicts(self, changes: DataFrame) -> None:
        """Writes again each hour whose counts or gaps have changed, or that was pending."""
        before, period = (find_period(one, self.delays) for one in (self.then, self.now))
        hours = {name_partition(ms) for (ms,) in changes.select("window_ms").distinct().collect()}
        recent = min(before.until_ms, period.until_ms, self.then.settled_ms), self.now.latest_ms
        for span in (recent, *list_changed_times(self.then, self.now)):
            hours |= self.tables.list_partitions("verdicts", *span)
        windows = add_windows(self.tables.read("verdicts", WINDOWS, hours), changes)
        self.tables.append("verdicts", accounts.select_verdicts(windows, period))
        self.tables.give_up_partitions("verdicts", hours)

    def _write_tables(
        self, messages: DataFrame, found: DataFrame, reopened: Reopened | None, *, has_losses: bool
    ) -> None:
        tables, closed = self.tables, found.where("is_closed")
        tables.append("messages", messages.where("is_closed").drop("timeline"))
        final = tables.append("findings", accounts.select_findings(closed))
        provisional = found.where(f"NOT is_closed AND {IS_NOTABLE} AND status != '{Status.PENDING}'")
        self.here.write("findings", provisional.select(FINDINGS.names))
        names = tables.append("findings", accounts.select_findings(provisional))
        self.now = replace(self.now, provisional=sorted(set(names) - set(final)))
        lost = closed.where(_IS_LISTED).select(_LISTED)
        if reopened and not reopened.findings.where(_IS_LISTED).isEmpty():
            old = tables.read_files(lost.schema, tables.give_up("lost", [""], reopened.messages))
            lost, has_losses = union_all(lost, old.join(reopened.messages, "address", "left_anti")), True
        if has_losses:
            write_parquet(lost, f"{tables.new}/lost/batch={self.here.number}")
