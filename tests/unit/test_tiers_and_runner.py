"""How the tests are divided into tiers and parts, and what `python -m tests` runs, records and prints."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests import results
from tests.__main__ import main
from tests.drills.report import MANUAL
from tests.parts import PARTS, find_part
from tests.soak.plot import IN_MANUAL
from tests.support.waiting import wait_until
from tests.tiers import MAIN_JOBS, TIERS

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


@pytest.mark.slow
def test_the_two_tiers_of_ci_run_each_test_once_that_is_not_extended():
    first, second = (collect("tests/drills/test_bodies.py", "-m", tier.markers) for tier in TIERS.values())

    assert sorted(first + second) == sorted(collect("tests/drills/test_bodies.py", "-m", "not extended"))
    assert ["API node killed, 2 nodes" in test for test in first if "test_drills.py" in test] == [True]
    assert second


@pytest.mark.parametrize("job", MAIN_JOBS)
def test_each_main_job_names_tests_that_exist(job):
    path, _, name = job.partition("::")

    assert (ROOT / "tests" / path).exists()
    assert not name or re.match(r"\w+", name)[0] in (ROOT / "tests" / path).read_text()


def test_the_nightly_workflow_runs_each_part(tmp_path):
    jobs = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())["jobs"]
    output = tmp_path / "output"

    subprocess.run(["sh", "-c", f"GITHUB_OUTPUT={output}; {jobs['list']['steps'][-1]['run']}"], cwd=ROOT, check=True)

    assert json.loads(output.read_text().removeprefix("parts=")) == list(PARTS)


class Runner:
    """`python -m tests` with a stand-in for the commands that it starts. One that has an argument in `failing` has a
    failed test beside two that pass; in `crashing`, it writes no report; in `interrupted`, it meets Ctrl-C."""

    def __init__(self, capsys):
        self.capsys, self.commit = capsys, "0123abcd"
        self.failing, self.crashing, self.interrupted = set(), set(), set()

    def call(self, command, output):
        self.started.append(command)
        if self.interrupted & set(command):
            raise KeyboardInterrupt
        if self.crashing & set(command):
            return 3
        is_failing = bool(self.failing & set(command))
        cases = "<testcase/><testcase/>" + is_failing * "<testcase><failure/></testcase>"
        for word in command:
            if word.startswith("--junitxml="):
                Path(word.partition("=")[2]).write_text(f"<testsuites><testsuite>{cases}</testsuite></testsuites>")
        return int(is_failing)

    def run(self, *arguments):
        """Returns the exit code and the last line."""
        self.started = []
        with pytest.raises(SystemExit) as ended:
            main(list(arguments))
        self.printed = self.capsys.readouterr().out
        return ended.value.code, self.printed.splitlines()[-1]

    def list_parts(self):
        return [command[-1].removeprefix("--part=") for command in self.started]


@pytest.fixture
def runner(monkeypatch, capsys, tmp_path):
    runner = Runner(capsys)
    monkeypatch.setattr("tests.__main__._call", runner.call)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("tests.__main__._fetch_jars", lambda is_all: None)
    monkeypatch.setattr(results, "RECORD", tmp_path / "results.json")
    monkeypatch.setattr(results, "describe_commit", lambda: runner.commit)
    return runner


@pytest.mark.parametrize(("failing", "code"), [(None, 0), ("--part=spark", 1)])
def test_without_a_part_each_runs_in_turn_and_a_failure_is_reported_at_the_end(runner, failing, code):
    runner.failing = {failing}

    assert runner.run("--all") == (code, f"{2 * len(PARTS)} passed, {code} failed")

    assert runner.list_parts() == list(PARTS)
    (seed,) = re.findall(r"--seed=(\d+)", " ".join(runner.started[list(PARTS).index("spark")]))
    verdict = "FAILED" if code else "passed"
    assert re.search(rf"(?m)^\| spark +\| {verdict} .*\| 0123abcd +\| {seed} +\| 0 min", runner.printed)


@pytest.mark.parametrize(("part", "workers"), [("drills-delivery", "1"), ("drills-overload", "1"), ("spark", "4")])
def test_drills_that_compare_rates_run_one_at_a_time(runner, part, workers):
    runner.run("--all", f"--part={part}")

    (command,) = runner.started
    assert command[command.index("-n") + 1] == workers


@pytest.mark.parametrize("is_changed", [False, True])
def test_an_interrupted_run_goes_on_and_keeps_its_failures_unless_the_code_has_changed(runner, is_changed):
    names = list(PARTS)
    runner.failing, runner.interrupted = {f"--part={names[0]}"}, {f"--part={names[3]}"}
    assert runner.run("--all")[0] == 130
    runner.failing, runner.interrupted, runner.commit = set(), set(), "other" if is_changed else runner.commit

    code, _ = runner.run("--all")

    assert (code, runner.list_parts()) == ((0, names) if is_changed else (1, names[3:]))
    assert (runner.run("--all")[0], runner.list_parts()) == (0, names)


def test_a_part_that_is_repeated_replaces_its_row(runner):
    runner.failing = {"--part=spark"}
    runner.run("--all")
    runner.failing, runner.commit = set(), "mended"

    assert runner.run("--all", "--part=spark", "--seed=7") == (0, "2 passed, 0 failed")

    assert re.search(r"(?m)^\| spark +\| passed .*\| mended +\| 7 ", runner.printed)
    assert runner.printed.count("0123abcd") == len(PARTS) - 1


@pytest.mark.parametrize("failing", ["", "tests/spark", "--ignore=tests/spark", "tests/crash"])
def test_spark_has_its_own_process_and_a_failure_of_any_fails_the_run(runner, failing):
    runner.failing = {failing}

    assert runner.run("--slow") == (int(bool(failing)), f"6 passed, {int(bool(failing))} failed")

    assert sorted(command[-1] for command in runner.started) == ["--ignore=tests/crash", "tests/crash", "tests/spark"]
    assert ["--ignore=tests/spark" in command for command in runner.started if "-n" in command] == [True]


@pytest.mark.parametrize(("crashing", "line"), [("lint", "4 passed, 1 failed"), ("tests/spark", "2 passed, 1 failed")])
def test_the_last_line_counts_a_command_that_fails_without_a_failed_test(runner, crashing, line):
    runner.crashing = {crashing}

    assert runner.run() == (1, line)
    assert "Left out: `make test-slow`" in runner.printed


def test_skipped_tests_and_errors_are_not_counted_as_passed(tmp_path):
    tests = "def test_a(): pass\ndef test_b(): assert 0\ndef test_c(): skip()\ndef test_d(no_such_fixture): pass"
    (tmp_path / "test_some.py").write_text(f"from pytest import skip\n{tests}")
    words = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "--junitxml=report.xml"]

    code = subprocess.run(words, cwd=tmp_path, capture_output=True).returncode

    assert str(results.count_tests(tmp_path / "report.xml", code)) == "1 passed, 2 failed, 1 skipped"


def test_the_times_count_the_tests_only_if_both_tiers_ran_in_this_run_of_ci(runner):
    runner.run()
    assert runner.run("--times", "0") == (0, "The run is incomplete.")
    runner.run("--slow")

    assert runner.run("--times", "0") == (0, "10 passed, 0 failed")
    assert re.findall(r"aim: (\d+) min", runner.printed) == ["8", "20"]
    assert runner.run("--times", str(2**40)) == (0, "The run is incomplete.")


def test_only_a_run_of_parts_records_drills_and_it_writes_their_table_even_if_interrupted(runner, monkeypatch):
    published, folder = [], results.RECORD.with_name("drill-records") / "drills-pair"
    monkeypatch.setattr("tests.drills.recording.publish", published.append)
    folder.mkdir(parents=True)
    for arguments in ([], ["--slow"], ["--all", "tests/drills"]):
        runner.run(*arguments)
        assert not published and "--record-drills" not in str(runner.started)
    runner.interrupted = {f"--record-drills={folder}"}

    assert (runner.run("--all")[0], published) == (130, [folder])


def test_the_figures_that_a_run_writes_are_no_other_commit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    written = [one.relative_to(ROOT) for one in (MANUAL, MANUAL.with_name("drills.json"), IN_MANUAL)]
    for path in (*written, Path("code.py")):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("old")
    subprocess.run(
        "git init -q && git add . && git -c user.name=a -c user.email=a commit -qm a", shell=True, check=True
    )
    clean = results.describe_commit()

    for path in written:
        path.write_text("new")
    assert results.describe_commit() == clean != ""

    Path("code.py").write_text("new")
    assert results.describe_commit().startswith(f"{clean}+")


def test_a_change_of_a_file_that_git_does_not_track_is_another_commit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run(
        "git init -q && git -c user.name=a -c user.email=a commit -qm a --allow-empty", shell=True, check=True
    )
    seen = [results.describe_commit()]

    for text in ("a", "b", "b"):
        (tmp_path / "new.py").write_text(text)
        seen.append(results.describe_commit())

    assert len(set(seen)) == 3


@pytest.mark.slow
@pytest.mark.parametrize("send", [lambda pid: os.killpg(pid, signal.SIGINT), lambda pid: os.kill(pid, signal.SIGTERM)])
def test_after_a_signal_the_commands_tidy_up_and_no_other_starts(send, tmp_path):
    stand_in = (
        "import time\ntry: open('log', 'a').write('begun '); time.sleep(100)\n"
        "finally: time.sleep(0.5); open('log', 'a').write('tidied ')"
    )
    program = (
        f"import sys, tests.__main__ as m; m.os.chdir({str(tmp_path)!r}); m.os.chdir = m._fetch_jars = lambda _: None\n"
        f"m._PYTEST = m._LINT = [sys.executable, '-c', {stand_in!r}]; m.handle_signals(); m.main([])"
    )
    log = tmp_path / "log"

    with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, start_new_session=True) as process:
        wait_until(lambda: log.read_text() == "begun begun ", ignoring=FileNotFoundError)
        send(process.pid)

    assert (process.returncode, log.read_text()) == (130, "begun begun tidied tidied ")
