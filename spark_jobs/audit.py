"""Audits a journal: computes all figures, per queue, tenant and run, and the verdict.

A finding is one thing that a check has found about a message, such as its loss. A run is one play of a test load, and a
span is one interval of the report's plots.

    journal ─► events ─┬─► messages, findings ─┬─► verdicts   one row per queue and window
    store ─────────────┘                       └─► figures    one row per queue, tenant, run and span

Figures and findings are written to the output directory as Parquet. Nothing about single messages is collected to the
driver, except for the few that a report shows. `python -m spark_jobs FOLDER` is the command.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

import msgspec
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.events import EventName
from cqs.telemetry.audit.faults import merge_faults
from cqs.telemetry.audit.statement import Statement
from spark_jobs.checks import accounts, census, deliveries, publishes
from spark_jobs.checks.accounts import Period
from spark_jobs.checks.evidence import ALWAYS_STORED_MS, LOGGED_LATE_MS, MISSING_NODE, Doubt, Evidence, list_doubts
from spark_jobs.checks.fairness import count_turns
from spark_jobs.checks.figures import GROUPS, HOUR_MS, LABELS, with_span
from spark_jobs.checks.findings import Kind, Tally, Totals, kind_in
from spark_jobs.checks.history import LIVES
from spark_jobs.checks.judging import Judged, judge_steps
from spark_jobs.checks.loss import NOT_RECORDED, ONLY_LISTED
from spark_jobs.checks.missing_messages import write_missing_messages
from spark_jobs.checks.missing_nodes import count_signs
from spark_jobs.checks.order import IS_PLACED, ORDER_RECEIVED, ORDER_SENT, SHARD, count_order, rank_messages
from spark_jobs.checks.publishes import Publishes
from spark_jobs.checks.queues import CALL_COUNTS
from spark_jobs.checks.reconcile import Reconciled, count_reconciled
from spark_jobs.checks.retries import pair_copies
from spark_jobs.checks.statement import Ledger, build_statement, describe_unseen
from spark_jobs.checks.tables import POOL_TABLES, ROWS_SHOWN, Tables
from spark_jobs.checks.verdict import Verdict, decide_verdict, describe_unended, require_accounted_time
from spark_jobs.checks.waits import select_waits
from spark_jobs.checks.window import Window, format_utc, is_within
from spark_jobs.common import files
from spark_jobs.common.progress import Stage, enter_stage
from spark_jobs.common.staging import TIME_MS_MAX, is_small, materialize, union_all, write_parquet
from spark_jobs.journal.archive import is_archive
from spark_jobs.journal.census_progress import CensusProgress
from spark_jobs.journal.coverage import ARCHIVE_DELAY_MS, DELAY_MS, LEADING, Coverage, Delays, advance
from spark_jobs.journal.integrity import NEVER_MS, Gap, Integrity, find_last_stop_ms
from spark_jobs.journal.reader import Journal, read_journal
from spark_jobs.journal.renaming import rename_journal
from spark_jobs.journal.set_backs import correct_steps
from spark_jobs.journal.tables import QUEUE, STORED, event_in, select_steps, sent_at_ms
from spark_jobs.stores.live import now_ms

OUTPUT_TABLES = (
    *(*GROUPS, *POOL_TABLES, *publishes.TABLES),
    *("spans", "latencies", "redeliveries", "lives", "findings", "bad_lines", "events", "messages", "verdicts"),
    "waits",
)
_SPANS_MAX = 300


@dataclass(frozen=True, slots=True)
class Rules:
    """Holds what an audit may assume, and which part of the journal it judges."""

    is_drained: bool = False
    """Receivers ran until the queues were empty: what was not received is lost."""
    has_all_nodes: bool = False
    """The journals of all participating nodes were given, so nothing can be attributed to a missing one."""
    skew_ms: int = 0
    """How far the clocks of nodes and caches may differ."""
    dropped_ms: int | None = None
    """The store may by itself have dropped messages that were sent before this time. It is 0 if the store drops
    nothing, and None if that is unknown."""
    bucket_ms: int = HOUR_MS
    """The length of the spans for which latencies are reported. With 0, the audit chooses one to fit the period."""
    window: Window | None = None
    """The period that is judged, or None for the whole journal."""
    queue_prefix: str = ""
    """If given, only the queues whose names begin with it are judged, and no topics."""
    names: Mapping[str, str] = field(default_factory=dict)
    """Maps the names of queues and topics in the journal to their names in the results."""
    is_excerpt: bool = False
    """Whether the files from before `window.reach` were left out."""
    gone_before_ms: int = 0
    """The messages that were sent before this had left the store when the window began."""


@dataclass(frozen=True, slots=True)
class Audit:
    """Holds the result of an audit: its verdict, its totals, and the first rows of its `tables`, ready for JSON."""

    totals: Totals
    verdict: Verdict
    integrity: Integrity
    tables: dict[str, list[dict[str, Any]]]
    store: Reconciled | None = None
    nodes: tuple[str, ...] = ()
    from_ms: int = 0
    until_ms: int = 0
    """The nodes whose journals were read, and the time of their first and last lines."""
    window: Window | None = None
    unread: int = 0
    """How many files were not read, since they lie too far from the window."""
    publishes: Publishes | None = None
    """The counts of publishes to topics, or None if the journal has none."""
    statement: Statement | None = None
    """Says until when every message is accounted for. An audit of what clients saw has no statement."""
    tallies: Sequence[Tally] = ()
    """The counts of findings by status, kind and cause. They are empty in an audit of what clients saw."""

    def as_dict(self) -> dict[str, Any]:
        """Returns the result as plain values that JSON can encode."""
        return asdict(self) | {name: msgspec.to_builtins(getattr(self, name)) for name in ("statement", "tallies")}


def audit(
    spark: SparkSession, folders: Sequence[str], output: str, rules: Rules, stored: DataFrame | None = None
) -> Audit:
    """Reads the journals, reconciles them with `stored` if given, writes Parquet to `output`, and judges. Raises
    NoJournal, UnknownVersion."""
    try:
        enter_stage(Stage.READING)
        reach = rules.window.reach if rules.window else None
        table = f"{output}/stage/events" if rules.names else f"{output}/events"
        journal = read_journal(spark, folders, f"{output}/stage", reach, table)
        if rules.window and rules.gone_before_ms:
            journal = _omit_gone_messages(journal, rules.gone_before_ms, rules.window)
        if rules.queue_prefix:
            events = journal.events.where(F.col("queue").startswith(rules.queue_prefix))
            journal = replace(journal, events=events, publishes=None)
            stored = stored and stored.join(events.select("uid").distinct(), "uid", "left_semi")
        if rules.names:
            journal = rename_journal(journal, rules.names, rules.queue_prefix, table, output)
        bucket_ms = rules.bucket_ms or choose_span(journal.began_ms, journal.ended_ms, rules.window)
        live = _cover_running_servers(journal, folders, rules) if stored is None else None
        return _audit_journal(journal, output, replace(rules, bucket_ms=bucket_ms), stored, live)
    finally:
        files.remove(f"{output}/stage")


def _omit_gone_messages(journal: Journal, before_ms: int, window: Window) -> Journal:
    """Drops the events before the window of messages that were sent before `before_ms`. One node's first file may have
    the send of a message whose delete is in an unread file of another. A move stays, since it begins a younger
    message."""
    is_gone = f"address != '' AND {sent_at_ms()} < {before_ms} AND at_ms < {window.since_ms}"
    is_kept = f"({is_gone}) IS NOT TRUE OR {event_in(EventName.MOVED)}"
    return replace(
        journal, events=journal.events.where(is_kept), publishes=journal.publishes and journal.publishes.where(is_kept)
    )


def choose_span(began_ms: int, ended_ms: int, window: Window | None) -> int:
    """Returns the interval of the plots in ms: an hour, or a minute or a second if the judged period is short."""
    if window is not None:
        began_ms, ended_ms = max(began_ms, window.since_ms), min(ended_ms, window.until_ms)
    return next((span_ms for span_ms in (1_000, 60_000) if ended_ms - began_ms <= _SPANS_MAX * span_ms), HOUR_MS)


def _cover_running_servers(journal: Journal, folders: Sequence[str], rules: Rules) -> Coverage | None:
    """Returns how far the journal is complete, if its servers seem to be running and the rules name neither a window
    nor drained queues. Otherwise it returns None."""
    delays = Delays(ARCHIVE_DELAY_MS if any(map(is_archive, folders)) else DELAY_MS, rules.skew_ms)
    live = advance(Coverage(), journal.summaries, delays, now_ms(), lambda _: [])
    is_live = live.is_running and now_ms() < live.latest_ms + DELAY_MS
    return live if is_live and not (rules.window or rules.is_drained) else None


def _find_began_ms(journal: Journal) -> int:
    return Coverage(files=list(journal.summaries), gaps=journal.integrity.gaps).began_ms


def _list_leading_gaps(integrity: Integrity, began_ms: int) -> list[Gap]:
    """Lists the gaps of files that were deleted from the journal's beginning, for which a census can stand."""
    return [gap for gap in integrity.gaps if gap.kind in LEADING and (gap.until_ms or NEVER_MS) <= began_ms]


