"""The benchmarks of the shapes of traffic and of the route: their figures, and the runs that fail."""

import json
import re
import subprocess
import sys

import msgspec
import pytest

from benchmarks import downloads, route, shapes
from benchmarks.generator import LoadFailed
from benchmarks.results import Calls, Latency, Load

CALLS = Calls(10, 10, 10, 10, Latency(1, 1, 1, 1, 1, 1))
FINE = Load(
    "mixed", 1, 30, 10, dict.fromkeys(("send", "receive", "delete"), CALLS), 0, 0, 0, 0, 0, 0, 10, 10, 0, 0, 0, 0
)


def run(name, *flags):
    command = [sys.executable, "-m", f"benchmarks.{name}", *flags]
    return subprocess.run(command, cwd=downloads.ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def list_rounds(**costs):
    return {name: [{"server µs": cost} for cost in each] for name, each in costs.items()}


def test_ratios_compare_windows_of_the_same_round():
    own = list_rounds(headline=[10, 20, 40], query=[30, 30, 60])
    other = list_rounds(headline=[20, 20, 20], query=[60, 60, 60])

    assert shapes.summarize("query", own) == {"shape": "query", "÷ headline": 1.5, "server µs": 30}
    row = shapes.summarize("query", own, other)
    assert (row["other ÷ its headline"], row["÷ other"]) == (3, 0.5)


@pytest.mark.parametrize(
    "fault", [{"errors": 1}, {"duplicates": 1}, {"waiting": 1}, {"calls": {}}, {"calls": {"send": CALLS}}]
)
def test_a_load_with_any_fault_fails(fault):
    shapes.check_load(FINE)

    with pytest.raises(LoadFailed):
        shapes.check_load(msgspec.structs.replace(FINE, **fault))


def test_background_work_is_not_on_the_route():
    calls = {("a.py", "f"): 0.5, ("a.py", "g"): 0.5, ("timer.py", "tick"): 0.1}

    assert route.add_up_files(calls) == {"a.py": 1}


@pytest.mark.extended
@pytest.mark.needs("go")
@pytest.mark.timeout(600)
def test_every_shape_runs(tmp_path):
    run("shapes", "--in-memory", "--seconds=0.6", "--rounds=1", f"--output={tmp_path}/shapes.json")

    rows = json.loads((tmp_path / "shapes.json").read_text())["rows"]
    assert [row["shape"] for row in rows] == [*shapes.SHAPES, shapes.CONTROL]
    assert all(row["server µs"] > 0 for row in rows)


@pytest.mark.extended
@pytest.mark.timeout(300)
def test_a_message_has_a_longer_route_than_an_empty_receive():
    message, empty = map(int, re.findall(r"(\d+) calls in", run("route", "--in-memory")))

    assert message > empty > 0
