"""`make audit`: runs servers and a workload, then proves what became of every message, in one command.

    server ◄── replay (Spark) ──► observations ──► audit of the clients' view ──┬─► differences ─► verdict, report
       ├── journals ─────────────────────────────► audit of the journal's view ─┘
       └── store ──► reconcile ───────────────────────┘

    python -m spark_jobs.proof [--workload cqs-50 | --recorded FOLDER] [--messages 2000] [--output FOLDER]
        [--cassandra HOST:PORT --redis URL --nodes 2]          nodes of a cluster instead of one server on SQLite
        [--endpoint URL [--journal FOLDER]]                    any SQS server that is running

The last line is the verdict; exit code 0 proven, 1 violated, 3 unproven, 2 failed to run, 130 or 143 interrupted.
"""

from __future__ import annotations

import argparse
import secrets
import shlex
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from pyspark.sql import DataFrame, SparkSession

from spark_jobs.audit import OUTPUT_TABLES, Audit, Rules, audit
from spark_jobs.checks.verdict import EXIT_CODES, format_figures, format_verdict_line
from spark_jobs.clients.audit import audit_clients
from spark_jobs.clients.differences import can_compare, compare_views
from spark_jobs.common import files
from spark_jobs.common.arguments import (
    check_journal_dirs,
    count,
    duration_ms,
    endpoint,
    escape_glob,
    heap,
    location,
    lock_output,
    master,
    optional_location,
    positive_count,
    remove_passwords,
    speed,
)
from spark_jobs.common.errors import JobError
from spark_jobs.common.failures import SPARK_FAILURES, describe_failure, report_failure
from spark_jobs.common.session import DRIVER_MEMORY, SMALL, interruptible, is_submitted, start_session, stop_session
from spark_jobs.common.workers import NEEDED, NEEDED_BY_REPLAY, prepare_workers
from spark_jobs.journal.reader import read_journal
from spark_jobs.replay.client_checks import check_total_queue, count_faults_by_span, describe_faults, measure_load
from spark_jobs.replay.driver import replay
from spark_jobs.replay.endpoint import check_endpoint, remove_queues
from spark_jobs.replay.lossy_client import CallRejected, OutcomeUnknown
from spark_jobs.replay.recorded import describe_replay, extract_sends, replay_recorded
from spark_jobs.replay.servers import Target, run_nodes, run_server
from spark_jobs.report.page import prepare_output, write_report
from spark_jobs.stores.live import WindowOptions, check_clock_not_ahead, now_ms, snapshot_store
from spark_jobs.stores.options import add_store_arguments, check_store, read_store, store_settings, to_keyspace
from spark_jobs.views import Load, Views
from spark_jobs.workload import Workload, named

_PROG = "python -m spark_jobs.proof"
SPAN_MS = 1_000
SMALL_MAX = 200_000
"""Runs with fewer messages end before Spark's compilers pay off."""
MARGIN_MS = 2_000
"""How late a running server may log an event. It is short, because every call has ended by then."""
NO_SPECULATION = {"spark.speculation": "false"}
"""A second copy of a task would fail the run, as it may not send again."""


@dataclass(frozen=True, slots=True)
class Run:
    """What to run, as `options` say. `workload` None: a recorded journal is played."""

    options: argparse.Namespace
    name: str
    command: str
    workload: Workload | None
    uncut: int
    """How many messages the workload had before --messages cut it; 0 = it was not cut."""
    began_ms: int

    @property
    def observations(self) -> str:
        """The directory of the observations."""
        return f"{self.options.output}/observations"


def main(given: Sequence[str] | None = None, prog: str = _PROG) -> int:
    """Runs the command; returns its exit code."""
    options = _arguments(given, prog)
    words = sys.argv[1:] if given is None else given
    command = shlex.join(map(remove_passwords, [*prog.split(), *words]))
    try:
        return _prove(_plan(options, command))
    except JobError as error:
        return report_failure(str(error))
    except (CallRejected, OutcomeUnknown) as error:
        return report_failure(f"{' or '.join(options.endpoint or ['the server'])} failed: {error}")
    except SPARK_FAILURES as error:
        return report_failure(describe_failure(error, options.memory))


def check(given: Sequence[str]) -> None:
    """Rejects what can be rejected before anything starts. Raises JobError; SystemExit for --help and wrong usage."""
    options = _plan(_arguments(given), "").options
    if not files.needs_spark(options.output, options.compare):
        _prepare_output(options)


def _plan(options: argparse.Namespace, command: str) -> Run:
    _reject_ignored(options)
    whole = None if options.recorded else _choose_workload(options)
    workload = whole.scaled(options.messages) if whole and options.messages else whole
    stamp = f"{datetime.now(UTC):%Y%m%dT%H%M%S}_{secrets.token_hex(2)}"
    name = f"{workload.name.replace('.', '_') if workload else 'recorded'}-{stamp}"
    options.keyspace = options.keyspace or ("cqs" if options.endpoint else f"audit_{stamp.lower()}")
    check_journal_dirs([*(options.recorded or ()), *(options.journal or ())])
    uncut = whole.total if whole and whole != workload else 0
    return Run(options, name, command, workload, uncut, now_ms())


