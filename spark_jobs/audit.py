"""Audits a journal: computes all figures, per queue, tenant and run, and the verdict.

    journal ─┬─► one row per message ─┬─► findings   one row for each thing that is wrong
    store ───┘                        └─► tables     one row per queue, tenant, run and span

Figures and findings are written to the output directory as Parquet. Nothing about single messages is collected to the
driver, except for the few that a report shows. `python -m spark_jobs FOLDER` is the command.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks import deliveries, publishes
from spark_jobs.checks.fairness import count_turns
from spark_jobs.checks.fifo import build_timeline, check_timeline
from spark_jobs.checks.figures import GROUPS, HOUR_MS, LABELS, with_span
from spark_jobs.checks.findings import COLUMNS, Kind, Rule, Totals, apply_rules, kind_in
from spark_jobs.checks.loss import ALWAYS_STORED_MS, NOT_RECORDED, Evidence, list_loss_rules, with_absence
from spark_jobs.checks.messages import CALL_COUNTS, LIVES, build_messages, summarize_queues
from spark_jobs.checks.missing_nodes import count_signs
from spark_jobs.checks.order import IS_PLACED, ORDER_RECEIVED, ORDER_SENT, SHARD, count_order, rank_messages
from spark_jobs.checks.publishes import Publishes
from spark_jobs.checks.reconcile import Reconciled, count_reconciled
from spark_jobs.checks.tables import POOL_TABLES, ROWS_SHOWN, Tables
from spark_jobs.checks.verdict import Verdict, decide_verdict
from spark_jobs.checks.window import Window, filter_findings, format_utc, is_within
from spark_jobs.common import files
from spark_jobs.common.staging import materialize, union_all, write_parquet
from spark_jobs.journal.integrity import Integrity
from spark_jobs.journal.reader import Journal, read_journal
from spark_jobs.journal.tables import QUEUE, STORED, event_in, select_steps, sent_at_ms

OUTPUT_TABLES = (
    *(*GROUPS, *POOL_TABLES, *publishes.TABLES),
    *("spans", "latencies", "redeliveries", "lives", "findings", "bad_lines"),
)
_SPANS_MAX = 300


@dataclass(frozen=True, slots=True)
class Rules:
    """The assumptions of an audit."""

    is_drained: bool = False
    """Receivers ran until the queues were empty: what was not received is lost."""
    has_all_nodes: bool = False
    """The journals of all participating nodes were given, so nothing can be attributed to a missing one."""
    skew_ms: int = 0
    """How far the clocks of nodes and caches may differ."""
    dropped_ms: int | None = None
    """The store may have dropped by itself what was sent before this; 0 = it drops nothing, None = unknown."""
    bucket_ms: int = HOUR_MS
    """Latencies are reported for spans of this length; 0 = as fits the period."""
    window: Window | None = None
    """The period that is judged; None: everything, of servers that have stopped."""
    queue_prefix: str = ""
    """If given, only the queues whose names begin with it are judged, and no topics."""
    is_excerpt: bool = False
    """The folders lack the files from before the window's reach."""
    gone_before_ms: int = 0
    """The messages that were sent before this had left the store when the window began."""


@dataclass(frozen=True, slots=True)
class Audit:
    """The result; `tables` has JSON-ready rows."""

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
    """None: the journal has none."""

    def as_dict(self) -> dict[str, Any]:
        """For JSON."""
        return asdict(self)


def audit(
    spark: SparkSession, folders: Sequence[str], output: str, rules: Rules, stored: DataFrame | None = None
) -> Audit:
    """Reads the journals, reconciles them with `stored` if given, writes Parquet to `output`, and judges. Raises
    NoJournal, UnknownVersion."""
    try:
        reach = rules.window.reach if rules.window else None
        journal = read_journal(spark, folders, f"{output}/stage", reach)
        if rules.window and rules.gone_before_ms:
            journal = _omit_gone_messages(journal, rules.gone_before_ms, rules.window)
        if rules.queue_prefix:
            events = journal.events.where(F.col("queue").startswith(rules.queue_prefix))
            journal = replace(journal, events=events, publishes=None)
            stored = stored and stored.join(events.select("uid").distinct(), "uid", "left_semi")
        bucket_ms = rules.bucket_ms or choose_span(journal.began_ms, journal.ended_ms, rules.window)
        return _audit_journal(journal, output, replace(rules, bucket_ms=bucket_ms), stored)
    finally:
        files.remove(f"{output}/stage")


