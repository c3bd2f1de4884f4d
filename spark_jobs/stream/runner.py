"""Runs the streaming audit: lists new journal files, judges them in a batch, and publishes the verdict and figures.

An idle server's files say only that it is alive. Their summaries advance the time that the verdict covers without a
batch, and they are read again with the next batch.

This is not Structured Streaming, whose file source remembers every file for ever, and whose watermark drops the late
events that must correct a window.
"""

import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import reduce
from time import sleep, time

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.events import EventName
from cqs.telemetry.audit.statement import WINDOW_MS
from spark_jobs.checks.census import add_listed
from spark_jobs.checks.evidence import LOGGED_LATE_MS
from spark_jobs.checks.statement import DAY_MS
from spark_jobs.common import files
from spark_jobs.common.errors import JobError, NoJournal, UnknownVersion
from spark_jobs.common.failures import SPARK_FAILURES
from spark_jobs.common.progress import Stage, enter_stage, showing_stages
from spark_jobs.common.session import fit_session
from spark_jobs.common.staging import name_hour, union_all, write_parquet
from spark_jobs.journal import coverage
from spark_jobs.journal.archive import INCOMING, connect, describe_unreadable
from spark_jobs.journal.compaction import Compacted, compact, summarize_files
from spark_jobs.journal.coverage import Delays
from spark_jobs.journal.files import find_abandoned_files
from spark_jobs.journal.integrity import FileSummary, Gap, GapKind, select_unread
from spark_jobs.journal.set_backs import correct_files, correct_steps, follow_set_backs
from spark_jobs.journal.tables import CENSUS, DEFAULTS, event_in, select_steps
from spark_jobs.stream import backlog
from spark_jobs.stream.batch import Batch
from spark_jobs.stream.checkpoint import VERSION, StateMetadata, list_batches
from spark_jobs.stream.compaction import compact_hours
from spark_jobs.stream.corrections import pair_new_copies
from spark_jobs.stream.figures import format_answer, publish
from spark_jobs.stream.migration import open_state
from spark_jobs.stream.source import Listing, list_archive, list_directories
from spark_jobs.stream.tables import TableChanges, create_tables

KEEP_MS = 3 * DAY_MS
POLL_S = 10
IDLE_MS_MAX = 1_800_000
"""An idle stream runs a batch after this long, which counts the empty receives and stores the offset."""
WAITING_IDLE_MS_MAX = 300_000
"""The same while messages wait, whose ages only a batch brings up to date."""
_ATTEMPTS = 3


@dataclass(frozen=True, slots=True)
class Options:
    """Says what a stream reads and how it judges. Each may change at a restart."""

    folders: Sequence[str]
    delays: Delays
    is_archive: bool = False
    since_ms: int | None = None
    """The verdict leaves out what was found before this."""
    keep_ms: int = KEEP_MS
    shows_progress: bool = False


