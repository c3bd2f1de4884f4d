"""Audits continuously: processes finished journal files in batches (`spark_jobs.stream.batch`).

Structured Streaming finds the files of plain directories, and `spark_jobs.stream.source` those of a `journal_url`.

Lines that come later than the delay allows are counted as late, never silently dropped; a message whose receive arrives
before the file with its send waits for that file as long. Figures are written to `figures.json`, for the console, and
to `cqs_audit.prom`, for node_exporter's textfile collector (`spark_jobs.stream.figures`).

    python -m spark_jobs.streaming FOLDER … [--output FOLDER] [--once] [--delay-ms N] [--clock-skew-ms N]
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.streaming.query import StreamingQuery

from spark_jobs.checks.verdict import EXIT_CODES, State
from spark_jobs.common import files
from spark_jobs.common.arguments import (
    build_glob,
    check_journal_dirs,
    duration_ms,
    heap,
    location,
    lock_output,
    master,
    port,
)
from spark_jobs.common.errors import JobError
from spark_jobs.common.failures import SPARK_FAILURES, describe_failure, report_failure
from spark_jobs.common.ownership import claim_output
from spark_jobs.common.session import (
    DRIVER_MEMORY,
    JAVA_OPTIONS,
    fit_session,
    interruptible,
    settings_for,
    start_session,
    stop_session,
)
from spark_jobs.common.workers import prepare_workers
from spark_jobs.journal.archive import INCOMING, connect, has_journal_files, is_archive
from spark_jobs.journal.files import FINISHED, UnreadableFiles, find_abandoned_files
from spark_jobs.journal.integrity import Gap
from spark_jobs.stream.batch import Delays, process_batch
from spark_jobs.stream.exporter import serve_figures
from spark_jobs.stream.figures import FIGURES, METRICS
from spark_jobs.stream.reading import process_files
from spark_jobs.stream.source import OFFSETS, ArchiveSource

DELAY_MS = 1_200_000
"""Twice the age at which a node finishes a file: lines that are one file behind another node's are not late."""
ARCHIVE_DELAY_MS = 90_000
"""The same for a `journal_url`, whose files are finished after 30 s, and as long again for the upload."""
_TABLES, _STATE = ("lost", "bad_lines", "stage"), ("states", "backlog", "checkpoint", OFFSETS, INCOMING, METRICS)

FILE_AGE_MAX = "36500d"
"""Old files in the given directories are read too: by default Spark skips files a week older than the latest."""


def start(
    spark: SparkSession,
    folders: Sequence[str],
    output: str,
    *,
    is_once: bool,
    delay_ms: int = DELAY_MS,
    skew_ms: int = 0,
    every_s: int = 10,
) -> StreamingQuery:
    """The running query over the directories of all nodes; `is_once`: it ends when it has processed what exists now.
    With the same output it continues where it stopped, even if directories were added. On a journal of another version,
    the query fails with UnknownVersion's text."""
    found = (
        spark.readStream.option("pathGlobFilter", FINISHED)
        .option("maxFileAge", FILE_AGE_MAX)
        .format("binaryFile")
        .schema("path string, modificationTime timestamp, length long, content binary")
        .load(build_glob(folders))
        .select("path")  # No file is opened here: see `spark_jobs.stream.reading`.
    )
    unread = UnreadableFiles(folders)

    def find_gaps(mark_ms: int) -> list[Gap]:
        return [*find_abandoned_files(folders, mark_ms), *unread.gaps()]

    def step(new: DataFrame, number: int) -> None:
        paths = [row.path for row in new.collect()]
        try:
            _run_batch(new.sparkSession, spark, paths, number, output, Delays(delay_ms, skew_ms), find_gaps)
        except JobError:
            spark.sparkContext.setLogLevel("OFF")
            raise

    writer = found.writeStream.foreachBatch(step).option("checkpointLocation", f"{output}/checkpoint")
    if is_once:
        return writer.trigger(availableNow=True).start()
    return writer.trigger(processingTime=f"{every_s} seconds").start()


def follow_archive(spark: SparkSession, url: str, output: str, delays: Delays, *, is_once: bool) -> None:
    """Audits the files of a `journal_url` as they come; `is_once`: only those that exist now. With the same output it
    continues where it stopped. Raises JobError."""
    session = spark.newSession()
    for number, paths in ArchiveSource(connect(url), output).follow(is_once=is_once):
        _run_batch(session, spark, paths, number, output, delays, lambda _: [])


def _run_batch(
    session: SparkSession,
    job: SparkSession,
    paths: Sequence[str],
    number: int,
    output: str,
    delays: Delays,
    find_gaps: Callable[[int], Sequence[Gap]],
) -> None:
    def process(lines: DataFrame) -> None:
        resize = partial(fit_session, session, job)
        resize(None)
        process_batch(lines, number, output, delays, find_gaps=find_gaps, resize=resize)

    process_files(session, paths, process)


