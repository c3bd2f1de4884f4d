"""Audits the observations of one run with the checks of the journal's audit, and gives a result of the same form.

observations ─► sends, steps ─► lifecycles, transitions, places ─► findings, figures
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.audit import ROWS_SHOWN, Audit, Rules, add_groups, collect_rows, sum_totals
from spark_jobs.checks.deliveries import (
    TOO_SHORT,
    count_redeliveries,
    find_duplicates,
    find_hidden_too_short,
    find_resurrected,
)
from spark_jobs.checks.fifo import check_timeline
from spark_jobs.checks.findings import Kind, select_examples, to_findings
from spark_jobs.checks.groups import GROUPS, group_figures
from spark_jobs.checks.latency import distribution, figures_over_time
from spark_jobs.checks.loss import find_corrupted, find_not_received, find_unexpected
from spark_jobs.checks.order import average_order, measure_order
from spark_jobs.checks.verdict import decide_clients_verdict
from spark_jobs.clients import tables
from spark_jobs.clients.tables import IS_UNANSWERED, SCOPE
from spark_jobs.common import files
from spark_jobs.common.staging import materialize, union_all, write_parquet
from spark_jobs.journal.integrity import Integrity
from spark_jobs.journal.tables import QUEUE


def audit_clients(observations: DataFrame, output: str, rules: Rules) -> Audit:
    """Writes Parquet to `output`, and judges. Of the rules, `is_drained`, `skew_ms` and `bucket_ms` apply."""
    try:
        return _audit_calls(tables.select_calls(observations, rules.skew_ms), output, rules)
    finally:
        files.remove(f"{output}/stage")


def _audit_calls(calls: DataFrame, output: str, rules: Rules) -> Audit:
    stage = f"{output}/stage"
    sends = materialize(tables.summarize_sends(calls), f"{stage}/sends")
    steps = materialize(tables.select_steps(calls, sends), f"{stage}/steps")
    lifecycles = write_parquet(tables.build_lifecycles(sends, steps), f"{output}/lives")
    transitions = materialize(tables.build_transitions(steps), f"{stage}/transitions")
    places = materialize(tables.find_places(lifecycles), f"{stage}/places")
    fifo = check_timeline(tables.build_timeline(lifecycles, steps, transitions, places), 2_000 * rules.skew_ms)
    parts = (
        find_duplicates(lifecycles),
        to_findings(lifecycles.where("copy > 0"), Kind.SENT_AGAIN, at_ms=F.col("sent_ms"), detail=F.lit("")),
        _find_not_received(lifecycles, calls),
        find_corrupted(lifecycles),
        find_unexpected(lifecycles.where("tries IS NULL")),
        find_resurrected(transitions),
        find_hidden_too_short(_exclude_outages(transitions, calls)),
        fifo.withColumn("at_ms", F.expr("at_ms DIV 1000")),
    )
    found = write_parquet(union_all(*parts), f"{output}/findings")
    lost_kinds = [Kind.NOT_RECEIVED] * rules.is_drained
    groups = _measure_groups(calls, lifecycles, found, places, stage, lost_kinds)
    totals = sum_totals(found, lost_kinds, groups["queues"])
    again = count_redeliveries(transitions, [])
    spans = figures_over_time(lifecycles, transitions, places.where("is_whole"), rules.bucket_ms)
    rows = {
        "redeliveries": collect_rows(again.orderBy("reason")),
        "findings": select_examples(found),
        "spans": collect_rows(spans.orderBy("from_ms").limit(ROWS_SHOWN)),
        "waits": collect_rows(distribution(lifecycles).orderBy("below_ms")),
    }
    early = sum(row["count"] for row in rows["redeliveries"] if row["reason"] == TOO_SHORT)
    verdict = decide_clients_verdict(totals, is_drained=rules.is_drained, early=early)
    period = calls.selectExpr("min(at_ms)", "max(ended_us) DIV 1000").collect()[0]
    judged = replace(Audit(totals, verdict, Integrity(), rows), from_ms=period[0] or 0, until_ms=period[1] or 0)
    return add_groups(judged, groups, output)


def _find_not_received(lifecycles: DataFrame, calls: DataFrame) -> DataFrame:
    """A message is due if a receive found its queue empty after it was acknowledged and visible, and after the lease of
    each unanswered receive."""
    queues = calls.groupBy("uid").agg(
        F.expr("max(IF(outcome = 'empty', began_us DIV 1000, 0)) AS asked_ms"),
        F.expr(f"max(IF({IS_UNANSWERED}, ended_us DIV 1000 + hidden_ms, 0)) AS taken_until_ms"),
    )
    visible_ms = F.expr("greatest(acknowledged_us DIV 1000 + visible_ms - sent_ms, taken_until_ms) + 1")
    waiting = lifecycles.join(queues.drop("asked_ms"), "uid").withColumn("visible_ms", visible_ms)
    return find_not_received(waiting, queues.drop("taken_until_ms"))


def _exclude_outages(transitions: DataFrame, calls: DataFrame) -> DataFrame:
    """The redeliveries that no failure of the server explains: one that is killed may forget its leases."""
    outages = (
        calls.where("outcome = 'unknown'")
        .groupBy(F.expr("began_us DIV 1000000"))
        .agg(F.min("began_us").alias("down_us"), F.max("ended_us").alias("up_us"))
    )
    is_between = F.expr("down_us <= ended_us AND since_us <= up_us")
    return transitions.where("previous_event IS NOT NULL").join(F.broadcast(outages), is_between, "left_anti")


def _measure_groups(
    calls: DataFrame, lifecycles: DataFrame, found: DataFrame, places: DataFrame, stage: str, lost_kinds: Sequence[Kind]
) -> dict[str, DataFrame]:
    order = materialize(measure_order(places, SCOPE, f"{stage}/order"), f"{stage}/by_scope")
    called = calls.groupBy("uid").agg(
        F.expr("count_if(event = 'receive' AND outcome IN ('ok', 'empty') AND position = 0) AS receives"),
        F.expr("count_if(outcome = 'empty') AS empty"),
    )
    groups = {}
    for name, by in GROUPS.items():
        scopes = order.where(F.col("is_whole") != ("tenant" in by))
        placed = average_order(scopes, ["uid"] if by == QUEUE else by).withColumnRenamed("messages", "placed")
        figures = group_figures(
            lifecycles, found, by, order=placed, called=called if by == QUEUE else None, lost_kinds=lost_kinds
        )
        groups[name] = materialize(figures, f"{stage}/{name}")
    return groups