class Stream:
    """Runs the streaming audit of one output, which continues from its latest state. Raises JobError."""

    def __init__(self, spark: SparkSession, output: str, options: Options) -> None:
        self._job, self._spark, self._output, self._options = spark, spark.newSession(), output, options
        self._directory, self._stored = open_state(self._spark, output, options.delays.delay_ms)
        if self._stored.offset.hour_ms is not None and not options.is_archive:
            raise JobError(f"The stream in {output} has read a journal_url: name that, or a new --output.")
        self._archive = connect(options.folders[0]) if options.is_archive else None
        self._idle: dict[str, FileSummary] = {}
        """The files without activity that were read since the last batch, by URL."""
        self._last_logged = self._kept_hour = ""
        create_tables(output)
        if self._stored.figures:
            self._finish_batch()

    def follow(self) -> None:
        """Audits files as they come, for ever, and waits through outages of their storage."""
        failures = 0
        while True:
            try:
                listing = self._list()
            except NoJournal:
                raise
            except JobError as error:
                sys.stderr.write(f"audit: {error} Trying again.\n")
                listing = Listing({}, self._stored.offset)
            try:
                self.process(listing)
                failures = 0
            except SPARK_FAILURES:
                if (failures := failures + 1) == _ATTEMPTS:
                    raise
            sleep(0 if listing.is_full else POLL_S)

    def catch_up(self) -> None:
        """Audits the files that exist now."""
        while True:
            listing = self._list()
            if listing.names or self._stored.version < VERSION:
                for path, error in self._run_batch(listing).items():
                    if self._options.is_archive:
                        raise JobError(describe_unreadable(path, error))
            if not listing.is_full:
                return

    def process(self, listing: Listing) -> None:
        """Runs a batch, unless the files can't change the state of any message."""
        then, new = self._stored, sorted(listing.names.keys() - self._idle.keys())
        if not new:
            return
        is_at_rest = then.figures and then.active_ms + WINDOW_MS + LOGGED_LATE_MS <= then.settled_ms
        is_retry = all(listing.names[url] in then.offset.failed for url in new)
        if (is_at_rest or is_retry) and not listing.is_full:
            if not (read := summarize_files(self._spark, new)) and is_retry:
                return
            now = self._advance(then, [*self._idle.values(), *read], {})
            is_quiet = len(read) == len(new) and not any(then.census.has_news(file) or file.bad for file in read)
            is_same = (now.list_doubts(), now.faults) == (then.list_doubts(), then.faults)
            is_same &= not follow_set_backs(then.files, [*self._idle.values(), *read])[1]
            idle_ms = WAITING_IDLE_MS_MAX if is_at_rest and then.figures["totals"]["waiting"] else IDLE_MS_MAX
            if is_at_rest and is_quiet and is_same and now.latest_ms < then.latest_ms + idle_ms:
                self._idle |= {file.path: file for file in read}
                return self._publish(now)
        for path, error in self._run_batch(listing).items():
            sys.stderr.write(f"audit: {describe_unreadable(path, error)}\n")

    def _list(self) -> Listing:
        try:
            if self._archive:
                return list_archive(self._archive, self._options.folders[0], self._stored.offset, _read_clock_ms())
            return list_directories(self._options.folders, self._stored.offset)
        except OSError as error:
            raise JobError(describe_unreadable("The journal", error)) from error

    def _run_batch(self, listing: Listing) -> dict[str, Exception]:
        """Audits the listed files, commits and publishes the new state, and returns the files that could not be
        read."""
        with showing_stages(self._job) if self._options.shows_progress else nullcontext():
            failed = self._commit_batch(listing)
        self._finish_batch()
        return failed

    def _commit_batch(self, listing: Listing) -> dict[str, Exception]:
        enter_stage(Stage.READING)
        delays, stage = self._options.delays, f"{self._output}/stage"
        here = replace(self._directory, number=self._directory.number + 1)
        then = coverage.rewind(self._stored, delays, _read_clock_ms())
        tables = TableChanges(self._spark, self._output, f"{here.folder}/new", list(then.provisional))
        files.remove(here.folder, stage)
        fit_session(self._spark, self._job, None)
        read = compact(self._spark, list(listing.names), f"{tables.new}/events", stage, then.files)
        _check_version(read, is_first=not then.files)
        if any(file.bad for file in read.summaries):
            write_parquet(read.bad, f"{tables.new}/bad_lines/batch={here.number}")
        new, clock_ms = select_unread(then.files, read.summaries), _read_clock_ms()
        set_backs, noticed = follow_set_backs(then.files, new)
        then, new = reduce(coverage.set_back, noticed, then), correct_files(new, set_backs)
        late = [(one.first_ms, one.active_ms) for one in new if one.active_ms and one.first_ms <= then.settled_ms]
        steps = correct_steps(select_steps(read.events.fillna(DEFAULTS)), set_backs)
        if pairs := pair_new_copies(tables, read.events, new, then.files, delays.skew_ms):
            steps = union_all(steps, pairs)
        steps = _clamp_times(steps, clock_ms, delays.limit_ms(clock_ms))
        batch = Batch(self._directory, here, then, self._advance(then, new, read.failed), delays, tables, noticed)
        steps = add_listed(steps, new, batch.now.to_evidence(delays))
        now = batch.run(
            steps, late, lambda old: fit_session(self._spark, self._job, old + sum(one.lines for one in new))
        )
        if then.compacted_hour != (hour := name_hour(then.settled_ms)):
            is_done = compact_hours(tables, then.settled_ms, f"{stage}/merged")
            now = replace(now, compacted_hour=hour if is_done else "", replaced=tables.replaced)
        risen = {
            name: clock_ms if count > then.ledger.count(name) else then.risen_ms.get(name, 0)
            for name in ("lost", "violations")
            if (count := now.ledger.count(name))
        }
        forgotten_ms = max(then.forgotten_ms, now.settled_ms - self._options.keep_ms)
        now = replace(now, offset=listing.commit(read.failed), risen_ms=risen, forgotten_ms=forgotten_ms)
        here.write_metadata(now)
        self._directory, self._stored, self._idle = here, now, {}
        return read.failed

    def _advance(
        self, then: StateMetadata, new: Sequence[FileSummary], failed: Mapping[str, Exception]
    ) -> StateMetadata:
        """Returns the metadata with the coverage of the new files. A file that gave no line is a gap, unless the
        numbers of its incarnation will show that better."""
        known = {file.incarnation for file in (*then.files, *new)} - {""}
        empty = {file.path for file in new if not (file.node or file.bad)}
        silent = empty | {path for path in failed if known.isdisjoint(path.split("."))}
        folders = () if self._options.is_archive else self._options.folders

        def find_gaps(mark_ms: int) -> list[Gap]:
            unreadable = [Gap(GapKind.UNREADABLE, "", "", path, None, None, None) for path in sorted(silent)]
            return [*find_abandoned_files(folders, mark_ms), *unreadable]

        unread = select_unread(then.files, [file for file in new if file.path not in empty])
        return coverage.advance(then, unread, self._options.delays, _read_clock_ms(), find_gaps)

    def _finish_batch(self) -> None:
        """Publishes what the complete state has, and removes what only earlier ones needed. Idempotent."""
        output, here, now = self._output, self._directory, self._stored
        tables, kept_ms = TableChanges(self._spark, output, f"{here.folder}/new", now.replaced), now.forgotten_ms
        tables.apply(now.settled_ms)
        if self._kept_hour != name_hour(kept_ms):
            tables.expire(kept_ms)
            self._kept_hour = name_hour(kept_ms)
        self._publish(now)
        backlog.remove_files(f"{output}/backlog", now.taken_back)
        old = [f"states/{number}" for number in list_batches(f"{output}/states") if number < here.number]
        files.remove(*(f"{output}/{name}" for name in (*old, "stage", INCOMING)))

    def _publish(self, now: StateMetadata) -> None:
        text = format_answer(*publish(now, self._output, self._options.delays, self._options.since_ms), self._output)
        if text != self._last_logged:
            sys.stderr.write(text)
        self._last_logged = text


def _clamp_times(steps: DataFrame, clock_ms: int, limit_ms: int) -> DataFrame:
    """Corrects the steps that are dated in the future. A step that is dated after the limit gets the time at which it
    is read, or it would not settle. Such a record of what is stored is left out, since it would cover messages that
    are not sent yet."""
    kept = steps.where(f"at_ms <= {limit_ms} OR NOT {event_in(EventName.ALIVE, CENSUS)}")
    return kept.withColumn("at_ms", F.expr(f"if(at_ms > {limit_ms}, {clock_ms}, at_ms)"))


def _check_version(read: Compacted, *, is_first: bool) -> None:
    """Warns of lines that another version wrote. Lines of an unknown version are gaps, since a batch that failed would
    fail again after each restart. Raises UnknownVersion only if the stream has seen no other lines."""
    try:
        read.check_version()
    except UnknownVersion as error:
        if is_first and not any(file.node for file in read.summaries):
            raise
        sys.stderr.write(f"audit: {error}\n")


def _read_clock_ms() -> int:
    return int(time() * 1_000)