def _prepare_output(options: argparse.Namespace) -> dict[str, Any] | None:
    """Returns the figures to compare with, and removes the tables of an earlier run, which had perhaps other views."""
    before = prepare_output(options.output, options.compare)
    for table in (f"{options.output}/{name}" for name in (*OUTPUT_TABLES, "differences")):
        if files.exists(f"{table}/_SUCCESS"):
            files.remove(table)
    return before


def _arguments(given: Sequence[str] | None, prog: str = _PROG) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=prog, description=__doc__.partition("\n")[0])
    played = parser.add_mutually_exclusive_group()
    played.add_argument("--workload", default="cqs-50", help="published workload, or .toml file (default: cqs-50)")
    played.add_argument(
        "--recorded", type=location, action="append", metavar="FOLDER", help="replay the sends of this journal"
    )
    parser.add_argument(
        "--messages",
        type=count,
        default=2_000,
        help="scale the workload to about this many messages (default: 2000); 0 = all",
    )
    parser.add_argument("--quit", type=float, metavar="P", help="probability that a receiver quits before deleting")
    parser.add_argument("--drop", type=float, metavar="P", help="probability that a call is lost")
    parser.add_argument("--speed", type=speed, default=1.0, help="speed factor of --recorded; 0 = as fast as possible")
    parser.add_argument("--endpoint", type=endpoint, action="append", metavar="URL", help="use this SQS server")
    parser.add_argument("--journal", type=location, action="append", metavar="FOLDER", help="its journal, if it is CQS")
    add_store_arguments(parser, has_data_dir=False)
    parser.set_defaults(keyspace="")
    parser.add_argument("--redis", default="spawn", metavar="URL", help="Redis of the nodes (default: private)")
    parser.add_argument("--nodes", type=positive_count, default=1, help="API nodes to start (default: 1)")
    parser.add_argument(
        "--output", type=location, default="build/audit", help="output directory or URL (default: build/audit)"
    )
    parser.add_argument("--compare", type=optional_location, metavar="FOLDER", help="output of an earlier run")
    parser.add_argument("--master", type=master, default="local[4]", help="Spark master (default: local[4])")
    parser.add_argument(
        "--memory", type=heap, default=DRIVER_MEMORY, help=f"heap of the JVM (default: {DRIVER_MEMORY})"
    )
    parser.add_argument("--clock-skew-ms", type=duration_ms, default=0, help="tolerated clock difference (default: 0)")
    options = parser.parse_args(given)
    if options.journal and not options.endpoint:
        parser.error("--journal goes with --endpoint")
    if options.postgres is not None and not options.endpoint:
        parser.error("--postgres goes with --endpoint: start the pair first")
    if options.endpoint and (options.cassandra or options.postgres) and not options.journal:
        parser.error("the store is compared with the journal: name it with --journal")
    if options.cassandra_tls_ca and not options.endpoint:
        parser.error("--cassandra-tls-ca goes with --endpoint: start the nodes first")
    if options.nodes > 1 and options.redis == "spawn":
        parser.error("several nodes share one Redis: name it with --redis")
    return options


def _reject_ignored(options: argparse.Namespace) -> None:
    """Rejects options that would have no effect. Raises JobError."""
    if options.recorded and (options.quit is not None or options.drop is not None):
        raise JobError("--quit and --drop go with --workload: a recorded journal is replayed without faults.")
    if options.data_dir:
        raise JobError(
            "--data-dir has no effect here: a server that this command starts is reconciled without it; for your own, "
            f"run afterwards: python -m spark_jobs {' '.join(options.journal or ['JOURNAL'])} --since 1h --data-dir "
            f"{options.data_dir}"
        )


def _choose_workload(options: argparse.Namespace) -> Workload:
    workload = named(options.workload)
    chosen = {"quit_probability": options.quit, "drop_probability": options.drop}
    return replace(workload, **{name: value for name, value in chosen.items() if value is not None})


def _prove(run: Run) -> int:
    options = run.options
    is_remote = files.needs_spark(options.output, options.compare)
    before = None if is_remote else _prepare_output(options)
    check_store(options, is_running=bool(options.endpoint))
    for url in options.endpoint or ():
        check_endpoint(url)
    is_small = not is_submitted() and (run.workload is None or run.workload.total < SMALL_MAX)
    settings = (SMALL if is_small else {}) | NO_SPECULATION | store_settings(options)
    spark = start_session("audit", options.master, memory=options.memory, settings=settings)
    try:
        with interruptible(spark), ExitStack() as until_audited:
            before = _prepare_output(options) if is_remote else before
            journals = [*(options.recorded or ()), *(options.journal or ())]
            prepare_workers(spark, journals, options.output, (*NEEDED, *NEEDED_BY_REPLAY))
            if options.endpoint:
                target = until_audited.enter_context(_use_servers(run))
                _run_load(spark, run, target)
            else:
                with _start_servers(options) as target:
                    _run_load(spark, run, target)
            seen = spark.read.parquet(escape_glob(run.observations)).where(f"run = '{run.name}'")
            views = _audit_views(spark, run, target, seen)
            page = _write_report(run, target, views, seen, before)
    finally:
        stop_session(spark)
    for name, view in views.by_name.items():
        _log(f"{name}: {format_figures(view.totals, view.verdict)}")
    _log(*views.verdict.reasons, f"the figures of the verdict are from the {views.leading}")
    sys.stdout.write(format_verdict_line(views.by_name[views.leading].totals, views.verdict, page) + "\n")
    return EXIT_CODES[views.verdict.state]


