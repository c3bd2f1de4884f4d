"""A report does not make more of its figures than is known."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from spark_jobs.report import write_report
from spark_jobs.report_groups import groups
from tests.spark.test_report import found


@pytest.mark.parametrize("has_gap", [False, True])
def test_findings_over_a_gap_are_only_apparent(tmp_path: Path, has_gap: bool) -> None:
    audit = found(has_gap=has_gap)
    audit = replace(audit, totals=replace(audit.totals, found={"lost": 6}))

    page = Path(write_report(audit, str(tmp_path), title="t", command="c")).read_text()

    assert ("As it appears in the lines that were read" in page) is has_gap


def test_gap_that_left_no_trace_touched_an_unknown_number() -> None:
    assert found(has_gap=True).verdict.reasons[0].startswith("an unknown number of messages touched by gaps")


def test_queues_of_one_name_are_told_apart_by_their_accounts() -> None:
    (row,) = found().tables["queues"]
    accounts = ["111111111111", "222222222222"]

    page = groups({"queues": [row | {"account": one} for one in accounts], "tenants": [], "runs": []})

    assert all(one in page for one in accounts)


@pytest.mark.parametrize(("has_gap", "loss_rate"), [(False, 0.0), (True, None)])
def test_rates_and_checks_without_findings_are_told(tmp_path: Path, has_gap: bool, loss_rate: float | None) -> None:
    page = Path(write_report(found(has_gap=has_gap), str(tmp_path), title="t", command="c")).read_text()

    totals = json.loads((tmp_path / "report.json").read_text())["totals"]
    assert (totals["duplicate_rate"], totals["loss_rate"]) == (0.001, loss_rate)
    assert "resurrected</span></td><td>0</td>" in page