def _omit_gone_messages(journal: Journal, before_ms: int, window: Window) -> Journal:
    """Without their events before the window: one node's first file may have the send of a message whose delete is in
    an unread file of another. A move stays, since it begins a younger message."""
    is_gone = f"address != '' AND {sent_at_ms()} < {before_ms} AND at_ms < {window.since_ms}"
    return replace(journal, events=journal.events.where(f"({is_gone}) IS NOT TRUE OR {event_in(EventName.MOVED)}"))


def choose_span(began_ms: int, ended_ms: int, window: Window | None) -> int:
    """An hour; or a minute or a second, if the judged part of a journal of this period is too short to plot hours."""
    if window is not None:
        began_ms, ended_ms = max(began_ms, window.since_ms), min(ended_ms, window.until_ms)
    return next((span_ms for span_ms in (1_000, 60_000) if ended_ms - began_ms <= _SPANS_MAX * span_ms), HOUR_MS)


def _audit_journal(journal: Journal, output: str, rules: Rules, stored: DataFrame | None) -> Audit:
    window, has_store = rules.window, stored is not None
    seen = window.classify_gaps(journal.integrity) if window else journal.integrity  # An open file is no kill.
    evidence = Evidence(
        journal.began_ms, [*seen.before, *seen.gaps, *seen.after], rules.skew_ms, has_store, rules.is_drained
    )
    queues, messages = _follow(journal, rules, stored, output)
    [(has_fifo, has_pools, behind_ms)] = queues.selectExpr("max(has_fifo)", "max(has_pool)", "max(behind_ms)").collect()
    again = deliveries.select_redeliveries(messages, rules.skew_ms)
    found = write_parquet(_find(journal, messages, again, rules, evidence, has_fifo), f"{output}/findings")
    sent = messages.where(is_within(window, f"coalesce(sent_ms, {sent_at_ms()})"))
    tables = Tables(
        sent,
        again.where(is_within(window, "received_ms")),
        found,
        [
            _count_orders(sent, rules.bucket_ms),
            queues.select(*QUEUE, *CALL_COUNTS),
            *[count_turns(sent)] * bool(has_pools),
        ],
        lost_kinds=[Kind.LOST, *[Kind.NOT_RECEIVED] * rules.is_drained],
        span_ms=rules.bucket_ms,
        output=output,
    )
    totals, rows = tables.collect(**_count_doubts(journal, messages, found, rules))
    doubts = rows.pop("of_messages")[0] | rows.pop("of_findings")[0]
    skew_ms = max(behind_ms or 0, doubts["stepped_ms"] or 0)
    totals = replace(
        totals,
        lost_older=doubts["lost_older"],
        too_old=doubts["too_old"],
        skew_ms=skew_ms if skew_ms > rules.skew_ms else 0,
        signs=count_signs(sent, queues, journal.events, window) if totals.found and not rules.has_all_nodes else None,
    )
    store = count_reconciled(totals, doubts["stored"]) if has_store else None
    judged = _conclude(journal, totals, rules, store, _count_publishes(journal, found, window, output))
    is_loss_known = judged.verdict.lost is not None and (has_store or rules.is_drained or totals.of(Kind.LOST) > 0)
    tables.write_times()
    write_parquet(journal.bad, f"{output}/bad_lines")
    return replace(judged, tables=tables.write_groups(is_loss_known=is_loss_known, has_pools=has_pools) | rows)


def _follow(journal: Journal, rules: Rules, stored: DataFrame | None, output: str) -> tuple[DataFrame, DataFrame]:
    """One row per queue, and one per message. What servers recorded of their store counts only if nothing better is
    known: that it is drained, or its contents."""
    window, steps = rules.window, select_steps(journal.events)
    until_ms = 0 if stored is not None or rules.is_drained else window.until_ms if window else None
    queues = materialize(summarize_queues(steps, is_within(window), until_ms), f"{output}/stage/queues")
    if stored is not None:
        steps = union_all(steps, stored.selectExpr("address", "uid", "md5", f"'{STORED}' AS event"))
    dropped_ms = journal.ended_ms - ALWAYS_STORED_MS if rules.dropped_ms is None else rules.dropped_ms
    messages = materialize(build_messages(steps, queues, rules.skew_ms, dropped_ms, window), f"{output}/stage/messages")
    write_parquet(messages.where("is_heard").select(LIVES), f"{output}/lives")
    return queues, messages


