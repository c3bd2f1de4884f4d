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

from dataclasses import dataclass

from pyspark import StorageLevel
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks import missing_nodes
from spark_jobs.checks.fifo import build_timeline
from spark_jobs.checks.groups import count_findings
from spark_jobs.checks.latency import count_receives
from spark_jobs.checks.lifecycles import build_lifecycles, find_purges, with_fate
from spark_jobs.common.errors import JobError
from spark_jobs.common.files import remove
from spark_jobs.common.staging import materialize, union_all
from spark_jobs.journal.files import mark_torn
from spark_jobs.journal.integrity import FileSummary, Integrity, check_integrity, condense
from spark_jobs.journal.reader import check_versions, select_events, summarize_files
from spark_jobs.journal.tables import QUEUE, build_transitions, message_event_schema, select_message_events, with_time
from spark_jobs.stream import fifo, latency, order, state
from spark_jobs.stream.checkpoint import Purges, StateDirectory, StateMetadata

STATES_KEPT = 3


@dataclass(frozen=True, slots=True)
class Delays:
    """`delay_ms`: how long after its event a line may arrive. `skew_ms`: how far clocks may differ. Both may change at
    a restart."""

    delay_ms: int
    skew_ms: int = 0


def process_batch(lines: DataFrame, number: int, output: str, delays: Delays) -> tuple[StateDirectory, Integrity]:
    """Writes state `number`, and sets bad lines aside. Idempotent. Raises JobError: UnknownVersion, or the previous
    state is missing or incomplete."""
    spark, stage = lines.sparkSession, f"{output}/stage"
    before, here = (StateDirectory(spark, f"{output}/states/{one}") for one in (number - 1, number))
    if number and not before.is_whole:
        raise JobError(f"{before.folder}, from which the streaming audit continues, is missing: name a new --output.")
    metadata = before.read_metadata()
    check_versions(lines)
    new = mark_torn(spark, summarize_files(lines))
    unread = {file.path for file in new if not any(_contains(known, file) for known in metadata.files)}
    copies = [file.path for file in new if file.path not in unread]
    files = [*metadata.files, *(file for file in new if file.path not in copies)]
    integrity = check_integrity(files, is_running=True)
    events = select_events(lines, integrity).where(~F.col("path").isin(copies))
    try:
        message_events = materialize(select_message_events(events), f"{stage}/message_events")
        late_lines, behind_ms = _late_and_behind(message_events, metadata.mark_ms)
        latest_ms = max([metadata.latest_ms, *(file.last_ms for file in files)])
        mark_ms = max(metadata.mark_ms, latest_ms - delays.delay_ms)
        now = StateMetadata(
            files=condense(files),
            gone=_merged(metadata.gone, find_purges(events)),
            latest_ms=latest_ms,
            mark_ms=mark_ms,
            settled_ms=max(metadata.settled_ms, mark_ms - delays.skew_ms),
            late_lines=metadata.late_lines + late_lines,
            skew_ms=metadata.skew_ms,
        )
        heard = union_all(before.read("open", message_event_schema()), message_events)
        is_read_again = not {file.path for file in metadata.files}.isdisjoint(integrity.duplicates)
        if integrity.is_overlapping or is_read_again:
            heard = heard.dropDuplicates(["node", "incarnation", "number", "event"])
        marks = order.Marks(metadata.settled_ms, now.settled_ms, delays.delay_ms)
        stepped_ms = _Batch(before, here, marks, now, delays.skew_ms, stage).add_up(heard, events)
        now = now.with_skew(max(behind_ms, stepped_ms), delays.skew_ms)
    finally:
        remove(stage)
    _set_aside(lines, f"{output}/bad_lines/batch={number}", sum(file.bad for file in new))
    here.write_metadata(now)
    remove(f"{output}/states/{number - STATES_KEPT}")
    return here, integrity


