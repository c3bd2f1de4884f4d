"""What a release's audits made of inventories and of a clock that was set back (`tests.compat.inventory_sample`)."""

import csv
import json
import shutil

import pytest

from spark_jobs.checks.verdict import EXIT_CODES, State
from tests.compat.audit_sample import run_batch
from tests.compat.inventory_sample import BACKLOG, CONSUMED, DROPPED, INVENTORIES
from tests.compat.stored_suite import restrict
from tests.compat.stream_sample import DELAY_MS, PLACEHOLDER, replace_path
from tests.spark.streams import run

pytestmark = pytest.mark.extended
COUNTS = ("ended", "open", "lost", "undecided", "violations")


@pytest.fixture(params=["d1d58268"])
def sample(request, tmp_path):
    shutil.copytree(INVENTORIES / request.param, tmp_path, dirs_exist_ok=True)
    for output in ("batch", "stream"):
        replace_path(tmp_path / output, PLACEHOLDER, str(tmp_path))
    return tmp_path


def read_missing(output):
    return list(csv.DictReader((output / "missing.csv").read_text().splitlines()))


def test_a_batch_audit_lists_the_same_missing_messages(sample, spark):
    output = sample / "batch"
    before = read_missing(output)
    (output / "missing.csv").unlink()

    code = run_batch(spark, sample / "journal", output, "--all-nodes", f"--compare={output}")

    statement = json.loads((output / "report.json").read_bytes())["statement"]
    assert code == EXIT_CODES[State.VIOLATED]
    assert [statement[name] for name in COUNTS] == [CONSUMED, BACKLOG, DROPPED, 0, 0]
    assert [(row["queue"], row["state"]) for row in before] == [("dropped", "lost")] * DROPPED
    assert restrict(read_missing(output), before) == before


def test_a_stream_remembers_the_store_of_its_parked_backlog(sample, spark):
    shutil.rmtree(sample / "journal")
    (sample / "later").rename(sample / "journal")

    figures = run(spark, sample / "journal", output=sample / "stream", delay_ms=DELAY_MS)

    assert [figures["statement"][name] for name in COUNTS] == [CONSUMED, 0, DROPPED + BACKLOG, 0, 0]
    assert figures["gaps"] == []
