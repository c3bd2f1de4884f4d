"""Each shipped form of the repair job, with a stand-in for nodetool."""

import os
import re
import subprocess
import time
from pathlib import Path

import pytest
import yaml

from tests.unit.sources import ROOT

DEPLOY = ROOT / "deploy"
(INCREMENTAL,) = re.findall(r"^nodetool (repair .*)", (ROOT / "docs/guides/cluster.md").read_text(), re.MULTILINE)
FULL = INCREMENTAL.replace("repair", "repair --full")
NODETOOL = """case "$*" in
  *summarize-repaired\\ cqs) printf %s "$SUMMARY" ;;
  *) echo "nodetool $*"; case "$*" in *"$FAILING"*) exit 2 ;; esac ;;
esac"""


def summarize(*ages_h: float) -> str:
    rows = [
        f"cqs      | table{number}   | {(time.time() - age_h * 3_600) * 1_000:.0f} | {time.time() * 1_000:.0f}\n"
        for number, age_h in enumerate(ages_h)
    ]
    return "keyspace | table    | min_repaired  | max_repaired \n" + "".join(rows)


def load_systemd() -> tuple[list[str], dict[str, str]]:
    (command,) = re.findall("^ExecStart=(.*)", (DEPLOY / "systemd/cqs-repair.service").read_text(), re.MULTILINE)
    return [word.replace("/etc/systemd/system", str(DEPLOY / "systemd")) for word in command.split()], {}


def load_kubernetes() -> tuple[list[str], dict[str, str]]:
    job = yaml.safe_load((DEPLOY / "kubernetes/repair.yaml").read_text())["spec"]["jobTemplate"]["spec"]
    (container,) = job["template"]["spec"]["containers"]
    return container["command"], {one["name"]: one["value"] for one in container["env"]} | {"HOSTS": "one"}


def load_compose() -> tuple[list[str], dict[str, str]]:
    project = yaml.safe_load((DEPLOY / "compose/compose.yaml").read_text())
    service = project["services"]["cassandra-3"]
    (config,) = service["configs"]
    (command,) = re.findall("; do (.*?) &&", service["command"][-1])
    file = DEPLOY / "compose" / project["configs"][config["source"]]["file"]
    return [str(file) if word == config["target"] else word for word in command.split()], {}


@pytest.fixture
def run(tmp_path: Path):
    (tmp_path / "nodetool").write_text(f"#!/bin/sh\n{NODETOOL}\n")
    (tmp_path / "nodetool").chmod(0o700)

    def run(load, summary: str, failing: str = "nothing", **more: str) -> tuple[bool, list[str]]:
        """Returns whether the job succeeded, and nodetool's arguments in each repair."""
        command, variables = load()
        variables |= {"PATH": f"{tmp_path}:{os.defpath}", "SUMMARY": summary, "FAILING": failing, **more}
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=30)
        assert done.stderr == ""
        calls = re.findall("^nodetool (.*)", done.stdout, re.MULTILINE)
        return done.returncode == 0, [re.sub(r"--(host one|username \S+|password-file \S+) ", "", one) for one in calls]

    return run


@pytest.mark.parametrize("load", [load_systemd, load_kubernetes, load_compose])
class TestEachForm:
    def test_a_job_that_is_on_time_repairs_incrementally(self, run, load):
        assert run(load, summarize(2, 2.9)) == (True, [INCREMENTAL])

    @pytest.mark.parametrize(
        "summary",
        [summarize(2, 3.9, 2), "cqs | messages | 0 | 0\n", "no stats\n", ""],
        ids=["a round was missed", "never repaired", "no tables", "no answer"],
    )
    def test_a_full_repair_goes_first_unless_a_recent_one_is_known(self, run, load, summary):
        assert run(load, summary) == (True, [FULL, INCREMENTAL])

    def test_no_incremental_repair_follows_a_full_one_that_failed(self, run, load):
        assert run(load, summarize(5), failing="--full") == (False, [FULL])

    def test_an_incremental_repair_that_fails_fails_the_job(self, run, load):
        assert run(load, summarize(2), failing=INCREMENTAL) == (False, [INCREMENTAL])


def test_one_failure_on_kubernetes_spares_no_other_node(run):
    found = run(load_kubernetes, summarize(5), failing="--host down", HOSTS="down one")

    assert found == (False, [f"--host down {FULL}", FULL, INCREMENTAL])
