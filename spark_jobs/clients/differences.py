"""Compares what the clients saw with what the journal says. A difference means that the journal is wrong, or that
something between the server and its clients changes their calls.

A call without a response is no difference: its send may have been stored, and its receive may have taken messages. If a
kill cut the send short, the journal has its message without the sender's name for it.
"""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.util.plural import counted
from spark_jobs.audit import Audit
from spark_jobs.checks.findings import Kind, select_examples
from spark_jobs.clients.rules import Rule, apply_rules
from spark_jobs.clients.tables import IS_UNANSWERED
from spark_jobs.common.staging import collect_all, write_parquet
from spark_jobs.views import Differences

_MESSAGE = ["queue", "sender", "index"]
_CONDITIONS = {
    "acknowledged to a client, and not in the journal": "acknowledged > 0 AND stored = 0 AND NOT may_be_unnamed",
    "stored more often than sent": "stored > tries",
    "received by clients more often than the journal says": "received > delivered AND NOT may_be_unnamed",
    "delivered according to the journal, to no client": "delivered > received AND NOT has_unanswered",
}
_ON_THE_WAY = (Kind.CORRUPTED, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS)
"""The kinds of findings that change no count of sends or deliveries, and so are compared separately."""


def can_compare(journal: Audit) -> bool:
    """Returns whether the journal has every event."""
    return journal.integrity.is_whole and not any((journal.totals.signs or {}).values())


def compare_views(
    journal: Audit, clients: Audit, logged: DataFrame, seen: DataFrame, observations: DataFrame, output: str
) -> Differences:
    """Finds where the journal and the clients contradict each other. `logged` and `seen` are the lifecycles of the two
    views. Writes a finding for each message to `output`."""
    unanswered = observations.groupBy("queue").agg(F.expr(f"max({IS_UNANSWERED}) AS has_unanswered"))
    # An envelope hides from the journal the attributes that name a message.
    seen = seen.join(observations.where("is_wrapped"), _MESSAGE, "left_anti")
    found = write_parquet(_find_differences(logged, seen, unanswered), output)
    how = "substring_index(detail, ':', 1)"
    counts = found.groupBy(F.expr(how)).count().collect()
    reasons = [f"{counted(count, 'message was', 'messages were')} {text}" for text, count in sorted(counts)]
    reasons += [
        f"{kind.value}: {clients.totals.of(kind)} for the clients, {journal.totals.of(kind)} in the journal"
        for kind in _ON_THE_WAY
        if clients.totals.of(kind) > journal.totals.of(kind)
    ]
    if reordered := _list_reordered(journal, clients, logged, unanswered):
        reasons.append(f"{counted(len(reordered), 'queue')} out of order only for the clients (first: {reordered[0]})")
    return Differences(tuple(reasons), collect_all(rows=select_examples(found, how))["rows"] if counts else ())


def _find_differences(logged: DataFrame, seen: DataFrame, unanswered: DataFrame) -> DataFrame:
    journal = logged.groupBy(*_MESSAGE).agg(
        F.count_if("is_known").alias("stored"), F.sum("deliveries").alias("delivered")
    )
    clients = seen.groupBy(*_MESSAGE, "account", "uid", "tenant", "run").agg(
        F.count_if("is_known").alias("acknowledged"),
        F.sum("deliveries").alias("received"),
        *(F.max(name).alias(name) for name in ("tries", "sent_ms")),
        F.min("address").alias("address"),
    )
    both = clients.where("tries > 0").join(journal, _MESSAGE, "left").join(unanswered, "queue")
    unnamed = logged.groupBy("queue").agg(F.expr("max(sender = '') AS has_unnamed"))
    is_unnamed = "tries > acknowledged AND has_unnamed IS TRUE AS may_be_unnamed"
    both = both.join(unnamed, "queue", "left").selectExpr("*", is_unnamed)
    cases = " ".join(f"WHEN {condition} THEN '{text}'" for text, condition in _CONDITIONS.items())
    differing = both.fillna(0, ["stored", "delivered"]).withColumn("how", F.expr(f"CASE {cases} END"))
    detail = "format_string('%s: deliveries %d for the clients, %d in the journal', how, received, delivered)"
    return apply_rules(differing, [Rule(Kind.VIEWS_DIFFER, "how IS NOT NULL", "sent_ms", detail)])


def _list_reordered(journal: Audit, clients: Audit, logged: DataFrame, unanswered: DataFrame) -> list[str]:
    """Returns the queues that only the journal has in order. The journal's audit measures within shards, and counts a
    delivery that was lost."""
    in_order = {row["queue"] for row in journal.tables["queues"] if row["placed"] and not row["out_of_order"]}
    differing = in_order & {row["queue"] for row in clients.tables["queues"] if row["out_of_order"]}
    if not differing:
        return []
    explained = unanswered.where("has_unanswered").select("queue").union(logged.where("shard > 0").select("queue"))
    return sorted(differing - {row["queue"] for row in explained.distinct().collect()})