def _gather_evidence(journal: Journal, rules: Rules, *, has_store: bool) -> Evidence:
    window = rules.window
    seen = window.classify_gaps(journal.integrity) if window else journal.integrity  # An open file is no kill.
    until_ms = window.until_ms if window else journal.ended_ms
    progress = CensusProgress().add(journal.summaries, until_ms)
    return Evidence(
        began_ms=_find_began_ms(journal) if progress.marks else journal.began_ms,
        dropped_ms=journal.ended_ms - ALWAYS_STORED_MS if rules.dropped_ms is None else rules.dropped_ms,
        recorded_ms=window.until_ms if window else NEVER_MS,
        counted_ms=progress.find_counted_ms(until_ms),
        stores=progress.describe_stores(journal.summaries, until_ms),
        read_ms=window.needed_ms + 1 if window else journal.ended_ms,
        skew_ms=rules.skew_ms,
        has_store=has_store,
        is_drained=rules.is_drained,
        is_live=window is not None and not rules.is_drained,
        window=window,
        doubts=list_doubts([*seen.before, *seen.gaps, *seen.after], journal.summaries),
        faults=merge_faults(fault for file in journal.summaries for fault in file.faults),
    )


def _judge(
    journal: Journal, rules: Rules, evidence: Evidence, stored: DataFrame | None, stage: str
) -> tuple[Judged, dict[str, int] | None]:
    """Returns the messages, and the signs of a missing node if they were looked for."""
    events = union_all(journal.events, journal.publishes) if journal.publishes else journal.events
    steps = correct_steps(select_steps(events), journal.set_backs)
    steps = census.add_listed(steps, journal.summaries, evidence).selectExpr("*", "true AS is_new")
    signs: dict[str, int] = {}
    if any(file.retried_ms for file in journal.summaries):
        steps = union_all(steps, pair_copies(journal.events.selectExpr("*", "true AS is_new"), stage))
    if stored is not None:
        steps = union_all(steps, stored.selectExpr("address", "uid", "md5", f"'{STORED}' AS event"))

    def infer_nodes(judged: Judged) -> list[Doubt]:
        stop_ms = find_last_stop_ms(journal.summaries)
        is_later = f"found_ms >= {stop_ms - rules.skew_ms}"
        found = judged.select_findings().where(f"{is_later} AND NOT {kind_in(Kind.DUPLICATE)}")
        if rules.has_all_nodes or journal.integrity.knows_servers or found.isEmpty():
            return []
        signs.update(
            count_signs(_select_sent(judged.messages, rules.window), judged.queues, journal.events, rules.window)
        )
        from_ms = stop_ms + LOGGED_LATE_MS  # A doubt reaches back that far.
        return [Doubt("node", MISSING_NODE, from_ms, NEVER_MS)] * any(signs.values())

    return judge_steps(steps, evidence, stage, infer_nodes), signs or None


