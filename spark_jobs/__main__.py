"""`python -m spark_jobs FOLDER …`: audits journals and writes the report. The last line is the verdict; exit code 0
proven, 1 violated, 3 unproven, 2 failed to run, 130 or 143 interrupted. It is also `cqs audit batch`."""

import argparse
import shlex
import sys
from collections.abc import Sequence
from functools import partial

from pyspark.sql import DataFrame, SparkSession

from cqs.telemetry.audit.statement import DEFAULT_TITLE
from spark_jobs.archive_audit import audit_archives
from spark_jobs.audit import Audit, Rules
from spark_jobs.checks.verdict import EXIT_CODES, format_verdict_line
from spark_jobs.common.arguments import (
    check_journal_dirs,
    heap,
    location,
    master,
    optional_location,
    remove_passwords,
    warn_of_no_effect,
    warn_of_session_options,
    whole_number,
)
from spark_jobs.common.errors import JobError
from spark_jobs.common.failures import SPARK_FAILURES, describe_failure, report_failure
from spark_jobs.common.files import local_journal, needs_spark, remove
from spark_jobs.common.progress import showing_stages
from spark_jobs.common.session import DRIVER_MEMORY, interruptible, settings_for, start_session, stop_session
from spark_jobs.common.workers import prepare_workers
from spark_jobs.journal.archive import INCOMING, is_archive
from spark_jobs.report.page import prepare_output, write_report
from spark_jobs.stores.live import WindowOptions, add_window_arguments, check_clock_not_ahead, now_ms, snapshot_store
from spark_jobs.stores.options import (
    add_store_arguments,
    check_store,
    dropped_ms,
    read_store,
    store_settings,
    warn_of_store_options,
)


def main(given: Sequence[str] | None = None, prog: str = "python -m spark_jobs") -> int:
    """Runs the command; returns its exit code."""
    options = _arguments(given, prog)
    command = shlex.join(map(remove_passwords, [*prog.split(), *(given or sys.argv[1:])]))
    try:
        found, page = _audit_and_report(options, command)
    except JobError as error:
        return report_failure(str(error))
    except SPARK_FAILURES as error:
        return report_failure(describe_failure(error, options.memory))
    for reason in found.verdict.reasons:
        sys.stderr.write(f"audit: {reason}\n")
    sys.stderr.write(f"audit: {found.statement.text}\n" if found.statement else "")
    sys.stdout.write(format_verdict_line(found.totals, found.verdict, page) + "\n")
    return EXIT_CODES[found.verdict.state]


def _audit_and_report(options: argparse.Namespace, command: str) -> tuple[Audit, str]:
    """Runs the audit in a new Spark session, and returns its result and the path of its report."""
    check_journal_dirs(options.folders)
    is_remote = needs_spark(options.output, options.compare)
    prepare = partial(prepare_output, options.output, options.compare, [*options.folders, options.data_dir])
    before = None if is_remote else prepare()
    asked = WindowOptions.of(options)
    check_store(options, is_running=asked is not None)
    read_from_s = asked.window(now_ms(), None).reach.files_from_ms / 1_000 if asked else 0.0
    is_size_known = all(local_journal(folder) and not is_archive(folder) for folder in options.folders)
    settings = (settings_for(options.folders, read_from_s) if is_size_known else {}) | store_settings(options)
    spark = start_session("audit", options.master, memory=options.memory, settings=settings)
    try:
        with interruptible(spark), showing_stages(spark):
            before = prepare() if is_remote else before
            prepare_workers(spark, options.folders, options.output)
            found = run_audit(spark, options)
            return found, write_report(found, options.output, title=options.title, command=command, before=before)
    finally:
        stop_session(spark)


def run_audit(spark: SparkSession, options: argparse.Namespace) -> Audit:
    """Runs the audit that the options describe. With servers still running, what is stored is read before the journals.
    Raises JobError."""
    folders, output = options.folders, options.output
    rules, stored = _read_evidence(spark, options, f"{output}/{INCOMING}/store")
    try:
        found = audit_archives(spark, folders, output, rules, stored)
    finally:
        remove(f"{output}/{INCOMING}")
    if rules.window is not None:
        check_clock_not_ahead(found.until_ms, options.clock_skew_ms)
    return found


def _read_evidence(spark: SparkSession, options: argparse.Namespace, stage: str) -> tuple[Rules, DataFrame | None]:
    """Returns the audit's assumptions, and the stored messages if the options name a store. `stage` is a directory for
    the copy of a running store."""
    asked, window = WindowOptions.of(options), None
    if asked is None:
        stored = read_store(spark, options, options.data_dir)
    else:
        ask = partial(read_store, spark, options, options.data_dir, is_running=True)
        stored, window = snapshot_store(ask, asked, options.folders, stage, options.fetch)
    rules = Rules(
        is_drained=options.drained,
        has_all_nodes=options.all_nodes or bool(options.data_dir),
        skew_ms=options.clock_skew_ms,
        bucket_ms=options.span_ms,
        window=window,
        dropped_ms=dropped_ms(options, now_ms()),
    )
    return rules, stored


def _arguments(given: Sequence[str] | None, prog: str = "python -m spark_jobs") -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog=prog, description="Audit event journals once, and write a report on lost, repeated and reordered messages."
    )
    parser.add_argument(
        "folders",
        nargs="+",
        type=location,
        metavar="FOLDER",
        help="the server's journal_url, or the journal directories of all nodes",
    )
    parser.add_argument(
        "--output", type=location, default="build/audit", help="output directory or URL (default: build/audit)"
    )
    parser.add_argument("--title", default=DEFAULT_TITLE, help="title of the report")
    parser.add_argument(
        "--drained",
        action="store_true",
        help="declare that receivers ran until the queues were empty, so a message that was not received counts as "
        "lost",
    )
    add_window_arguments(parser)
    add_store_arguments(parser)
    parser.add_argument(
        "--clock-skew-ms",
        type=whole_number(0),
        default=0,
        help="tolerated difference between the nodes' clocks, in milliseconds (default: 0)",
    )
    parser.add_argument(
        "--span-ms",
        type=whole_number(1),
        default=0,
        help="time interval of the plots, in milliseconds (default: one hour, or less for a short journal)",
    )
    parser.add_argument(
        "--compare", type=optional_location, metavar="FOLDER", help="output directory of an earlier run to compare with"
    )
    parser.add_argument("--master", type=master, default="local[2]", help="Spark master (default: local[2])")
    parser.add_argument(
        "--memory", type=heap, default=DRIVER_MEMORY, help=f"heap size of the JVM (default: {DRIVER_MEMORY})"
    )
    options = parser.parse_args(given)
    if options.since is None and options.until is None:
        warn_of_no_effect(parser, options, "without --since or --until", "margin_ms", "retention")
    warn_of_store_options(parser, options)
    warn_of_session_options(parser, options)
    return options


if __name__ == "__main__":
    sys.exit(main())
