"""The streaming audit remembers a bounded number of tenants and runs."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from spark_jobs import stream_shares
from spark_jobs.staged import few

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


def test_small_shares_are_forgotten_but_never_a_queue(spark: SparkSession, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_shares, "SHARES_MAX", 2)
    rows = [("small", 1, "a", "", 1), ("large", 2, "run:b", "r", 9)]
    totals = few(spark, rows, "queue string, uid long, tenant string, run string, acknowledged long")

    kept = stream_shares.remembered(stream_shares.with_shares(totals)).drop("tenant", "run")

    assert {row.queue for row in kept.collect()} == {"small", "large", "tenant:run:b", "run:r"}
    assert [row.tenant for row in stream_shares.shares_of(kept, "tenant").collect()] == ["run:b"]
    assert [row.run for row in stream_shares.shares_of(kept, "run").collect()] == ["r"]
