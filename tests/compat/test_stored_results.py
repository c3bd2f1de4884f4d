"""The results of jobs that a release stored are read whole (`tests.compat.result_sample`)."""

import json
import sqlite3
from contextlib import closing

import pytest

from tests.compat.result_sample import RESULTS, build_app, read_results
from tests.compat.stored_suite import restrict


@pytest.mark.parametrize("release", ["a26f77d3", "e94bc4af", "824d1d6e", "714d6e9b"])
def test_results_have_their_status_value_errors_and_times(release, tmp_path):
    expected = json.loads((RESULTS / release / "expected.json").read_bytes())
    with closing(sqlite3.connect(tmp_path / "app.db")) as db:
        db.executescript((RESULTS / release / "dump.sql").read_text("utf-8"))

    found = read_results(build_app(tmp_path / "app.db"), [one["id"] for one in expected])

    assert [one["status"] for one in found] == ["succeeded", "failed", "waiting", "waiting", "cancelled"]
    assert restrict(found, expected) == expected
