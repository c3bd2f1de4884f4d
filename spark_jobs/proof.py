"""`make audit`: runs servers and a workload, then proves what became of every message, in one command.

    server ◄── replay (Spark) ──► observations ──► audit of the clients' view ──┬─► differences ─► verdict, report
       ├── journals ─────────────────────────────► audit of the journal's view ─┘
       └── store ──► reconcile ───────────────────────┘

    python -m spark_jobs.proof [--workload cqs-50 | --recorded FOLDER] [--messages 2000] [--output FOLDER]
        [--cassandra HOST:PORT --redis URL --nodes 2]          nodes of a cluster instead of one server on SQLite
        [--endpoint URL [--journal FOLDER]]                    any SQS server that is running

The last line is the verdict; exit code 0 proven, 1 violated, 3 unproven, 4 a limit was broken, 2 failed to run,
130 or 143 interrupted.
"""

import argparse
import secrets
import shlex
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from pyspark.sql import DataFrame, SparkSession

from cqs.util.plural import counted
from spark_jobs.archive_audit import audit_archives, check_journals
from spark_jobs.audit import OUTPUT_TABLES, Audit, Rules, audit
from spark_jobs.checks.verdict import EXIT_CODES, State, format_figures, format_verdict_line
from spark_jobs.clients.audit import audit_clients
from spark_jobs.clients.differences import can_compare, compare_views
from spark_jobs.clients.performance import Pace, judge_pace, measure_run
from spark_jobs.common import files
from spark_jobs.common.arguments import (
    check_journal_dirs,
    endpoint,
    escape_glob,
    heap,
    location,
    lock_output,
    master,
    optional_location,
    remove_passwords,
    speed,
    warn_of_no_effect,
    warn_of_session_options,
    whole_number,
)
from spark_jobs.common.errors import EndpointFailed, JobError, NoJournal
from spark_jobs.common.failures import SPARK_FAILURES, describe_failure, report_failure
from spark_jobs.common.ownership import OF_REPLAY, check_inputs_outside
from spark_jobs.common.progress import Stage, enter_stage, showing_stages
from spark_jobs.common.session import (
    DRIVER_MEMORY,
    SMALL,
    interruptible,
    is_submitted,
    settings_for,
    start_session,
    stop_session,
)
from spark_jobs.common.staging import coalesce_if_small
from spark_jobs.common.workers import NEEDED, NEEDED_BY_REPLAY, prepare_workers
from spark_jobs.journal.archive import INCOMING, is_archive
from spark_jobs.replay import limits
from spark_jobs.replay.client_checks import check_total_queue, count_faults_by_span, describe_faults, measure_load
from spark_jobs.replay.driver import read_observations, replay, replay_recorded
from spark_jobs.replay.endpoint import check_endpoint, remove_queues, remove_topics
from spark_jobs.replay.fidelity import compare_calls
from spark_jobs.replay.notes import Note, count_notes, describe_notes
from spark_jobs.replay.plan import Replay, list_names
from spark_jobs.replay.protocol import read_access
from spark_jobs.replay.recording import Recording, Selection, read_recording, read_source
from spark_jobs.replay.resources import NO_TOPICS
from spark_jobs.replay.servers import DATA, Target, check_data, run_nodes, run_server
from spark_jobs.report import paper_table
from spark_jobs.report.page import prepare_output, write_report
from spark_jobs.report.performance import Answer
from spark_jobs.stores.live import WindowOptions, check_clock_not_ahead, now_ms, parse_time, snapshot_store
from spark_jobs.stores.options import (
    add_store_arguments,
    check_store,
    read_store,
    store_settings,
    to_keyspace,
    warn_of_store_options,
)
from spark_jobs.views import Load, Views
from spark_jobs.workload import CQS_GOALS, CQS_TABLE, Workload, cqs_row, named

