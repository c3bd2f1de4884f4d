"""`cqs audit stream`: audits journals continuously, as their files arrive (`spark_jobs.stream.runner`)."""

import argparse
import json
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial

from pyspark.sql import SparkSession

from spark_jobs.checks.verdict import EXIT_CODES, State
from spark_jobs.common import files
from spark_jobs.common.arguments import (
    check_journal_dirs,
    heap,
    location,
    lock_output,
    master,
    warn_of_session_options,
    whole_number,
)
from spark_jobs.common.errors import JobError
from spark_jobs.common.failures import SPARK_FAILURES, describe_failure, report_failure
from spark_jobs.common.ownership import claim_output
from spark_jobs.common.session import (
    DRIVER_MEMORY,
    JAVA_OPTIONS,
    interruptible,
    settings_for,
    start_session,
    stop_session,
)
from spark_jobs.common.workers import prepare_workers
from spark_jobs.journal.archive import INCOMING, has_journal_files, is_archive
from spark_jobs.journal.coverage import ARCHIVE_DELAY_MS, DELAY_MS, Delays
from spark_jobs.stores.live import now_ms, parse_span, parse_time
from spark_jobs.stream.exporter import serve_figures
from spark_jobs.stream.figures import FIGURES, METRICS
from spark_jobs.stream.migration import CHECKPOINT, OFFSETS
from spark_jobs.stream.runner import KEEP_MS, Options, Stream
from spark_jobs.stream.tables import TABLES, create_tables

_STATE = ("states", "backlog", CHECKPOINT, OFFSETS, INCOMING, METRICS)


def main(given: Sequence[str] | None = None, prog: str = "python -m spark_jobs.streaming") -> int:
    """Runs the command; returns its exit code."""
    parser = argparse.ArgumentParser(prog=prog, description="Audit journals continuously, as their files arrive.")
    parser.add_argument(
        "folders",
        nargs="+",
        type=location,
        metavar="FOLDER",
        help="the server's journal_url, or the journal directories of all nodes",
    )
    parser.add_argument(
        "--output",
        type=location,
        default="build/audit-stream",
        help="output directory or URL (default: build/audit-stream)",
    )
    parser.add_argument(
        "--once", action="store_true", help="audit only the files that exist now, and exit with the verdict"
    )
    parser.add_argument(
        "--delay-ms",
        type=whole_number(0),
        help=f"how many milliseconds an event may be delayed before it counts as late (default: {ARCHIVE_DELAY_MS} "
        f"for a journal_url, otherwise {DELAY_MS})",
    )
    parser.add_argument(
        "--clock-skew-ms",
        type=whole_number(0),
        default=0,
        help="tolerated difference between the nodes' clocks, in milliseconds (default: 0)",
    )
    about = "ignore findings before this time in the verdict; for example 2026-11-29T06:00:00Z, or 8h for 8 hours ago"
    parser.add_argument("--since", type=parse_time, metavar="TIME", help=about)
    about = "how long events and messages stay in the tables, where late files can still correct them (default: 3d)"
    parser.add_argument("--keep", type=parse_span, default=KEEP_MS, metavar="SPAN", help=about)
    parser.add_argument("--master", type=master, default="local[2]", help="Spark master (default: local[2])")
    parser.add_argument(
        "--memory", type=heap, default=DRIVER_MEMORY, help=f"heap size of the JVM (default: {DRIVER_MEMORY})"
    )
    parser.add_argument(
        "--metrics-port",
        type=whole_number(1, 65_535),
        metavar="PORT",
        help="serve /metrics and /figures.json on this port",
    )
    parser.add_argument(
        "--metrics-host", metavar="HOST", help="address on which to serve the metrics (default: 127.0.0.1)"
    )
    options = parser.parse_args(given)
    if options.metrics_host is not None and options.metrics_port is None:
        parser.error("--metrics-host goes with --metrics-port")
    if options.since and options.since(now_ms()) > now_ms():
        parser.error("--since is in the future")
    warn_of_session_options(parser, options)
    try:
        return _run(options)
    except JobError as error:
        return report_failure(str(error))
    except SPARK_FAILURES as error:
        return report_failure(describe_failure(error, options.memory))
    except OSError as error:
        return report_failure(f"A file can't be used ({error}): remove the cause, then run the same command.")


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
    claim = partial(
        claim_output, options.output, options.folders, results=FIGURES, tables=[*TABLES, "stage"], others=_STATE
    )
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
    create_tables(options.output)  # The next call may wait long.
    is_uploaded = reads_archive(options.folders, is_once=options.once)
    usual_ms = ARCHIVE_DELAY_MS if is_uploaded else DELAY_MS
    delays = Delays(usual_ms if options.delay_ms is None else options.delay_ms, options.clock_skew_ms)
    since_ms = options.since(now_ms()) if options.since else None
    chosen = Options(options.folders, delays, is_uploaded, since_ms, options.keep, shows_progress=True)
    stream = Stream(spark, options.output, chosen)
    stream.catch_up() if options.once else stream.follow()


def reads_archive(folders: Sequence[str], *, is_once: bool) -> bool:
    """Returns whether the stream reads a `journal_url`. An empty directory may become either kind, so this waits for
    its first file. Raises JobError."""
    while not any(map(is_archive, folders)):
        if is_once or any(map(has_journal_files, folders)):
            return False
        time.sleep(1)
    if len(folders) > 1:
        raise JobError("A journal_url has the files of all nodes: name it alone, or start one stream for each.")
    return True


if __name__ == "__main__":
    sys.exit(main())
