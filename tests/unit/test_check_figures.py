"""A release is refused if a published figure is of other code."""

import json
import subprocess

import pytest

from benchmarks import results
from tests.check_figures import list_stale_benchmarks


def run_git(root, *words):
    settings = "-c", "user.name=A", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"
    subprocess.run(["git", *settings, *words], cwd=root, check=True, capture_output=True)


def record(root, name, **changes):
    machine = {"version": "1.2.3", "commit": results.describe_commit(root)} | changes
    (root / f"benchmarks/results/{name}.json").write_text(json.dumps({"machine": machine}))


@pytest.fixture
def root(tmp_path):
    """A repository whose results are all of its last commit but one."""
    (tmp_path / "benchmarks/results").mkdir(parents=True)
    for name in ("benchmarks/run.py", "README.md"):
        (tmp_path / name).write_text("")
    run_git(tmp_path, "init")
    run_git(tmp_path, "add", ".")
    run_git(tmp_path, "commit", "-m", "code")
    commit = results.describe_commit(tmp_path)
    for name in results.PUBLISHED:
        (tmp_path / f"benchmarks/results/{name}.json").write_text(
            json.dumps({"machine": {"version": "1.2.3", "commit": commit}})
        )
    run_git(tmp_path, "add", ".")
    run_git(tmp_path, "commit", "-m", "figures")
    return tmp_path


def test_results_and_pages_that_a_run_has_written_leave_its_later_steps_clean(root):
    record(root, "core")
    (root / "README.md").write_text("new figures")
    record(root, "paper")

    assert list_stale_benchmarks(root, "1.2.3") == []


def test_each_kind_of_stale_figure_is_named_with_the_command_that_renews_it(root):
    run_git(root, "commit", "--allow-empty", "-m", "abandoned")
    record(root, "replicated")
    run_git(root, "reset", "--soft", "HEAD^")
    record(root, "core", version="1.2.2")
    record(root, "paper", commit="")
    record(root, "endurance", commit="commit 9b8266d4")
    (root / "benchmarks/results/topics.json").unlink()
    (root / "benchmarks/run.py").write_text("changed = True")
    record(root, "scaling")

    core, replicated, paper, scaling, topics, endurance = list_stale_benchmarks(root, "1.2.3")

    assert core.endswith('core.json is of version 1.2.2, not 1.2.3: run `make bench-page BENCH="--only core"`')
    assert "not an ancestor" in replicated
    assert "names no commit" in paper
    assert "not committed" in scaling
    assert "is missing" in topics
    assert '9b8266d4, which is not an ancestor of HEAD: run `make bench-page BENCH="--only endurance"`' in endurance


def test_a_new_version_makes_every_figure_stale(root):
    assert len(list_stale_benchmarks(root, "1.3.0")) == len(results.PUBLISHED)
