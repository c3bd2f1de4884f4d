"""`--part` divides the tests."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.parts import PARTS, find_part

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
