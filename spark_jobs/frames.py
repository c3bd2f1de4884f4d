"""The journal's events and the audits' tables, as DataFrames of the caller's own SparkSession.

No function changes a setting of the session, or writes to the journal or the output. What a server or a stream may
still change is copied during the call, so that the DataFrame keeps its rows. The copy is a checkpoint: in the session's
checkpoint directory if it has one, and otherwise in the executors, with which it is lost.
"""

import os
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import reduce

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, DataFrameReader, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.types import StructType

from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.errors import JobError
from spark_jobs.common.ownership import MANIFEST
from spark_jobs.common.session import NO_CONNECT, is_local, qualify
from spark_jobs.common.staging import TIME_MS_MAX, timestamp_of, to_spark
from spark_jobs.journal.archive import describe_unreadable
from spark_jobs.journal.compaction import read_files
from spark_jobs.journal.decoding import BAD, SUMMARY
from spark_jobs.journal.pruning import TimeRange
from spark_jobs.journal.reader import list_journal
from spark_jobs.journal.tables import event_in
from spark_jobs.stream.snapshot import find_latest_state, list_snapshot
from spark_jobs.stream.tables import SCHEMAS, name_partition

__all__ = ["JobError", "read_events", "read_table"]

_TIMES = {"events": "time", "waits": "sent_at"} | dict.fromkeys(("messages", "findings", "verdicts"), "window_start")
"""The column by which a stream divides each table into hours."""
_INTERNAL = ("steps", "timeline")
_VERSION_WITH_HOURS = 4
"""Earlier states belong to streams that wrote none of the tables in _TIMES."""
_ATTEMPTS = 20
_WRONG_PYTHON = re.compile(r"No module named '?[\w.]+'?|PYTHON_VERSION_MISMATCH|Cannot run program \"[^\"]*\"")
_EPOCH = datetime.fromtimestamp(0, UTC)


def read_events(
    spark: SparkSession, *journals: str | os.PathLike[str], since: datetime | None = None, until: datetime | None = None
) -> DataFrame:
    """Returns a copy of the events in these journal directories or `journal_url`s, each once, with the columns of the
    table `events`. It has those from `since` on and before `until`, which need a time zone. The executors need this
    package, or the zip file of `cqs audit bundle`. On one machine they use this Python, unless PYSPARK_PYTHON names
    another.

    Warns of damaged lines, and of files that were removed meanwhile. Only an audit tells whether the journal has gaps.
    Raises JobError if a journal is missing or can't be read, or the executors' Python is unfit, and ValueError for
    wrong arguments."""
    if not journals:
        raise ValueError("Name at least one journal.")
    period, folders = _Period.of(since, until), [_locate(spark, journal) for journal in journals]
    is_kept = f"{event_in(SUMMARY, BAD)} OR {period.to_sql(timestamp_of('at_ms'))}"
    with _reporting(", ".join(folders)), _choosing_python(spark):
        paths = sorted({entry.key for entry in list_journal(folders, TimeRange(period.since_ms))})
        read = read_files(spark, paths, lambda rows: _copy(rows.where(is_kept)))
    read.check_version()
    for path, error in read.failed.items():
        if not isinstance(error, FileNotFoundError):
            raise JobError(describe_unreadable(path, error))
        warnings.warn(f"{path} was removed before it could be read.", stacklevel=2)
    if damaged := sorted({file.path for file in read.summaries if file.bad}):
        warnings.warn(f"Damaged lines are left out of {len(damaged)} files, such as {damaged[0]}.", stacklevel=2)
    return read.events.selectExpr(f"{timestamp_of('at_ms')} AS time", "*")