def main(given: Sequence[str] | None = None, prog: str = "python -m spark_jobs.streaming") -> int:
    """Runs the command; returns its exit code."""
    parser = argparse.ArgumentParser(prog=prog, description="Audit journals continuously, as their files arrive.")
    parser.add_argument(
        "folders", nargs="+", type=location, metavar="FOLDER", help="the journal_url, or the directories of all nodes"
    )
    parser.add_argument(
        "--output",
        type=location,
        default="build/audit-stream",
        help="output directory or URL (default: build/audit-stream)",
    )
    parser.add_argument("--once", action="store_true", help="stop after the files that exist now, with the verdict")
    parser.add_argument(
        "--delay-ms",
        type=duration_ms,
        help=f"how late an event may be before it counts as late (default: {ARCHIVE_DELAY_MS} for a journal_url, "
        f"otherwise {DELAY_MS})",
    )
    parser.add_argument(
        "--clock-skew-ms", type=duration_ms, default=0, help="tolerated difference between clocks (default: 0)"
    )
    parser.add_argument("--master", type=master, default="local[2]", help="Spark master (default: local[2])")
    parser.add_argument(
        "--memory", type=heap, default=DRIVER_MEMORY, help=f"heap of the JVM (default: {DRIVER_MEMORY})"
    )
    parser.add_argument("--metrics-port", type=port, metavar="PORT", help="serve /metrics and /figures.json there")
    parser.add_argument("--metrics-host", metavar="HOST", help="address of that port (default: 127.0.0.1)")
    options = parser.parse_args(given)
    if options.metrics_host is not None and options.metrics_port is None:
        parser.error("--metrics-host goes with --metrics-port")
    try:
        return _run(options)
    except JobError as error:
        return report_failure(str(error))
    except SPARK_FAILURES as error:
        return report_failure(describe_failure(error, options.memory))


def say_verdict(path: str) -> int:
    """Prints the verdict of the published figures, and returns its exit code. Raises JobError without any."""
    if not files.exists(path):
        raise JobError("No finished journal file was found: a server finishes one when it stops, or every ten minutes.")
    verdict = json.loads(files.read(path))["verdict"]
    sys.stdout.write("".join(f"- {reason}\n" for reason in verdict["reasons"]))
    sys.stdout.write(f"verdict: {verdict['state']} figures {path}\n")
    return EXIT_CODES[State(verdict["state"])]


def _run(options: argparse.Namespace) -> int:
    check_journal_dirs(options.folders)
    figures = lock_output(options.output) / FIGURES
    claim = partial(claim_output, options.output, options.folders, results=FIGURES, tables=_TABLES, others=_STATE)
    if not files.needs_spark(options.output):
        claim()
    folders = [folder for folder in options.folders if not folder.startswith("s3://")]  # Its batches size themselves.
    unread = settings_for(folders, figures.stat().st_mtime if figures.exists() else 0.0)
    if unread and not options.once:
        unread.pop(JAVA_OPTIONS, None)  # The JVM of a small job compiles too little for one that may grow.
    spark = start_session("audit-stream", options.master, memory=options.memory, settings=unread)
    try:
        with interruptible(spark, "interrupted; the same command continues from here"), ExitStack() as stack:
            if files.needs_spark(options.output):
                claim()
            if options.metrics_port is not None:
                host = options.metrics_host or "127.0.0.1"
                stack.enter_context(serve_figures(options.output, host, options.metrics_port))
            prepare_workers(spark, options.folders, options.output)
            _follow(spark, options)
            return say_verdict(files.join(options.output, FIGURES))
    finally:
        stop_session(spark)


def _follow(spark: SparkSession, options: argparse.Namespace) -> None:
    folders, output, skew_ms = options.folders, options.output, options.clock_skew_ms
    if reads_archive(folders, output, is_once=options.once):
        delay_ms = ARCHIVE_DELAY_MS if options.delay_ms is None else options.delay_ms
        follow_archive(spark, folders[0], output, Delays(delay_ms, skew_ms), is_once=options.once)
    else:
        delay_ms = DELAY_MS if options.delay_ms is None else options.delay_ms
        start(spark, folders, output, is_once=options.once, delay_ms=delay_ms, skew_ms=skew_ms).awaitTermination()


def reads_archive(folders: Sequence[str], output: str, *, is_once: bool) -> bool:
    """Whether the stream reads a `journal_url`. An empty directory may become either kind, so this waits for its first
    file. Raises JobError."""
    while not any(map(is_archive, folders)):
        if is_once or any(files.needs_spark(folder) or has_journal_files(folder) for folder in folders):
            if files.exists(files.join(output, OFFSETS)):
                raise JobError(f"The stream in {output} has read a journal_url: name that, or a new --output.")
            return False
        time.sleep(1)
    if len(folders) > 1:
        raise JobError("A journal_url has the files of all nodes: name it alone, or start one stream for each.")
    return True


if __name__ == "__main__":
    sys.exit(main())
