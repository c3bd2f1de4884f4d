"""The streaming audit remembers a bounded number of tenants and runs."""

from __future__ import annotations

import pytest
from pyspark.sql import SparkSession

from spark_jobs.common.staging import local_frame
from spark_jobs.stream import state


def test_small_shares_are_forgotten_but_never_a_queue(spark: SparkSession, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(state, "SHARES_MAX", 2)
    rows = [("small", 1, "a", "", 1), ("large", 2, "run:b", "r", 9)]
    totals = local_frame(spark, rows, "queue string, uid long, tenant string, run string, acknowledged long")

    kept = state.retain_largest(state.with_shares(totals)).drop("tenant", "run")

    assert {row.queue for row in kept.collect()} == {"small", "large", "tenant:run:b", "run:r"}
    labels = {row.queue: (row.tenant, row.run) for row in state.with_labels(kept).collect()}
    assert (labels["tenant:run:b"], labels["run:r"], labels["large"]) == (("run:b", None), (None, "r"), (None, None))