def read_table(
    spark: SparkSession,
    output: str | os.PathLike[str],
    name: str,
    *,
    since: datetime | None = None,
    until: datetime | None = None,
) -> DataFrame:
    """Returns a table from the `--output` of an audit of any release. In the tables that streams write too, columns
    that the release lacked are null.

    A stream's table is copied as of one of its batches, whether the stream is running, stopped or crashed. That of a
    batch audit is read in place, so it serves until another run replaces it.

    `since` and `until`, which need a time zone, select `events` by `time`, `waits` by `sent_at`, and `messages`,
    `findings` and `verdicts` by `window_start`, the minute of the send. `until` is exclusive. Raises JobError if the
    table is missing or a batch audit is writing it, and ValueError for wrong arguments."""
    if (since or until) and name not in _TIMES:
        raise ValueError(f"since and until apply only to the tables {', '.join(_TIMES)}.")
    period, folder = _Period.of(since, until), _locate(spark, output)
    condition = period.to_sql(_TIMES[name]) if since or until else "true"
    with _reporting(folder):
        if not any(files.exists(f"{folder}/{sign}") for sign in ("states", "lost")):
            return _read_batch_table(spark, folder, name).where(condition)
        state = find_latest_state(spark, folder)
        if name not in SCHEMAS:
            raise JobError(f"The stream in {folder} has no table {name!r}, only {', '.join(SCHEMAS)}.")
        is_absent = name in _TIMES and state.number >= 0 and not files.exists(f"{folder}/{name}")
        if is_absent and (name == "waits" or state.read_json()["version"] < _VERSION_WITH_HOURS):
            raise JobError(f"The stream in {folder} is of a release that wrote no table {name!r}: upgrade it.")
        return _copy_stream_table(spark, folder, name, period, condition)