_PROG = "python -m spark_jobs.proof"
MESSAGES = 2_000
SPAN_MS = 1_000
SMALL_MAX = 200_000
"""Runs with fewer messages end before Spark's compilers pay off."""
MARGIN_MS = 2_000
"""How late a running server may log an event. It is short, because every call has ended by then."""
NO_SPECULATION = {"spark.speculation": "false"}
"""Turns off Spark's speculative execution. A second copy of a task may not send again, and so would fail the run."""


@dataclass(frozen=True, slots=True)
class Run:
    """Describes one run of the replay command. `workload` is None if a recorded journal is played."""

    options: argparse.Namespace
    name: str
    command: str
    workload: Workload | None
    uncut: int
    """How many messages the workload had before --messages cut it; 0 = it was not cut."""
    began_ms: int
    notes: list[str] = field(default_factory=list)
    """Sentences about the parts of the workload that the server under test does not support."""
    failures: list[str] = field(default_factory=list)
    """What went wrong after the load had begun. The report is written all the same."""

    @property
    def is_table(self) -> bool:
        """Returns whether all rows of the CQS paper are played; `workload` is the last."""
        return bool(self.options.workload == CQS_TABLE)

    @property
    def part(self) -> Selection:
        """Returns the part of the recorded journal that the options select."""
        since, until, whole = self.options.since, self.options.until, Selection()
        until_ms = until(self.began_ms) if until else whole.until_ms
        return Selection(since(self.began_ms) if since else 0, until_ms, tuple(self.options.queues or ()))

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
    except SPARK_FAILURES as error:
        return report_failure(describe_failure(error, options.memory))


def check(given: Sequence[str]) -> None:
    """Rejects what can be rejected before anything starts. Raises JobError; SystemExit for --help and wrong usage."""
    options = _plan(_arguments(given), "").options
    if not files.needs_spark(options.output, options.compare):
        _prepare_output(options)


def _plan(options: argparse.Namespace, command: str) -> Run:
    _reject_ignored(options)
    read_access()
    options.messages = MESSAGES if options.messages is None else options.messages
    options.speed = 1.0 if options.speed is None else options.speed
    whole = None if options.recorded else _choose_workload(options)
    workload = whole.scaled(options.messages) if whole and options.messages else whole
    stamp = f"{datetime.now(UTC):%Y%m%dT%H%M%S}_{secrets.token_hex(2)}"
    title = CQS_TABLE if options.workload == CQS_TABLE else workload.name if workload else "recorded"
    name = f"{title.replace('.', '_')}-{stamp}"
    options.keyspace = options.keyspace or ("cqs" if options.endpoint else f"audit_{stamp.lower()}")
    check_journal_dirs([*(options.recorded or ()), *(options.journal or ())])
    uncut = whole.total if whole and whole != workload else 0
    run = Run(options, name, command, workload, uncut, now_ms())
    if run.part.since_ms >= run.part.until_ms:
        raise JobError("--since is not before --until.")
    if options.must_keep_up and not (workload.send_rate if workload else options.speed):
        raise JobError("--must-keep-up needs a schedule: this load is sent as fast as possible.")
    return run


def _prepare_output(options: argparse.Namespace) -> dict[str, Any] | None:
    """Returns the figures to compare with, and removes the tables of an earlier run, which had perhaps other views."""
    inputs = [*(options.recorded or ()), *(options.journal or ()), options.workload]
    if not options.endpoint:
        folder = lock_output(options.output)
        check_inputs_outside(str(folder), [DATA], inputs)
        check_data(folder)
    before = prepare_output(options.output, options.compare, inputs, OF_REPLAY)
    for table in (f"{options.output}/{name}" for name in (*OUTPUT_TABLES, "differences")):
        if files.exists(f"{table}/_SUCCESS"):
            files.remove(table)
    return before