def _find(
    journal: Journal, messages: DataFrame, again: DataFrame, rules: Rules, evidence: Evidence, has_fifo: bool
) -> DataFrame:
    """All findings. Without a store, whatever was sent before the window and has no end is EARLIER."""
    window, skew_ms = rules.window, rules.skew_ms
    checks = [deliveries.DUPLICATE, deliveries.POPPED_TWICE, *list_loss_rules(evidence)]
    if window is not None and not evidence.has_store:
        is_open = f"fate = '' AND NOT is_passed AND sent_ms < {window.since_ms}"
        checks.append(Rule(Kind.EARLIER, is_open, "sent_ms"))
    parts = [
        apply_rules(with_absence(messages, evidence), checks, "is_active"),
        deliveries.find_wrong_deliveries(again, skew_ms),
        deliveries.find_resends(messages),
    ]
    if has_fifo:
        parts.append(check_timeline(build_timeline(messages, skew_ms), 2 * skew_ms).select(COLUMNS))
    if journal.publishes is not None:
        parts.append(publishes.find_not_sent(journal.publishes, journal.events, journal.began_ms))
    found = union_all(*parts)
    return (found if window is None else filter_findings(found, window)).select(COLUMNS)


def _count_orders(messages: DataFrame, span_ms: int) -> DataFrame:
    """The order of each shard, and of each tenant and run in it. Where a queue has only one, that is the shard's."""
    scopes = (
        "(true AS of_queues, NOT has_tenants AS of_tenants, NOT has_runs AS of_runs, '' AS label)",
        "(false AS of_queues, true AS of_tenants, false AS of_runs, if(has_tenants, 't' || tenant, NULL) AS label)",
        "(false AS of_queues, false AS of_tenants, true AS of_runs, if(has_runs, 'r' || run, NULL) AS label)",
    )
    copies = messages.where(IS_PLACED).selectExpr("*", f"inline(array({', '.join(scopes)}))").where("label IS NOT NULL")
    places = with_span(
        rank_messages(copies, [*SHARD, "label"], ORDER_SENT, ORDER_RECEIVED), "first_received_ms", span_ms
    )
    return count_order(places, [*LABELS, "from_ms", *(f"of_{name}" for name in GROUPS)])


def _count_doubts(journal: Journal, messages: DataFrame, found: DataFrame, rules: Rules) -> dict[str, DataFrame]:
    """`too_old` are messages in the store, or received in the window, of which the earlier events may not have been
    read."""
    window, has_unread = rules.window, journal.unread or rules.is_excerpt
    is_unread = f"{sent_at_ms()} < {window.reach.from_ms}" if window and has_unread else "false"
    is_older = f"(at_ms < {window.since_ms} OR detail = '{NOT_RECORDED}')" if window else "false"
    too_old = f"count_if({is_unread} AND (is_stored OR is_received_now)) AS too_old"
    return {
        "of_messages": messages.selectExpr("count_if(is_stored) AS stored", "max(stepped_ms) AS stepped_ms", too_old),
        "of_findings": found.selectExpr(f"count_if({kind_in(Kind.LOST)} AND {is_older}) AS lost_older"),
    }


def _count_publishes(journal: Journal, found: DataFrame, window: Window | None, output: str) -> Publishes | None:
    """Without publishes, no earlier run's tables remain."""
    if journal.publishes is None:
        for name in publishes.TABLES:
            files.remove(f"{output}/{name}")
        return None
    return publishes.count_publishes(journal.publishes.where(is_within(window)), found, output, ROWS_SHOWN)


def _conclude(
    journal: Journal, totals: Totals, rules: Rules, store: Reconciled | None, published: Publishes | None
) -> Audit:
    window = rules.window.begun_with(journal.began_ms) if rules.window else None
    integrity = window.classify_gaps(journal.integrity) if window else journal.integrity
    verdict = decide_verdict(totals, integrity, is_drained=rules.is_drained, store=store, publishes=published)
    if window:
        unread = [window.describe_unread(journal.unread)] if journal.unread else []
        if rules.gone_before_ms:
            unread = [f"messages sent before {format_utc(rules.gone_before_ms)} had left the store, and were not read"]
        verdict = replace(verdict, reasons=(*verdict.reasons, *unread, window.describe(totals)))
    period = journal.began_ms, journal.ended_ms
    return Audit(totals, verdict, integrity, {}, store, journal.nodes, *period, window, journal.unread, published)
