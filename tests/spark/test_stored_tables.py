"""The tables that a release's audits wrote, and the faults that it recorded (`tests.compat.audit_sample`)."""

import json
import shutil
from collections import Counter

import pytest

from spark_jobs.checks.verdict import EXIT_CODES, State
from tests.compat.audit_sample import AUDITS, run_batch
from tests.compat.stream_sample import DELAY_MS, PLACEHOLDER, replace_path
from tests.spark.streams import run

pytestmark = pytest.mark.extended
COLUMNS = {
    "events": "time node event number queue address faults",
    "messages": "queue message_id state fate deliveries sent_at first_received_at ended_at window_start",
    "findings": "queue message_id time kind status cause window_start",
    "verdicts": "queue window_start verdict sent ended open lost duplicates explained violations",
}


@pytest.fixture(params=["4d96ef32", "25d5db66", "d1d58268", "waits-1"])
def sample(request, tmp_path):
    shutil.copytree(AUDITS / request.param, tmp_path, dirs_exist_ok=True)
    for output in ("batch", "stream"):
        replace_path(tmp_path / output, PLACEHOLDER, str(tmp_path))
    return tmp_path


def read_tables(spark, output):
    """Reads each table with one query, as a user does, and counts its rows."""
    return {
        name: Counter(spark.read.parquet(str(output / name)).select(*columns.split()).collect())
        for name, columns in COLUMNS.items()
    }


def test_a_batch_audit_compares_with_a_released_report_and_replaces_its_tables_with_the_same_rows(sample, spark):
    output = sample / "batch"
    before = read_tables(spark, output)

    code = run_batch(spark, sample / "journal", output, f"--compare={output}")

    assert code == EXIT_CODES[State.VIOLATED]
    assert all(before.values()) and read_tables(spark, output) == before
    assert json.loads((output / "report.json").read_bytes())["statement"]["explained"] == 1
    assert "Against an earlier run" in (output / "report.html").read_text()


def test_a_stream_adds_to_released_tables_and_remembers_the_recorded_fault(sample, spark):
    output = sample / "stream"
    before = read_tables(spark, output)
    shutil.rmtree(sample / "journal")
    (sample / "later").rename(sample / "journal")

    statement = run(spark, sample / "journal", output=output, delay_ms=DELAY_MS)["statement"]

    after = read_tables(spark, output)
    assert (statement["explained"], "the loss of redis-1" in statement["text"]) == (2, True)
    before["verdicts"] = Counter(row for row in before["verdicts"] if not row.open)
    assert all(before.values())
    assert [name for name in COLUMNS if not before[name] < after[name]] == []