@dataclass(frozen=True, slots=True)
class _Period:
    """Holds the times that a caller has asked for. The end is exclusive."""

    since_ms: int
    until_ms: int

    @staticmethod
    def of(since: datetime | None, until: datetime | None) -> _Period:
        def to_ms(time: datetime | None, default: int) -> int:
            if time is None:
                return default
            if not isinstance(time, datetime) or time.utcoffset() is None:
                raise ValueError(f"since and until take a datetime with a time zone, not {time!r}.")
            return min(max(0, -((_EPOCH - time) // timedelta(milliseconds=1))), TIME_MS_MAX + 1)

        period = _Period(to_ms(since, 0), to_ms(until, TIME_MS_MAX + 1))
        if period.since_ms > period.until_ms:
            raise ValueError("since is after until.")
        return period

    def to_sql(self, time: str) -> str:
        return f"{time} >= timestamp_millis({self.since_ms}) AND {time} < timestamp_millis({self.until_ms})"

    def touches(self, partition: str) -> bool:
        """Returns whether the partition may have rows of the period."""
        is_hour = partition.startswith("hour=")
        return not is_hour or name_partition(self.since_ms) <= partition <= name_partition(self.until_ms)


def _read_batch_table(spark: SparkSession, output: str, name: str) -> DataFrame:
    is_begun = any(files.exists(f"{output}/{sign}") for sign in (MANIFEST, "stage"))
    if is_begun and not files.exists(f"{output}/report.json"):
        raise JobError(f"The audit in {output} is still running, or has failed.")
    table = f"{output}/{name}"
    if not name.isidentifier() or not any(files.find(output, f"{name}/{part}part-*") for part in ("", "*/")):
        raise JobError(f"{output} has no table {name!r}: name the --output of an audit, and one of its folders.")
    reader = _make_reader(spark, ignoreMissingFiles=False, mergeSchema=True)
    rows = reader.parquet(escape_glob(files.to_url(table))).drop(*_INTERNAL)
    lacking = [field for field in _choose_schema(name) if field.name not in rows.columns] if name in SCHEMAS else []
    return rows.select("*", *(F.lit(None).cast(field.dataType).alias(field.name) for field in lacking))


def _copy_stream_table(spark: SparkSession, output: str, name: str, period: _Period, condition: str) -> DataFrame:
    """Copies the files of one snapshot. Spark skips what the stream removes meanwhile, perhaps in the middle of a file,
    so a file counts only if it is still there afterwards. Another attempt reads only what the next snapshot has in
    addition, or a large table would never be read between two batches."""

    # A row of `waits` is in the hour of its address, which is assigned shortly before `sent_at`.
    hours = _Period(period.since_ms - HOUR_MS, period.until_ms) if name == "waits" else period

    def list_urls() -> set[str]:
        return {url for url in list_snapshot(spark, output, name) if hours.touches(url.split("/")[-2])}

    schema, wanted = _choose_schema(name), list_urls()
    copies: list[_Copy] = []
    held: set[str] = set()
    for _ in range(_ATTEMPTS):
        new, rows = wanted - held, None
        try:
            reader = _make_reader(spark, ignoreMissingFiles=True).schema(schema)
            found = reader.parquet(*map(escape_glob, sorted(new))).where(condition)
            rows = _copy(found.selectExpr("*", "substring_index(_metadata.file_path, '/', -2) AS _file"))
        except Py4JJavaError, PySparkException:
            if new <= list_urls():
                raise
        latest = list_urls()
        if rows is not None:
            copies.append(_Copy(rows, new, new & latest))
            held |= new & latest
        if snapshot := [urls for urls in (wanted, latest) if urls <= held and copies]:
            return reduce(lambda one, other: one.union(other), (copy.select(snapshot[0]) for copy in copies))
        wanted = latest
    raise JobError(f"The stream changes {output}/{name} faster than it can be read: choose a period with until.")


@dataclass(frozen=True, slots=True)
class _Copy:
    """Holds the `rows` of the files that were `read`, of which those in `whole` are complete."""

    rows: DataFrame
    read: set[str]
    whole: set[str]

    def select(self, urls: set[str]) -> DataFrame:
        """Selects the rows of the complete files among these."""
        others = ["/".join(url.split("/")[-2:]) for url in self.read - (self.whole & urls)]
        return (self.rows.where(~F.col("_file").isin(others)) if others else self.rows).drop("_file")


def _choose_schema(name: str) -> StructType:
    return StructType([field for field in to_spark(SCHEMAS[name]) if field.name not in _INTERNAL])


def _make_reader(spark: SparkSession, **options: bool) -> DataFrameReader:
    """Returns a reader that fails on a damaged file, whatever the session's settings."""
    return spark.read.options(ignoreCorruptFiles=False, recursiveFileLookup=True, **options)


def _copy(rows: DataFrame) -> DataFrame:
    return rows.checkpoint() if rows.sparkSession.sparkContext.getCheckpointDir() else rows.localCheckpoint()


def _locate(spark: SparkSession, path: str | os.PathLike[str]) -> str:
    if type(spark).__module__.startswith("pyspark.sql.connect"):
        raise JobError(NO_CONNECT)
    if not os.fspath(path):
        raise ValueError("A path is empty.")
    return qualify(os.fspath(path)).removesuffix("/") or "/"


@contextmanager
def _choosing_python(spark: SparkSession) -> Iterator[None]:
    """Gives the local tasks that are defined in the block this Python, unless the user has chosen one. Spark's default
    is the PATH's `python3`, which is another one if the environment is not activated. Raises JobError if the tasks'
    Python is unfit."""
    context = spark.sparkContext
    before = context.pythonExec
    if is_local(context.master or "") and before == "python3" and "PYSPARK_PYTHON" not in os.environ:
        context.pythonExec = sys.executable
    try:
        yield
    except (Py4JJavaError, PySparkException) as error:
        if not (found := _WRONG_PYTHON.search(str(error))):
            raise
        raise JobError(
            f"The executors' Python, {context.pythonExec}, can't read journals ({found[0]}). Before the session "
            f"starts, set PYSPARK_PYTHON to a Python that has this package, such as {sys.executable}."
        ) from None
    finally:
        context.pythonExec = before


@contextmanager
def _reporting(place: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise JobError(describe_unreadable(place, error)) from error
