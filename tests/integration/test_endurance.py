"""The endurance benchmark with few messages, and the results for which it fails."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks import downloads, endurance, table
from tests.needs import needs


@needs("java", "mvn", "redis-server", "go")
@pytest.mark.extended
def test_run_with_kills_loses_nothing_and_keeps_its_journals(tmp_path: Path) -> None:
    folder, output = tmp_path / "run", tmp_path / "result.json"
    flags = ["--messages=20000", "--kills=2", f"--folder={folder}", f"--output={output}"]

    subprocess.run([sys.executable, "-m", "benchmarks.endurance", *flags], cwd=downloads.ROOT, check=True)

    (row,) = json.loads(output.read_text())["rows"]
    assert row["sent"] >= row["received"] >= row["acknowledged"] >= 20_000
    assert (row["node kills"], row["Redis kills"]) == (1, 1)
    assert (row["lost"], row["lost, audit"], row["violations, audit"]) == (0, 0, 0)
    assert row["events"] > row["sent, audit"] > 0
    assert len(list(folder.glob("*/journal/*.jsonl*"))) == 3


@pytest.mark.parametrize("change", [{"lost": 1}, {"verdict": "violated"}, {"acknowledged": 9}])
def test_loss_violation_or_incomplete_load_fails(change: table.Row) -> None:
    row: table.Row = {"messages": 10, "acknowledged": 10, "lost": 0, "verdict": "unproven"}

    assert not endurance.has_failed(row)
    assert endurance.has_failed(row | change)


def test_folder_of_an_earlier_run_is_refused(tmp_path: Path) -> None:
    (tmp_path / "ledger.json").touch()

    with pytest.raises(endurance.RunFailed, match="--audit-only"):
        endurance.prepare_folder(tmp_path, 1)


def test_run_that_would_fill_the_disk_is_refused(tmp_path: Path) -> None:
    with pytest.raises(endurance.RunFailed, match="free disk"):
        endurance.prepare_folder(tmp_path, 10**15)
