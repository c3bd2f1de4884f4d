"""A soak's plot says what it is of, so that a release can refuse it."""

from argparse import Namespace
from xml.etree import ElementTree

import pytest

import cqs
from benchmarks import chart
from benchmarks.results import machine
from tests.soak import plot

PANELS = [chart.Panel("messages waiting", {"all queues": [1, 5, 2]})]


@pytest.fixture
def path(tmp_path):
    plot.write(PANELS, 2, Namespace(plot=tmp_path / "soak.svg", minutes=45, settings=["--cache-window", "1000"]))
    return tmp_path / "soak.svg"


def test_a_soak_of_this_version_that_passed_is_current(path):
    plot.add_verdict(path, is_passed=True)

    shown = "".join(ElementTree.parse(path).getroot().itertext())
    assert f"CQS {cqs.__version__}" in shown and machine()["processor"] in shown
    assert "45 minutes with --cache-window 1000. The soak passed." in shown
    assert plot.list_stale(path) == []


def test_a_soak_that_did_not_finish_or_failed_is_refused(path):
    assert "did not pass" in plot.list_stale(path)[0]

    plot.add_verdict(path, is_passed=False)

    assert "FAILED" in path.read_text() and "did not pass" in plot.list_stale(path)[0]


def test_a_plot_of_another_version_or_of_none_is_refused(path, monkeypatch):
    plot.add_verdict(path, is_passed=True)
    monkeypatch.setattr(cqs, "__version__", "99.0.0")
    assert "not 99.0.0" in plot.list_stale(path)[0]

    path.write_text(chart.draw_lines(PANELS))

    assert "no known version" in plot.list_stale(path)[0]