@contextmanager
def _use_servers(run: Run) -> Iterator[Target]:
    """Removes the run's queues at the end. Before the audit, that would end the messages that are lost."""
    try:
        yield Target(tuple(run.options.endpoint), tuple(run.options.journal or ()))
    finally:
        _log(*(f"could not remove the queue {left}" for left in remove_queues(run.options.endpoint[0], run.name)))


def _start_servers(options: argparse.Namespace) -> AbstractContextManager[Target]:
    folder = lock_output(options.output)
    if options.cassandra:
        return run_nodes(folder, to_keyspace(options), options.redis, options.nodes)
    return run_server(folder)


def _run_load(spark: SparkSession, run: Run, target: Target) -> None:
    """A server that fails is told in one line, without the stack trace that Spark logs for its task."""
    spark.sparkContext.setLogLevel("OFF")
    _replay(spark, run, target)
    spark.sparkContext.setLogLevel("ERROR")


def _replay(spark: SparkSession, run: Run, target: Target) -> None:
    where = " and ".join(target.endpoints)
    if run.workload is not None:
        cut = f" (cut from {run.uncut}; --messages 0 plays all)" if run.uncut else ""
        _log(f"running {run.workload.total} messages of {run.workload.name}{cut} against {where}")
        replay(spark, run.workload, target.endpoints, run.name, run.observations, tell=_log)
        return
    speed = run.options.speed
    recorded = read_journal(spark, run.options.recorded, f"{run.options.output}/recorded")
    sends = extract_sends(recorded.events)
    _log(f"replaying {describe_replay(sends, recorded, run.options.recorded, speed)} against {where}")
    replay_recorded(spark, sends, target.endpoints, run.name, run.observations, speed=speed, tell=_log)


def _audit_views(spark: SparkSession, run: Run, target: Target, seen: DataFrame) -> Views:
    _log("auditing")
    options, output = run.options, run.options.output
    rules = Rules(
        is_drained=run.workload is None or run.workload.receivers > 0,
        has_all_nodes=options.all_nodes or not options.endpoint,
        skew_ms=options.clock_skew_ms,
        bucket_ms=SPAN_MS,
    )
    clients = audit_clients(seen, f"{output}/clients", rules)
    if not target.journals:
        return Views(clients)
    journal = _audit_journal(spark, run, target, rules)
    if not can_compare(journal):
        return Views(clients, journal)
    logged, lives = (spark.read.parquet(escape_glob(f"{output}/{name}")) for name in ("lives", "clients/lives"))
    return Views(clients, journal, compare_views(journal, clients, logged, lives, seen, f"{output}/differences"))


def _audit_journal(spark: SparkSession, run: Run, target: Target, rules: Rules) -> Audit:
    """Of servers that go on running, only the time and the queues of this run are judged."""
    options = run.options
    read = partial(read_store, spark, options, target.data_dir, is_running=bool(options.endpoint))
    if not options.endpoint:
        return audit(spark, target.journals, options.output, rules, read())
    time.sleep((MARGIN_MS + 2 * rules.skew_ms) / 1_000)
    asked = WindowOptions(lambda _: run.began_ms - rules.skew_ms, None, MARGIN_MS, rules.skew_ms, retention_ms=0)
    stored, window = snapshot_store(read, asked, target.journals, f"{options.output}/stage/store")
    rules = replace(rules, window=window, queue_prefix=f"{run.name}-")
    found = audit(spark, target.journals, options.output, rules, stored)
    check_clock_not_ahead(found.until_ms, rules.skew_ms)
    return found


def _write_report(run: Run, target: Target, views: Views, seen: DataFrame, before: dict[str, Any] | None) -> str:
    faults = describe_faults(run.workload, seen)
    _log(*faults)
    return write_report(
        views,
        run.options.output,
        title=run.name,
        command=run.command,
        jepsen=check_total_queue(seen),
        faults=faults,
        faults_by_span=count_faults_by_span(seen, SPAN_MS),
        before=before,
        load=Load(run.workload, run.uncut, target.endpoints, *measure_load(seen)),
    )


def _log(*lines: str) -> None:
    for line in lines:
        sys.stderr.write(f"audit: {line}\n")


if __name__ == "__main__":
    sys.exit(main())
