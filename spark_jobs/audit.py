"""Audits a journal: computes all figures, per queue, tenant and run, and the verdict.

    journal ─► events ─► sums ─► (transitions) ─► lifecycles ─┬─► findings   one row per message with something wrong
                                                              └─► figures    one row per queue, tenant, run

Figures and findings are written to the output directory as Parquet. Nothing about single messages is collected to the
driver, except for the few that a report shows. `python -m spark_jobs FOLDER` is the command.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from spark_jobs.checks.contents import Contents, find_contents
from spark_jobs.checks.deliveries import (
    count_redeliveries,
    find_duplicates,
    find_hidden_too_short,
    find_resends,
    find_resurrected,
)
from spark_jobs.checks.fairness import measure_fairness, measure_tenants
from spark_jobs.checks.fifo import find_fifo_violations
from spark_jobs.checks.findings import Kind, Totals, is_kind, select_examples
from spark_jobs.checks.groups import COUNTS, GROUPS, group_figures, group_latencies, select_lost, without_loss
from spark_jobs.checks.latency import HOUR_MS, choose_span, count_receives, distribution, figures_over_time
from spark_jobs.checks.lifecycles import (
    build_lifecycles,
    build_simple_lifecycles,
    find_purges,
    select_eventful,
    summarize_messages,
    with_fate,
)
from spark_jobs.checks.loss import (
    ALWAYS_STORED_MS,
    drop_explained,
    exclude_perhaps_ended,
    find_corrupted,
    find_last_receives,
    find_never_stored,
    find_not_received,
    find_perhaps_ended,
    find_unexpected,
    with_doubt,
)
from spark_jobs.checks.missing_nodes import count_missing_node_signs, measure_skew
from spark_jobs.checks.order import (
    IS_PLACED,
    ORDER_RECEIVED,
    ORDER_SENT,
    SHARD,
    average_order,
    measure_order,
    measure_order_by,
    rank_messages,
)
from spark_jobs.checks.pops import find_lost_to_pops, find_popped_twice, with_lost_to_pops
from spark_jobs.checks.publishes import TABLES, Publishes, count_publishes, find_not_sent
from spark_jobs.checks.reconcile import Reconciled, count_reconciled, reconcile
from spark_jobs.checks.verdict import Verdict, decide_verdict
from spark_jobs.checks.window import Window, count_too_old, filter_by_time, filter_findings, filter_messages
from spark_jobs.common import files
from spark_jobs.common.staging import aggregate, hold_if_small, materialize, union_all, write_and_hold, write_parquet
from spark_jobs.journal.integrity import Integrity
from spark_jobs.journal.reader import Journal, read_journal
from spark_jobs.journal.tables import QUEUE, build_simple_transitions, build_transitions, select_message_events

ROWS_SHOWN = 1_000
"""Maximum number of groups in the JSON; the Parquet beside it has all of them."""
OUTPUT_TABLES = (
    *(*GROUPS, *TABLES, "spans", "latencies", "redeliveries"),
    *("pools", "pool_tenants", "lives", "findings", "bad_lines"),
)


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
        if rules.queue_prefix:
            events = journal.events.where(F.col("queue").startswith(rules.queue_prefix))
            journal = replace(journal, events=events, publishes=None)
            stored = stored and stored.join(events.select("uid").distinct(), "uid", "left_semi")
        bucket_ms = rules.bucket_ms or choose_span(journal.began_ms, journal.ended_ms, rules.window)
        return _audit_journal(journal, output, replace(rules, bucket_ms=bucket_ms), stored)
    finally:
        files.remove(f"{output}/stage")


def _audit_journal(journal: Journal, output: str, rules: Rules, stored: DataFrame | None) -> Audit:
    stage, window = f"{output}/stage", rules.window
    message_events = hold_if_small(select_message_events(journal.events))
    sums = materialize(summarize_messages(message_events), f"{stage}/sums")
    contents = find_contents(journal.events, sums)
    eventful = select_eventful(message_events, sums) if contents.has_eventful else message_events.limit(0)
    transitions = materialize(build_transitions(eventful, rules.skew_ms), f"{stage}/transitions")
    every = union_all(build_lifecycles(transitions), build_simple_lifecycles(sums, message_events, stage))
    dropped_ms = journal.ended_ms - ALWAYS_STORED_MS if rules.dropped_ms is None else rules.dropped_ms
    fates = with_fate(every, find_purges(contents.rare))
    lifecycles = write_and_hold(with_doubt(fates, contents.rare, dropped_ms), f"{output}/lives")
    there = materialize(stored, f"{stage}/stored") if stored is not None else None
    parts = _find_all(journal, contents, transitions, lifecycles, there, rules)
    if contents.has_fifo:
        simple = build_simple_transitions(select_eventful(message_events.where("is_fifo"), sums, "left_anti"))
        parts.append(find_fifo_violations(union_all(simple, transitions), lifecycles, rules.skew_ms))
    found = _explain(union_all(*parts), journal, contents, lifecycles, there, rules, stage)
    found = filter_findings(found, message_events, lifecycles, window, has_store=there is not None)
    found = write_and_hold(found, f"{output}/findings")
    lifecycles, events = filter_messages(lifecycles, window), filter_by_time(journal.events, window)
    told = filter_by_time(transitions, window, "time_ms")
    places = rank_messages(lifecycles.where(IS_PLACED), SHARD, ORDER_SENT, ORDER_RECEIVED, f"{stage}/order")
    lost_kinds = [Kind.NOT_RECEIVED] * rules.is_drained + [Kind.LOST] * (there is not None)
    groups = _groups(events, lifecycles, found, places, stage, lost_kinds)
    tables = _tables(told, lifecycles, found, places, output, rules) | _pool_tables(lifecycles, contents, output)
    skew_ms = measure_skew(journal.events, transitions)
    write_parquet(journal.bad, f"{output}/bad_lines")
    totals = sum_totals(found, lost_kinds, groups["queues"])
    if totals.found and not rules.has_all_nodes:
        taken = filter_by_time(journal.events, window, "received_ms")
        others = lifecycles.join(found.where(is_kind(Kind.LOST_TO_POP)), "address", "left_anti")
        totals = replace(totals, signs=count_missing_node_signs(events, taken, others))
    if skew_ms > rules.skew_ms:
        totals = replace(totals, skew_ms=skew_ms)
    if window is not None and totals.of(Kind.LOST):
        is_older = (F.col("kind") == Kind.LOST.value) & ((F.col("at_ms") < window.since_ms) | (F.col("detail") != ""))
        totals = replace(totals, lost_older=found.where(is_older).count())
    if window is not None and journal.unread:
        totals = replace(totals, too_old=count_too_old(window, journal.events, there))
    store = count_reconciled(totals, there) if there is not None else None
    publishes = _publish_tables(journal, found, window, output)
    return add_groups(_conclude(journal, totals, rules, tables, store, publishes), groups, output)


def _conclude(
    journal: Journal,
    totals: Totals,
    rules: Rules,
    tables: dict[str, list[dict[str, Any]]],
    store: Reconciled | None,
    publishes: Publishes | None,
) -> Audit:
    window = rules.window.begun_with(journal.began_ms) if rules.window else None
    integrity = window.classify_gaps(journal.integrity) if window else journal.integrity
    verdict = decide_verdict(totals, integrity, is_drained=rules.is_drained, store=store, publishes=publishes)
    if window:
        unread = [window.describe_unread(journal.unread)] if journal.unread else []
        verdict = replace(verdict, reasons=(*verdict.reasons, *unread, window.describe(totals)))
    period = journal.began_ms, journal.ended_ms
    return Audit(totals, verdict, integrity, tables, store, journal.nodes, *period, window, journal.unread, publishes)


def _find_all(
    journal: Journal,
    contents: Contents,
    transitions: DataFrame,
    lifecycles: DataFrame,
    stored: DataFrame | None,
    rules: Rules,
) -> list[DataFrame]:
    events = journal.events
    parts = [
        find_duplicates(lifecycles),
        find_resends(lifecycles),
        find_not_received(exclude_perhaps_ended(lifecycles, stored), find_last_receives(events), rules.skew_ms),
        find_perhaps_ended(lifecycles, stored),
        find_corrupted(lifecycles),
        find_unexpected(lifecycles),
        find_never_stored(contents.rare, lifecycles, stored),
    ]
    if contents.has_eventful:
        parts += [find_resurrected(transitions, rules.skew_ms), find_hidden_too_short(transitions, rules.skew_ms)]
    if stored is not None:
        parts.append(reconcile(lifecycles, stored))
    if journal.publishes is not None:
        parts.append(find_not_sent(journal.publishes, events, journal.began_ms))
    return parts


def _explain(
    found: DataFrame,
    journal: Journal,
    contents: Contents,
    lifecycles: DataFrame,
    stored: DataFrame | None,
    rules: Rules,
    stage: str,
) -> DataFrame:
    if contents.has_pops:
        found = _with_pops(materialize(found, f"{stage}/before_pops"), journal, lifecycles, stored, rules)
    return drop_explained(
        found,
        contents.rare,
        journal.began_ms,
        skew_ms=rules.skew_ms,
        is_drained=rules.is_drained,
        has_store=stored is not None,
    )


def _with_pops(
    found: DataFrame, journal: Journal, lifecycles: DataFrame, stored: DataFrame | None, rules: Rules
) -> DataFrame:
    """The open file of a running server is no sign of a kill."""
    integrity = rules.window.classify_gaps(journal.integrity) if rules.window else journal.integrity
    gaps = [*integrity.before, *integrity.gaps, *integrity.after]
    gone = [Kind.LOST] if stored is not None else [Kind.NOT_RECEIVED] * rules.is_drained
    missing = found.where(is_kind(*gone)).select("address")
    lost = find_lost_to_pops(lifecycles, journal.events, missing, gaps, rules.skew_ms)
    return union_all(with_lost_to_pops(found, lost), find_popped_twice(lifecycles))


def _groups(
    events: DataFrame,
    lifecycles: DataFrame,
    found: DataFrame,
    places: DataFrame,
    stage: str,
    lost_kinds: Sequence[Kind],
) -> dict[str, DataFrame]:
    first = lifecycles.where(IS_PLACED)
    order = materialize(measure_order(places, SHARD, f"{stage}/order"), f"{stage}/by_queue")
    groups = {}
    for name, by in GROUPS.items():
        ranked = (
            average_order(order, ["uid"], F.sum("longest").alias("longest"))
            if by == QUEUE
            else measure_order_by(order, first, by, f"{stage}/order_{name}")
        )
        called = count_receives(events, ["uid"]) if by == QUEUE else None
        placed = ranked.withColumnRenamed("messages", "placed")
        figures = group_figures(lifecycles, found, by, order=placed, called=called, lost_kinds=lost_kinds)
        groups[name] = materialize(figures, f"{stage}/{name}")
    return groups


def add_groups(judged: Audit, groups: dict[str, DataFrame], output: str) -> Audit:
    """Writes the groups' figures, once it is known whether they may tell a loss rate."""
    tables = {}
    for name, figures in groups.items():
        told = write_parquet(without_loss(figures) if judged.verdict.lost is None else figures, f"{output}/{name}")
        tables[name] = collect_rows(told.orderBy(F.desc("acknowledged"), *GROUPS[name]).limit(ROWS_SHOWN))
    return replace(judged, tables=tables | judged.tables)