def _select_sent(messages: DataFrame, window: Window | None, other: str = "false") -> DataFrame:
    return messages.where(f"{is_within(window, f'coalesce(sent_ms, {sent_at_ms()})')} OR {other}")


def _was_listed(window: Window | None) -> str:
    """Returns the SQL condition that a message without a recorded send was stored when the window began."""
    if window is None:
        return "false"
    was_there = f"coalesce(least(ended_ms, missing_ms), {NEVER_MS}) >= {window.since_ms}"
    return f"is_followed AND NOT is_known AND {sent_at_ms()} < {window.since_ms} AND {was_there}"


def _audit_journal(
    journal: Journal, output: str, rules: Rules, stored: DataFrame | None, live: Coverage | None
) -> Audit:
    """Judges each message of the journal, writes the tables to `output`, and returns the result."""
    window, has_store = rules.window, stored is not None
    evidence = (
        live.to_evidence(Delays(0, rules.skew_ms)) if live else _gather_evidence(journal, rules, has_store=has_store)
    )
    enter_stage(Stage.JUDGING)
    judged, signs = _judge(journal, rules, evidence, stored, f"{output}/stage")
    messages, sent, found = judged.messages, _select_sent(judged.messages, window), judged.select_findings()
    if "has_senders" in judged.features:
        found = union_all(found, deliveries.find_resends(messages).where(is_within(window)))
    found = write_parquet(accounts.select_findings(found), f"{output}/findings").drop("time", "window_start")
    enter_stage(Stage.COUNTING)
    followed = _select_sent(messages, window, _was_listed(window))
    windows = materialize(accounts.count_windows(followed, found), f"{output}/stage/windows")
    has_pools = "has_pool" in judged.features
    latest_ms = _find_latest_ms(journal, window, live)
    aged_ms = None if rules.is_drained else min(latest_ms, journal.ended_ms)  # Nothing waits in a drained queue.
    tables = Tables(
        sent,
        messages.selectExpr(*LABELS, "inline(redeliveries)").where(is_within(window, "received_ms")),
        found,
        [
            _count_orders(sent, judged, rules.bucket_ms),
            judged.queues.select(*QUEUE, *CALL_COUNTS),
            *([count_turns(sent)] if has_pools else []),
        ],
        lost_kinds=[Kind.LOST, *[Kind.NOT_RECEIVED] * rules.is_drained],
        span_ms=rules.bucket_ms,
        output=output,
        now_ms=aged_ms,
    )
    of_ledger = {
        "windows": accounts.add_windows(windows, by=["window_ms"]),
        "tallies": accounts.count_causes(found),
        "examples": accounts.choose_examples(followed, found),
        **({} if has_store or rules.is_drained else {"sightings": accounts.choose_sightings(followed)}),
    }
    totals, rows = tables.collect(**_count_doubts(journal, messages, found, rules), **of_ledger)
    ledger = Ledger().add({name: rows.pop(name) for name in of_ledger}, latest_ms)
    doubts = rows.pop("of_messages")[0] | rows.pop("of_findings")[0]
    counts = {name: doubts[name] for name in ("lost_older", "too_old", "moved_in")}
    totals = replace(totals, **counts, skew_ms=judged.skew_ms, signs=signs)
    result, period = _conclude(
        journal, rules, judged.evidence, live, totals, ledger, _count_publishes(journal, found, window, output)
    )

    enter_stage(Stage.WRITING)
    write_parquet(accounts.select_verdicts(windows, period), f"{output}/verdicts")
    write_parquet(messages.where("is_heard").select(LIVES), f"{output}/lives")
    write_parquet(select_waits(followed, aged_ms), f"{output}/waits")
    write_missing_messages(found, output, is_empty=not (ledger.count("lost") or ledger.count("undecided")))
    write_parquet(journal.bad, f"{output}/bad_lines")
    tables.write_times()
    is_loss_known = result.verdict.lost is not None and (has_store or rules.is_drained or totals.of(Kind.LOST) > 0)
    rows = tables.write_groups(is_loss_known=is_loss_known, has_pools=has_pools) | rows
    if window or is_small(messages):
        write_parquet(_select_sent(messages, window, "size(findings) > 0"), f"{output}/messages")
    else:
        files.remove(f"{output}/messages")
        files.move(f"{output}/stage/messages", f"{output}/messages")
    return replace(result, tables=rows, store=count_reconciled(totals, doubts["stored"]) if has_store else None)