def _arguments(given: Sequence[str] | None, prog: str = _PROG) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog=prog,
        description="Run a workload or a recorded journal against a server as a load test, and audit the run.",
    )
    played = parser.add_mutually_exclusive_group()
    played.add_argument(
        "--workload", default="cqs-50", help="name of a published workload, or a .toml file (default: cqs-50)"
    )
    played.add_argument(
        "--recorded",
        type=location,
        action="append",
        metavar="FOLDER",
        help="play the traffic in this journal directory or journal_url",
    )
    parser.add_argument(
        "--messages",
        type=whole_number(0),
        help="scale the workload to about this many messages; 0 runs all of it (default: 2000)",
    )
    parser.add_argument("--quit", type=float, metavar="P", help="probability that a receiver quits before deleting")
    parser.add_argument("--drop", type=float, metavar="P", help="probability that a call is lost")
    parser.add_argument(
        "--speed",
        type=speed,
        help="speed of --recorded as a multiple of the original speed; 0 means as fast as possible",
    )
    for name in ("since", "until"):
        about = f"play what was recorded {name} this time, such as 2026-11-29T06:00:00Z, or 8h for 8 hours ago"
        parser.add_argument(f"--{name}", type=parse_time, metavar="TIME", help=about)
    parser.add_argument(
        "--queues",
        action="append",
        metavar="PATTERN",
        help="play only the queues that match a pattern, such as 'orders-*'",
    )
    parser.add_argument(
        "--prompt-consumers",
        action="store_true",
        help="delete each message at once, instead of after the recorded time",
    )
    limits.add_limit_arguments(parser)
    parser.add_argument(
        "--endpoint",
        type=endpoint,
        action="append",
        metavar="URL",
        help="run against this SQS server instead of starting one",
    )
    parser.add_argument(
        "--journal",
        type=location,
        action="append",
        metavar="FOLDER",
        help="journal directory or journal_url of the server at --endpoint",
    )
    add_store_arguments(parser, has_data_dir=False)
    parser.set_defaults(keyspace="")
    parser.add_argument(
        "--redis",
        default="spawn",
        metavar="URL",
        help="Redis server for the nodes that are started (default: a private one)",
    )
    parser.add_argument("--nodes", type=whole_number(1), default=1, help="number of CQS nodes to start (default: 1)")
    parser.add_argument(
        "--output", type=location, default="build/audit", help="output directory or URL (default: build/audit)"
    )
    parser.add_argument(
        "--compare", type=optional_location, metavar="FOLDER", help="output directory of an earlier run to compare with"
    )
    parser.add_argument("--master", type=master, default="local[4]", help="Spark master (default: local[4])")
    parser.add_argument(
        "--memory", type=heap, default=DRIVER_MEMORY, help=f"heap size of the JVM (default: {DRIVER_MEMORY})"
    )
    parser.add_argument(
        "--clock-skew-ms",
        type=whole_number(0),
        default=0,
        help="tolerated difference between the nodes' clocks, in milliseconds (default: 0)",
    )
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
    if options.endpoint and not options.journal:
        warn_of_no_effect(parser, options, "without --journal", "all_nodes")
    warn_of_store_options(parser, options)
    warn_of_session_options(parser, options)
    return options


def _reject_ignored(options: argparse.Namespace) -> None:
    """Rejects options that would have no effect. Raises JobError."""
    if options.recorded and (options.quit is not None or options.drop is not None):
        raise JobError("--quit and --drop go with --workload: a recorded journal is played without faults.")
    if options.recorded and options.messages is not None:
        raise JobError("--messages goes with --workload: choose a part of a recording by --since, --until or --queues.")
    for name in ("speed", "since", "until", "queues", "prompt_consumers"):
        if not options.recorded and (value := getattr(options, name)) is not None and value is not False:
            raise JobError(f"--{name.replace('_', '-')} goes with --recorded.")
    if (options.nodes > 1 or options.redis != "spawn") and (options.endpoint or not options.cassandra):
        raise JobError(
            "--nodes and --redis are for nodes that this command starts: give --cassandra, and no --endpoint."
        )
    if options.data_dir:
        raise JobError(
            "--data-dir has no effect here: a server that this command starts is reconciled without it; for your own, "
            f"run afterwards: python -m spark_jobs {' '.join(options.journal or ['JOURNAL'])} --since 1h --data-dir "
            f"{options.data_dir}"
        )