def _tables(
    transitions: DataFrame, lifecycles: DataFrame, found: DataFrame, places: DataFrame, output: str, rules: Rules
) -> dict[str, list[dict[str, Any]]]:
    again = write_parquet(
        count_redeliveries(transitions, [*QUEUE, "tenant", "run"], rules.skew_ms), f"{output}/redeliveries"
    )
    spans = write_parquet(figures_over_time(lifecycles, transitions, places, rules.bucket_ms), f"{output}/spans")
    write_parquet(group_latencies(lifecycles, rules.bucket_ms), f"{output}/latencies")
    return {
        "redeliveries": collect_rows(again.groupBy("reason").agg(F.sum("count").alias("count")).orderBy("reason")),
        "findings": select_examples(found),
        "spans": collect_rows(spans.orderBy("from_ms").limit(ROWS_SHOWN)),
        "waits": collect_rows(distribution(lifecycles).orderBy("below_ms")),
    }


def _pool_tables(lifecycles: DataFrame, contents: Contents, output: str) -> dict[str, list[dict[str, Any]]]:
    """The pools, and those of their tenants that fared worst. Without pools, no earlier run's tables remain."""
    pooled = lifecycles.where("is_pool")
    if not contents.has_pools or pooled.isEmpty():
        for name in ("pools", "pool_tenants"):
            files.remove(f"{output}/{name}")
        return {"pools": [], "pool_tenants": []}
    tenants = write_parquet(measure_tenants(pooled, f"{output}/stage/fairness"), f"{output}/pool_tenants")
    pools = write_parquet(measure_fairness(tenants), f"{output}/pools")
    worst = tenants.orderBy(F.asc_nulls_last("share"), F.desc("p99"), *QUEUE, "tenant")
    return {
        "pools": collect_rows(pools.orderBy(F.desc("received"), *QUEUE).limit(ROWS_SHOWN)),
        "pool_tenants": collect_rows(worst.limit(ROWS_SHOWN)),
    }