def _find_latest_ms(journal: Journal, window: Window | None, live: Coverage | None) -> int:
    return live.latest_ms if live else window.until_ms if window else min(journal.ended_ms, TIME_MS_MAX)


def _conclude(
    journal: Journal,
    rules: Rules,
    evidence: Evidence,
    live: Coverage | None,
    totals: Totals,
    ledger: Ledger,
    published: Publishes | None,
) -> tuple[Audit, Period]:
    """Decides the verdict. Returns the result, still without its tables, and the period that it accounts for."""
    window = rules.window.begun_with(journal.began_ms) if rules.window else None
    integrity = (
        live.restrict(journal.integrity)
        if live
        else window.classify_gaps(journal.integrity)
        if window
        else journal.integrity
    )
    is_shortened = evidence.has_census and not (integrity.pruned or rules.is_drained)
    deleted = _list_leading_gaps(integrity, evidence.began_ms) if is_shortened else []
    integrity = replace(integrity, gaps=[gap for gap in integrity.gaps if gap not in deleted])
    latest_ms, is_running = _find_latest_ms(journal, window, live), live is not None
    complete_ms = (
        live.complete_ms
        if live
        else min([latest_ms, *(gap.from_ms or 0 for gap in integrity.gaps if not gap.until_ms)])
    )
    period = ledger.find_period(
        evidence, window.since_ms if window else evidence.began_ms, complete_ms, is_running=is_running
    )
    waiting = 0 if rules.is_drained else totals.of(Kind.NOT_RECEIVED)
    is_watched = evidence.has_store or evidence.is_live or (evidence.has_census and not rules.is_drained)
    unended = describe_unseen(period) if is_watched else describe_unended(totals, waiting)
    verdict = decide_verdict(
        totals,
        integrity,
        ledger.tallies,
        ledger.count("lost"),
        is_running=is_running,
        followed=ledger.count("sent"),
        unended=unended,
        publishes=published,
    )
    statement = build_statement(ledger, period, evidence, latest_ms, totals.of(Kind.LOST_TO_POP))
    verdict = require_accounted_time(verdict, statement.until_ms)
    if deleted:
        scope = f"the journal's first files are missing, so this verdict begins at {format_utc(evidence.began_ms)}"
        verdict = replace(verdict, reasons=(*verdict.reasons, scope))
    if window:
        unread = [window.describe_unread(journal.unread)] if journal.unread else []
        if rules.gone_before_ms and not rules.queue_prefix:
            unread = [f"messages sent before {format_utc(rules.gone_before_ms)} had left the store, and were not read"]
        verdict = replace(verdict, reasons=(*verdict.reasons, *unread, window.describe(totals)))
    read = journal.nodes, journal.began_ms, journal.ended_ms, window, journal.unread
    return Audit(totals, verdict, integrity, {}, None, *read, published, statement, ledger.tallies), period