def _choose_workload(options: argparse.Namespace, goal: int = CQS_GOALS[-1]) -> Workload:
    workload = cqs_row(goal) if options.workload == CQS_TABLE else named(options.workload)
    chosen = {"quit_probability": options.quit, "drop_probability": options.drop}
    return replace(workload, **{name: value for name, value in chosen.items() if value is not None})


def _prove(run: Run) -> int:
    """Plays the load, audits it, writes the report, and returns the exit code."""
    options = run.options
    is_remote = files.needs_spark(options.output, options.compare)
    before = None if is_remote else _prepare_output(options)
    check_store(options, is_running=bool(options.endpoint))
    for url in options.endpoint or ():
        check_endpoint(url)
    settings = _choose_settings(run) | NO_SPECULATION | store_settings(options)
    spark = start_session("audit", options.master, memory=options.memory, settings=settings)
    try:
        with interruptible(spark), ExitStack() as until_audited:
            before = _prepare_output(options) if is_remote else before
            journals = [*(options.recorded or ()), *(options.journal or ())]
            prepare_workers(spark, journals, options.output, (*NEEDED, *NEEDED_BY_REPLAY))
            check_journals(options.journal or ())
            if options.endpoint and (stored := read_store(spark, options, "", is_running=True)):
                stored.isEmpty()
            recording = until_audited.enter_context(_read_recording(spark, run)) if options.recorded else None
            if options.endpoint:
                target = until_audited.enter_context(_use_servers(run, recording))
                _run_load(spark, run, target, recording)
            else:
                with _start_servers(options) as target:
                    _run_load(spark, run, target, recording)
            seen = coalesce_if_small(read_observations(spark, run.observations, run.name))
            is_stopped = bool(run.failures)
            with showing_stages(spark):
                views = _audit_views(spark, run, target, seen, list_names(recording.plan) if recording else {})
            answer = _judge_performance(run, target, recording, views, seen, is_stopped=is_stopped)
            page = _write_report(run, target, views, seen, before, answer)
    finally:
        stop_session(spark)
    for name, view in views.by_name.items():
        _log(f"{name}: {format_figures(view.totals, view.verdict)}")
    _log(*views.verdict.reasons, f"the figures of the verdict are from the {views.leading}")
    _log(*answer.notes, f"{answer.headline}. {answer.reason}", *answer.other_calls)
    _log(*(f"limit broken: {one}" for one in answer.broken_limits))
    if views.statement:
        _log(views.statement.text)
    for row in [paper_table.HEAD, ["--:"] * len(paper_table.HEAD), *answer.paper_table] if run.is_table else ():
        sys.stdout.write(f"| {' | '.join(row)} |\n")
    sys.stdout.write(format_verdict_line(views.by_name[views.leading].totals, views.verdict, page) + "\n")
    if run.failures and views.verdict.state is not State.VIOLATED:
        return report_failure(run.failures[0])
    return EXIT_CODES[views.verdict.state] or (limits.EXIT_CODE if answer.broken_limits else 0)


def _choose_settings(run: Run) -> dict[str, str]:
    if run.workload is not None:
        return dict(SMALL) if not is_submitted() and run.workload.total < SMALL_MAX else {}
    folders = run.options.recorded
    is_size_known = all(files.local_journal(folder) and not is_archive(folder) for folder in folders)
    return settings_for(folders, run.part.since_ms / 1_000) if is_size_known else {}


