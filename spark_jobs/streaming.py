"""Audits continuously: a Structured Streaming job over finished journal files (`spark_jobs.stream.batch`).

Lines that come later than the delay allows are counted as late, never silently dropped; a message whose receive arrives
before the file with its send waits for that file as long. Figures are written to `figures.json`, for the console, and
to `cqs_audit.prom`, for node_exporter's textfile collector (`spark_jobs.stream.figures`).

    python -m spark_jobs.streaming FOLDER … [--output FOLDER] [--once] [--delay-ms N] [--clock-skew-ms N]
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from functools import partial

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.streaming.query import StreamingQuery

from spark_jobs.checks.verdict import EXIT_CODES, State
from spark_jobs.common import files
from spark_jobs.common.arguments import build_glob, check_journal_dirs, duration_ms, heap, location, lock_output, master
from spark_jobs.common.errors import JobError
from spark_jobs.common.failures import SPARK_FAILURES, describe_failure, report_failure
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
from spark_jobs.journal.files import FINISHED, UnreadableFiles, find_abandoned_files
from spark_jobs.journal.integrity import Gap
from spark_jobs.journal.reader import parse_lines
from spark_jobs.stream.batch import Delays, process_batch
from spark_jobs.stream.figures import FIGURES

DELAY_MS = 1_200_000
"""Twice the age at which a node finishes a file: lines that are one file behind another node's are not late."""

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
    raw = (
        spark.readStream.option("pathGlobFilter", FINISHED)
        .option("lineSep", "\n")
        .option("ignoreCorruptFiles", "true")
        .option("ignoreMissingFiles", "true")
        .option("maxFileAge", FILE_AGE_MAX)
        .format("text")
        .load(build_glob(folders))
    )

    unread = UnreadableFiles(folders)

    def find_gaps(mark_ms: int) -> list[Gap]:
        return [*find_abandoned_files(folders, mark_ms), *unread.gaps()]

    def step(lines: DataFrame, number: int) -> None:
        resize = partial(fit_session, lines.sparkSession, spark)
        resize(None)
        try:
            process_batch(lines, number, output, Delays(delay_ms, skew_ms), find_gaps=find_gaps, resize=resize)
        except JobError:
            spark.sparkContext.setLogLevel("OFF")
            raise

    writer = parse_lines(raw).writeStream.foreachBatch(step).option("checkpointLocation", f"{output}/checkpoint")
    if is_once:
        return writer.trigger(availableNow=True).start()
    return writer.trigger(processingTime=f"{every_s} seconds").start()


def main(given: Sequence[str] | None = None, prog: str = "python -m spark_jobs.streaming") -> int:
    """Runs the command; returns its exit code."""
    parser = argparse.ArgumentParser(prog=prog, description=__doc__.partition("\n")[0])
    parser.add_argument(
        "folders", nargs="+", type=location, metavar="FOLDER", help="journal directory or URL; name those of all nodes"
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
        default=DELAY_MS,
        help=f"how late an event may be before it counts as late (default: {DELAY_MS})",
    )
    parser.add_argument(
        "--clock-skew-ms", type=duration_ms, default=0, help="tolerated difference between clocks (default: 0)"
    )
    parser.add_argument("--master", type=master, default="local[2]", help="Spark master (default: local[2])")
    parser.add_argument(
        "--memory", type=heap, default=DRIVER_MEMORY, help=f"heap of the JVM (default: {DRIVER_MEMORY})"
    )
    options = parser.parse_args(given)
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
    unread = settings_for(options.folders, figures.stat().st_mtime if figures.exists() else 0.0)
    if unread and not options.once:
        unread.pop(JAVA_OPTIONS, None)  # The JVM of a small job compiles too little for one that may grow.
    spark = start_session("audit-stream", options.master, memory=options.memory, settings=unread)
    try:
        with interruptible(spark, "interrupted; the same command continues from here"):
            prepare_workers(spark, options.folders, options.output)
            start(
                spark,
                options.folders,
                options.output,
                is_once=options.once,
                delay_ms=options.delay_ms,
                skew_ms=options.clock_skew_ms,
            ).awaitTermination()
            return say_verdict(files.join(options.output, FIGURES))
    finally:
        stop_session(spark)


if __name__ == "__main__":
    sys.exit(main())
