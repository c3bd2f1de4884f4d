"""However a drill's test ends, its row says so."""

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.drills.drills import DRILLS
from tests.drills.made_up import ROW
from tests.drills.recording import publish
from tests.drills.report import UNFINISHED, keep, read_rows

ENDS = {
    "passes": [],
    "loses": ["1 lost, at most 0"],
    "fails after its verdict": ["its test failed"],
    "fails in its teardown": ["its test failed"],
    "fails in its set-up": [UNFINISHED],
    "raises": [UNFINISHED],
    "crashes": [UNFINISHED],
}
TESTS = """
import os, pytest
from tests.drills.drills import DRILLS
from tests.drills.load import Run
from tests.drills.result import Result
from tests.drills.verdict import Verdict
from tests.support.needs import absent

@pytest.fixture
def place(end):
    assert end != "fails in its set-up"
    yield
    assert end != "fails in its teardown"

@pytest.mark.parametrize(("drill", "end"), list(zip(DRILLS, {ends})))
def test_drill(drill, end, place, record):
    if end == "crashes":
        os._exit(1)
    if end == "is skipped":
        os.environ.pop("CI", None)
        absent("needs nothing", "do nothing")
    assert end != "raises"
    verdict = Verdict(attempted=5, acknowledged=5, lost=int(end == "loses"))
    record(Result(drill, False, 3, Run(drill.load, lambda: [1], 3), verdict, 1.0))
    assert end not in ("loses", "fails after its verdict")
"""


@pytest.mark.extended
def test_only_a_skipped_drill_keeps_its_older_row(tmp_path):
    ends, table, records = [*ENDS, "is skipped"], tmp_path / "table", tmp_path / "records"
    for drill in DRILLS[: len(ends)]:
        keep(replace(ROW, name=drill.name), table)
    (tmp_path / "test_ends.py").write_text(TESTS.format(ends=ends))
    plugins = "-p", "tests.conftest", "-p", "tests.drills.conftest"
    words = [sys.executable, "-m", "pytest", *plugins, "-n", "1", "--seed=3", f"--record-drills={records}", tmp_path]

    done = subprocess.run(words, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    publish(records, table)

    rows = read_rows(table)
    assert [(row.seed, row.broken) for row in rows] == [*((3, one) for one in ENDS.values()), (7, [])], done.stdout
    assert (rows[0].acknowledged, list(records.iterdir())) == (5, [])