@contextmanager
def _read_recording(spark: SparkSession, run: Run) -> Iterator[Recording]:
    folders, stage = run.options.recorded, f"{run.options.output}/{INCOMING}"
    files.remove(stage)
    try:
        journal, options = read_source(spark, folders, run.part, stage), run.options
        yield read_recording(
            journal, run.part, stage, ", ".join(folders), options.speed, is_prompt=options.prompt_consumers
        )
    finally:
        files.remove(stage)


@contextmanager
def _use_servers(run: Run, recording: Recording | None) -> Iterator[Target]:
    """Yields the running servers that the options name, and removes the run's queues at the end. Removing them before
    the audit would hide their lost messages."""
    try:
        yield Target(tuple(run.options.endpoint), tuple(run.options.journal or ()))
    finally:
        _log(*(f"could not remove the queue {left}" for left in remove_queues(run.options.endpoint, run.name)))
        has_topics = recording and any(topic.arn for topic in recording.plan.topics.values())
        if has_topics or (run.workload and run.workload.listeners and NO_TOPICS not in run.notes):
            _log(*(f"could not remove the topic {left}" for left in remove_topics(run.options.endpoint, run.name)))


def _start_servers(options: argparse.Namespace) -> AbstractContextManager[Target]:
    folder = lock_output(options.output)
    if options.cassandra:
        return run_nodes(folder, to_keyspace(options), options.redis, options.nodes)
    return run_server(folder)


def _run_load(spark: SparkSession, run: Run, target: Target, recording: Recording | None) -> None:
    """Plays the workload or the recording against the target. A server that fails is told in one line, without the
    stack trace that Spark logs for its task."""
    spark.sparkContext.setLogLevel("OFF")
    try:
        if recording is None:
            _play_workloads(spark, run, target)
        else:
            _play_recording(run, target, recording)
    except EndpointFailed as error:
        if not files.exists(f"{run.observations}/role=all/run={run.name}"):
            raise
        run.failures.append(f"the load was stopped: {error}")
    spark.sparkContext.setLogLevel("ERROR")


def _play_workloads(spark: SparkSession, run: Run, target: Target) -> None:
    for goal in CQS_GOALS if run.is_table else CQS_GOALS[-1:]:
        whole, label = _choose_workload(run.options, goal), f"{goal}-" if run.is_table else ""
        load = whole.scaled(run.options.messages) if run.options.messages else whole
        cut = f" (cut from {whole.total}; --messages 0 plays all)" if load != whole else ""
        _log(f"running {load.total} messages of {load.name}{cut} against {' and '.join(target.endpoints)}")
        replay(spark, load, target.endpoints, run.name, run.observations, tell=_log, label=label, notes=run.notes)


def _play_recording(run: Run, target: Target, recording: Recording) -> None:
    options, recorded = run.options, recording.performance
    length = f", {recording.length_ms / 1_000 / options.speed:.0f} s long," if options.speed else ""
    what = f"{counted(recorded.sent, 'message')} of {', '.join(options.recorded)}{length}"
    _log(f"playing {what} against {' and '.join(target.endpoints)}")
    played = Replay(run.name, recording.plan, target.endpoints, read_access(), options.speed, options.prompt_consumers)
    replay_recorded(recording.calls, played, run.observations, _log)