def _count_orders(messages: DataFrame, judged: Judged, span_ms: int) -> DataFrame:
    """Measures the order of each shard, and of each tenant and run in it. If no queue has several, the shard's order
    serves for them too."""
    scopes = (
        "(true AS of_queues, NOT has_tenants AS of_tenants, NOT has_runs AS of_runs, '' AS label)",
        "(false AS of_queues, true AS of_tenants, false AS of_runs, if(has_tenants, 't' || tenant, NULL) AS label)",
        "(false AS of_queues, false AS of_tenants, true AS of_runs, if(has_runs, 'r' || run, NULL) AS label)",
    )
    messages = messages.selectExpr(
        "*", *[f"{name in judged.features} AS {name}" for name in ("has_tenants", "has_runs")]
    )
    copies = messages.where(IS_PLACED).selectExpr("*", f"inline(array({', '.join(scopes)}))").where("label IS NOT NULL")
    places = with_span(
        rank_messages(copies, [*SHARD, "label"], ORDER_SENT, ORDER_RECEIVED), "first_received_ms", span_ms
    )
    return count_order(places, [*LABELS, "from_ms", *(f"of_{name}" for name in GROUPS)])


def _count_doubts(journal: Journal, messages: DataFrame, found: DataFrame, rules: Rules) -> dict[str, DataFrame]:
    """Counts the stored messages, those that were moved in, and the messages and losses that date from before the
    window. `too_old` are messages in the store, or received in the window, of which the earlier events may not have
    been read."""
    is_too_old = is_older = "false"
    if window := rules.window:
        is_older = f"(at_ms < {window.since_ms} OR detail IN ('{NOT_RECORDED}', '{ONLY_LISTED}'))"
        is_received = f"last_received_ms >= {window.since_ms} AND first_received_ms <= {window.until_ms}"
        if journal.unread or rules.is_excerpt:
            is_too_old = f"{sent_at_ms()} < {window.reach.from_ms} AND (is_stored OR {is_received})"
    return {
        "of_messages": messages.selectExpr(
            "count_if(is_stored) AS stored",
            f"count_if({is_too_old}) AS too_old",
            f"count_if(is_arrival AND {is_within(window, 'sent_ms')}) AS moved_in",
        ),
        "of_findings": found.selectExpr(f"count_if({kind_in(Kind.LOST)} AND {is_older}) AS lost_older"),
    }


def _count_publishes(journal: Journal, found: DataFrame, window: Window | None, output: str) -> Publishes | None:
    """Counts the window's publishes. If the journal has none, it removes an earlier run's tables and returns None."""
    if journal.publishes is None:
        for name in publishes.TABLES:
            files.remove(f"{output}/{name}")
        return None
    return publishes.count_publishes(journal.publishes.where(is_within(window)), found, output, ROWS_SHOWN)
