"""`--part` divides the tests."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.__main__ import main
from tests.parts import PARTS, find_part
from tests.patching import ABSENT, replace_in

ROOT = Path(__file__).parents[2]


def collect(*options):
    command = [sys.executable, "-m", "pytest", "--collect-only", "tests/drills/test_drills.py", *options]
    printed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    return [line for line in printed.splitlines() if "::" in line]


@pytest.mark.extended
def test_two_parts_that_share_a_file_run_each_of_its_tests_once():
    assert sorted(collect("--part=drills") + collect("--part=drills-nodes")) == sorted(collect())


def test_a_new_folder_is_in_a_part():
    assert find_part("tests/new/test_new.py::test_new") == "rest"


def test_contributors_are_told_of_each_part():
    assert [name for name in PARTS if f"`{name}`" not in (ROOT / "CONTRIBUTING.md").read_text()] == []


@pytest.mark.parametrize(("failing", "code"), [(None, 0), ("--part=spark", "These parts failed: spark")])
def test_without_a_part_each_runs_in_turn_and_a_failure_is_reported_at_the_end(monkeypatch, failing, code):
    started = []
    replace_in(
        monkeypatch,
        "tests.__main__",
        "subprocess.call",
        lambda command: started.append(command[-1]) or command[-1] == failing,
    )
    replace_in(monkeypatch, "tests.__main__", "os.execv", ABSENT)

    with pytest.raises(SystemExit) as ended:
        main(["--all"])

    assert started == [f"--part={name}" for name in PARTS]
    assert ended.value.code == code


@pytest.mark.parametrize(
    ("failing", "code"),
    [("", 0), ("tests/spark", "of Spark"), ("--ignore=tests/spark", "before"), ("tests/crash", "after")],
)
def test_spark_has_its_own_process_and_a_failure_of_any_fails_the_run(monkeypatch, capfd, failing, code):
    program = f"import sys; print(sys.argv[-1]); sys.exit(sys.argv[-1] == {failing!r})"
    monkeypatch.setattr("tests.__main__._PYTEST", [sys.executable, "-c", program])
    monkeypatch.setattr("tests.__main__._fetch_jars", lambda is_all: None)

    with pytest.raises(SystemExit) as ended:
        main([])

    assert capfd.readouterr().out.splitlines() == [
        "--ignore=tests/spark",
        "The tests of Spark, and those after them:",
        "tests/spark",
        "tests/crash",
    ]
    assert code in ended.value.code if code else ended.value.code == 0