def _judge_performance(
    run: Run, target: Target, recording: Recording | None, views: Views, seen: DataFrame, *, is_stopped: bool
) -> Answer:
    plan, recorded = (recording.plan, recording.performance) if recording else (None, None)
    queues = plan.queues.values() if plan else ()
    measured = measure_run(seen, [queue.label for queue in queues if not queue.is_consumed])
    noted = count_notes(seen) if recording else {}
    pace, reason = judge_pace(
        measured, recorded, run.options.speed, has_paused=Note.PAUSE in noted, has_queued=Note.GROUP_WAIT in noted
    )
    if is_stopped:
        pace, reason = Pace.SERVER, "It kept failing, so the rest of the load was not played."
    other_calls, is_same_load = (
        compare_calls(measured, recorded, plan) if plan and recorded and not is_stopped else ([], True)
    )
    if run.workload and run.workload.drop_probability and run.workload.send_rate:
        reason += " That includes the time lost by calls that were dropped on purpose."
    audited = views.by_name[views.leading].tables["queues"]
    return Answer(
        pace,
        reason,
        measured,
        recorded,
        subject=" and ".join(target.endpoints) + f", at speed {run.options.speed:g}" * bool(recording),
        broken_limits=limits.list_broken_limits(run.options, measured, pace),
        notes=[*plan.notes, *describe_notes(noted)] if plan else run.notes,
        other_calls=other_calls,
        is_same_load=is_same_load,
        names=list_names(plan) if plan else {},
        paper_table=paper_table.measure_table(seen, audited, len(target.endpoints)) if run.is_table else (),
    )


def _audit_views(spark: SparkSession, run: Run, target: Target, seen: DataFrame, names: dict[str, str]) -> Views:
    _log("auditing")
    options, output = run.options, run.options.output
    rules = Rules(
        is_drained=not run.failures and (run.workload is None or run.workload.receivers > 0),
        names=names,
        has_all_nodes=options.all_nodes or not options.endpoint,
        skew_ms=options.clock_skew_ms,
        bucket_ms=SPAN_MS,
    )
    try:
        journal = _audit_journal(spark, run, target, rules) if target.journals else None
    except (JobError, *SPARK_FAILURES) as error:
        journal, reason = None, error if isinstance(error, JobError) else describe_failure(error, options.memory)
        run.failures.append(f"only the clients' view was audited: {reason}")
    enter_stage(Stage.CLIENTS)
    if journal is None:
        return Views(audit_clients(seen, f"{output}/clients", rules), failures=tuple(run.failures))
    found = spark.read.parquet(escape_glob(f"{output}/findings"))
    clients = audit_clients(seen, f"{output}/clients", rules, found)
    if run.failures or not can_compare(journal):
        return Views(clients, journal, failures=tuple(run.failures))
    logged, lives = (spark.read.parquet(escape_glob(f"{output}/{name}")) for name in ("lives", "clients/lives"))
    return Views(clients, journal, compare_views(journal, clients, logged, lives, seen, f"{output}/differences"))


def _audit_journal(spark: SparkSession, run: Run, target: Target, rules: Rules) -> Audit:
    """Audits the target's journal. Of servers that go on running, only the time and the queues of this run are
    judged."""
    options = run.options
    read = partial(read_store, spark, options, target.data_dir, is_running=bool(options.endpoint))
    if not options.endpoint:
        return audit(spark, target.journals, options.output, rules, read())
    time.sleep((MARGIN_MS + 2 * rules.skew_ms) / 1_000)
    asked = WindowOptions(lambda _: run.began_ms - rules.skew_ms, None, MARGIN_MS, rules.skew_ms, retention_ms=0)
    stored, window = snapshot_store(read, asked, target.journals, f"{options.output}/{INCOMING}/store")
    rules = replace(rules, window=window, queue_prefix=f"{run.name}-")
    try:
        found = audit_archives(spark, target.journals, options.output, rules, stored)
    finally:
        files.remove(f"{options.output}/{INCOMING}")
    if not found.totals.acknowledged:
        raise NoJournal(f"{', '.join(target.journals)} has no message of this run: is it the target's journal?")
    check_clock_not_ahead(found.until_ms, rules.skew_ms)
    return found


def _write_report(
    run: Run, target: Target, views: Views, seen: DataFrame, before: dict[str, Any] | None, answer: Answer
) -> str:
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
        answer=answer,
    )


def _log(*lines: str) -> None:
    for line in lines:
        sys.stderr.write(f"audit: {line}\n")


if __name__ == "__main__":
    sys.exit(main())
