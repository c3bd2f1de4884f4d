"""Computes an audit's tables of figures, writes them as Parquet, and collects their first rows for the report."""

from collections.abc import Sequence
from typing import Any

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.checks.deliveries import REASONS
from spark_jobs.checks.fairness import SHARE, TURN_COUNTS, measure_fairness
from spark_jobs.checks.figures import (
    FATES,
    GROUPS,
    KINDS,
    LABELS,
    PERCENTILES,
    Grouping,
    add_up,
    count_findings,
    count_messages,
    count_redeliveries,
    divide,
    summarize,
    with_span,
)
from spark_jobs.checks.findings import Kind, Totals, kind_in, select_examples
from spark_jobs.checks.order import ORDER_COUNTS
from spark_jobs.checks.queues import CALL_COUNTS
from spark_jobs.common import files
from spark_jobs.common.staging import aggregate, collect_all, materialize, union_all, write_parquet
from spark_jobs.journal.tables import QUEUE

ROWS_SHOWN = 1_000
"""Maximum number of groups in the JSON; the Parquet beside it has all of them."""
POOL_TABLES = ("pools", "pool_tenants")
_COUNTS = [*FATES, *KINDS, *REASONS, *ORDER_COUNTS, *CALL_COUNTS, *TURN_COUNTS, "heard", "gone", "latency_sum"]
_LATENCIES = ["latency_sum / nullif(messages, 0) AS mean", "latency_max AS max", *PERCENTILES]
_ORDER = [divide("placed - in_order", "placed", "out_of_order"), divide("displaced", "placed", "displacement")]
_GROUPINGS = {
    **{name: Grouping(by, f"coalesce(of_{name}, true)") for name, by in GROUPS.items()},
    "spans": Grouping(["from_ms"], "from_ms IS NOT NULL AND coalesce(of_queues, true)"),
    "waits": Grouping(["below_ms"], "messages > 0"),
    "queue latencies": Grouping([*QUEUE, "from_ms"], "received > 0"),
    "tenant latencies": Grouping(["account", "tenant", "from_ms"], "received > 0 AND tenant != ''"),
    "run latencies": Grouping(["run", "from_ms"], "received > 0 AND run != ''"),
    "pool_tenants": Grouping([*QUEUE, "tenant"], "is_pool"),
}
Rows = dict[str, list[dict[str, Any]]]