@dataclass(frozen=True, slots=True)
class _Batch:
    """The transition from one state to the next, once its metadata is known. `stage` is a directory for intermediate
    files."""

    before: StateDirectory
    here: StateDirectory
    marks: order.Marks
    now: StateMetadata
    skew_ms: int
    stage: str

    def add_up(self, heard: DataFrame, events: DataFrame) -> int:
        """Writes the state, and returns the largest `stepped_ms`. `heard`: message events of all messages that were
        open or are new."""
        gone = state.purges_frame(self.here.spark, self.now.gone)
        closing = materialize(state.mark_closed(heard, gone, self.marks.settled_ms), f"{self.stage}/closing")
        transitions = build_transitions(heard, self.skew_ms).join(closing, "address").persist(StorageLevel.DISK_ONLY)
        lifecycles = materialize(
            with_fate(build_lifecycles(transitions), gone).join(closing, "address"), f"{self.stage}/lifecycles"
        )
        shared = materialize(state.with_shares(lifecycles), f"{self.stage}/shared")
        known = materialize(state.retain_largest(self.before.read("totals", state.TOTALS)), f"{self.stage}/known")
        deliveries = state.with_shares(transitions.where("is_delivery"))
        counts = materialize(state.count_totals(shared, deliveries, self.skew_ms), f"{self.stage}/counts")
        found = state.with_shares(self._fifo(transitions, lifecycles, gone))
        stepped_ms = int(transitions.agg(F.max("stepped_ms")).collect()[0][0] or 0)
        transitions.unpersist()
        ordered = self._order(shared.where("NOT is_pool"), known)
        self._latencies(shared, known)
        by = [*QUEUE, "is_closed"]
        found_by = count_findings(found.withColumnRenamed("is_settled", "is_closed"), by)
        parts = counts, ordered, found_by.drop("never_stored"), self._answered(lifecycles, heard, events)
        new = materialize(state.add_totals(*parts, by=by), f"{self.stage}/new")
        self.here.write("totals", state.add_totals(new.where("is_closed"), known, count_receives(events, QUEUE)))
        self.here.write("begun", state.add_totals(new.where("NOT is_closed")))
        still_open = closing.where("NOT is_closed").select("address")
        self.here.write("open", heard.join(still_open, "address", "left_semi"))
        return stepped_ms

    def _fifo(self, transitions: DataFrame, lifecycles: DataFrame, gone: DataFrame) -> DataFrame:
        before_ms = self.marks.before_ms
        line = build_timeline(transitions, lifecycles, self.skew_ms, before_ms).where(F.col("time_ms") > before_ms)
        carried = self.before.read("carried", fifo.CARRIED)
        told = fifo.check_timeline(line, carried, self.marks.settled_ms, 2 * self.skew_ms)
        told = materialize(told, f"{self.stage}/fifo")
        self.here.write("carried", fifo.select_carried(told, lifecycles, gone, self.marks.settled_ms))
        return fifo.select_findings(told)

    def _answered(self, lifecycles: DataFrame, heard: DataFrame, events: DataFrame) -> DataFrame:
        settled_ms = self.marks.settled_ms
        answered = self.before.read("answered", state.ANSWERED)
        recent = self.before.read("lately", state.RECENT)
        unknown = state.find_unknown_originals(answered, events, heard, lifecycles, recent)
        unknown = materialize(unknown, f"{self.stage}/unknown")
        self.here.write("answered", unknown.where(F.col("at_ms") > settled_ms))
        self.here.write("lately", state.retain_recent(recent, lifecycles, settled_ms))
        return state.count_never_stored(unknown, settled_ms, self.now.began_ms)

    def _order(self, lifecycles: DataFrame, known: DataFrame) -> DataFrame:
        pending = self.before.read("pending", order.PENDING).fillna(0, ["shard"])
        floors = self.before.read("floors", order.FLOORS).fillna(0, ["shard"]).join(known, "uid", "left_semi")
        part = order.advance_order(pending, floors, lifecycles, self.marks, f"{self.stage}/order")
        self.here.write("pending", part.pending)
        self.here.write("floors", part.floors)
        return part.totals

    def _latencies(self, lifecycles: DataFrame, known: DataFrame) -> None:
        new = materialize(latency.count_latencies(lifecycles), f"{self.stage}/latencies")
        before = self.before.read("latencies", latency.LATENCIES).join(known, "uid", "left_semi")
        over, begun = (new.where(F.col("is_closed") == is_over).drop("is_closed") for is_over in (True, False))
        self.here.write("latencies", latency.add_latencies(before, over, self.now.latest_ms))
        self.here.write("latencies_begun", begun)


def _late_and_behind(message_events: DataFrame, mark_ms: int) -> tuple[int, int]:
    """How many of them come too late, and how far a node's clock is behind that of its cache."""
    counts = (F.count_if(F.col("time_ms") <= mark_ms), missing_nodes.behind_ms())
    row = with_time(message_events).agg(*counts).collect()[0]
    return row[0], row[1] or 0


def _contains(known: FileSummary, file: FileSummary) -> bool:
    """Whether a file read earlier has all lines of this one, and maybe more. Unknown (False) for a file without any
    line."""
    is_same = (known.node, known.incarnation) == (file.node, file.incarnation)
    return known.node != "" and is_same and known.first <= file.first and file.last <= known.last


def _merged(known: Purges, new: DataFrame) -> Purges:
    merged = dict(known)
    for row in new.collect():
        below, purged_ms, deleted_ms = merged.get(row["uid"], (None, None, None))
        merged[row["uid"]] = (
            max((one for one in (below, row["purged_below"]) if one is not None), default=None),
            max((one for one in (purged_ms, row["purged_ms"]) if one is not None), default=None),
            min((one for one in (deleted_ms, row["queue_deleted_ms"]) if one is not None), default=None),
        )
    return merged


def _set_aside(lines: DataFrame, folder: str, count: int) -> None:
    remove(folder)
    if count:
        lines.where("is_bad").select("path", "text").write.parquet(folder)
