"""One batch of the streaming audit: computes state n from state n-1 and the new lines only, so that a batch that runs
again after a crash has the same result.

        time ────────────┬──────────────────────┬──────────────► latest line
                         settled                mark = latest - delay
    messages that ended  │ later events may     │ lines from before the mark
    here are added up    │ change these         │ are late in a later batch
                         └──── clock skew ──────┘

The mark is the job's watermark. The job keeps it itself, because Spark's `withWatermark` drops late rows and an audit
has to account for each.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from time import time

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import VERSION, EventName
from spark_jobs.checks import deliveries, fifo
from spark_jobs.checks.figures import HOUR_MS, LABELS, count_findings, count_messages, count_redeliveries
from spark_jobs.checks.findings import COLUMNS, kind_in
from spark_jobs.checks.loss import IS_WAITING
from spark_jobs.checks.messages import CALL_COUNTS, build_messages, summarize_queues
from spark_jobs.checks.missing_nodes import IS_UNRECEIVED, IS_UNSENT
from spark_jobs.common.errors import JobError, UnknownVersion
from spark_jobs.common.files import remove
from spark_jobs.common.staging import aggregate, collect_all, local_frame, materialize, union_all, write_parquet
from spark_jobs.journal.files import mark_torn
from spark_jobs.journal.integrity import FileSummary, Gap, check_integrity
from spark_jobs.journal.reader import select_events, stage_lines, summarize_files
from spark_jobs.journal.tables import IS_HISTORY, QUEUE, TIME_MS, event_in, select_steps, sent_at_ms
from spark_jobs.stream import backlog, coverage, loss, order, state
from spark_jobs.stream.checkpoint import StateDirectory, StateMetadata
from spark_jobs.stream.coverage import Delays
from spark_jobs.stream.figures import publish

__all__ = ["Delays", "process_batch"]

STATES_KEPT = 3


def process_batch(
    lines: DataFrame,
    number: int,
    output: str,
    delays: Delays,
    *,
    find_gaps: Callable[[int], Sequence[Gap]],
    resize: Callable[[int], None],
) -> None:
    """Writes state `number`, sets bad lines and losses aside, and publishes the figures. Idempotent. `find_gaps` gets
    the mark, and returns the gaps that the lines can't show; `resize` gets the number of steps to come. Raises
    JobError: the previous state is missing or incomplete, or the whole journal is of an UnknownVersion."""
    spark, stage = lines.sparkSession, f"{output}/stage"
    before, here = (StateDirectory(spark, f"{output}/states/{one}") for one in (number - 1, number))
    if number and not before.is_whole:
        raise JobError(f"{before.folder}, from which the streaming audit continues, is missing: name a new --output.")
    clock_ms = int(time() * 1_000)
    then = coverage.rewind(before.read_metadata(), delays, clock_ms)
    try:
        lines, new = _summarize(stage_lines(lines, f"{stage}/lines"), is_first=not then.files)
        count = sum(file.lines for file in new) + before.read_steps().count()
        resize(count)
        unread = coverage.select_unread(then.files, mark_torn(spark, new))
        integrity = check_integrity([*then.files, *unread], is_running=True)
        repeated = {file.path for file in new} - {file.path for file in unread}
        events = select_events(lines, integrity).where(~F.col("path").isin(list(repeated)))
        steps = union_all(before.read_steps(), select_steps(events).selectExpr("*", "true AS is_new"))
        now = coverage.advance(then, unread, delays, clock_ms, find_gaps)
        gaps = coverage.list_gaps(now, delays.delay_ms)
        batch = _Batch(before, here, then, now, delays, stage, f"{output}/backlog", number)
        if taken := batch.take_back(steps):
            resize(count + len(taken) * backlog.MESSAGES_A_FILE)
            steps = union_all(steps, backlog.read_files(spark, batch.backlog, taken))
        if integrity.is_overlapping or not {file.path for file in then.files}.isdisjoint(integrity.duplicates):
            steps = steps.dropDuplicates(["node", "incarnation", "number", "event", "uid", "address", "at_ms"])
        counts, losses = batch.add_up(state.clamp_times(steps, clock_ms, delays.limit_ms(clock_ms)), gaps)
        listed = collect_all(lost=losses.orderBy(F.desc("at_ms"), "address").limit(loss.LISTED_MAX))["lost"]
        _set_aside(losses if listed else None, f"{output}/lost/batch={number}")
        bad = lines.where("is_bad").select("path", "text") if any(file.bad for file in new) else None
        _set_aside(bad, f"{output}/bad_lines/batch={number}")
        here.write_metadata(replace(batch.now, lost=[*listed, *then.lost][: loss.LISTED_MAX]))
        publish(here, counts, output, replace(integrity, gaps=gaps))
    finally:
        remove(stage)
    remove(f"{output}/states/{number - STATES_KEPT}")
    backlog.remove_files(batch.backlog, then.taken_back)


@dataclass(slots=True)
class _Batch:
    """The transition from one state to the next. `stage` is a directory for intermediate files."""

    before: StateDirectory
    here: StateDirectory
    then: StateMetadata
    now: StateMetadata
    delays: Delays
    stage: str
    backlog: str
    number: int

    def take_back(self, steps: DataFrame) -> list[str]:
        """The files of the backlog whose steps have to join these."""
        names = []
        if self.then.has_backlog:
            names = backlog.find_touched(self.before.read("backlog", backlog.INDEX), steps, self.now.settled_ms)
        self.now = replace(self.now, taken_back=names)
        return names

    def add_up(self, steps: DataFrame, gaps: Sequence[Gap]) -> tuple[DataFrame, DataFrame]:
        """Writes the tables of the state, and completes `now`. Returns the counts of open messages, and the losses."""
        skew_ms, settled_ms, by = self.delays.skew_ms, self.now.settled_ms, [*LABELS, "is_closed"]
        until_ms = settled_ms - fifo.LOGGED_LATE_MS
        queues = materialize(summarize_queues(steps, "is_new", until_ms), f"{self.stage}/queues")
        messages = build_messages(steps, loss.with_longest_life(queues, settled_ms), skew_ms)
        messages = materialize(state.mark_closed(messages, settled_ms), f"{self.stage}/messages")
        self._note_doubts(steps, messages, gaps)
        self.here.write("queues", state.retain_queue_steps(steps, until_ms))
        parked = self._read_parked()
        still_open = self._park(steps, messages, parked)
        self.here.write("open", steps.drop("is_new").join(still_open, "address", "left_semi"))

        again = deliveries.select_redeliveries(messages, skew_ms, "is_closed")
        found = loss.find_losses(messages, gaps, skew_ms, self.now)
        wrong = deliveries.find_wrong_deliveries(again, skew_ms, "is_closed")
        of_fifo = self._check_fifo(messages, parked, still_open)
        findings = materialize(union_all(found, wrong, of_fifo), f"{self.stage}/findings")
        with_parked = union_all(messages, backlog.select_first(parked))
        self._note_violations(findings, with_parked, gaps)
        is_excused = f"answered_ms IS NOT NULL AND NOT is_stored AND (doubtful_ms IS NOT NULL OR {self._is_older()})"
        late = f"count_if(is_closed AND NOT is_known AND (is_heard OR {is_excused})) AS late"
        own = union_all(
            count_messages(messages, by, HOUR_MS, f"count_if({IS_WAITING} AND NOT is_passed) AS waiting", late),
            count_redeliveries(again, by),
            count_findings(findings, by),
            queues.selectExpr(*QUEUE, *CALL_COUNTS, "true AS is_closed"),
            parked.selectExpr(*LABELS, "waiting", "waiting AS acknowledged", "false AS is_closed"),
        )
        known = state.retain_largest(self.before.read("totals", state.TOTALS))
        counts = union_all(state.with_shares(state.round_latencies(own)), self._count_order(with_parked, known))
        counts = materialize(counts, f"{self.stage}/counts")
        self.here.write("totals", state.add_totals(known, counts.where("is_closed")))
        latencies = self.before.read("latencies", state.LATENCIES).join(known, "uid", "left_semi")
        self.here.write("latencies", state.add_latencies(latencies, counts.where("is_closed"), self.now.latest_ms))
        return counts.where("NOT is_closed"), loss.select_listed(findings)

    def _read_parked(self) -> DataFrame:
        """The index of the messages that this batch leaves in the backlog."""
        if not self.then.has_backlog:
            return local_frame(self.before.spark, [], backlog.INDEX)
        return self.before.read("backlog", backlog.INDEX).where(~F.col("file").isin(self.now.taken_back))

    def _park(self, steps: DataFrame, messages: DataFrame, index: DataFrame) -> DataFrame:
        """Adds to the backlog if enough messages wait, and writes its index. Returns the other open messages."""
        can_park, still_open = backlog.can_park(self.now.settled_ms), messages.where("NOT is_closed")
        waiting = messages.where(can_park)
        if (count := waiting.count()) >= backlog.MESSAGES_A_FILE:
            index = union_all(index, backlog.park(steps, waiting, count, self.backlog, self.number))
            still_open = still_open.where(f"NOT ({can_park})")
        elif not self.then.has_backlog or index.isEmpty():
            self.now = replace(self.now, has_backlog=False)
            return still_open
        self.here.write("backlog", index)
        self.now = replace(self.now, has_backlog=True)
        return still_open

    def _is_older(self) -> str:
        return f"{sent_at_ms()} < {self.now.began_ms}"

    def _note_doubts(self, steps: DataFrame, messages: DataFrame, gaps: Sequence[Gap]) -> None:
        """Late lines, clocks that differ, and signs of a node whose journal is missing. A late line, or a sign that no
        gap explains, shows a node that may have gone on for a delay."""
        is_late = f"({IS_HISTORY} OR {event_in(EventName.GIVEN_BACK)}) AND {TIME_MS} <= {self.then.mark_ms}"
        sign_ms = f"""CASE WHEN NOT is_closed THEN NULL WHEN {IS_UNRECEIVED} THEN last_ms
            WHEN {IS_UNSENT} AND doubtful_ms IS NULL AND NOT {self._is_older()} THEN {sent_at_ms()} END"""
        rows = collect_all(
            steps=steps.where("is_new").selectExpr(
                f"count_if({is_late}) AS late",
                f"max(if({is_late}, at_ms, NULL)) AS late_ms",
                f"max(if({event_in(EventName.RECEIVED)}, received_ms - at_ms, NULL)) AS behind_ms",
            ),
            messages=messages.selectExpr("max(stepped_ms) AS stepped_ms", f"max({sign_ms}) AS sign_ms"),
        )
        told = {name: value or 0 for (row,) in rows.values() for name, value in row.items()}
        is_explained = any((gap.from_ms or 0) <= told["sign_ms"] <= (gap.until_ms or 0) for gap in gaps)
        now = replace(self.now, late_lines=self.now.late_lines + told["late"])
        if shown_ms := max(told["late_ms"], 0 if is_explained else told["sign_ms"]):
            now = replace(now, doubted_ms=max(now.doubted_ms, min(shown_ms + self.delays.delay_ms, now.settled_ms)))
        self.now = now.with_skew(max(told["behind_ms"], told["stepped_ms"]), self.delays.skew_ms)

    def _note_violations(self, findings: DataFrame, messages: DataFrame, gaps: Sequence[Gap]) -> None:
        """Counts the settled ones of messages that were sent after all doubts, as was the rest of their FIFO group."""
        doubted_ms = max(coverage.find_doubted_ms(gaps, self.now), self.now.skewed_ms) + self.delays.skew_ms
        is_doubted = f"{sent_at_ms()} <= {doubted_ms}"
        settled = findings.where(f"is_closed AND {kind_in(*state.VIOLATIONS)} AND NOT {is_doubted}")
        certain = settled.join(messages.where(f"is_fifo AND {is_doubted}"), ["uid", "tenant"], "left_anti")
        counts = Counter({row.kind: row.amount for row in aggregate(certain, ["kind"], "sum(amount) amount").collect()})
        self.now = replace(self.now, violations=dict(counts + Counter(self.now.violations)))

    def _check_fifo(self, messages: DataFrame, parked: DataFrame, still_open: DataFrame) -> DataFrame:
        """A message that is gone without a step on the timeline, since it has none or a late one, is not carried over:
        every later delivery of its group would seem to overtake it. Nor is a parked one, which the backlog tells."""
        skew_ms, settled_ms = self.delays.skew_ms, self.now.settled_ms
        unended = messages.where(f"is_fifo AND (fate = '' OR ended_ms > {self.then.settled_ms})")
        carried = self.before.read("carried", fifo.CARRIED)
        kept = union_all(
            carried.where("sequence = 0"), carried.where("sequence != 0").join(unended, "address", "left_semi")
        )
        if self.then.has_backlog:
            kept = union_all(kept, backlog.select_unfinished(parked))
        if self.now.taken_back:
            taken = backlog.read_files(self.before.spark, self.backlog, self.now.taken_back)
            kept = union_all(kept, backlog.select_unfinished(unended.join(taken, "address", "left_semi")))
        line = union_all(
            fifo.build_timeline(messages, skew_ms, self.then.settled_ms), kept.selectExpr("*", "false AS is_new")
        )
        checked = materialize(fifo.check_timeline(line, 2 * skew_ms, settled_ms), f"{self.stage}/fifo")
        gone = messages.where(f"is_passed OR fate IN ('purged', 'queue deleted') AND ended_ms <= {settled_ms}")
        if self.now.has_backlog:
            gone = union_all(gone, parked, messages.where("NOT is_closed").join(still_open, "address", "left_anti"))
        self.here.write(
            "carried", checked.where("kind IS NULL").select(carried.columns).join(gone, "address", "left_anti")
        )
        return checked.where("kind IS NOT NULL").select(*COLUMNS, "is_closed")

    def _count_order(self, messages: DataFrame, known: DataFrame) -> DataFrame:
        pending = self.before.read("pending", order.PENDING).fillna(0, ["shard"])
        floors = self.before.read("floors", order.FLOORS).fillna(0, ["shard"]).join(known, "uid", "left_semi")
        marks = order.Marks(self.then.settled_ms, self.now.settled_ms, self.delays.delay_ms)
        part = order.advance_order(pending, floors, state.with_shares(messages), marks, f"{self.stage}/order")
        self.here.write("pending", part.pending)
        self.here.write("floors", part.floors)
        return part.totals


def _summarize(lines: DataFrame, *, is_first: bool) -> tuple[DataFrame, list[FileSummary]]:
    """The lines and their files. Lines of an unknown version become bad ones, and so gaps: a batch that failed would
    fail again after each restart. Raises UnknownVersion if the stream has seen no other lines."""
    try:
        return lines, summarize_files(lines)
    except UnknownVersion as error:
        lines = lines.withColumn("is_bad", F.expr(f"is_bad OR v != {VERSION}"))
        files = summarize_files(lines.withColumn("text", F.lit("")))
        if is_first and not any(file.node for file in files):
            raise
        sys.stderr.write(f"audit: {error}\n")
        return lines, files


def _set_aside(rows: DataFrame | None, folder: str) -> None:
    remove(folder)
    if rows is not None:
        write_parquet(rows, folder)