def _publish_tables(journal: Journal, found: DataFrame, window: Window | None, output: str) -> Publishes | None:
    """Without publishes, no earlier run's tables remain."""
    if journal.publishes is None:
        for name in TABLES:
            files.remove(f"{output}/{name}")
        return None
    return count_publishes(filter_by_time(journal.publishes, window), found, output, ROWS_SHOWN)


def sum_totals(found: DataFrame, lost_kinds: Sequence[Kind], queues: DataFrame) -> Totals:
    """Order is the mean over all queues but pools, weighted by their messages."""
    counts = [f"coalesce(sum({name}), 0) AS {name}" for name in COUNTS]
    means = [
        f"coalesce(sum({name} * placed) / nullif(sum(placed), 0), 0) AS {name}"
        for name in ("out_of_order", "displacement")
    ]
    [summed] = collect_rows(queues.selectExpr(*counts, *means))
    kinds = {row["kind"]: row["amount"] for row in aggregate(found, ["kind"], "sum(amount) AS amount").collect()}
    kinds.pop(Kind.DUPLICATE.value, None)
    lost = sum(kinds.get(kind, 0) for kind in (*lost_kinds, Kind.CORRUPTED))
    return Totals(**summed, found=kinds, lost_twice=twice_in(found, lost_kinds) if lost > 1 else 0)


def twice_in(found: DataFrame, lost_kinds: Sequence[Kind]) -> int:
    """How many findings of lost messages concern a message that already has such a finding."""
    counted = select_lost(found, lost_kinds).agg(F.count("*") - F.count_distinct("address"))
    return int(counted.collect()[0][0])


def collect_rows(rows: DataFrame) -> list[dict[str, Any]]:
    """For JSON."""
    return [row.asDict() for row in rows.collect()]