class Tables:
    """Aggregates messages and findings into the audit's tables of figures. Even its constructor runs a Spark job. A
    message is lost if it has a finding of `lost_kinds`, or was corrupted; it counts once."""

    def __init__(
        self,
        messages: DataFrame,
        redeliveries: DataFrame,
        found: DataFrame,
        more: Sequence[DataFrame],
        *,
        lost_kinds: Sequence[Kind],
        span_ms: int,
        output: str,
        now_ms: int | None = None,
    ) -> None:
        """Computes the figures. `more` are further counts: of message order, of receive calls and of tenants' turns.
        The columns `of_queues`, `of_tenants` and `of_runs` say to which tables a count of order belongs. The
        messages that still wait count at their age at `now_ms`, if that is given."""
        self._redeliveries, self._found, self._output = redeliveries.where("reason IS NOT NULL"), found, output
        self._lost_kinds = [*lost_kinds, Kind.CORRUPTED]
        counts = union_all(
            count_messages(messages, [*LABELS, "is_pool"], span_ms, now_ms, "count_if(is_heard) AS heard"),
            count_redeliveries(with_span(self._redeliveries, "received_ms", span_ms), [*LABELS, "from_ms"]),
            count_findings(found, LABELS),
            aggregate(found.where(kind_in(*self._lost_kinds)), LABELS, "count(DISTINCT address) AS gone"),
            *more,
        )
        absent = [f"0L AS {name}" for name in _COUNTS if name not in counts.columns]
        below_ms = "bigint(pow(2, if(latency_ms > 0, length(bin(latency_ms)), 0))) AS below_ms"
        figures = summarize(counts.selectExpr("*", below_ms, *absent), _GROUPINGS, _COUNTS)
        self._figures = materialize(figures, f"{output}/stage/figures")

    def collect(self, **more: DataFrame) -> tuple[Totals, Rows]:
        """Returns the sums over all queues, and the rows of `more` and of the tables that do not depend on the
        verdict."""
        rows = collect_all(
            sums=self._select("queues").selectExpr(*add_up(_COUNTS)).selectExpr("*", *_ORDER),
            findings=select_examples(self._found),
            spans=self._select_spans().orderBy("from_ms").limit(ROWS_SHOWN),
            waits=self._select("waits").select("below_ms", "messages").orderBy("below_ms").limit(ROWS_SHOWN),
            **more,
        )
        [sums] = rows.pop("sums")
        found = {kind.value: sums[name] for name, kind in KINDS.items() if sums[name]}
        totals = Totals(
            **{name: sums[name] for name in (*FATES, "out_of_order", "displacement")},
            found=found,
            lost_twice=sum(found.get(kind, 0) for kind in self._lost_kinds) - sums["gone"],
        )
        again = sorted((why, sums[name]) for name, why in REASONS.items() if sums[name])
        return totals, rows | {"redeliveries": [{"reason": why, "count": count} for why, count in again]}

    def write_groups(self, *, is_loss_known: bool, has_pools: bool = False) -> Rows:
        """Writes the tables by queue, tenant, run and pool, and returns their first rows. Unless the loss is known, its
        count and rate are null: 0 would claim a proof. For pools, it returns the tenants that fared worst. If there is
        no pool, it removes an earlier run's tables of pools."""
        shown = {}
        for name, by in GROUPS.items():
            more = ["in_order AS longest", *CALL_COUNTS] if name == "queues" else []
            rates = divide("duplicates", "acknowledged", "duplicate_rate"), divide("gone", "acknowledged", "loss_rate")
            groups = self._select(name).where("heard > 0")
            groups = groups.selectExpr(*by, *FATES, *_LATENCIES, *KINDS, "placed", *_ORDER, *more, *rates)
            if not is_loss_known:
                groups = groups.withColumns({"lost": F.expr("bigint(NULL)"), "loss_rate": F.expr("double(NULL)")})
            shown[name] = self._write(groups, name).orderBy(F.desc("acknowledged"), *by)
        if has_pools:
            pooled = self._select("pool_tenants").where("heard > 0")
            tenants = pooled.selectExpr(*QUEUE, "tenant", "acknowledged", "received", *_LATENCIES, SHARE)
            worst = F.asc_nulls_last("share"), F.desc("p99")
            shown["pool_tenants"] = self._write(tenants, "pool_tenants").orderBy(*worst, *QUEUE, "tenant")
            shown["pools"] = self._write(measure_fairness(tenants), "pools").orderBy(F.desc("received"), *QUEUE)
        rows = collect_all(**{name: table.limit(ROWS_SHOWN) for name, table in shown.items()})
        for name in () if rows.get("pools") else POOL_TABLES:
            files.remove(f"{self._output}/{name}")
        return {name: [] for name in POOL_TABLES} | rows

    def write_times(self) -> None:
        """Writes the tables by time and by reason. In `latencies`, the columns that name other kinds of group are
        null."""
        self._write(self._select_spans(), "spans")
        latencies = self._figures.where("grouping LIKE '% latencies'")
        self._write(latencies.selectExpr(*QUEUE, "from_ms", "messages", *_LATENCIES, "tenant", "run"), "latencies")
        self._write(self._redeliveries.groupBy(*LABELS, "reason").count(), "redeliveries")

    def _select(self, grouping: str) -> DataFrame:
        return self._figures.where(f"grouping = '{grouping}'")

    def _select_spans(self) -> DataFrame:
        """Selects the figures of deliveries for each span of time. `again` counts later deliveries; the rest is of
        first ones. Spans without any delivery are omitted."""
        again = f"{' + '.join(REASONS)} AS again"
        return self._select("spans").selectExpr("from_ms", "messages", *_LATENCIES, again, _ORDER[1]).fillna(0)

    def _write(self, rows: DataFrame, name: str) -> DataFrame:
        return write_parquet(rows, f"{self._output}/{name}")
