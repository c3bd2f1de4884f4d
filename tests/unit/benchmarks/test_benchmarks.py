"""The benchmarks' calculations: ratios, what counts as a loss, and a scenario's flags of the load generator."""

import os
from collections.abc import Iterable
from itertools import count, repeat
from xml.etree import ElementTree

import msgspec
import pytest

from benchmarks import chart, comparison, figures, fleet, page, proc, run, scaling
from benchmarks.figures import CPU, CPU_PERCENT, THROUGHPUT
from benchmarks.generator import LoadFailed
from benchmarks.plan import PLAN
from benchmarks.results import Calls, Latency, Load, Run, Sample, save
from benchmarks.scenarios import SCENARIOS, SETS


def sample(server: str, repetition: int, rate: float, *, scenario: str = "mixed", mode: str = "mixed") -> Sample:
    latency = Latency(mean=1, p50=1, p95=2, p99=1000 / rate, p99_9=4, max=5)
    calls = {"send": Calls(calls=1000, calls_per_s=rate, messages=1000, messages_per_s=rate, latency_ms=latency)}
    names = ("empty_receives", "errors", "reconnects", "bytes_in", "bytes_out", "md5_checked")
    counts = dict.fromkeys((*names, "acknowledged", "received", "duplicates", "waiting"), 0)
    load = msgspec.convert(
        {
            "mode": mode,
            "seconds": 10.0,
            "calls_per_s": rate,
            "messages_per_s": rate,
            "calls": msgspec.to_builtins(calls),
            "setup_seconds": 0.0,
            "generator_cpu_s": 0.0,
            **counts,
        },
        Load,
    )
    return Sample(
        scenario=scenario,
        server=server,
        repetition=repetition,
        command="load -mode=mixed",
        cpu_s=0.5,
        resident_mb=50.0,
        other_cpu=0.0,
        load=load,
    )


def run_of(*samples: Sample) -> Run:
    names = {one.server: one.server.upper() for one in samples}
    scenarios = {one.scenario: f"title of {one.scenario}" for one in samples}
    return Run(
        command="python -m benchmarks", started="2026", machine={}, servers=names, scenarios=scenarios,
        samples=list(samples),
    )  # fmt: skip


def test_ratio_compares_windows_of_the_same_round() -> None:
    noisy = run_of(
        *(sample("cqs", 0, 300), sample("elasticmq", 0, 100)),
        *(sample("cqs", 1, 30), sample("elasticmq", 1, 10)),
        *(sample("cqs", 2, 330), sample("elasticmq", 2, 100)),
    )

    ours = figures.cells([noisy])[0].figure(THROUGHPUT)

    assert (ours.median, ours.lowest, ours.highest, ours.rounds) == (300, 30, 330, 3)
    assert ours.ratio == 3.0


def test_without_the_measure_there_is_no_ratio() -> None:
    assert figures.cells([run_of(sample("cqs", 0, 300))])[0].figure(THROUGHPUT).ratio is None


def test_the_last_run_of_a_scenario_with_the_same_servers_counts_alone() -> None:
    old, new = run_of(sample("cqs", 0, 100)), run_of(sample("cqs", 0, 200))
    others = run_of(sample("cqs", 0, 300), sample("goaws", 0, 1))

    found = figures.cells([old, others, new])

    assert [(cell.server, cell.figure(THROUGHPUT).median) for cell in found] == [
        ("cqs", 200),
        ("cqs", 300),
        ("goaws", 1),
    ]


def test_a_third_server_has_a_column() -> None:
    measured = run_of(sample("cqs", 0, 200), sample("elasticmq", 0, 100), sample("goaws", 0, 300))
    measured.servers = dict.fromkeys(("cqs", "elasticmq", "goaws"), "")

    assert comparison.list_rows(measured)[0]["goaws, in memory"] == "300 (3.00)"


def test_a_server_on_disk_is_compared_with_elasticmq_on_disk() -> None:
    rates = {"cqs": 100, "cqs-memory": 600, "elasticmq": 200, "elasticmq-h2": 50}

    (row,) = comparison.list_rows(run_of(*(sample(server, 0, rate) for server, rate in rates.items())))

    assert list(row.values())[1:] == ["50", "100 (2.00)", "200", "600 (3.00)"]


def test_cpu_is_counted_per_thousand_calls_and_for_idle_loads_per_second() -> None:
    cell = figures.cells([run_of(sample("cqs", 0, 100))])[0]

    assert cell.figure(CPU).median == 500
    assert cell.figure(CPU_PERCENT).median == 5


def row_against_elasticmq(scenario: str, mode: str) -> list[object]:
    rates = {"cqs-memory": 400, "cqs": 100, "elasticmq": 200}
    measured = run_of(*(sample(server, 0, rate, scenario=scenario, mode=mode) for server, rate in rates.items()))
    (row,) = comparison.list_rows(measured)
    return list(row.values())[1:]


def test_page_marks_less_throughput_and_longer_times() -> None:
    assert row_against_elasticmq("mixed-64x1", "mixed") == ["200", "400 (2.00)", "100 (**0.50**)"]
    assert row_against_elasticmq("rate-2000", "rate") == ["5", "2.5 (0.50)", "10 (**2.00**)"]


@pytest.mark.parametrize("scenario", ["busy-queues", "long-polls", "fifo-queues"])
def test_senders_that_never_pause_are_compared_by_throughput(scenario: str) -> None:
    assert row_against_elasticmq(scenario, "rate") == ["200", "400 (2.00)", "100 (**0.50**)"]


def test_page_names_the_version_the_machine_and_the_python_of_each_run(tmp_path) -> None:
    measured = run_of(sample("cqs", 0, 100, scenario="mixed-64x1"))
    measured.machine = {"version": "9.9", "cores": "4", "processor": "Z80", "python": "3.99.1"}
    save(measured, path := tmp_path / "mine.json")

    assert "|64 clients|100|\n\n(`mine`: CQS 9.9, Python 3.99.1, on 4 cores of Z80)" in page.render([path])


@pytest.mark.parametrize(
    ("scenario", "mode", "ratio", "better"), [("mixed-64x1", "mixed", 0.25, "more"), ("rate-2000", "rate", 4, "less")]
)
def test_chart_is_to_scale_and_says_what_is_better(scenario: str, mode: str, ratio: float, better: str) -> None:
    rates = {"goaws": 400, "cqs": 100}
    svg = chart.draw_bars(
        run_of(*(sample(name, 0, rate, scenario=scenario, mode=mode) for name, rate in rates.items()))
    )

    _, ours, theirs = (float(bar.attrib["width"]) for bar in ElementTree.fromstring(svg).findall("{*}rect"))
    assert ours / theirs == ratio
    assert f"{better} is better" in svg


def test_scenarios_have_one_meaning_each() -> None:
    members = [scenario for scenarios in SETS.values() for scenario in scenarios]

    assert all(SCENARIOS[scenario.name].flags() == scenario.flags() for scenario in members)
    assert len({scenario.title for scenario in SCENARIOS.values()}) == len(SCENARIOS)
    assert all(scenario.batch * scenario.size <= 1 << 20 for scenario in members)


def count_warm_up_loads(*rates: Iterable[float], limit_s: float = 1_000) -> int:
    """Warms up with one load for each series of rates."""
    windows: list[float] = []

    def build_load(series: Iterable[float]):
        remaining = iter(series)
        return lambda seconds: windows.append(seconds) or next(remaining)

    fleet.warm_up("jvm", [build_load(series) for series in rates], limit_s, lambda: sum(windows))
    return len(windows)


@pytest.mark.parametrize(
    ("rates", "rounds"),
    [
        ([100] * 9, 6),
        ([100, 101, 100, 102, 101, 103, 900], 6),
        ([100, 200, 300, 400, 500, 500, 500, 500, 500, 500], 9),
        ([100, 200, 300, 400, 500, 50, 700, 800, 800, 800, 800, 800, 800], 12),
        ([100, 100, 100, 100, 900, 100, 100], 6),
    ],
)
def test_a_warm_up_ends_when_throughput_stops_rising_whatever_one_round_says(rates: list[float], rounds: int) -> None:
    assert count_warm_up_loads(rates) == rounds


def test_a_warm_up_goes_on_while_its_slowest_load_rises() -> None:
    assert count_warm_up_loads(repeat(10_000), [10, 20, 30, 40, 50, 50, 50, 50, 50, 50]) == 2 * 9


def test_a_warm_up_ends_at_its_limit_even_within_a_round() -> None:
    assert count_warm_up_loads(count(1), count(1), limit_s=7.5 * fleet.WARM_ROUND_S) == 15
    assert count_warm_up_loads(count(1), limit_s=0) == 0


def test_a_warm_up_ignores_a_load_that_fails_and_ends_if_all_do() -> None:
    assert count_warm_up_loads(repeat(100), repeat(0)) == 2 * 6
    assert count_warm_up_loads(repeat(0), repeat(0)) == 2


def test_a_window_that_is_too_short_for_a_receive_says_what_to_do() -> None:
    with pytest.raises(LoadFailed, match=r"No receive ended .* --seconds"):
        scaling.average_rate(sample("cqs", 0, 100).load)


def test_usage_sees_this_process() -> None:
    usage = proc.usage([os.getpid()])

    assert usage.processes >= 1
    assert usage.resident_mb > 5
    assert proc.usage([]).processes == 0


@pytest.mark.parametrize("name", [name for name, command in PLAN.items() if command[0] == "benchmarks"])
def test_the_plans_runs_are_valid_and_have_the_server_that_ratios_are_to_or_us_alone(name: str) -> None:
    options = run.arguments(PLAN[name][1:])

    assert "elasticmq" in options.servers or options.servers == ["cqs"]
    assert options.repetitions >= (5 if len(options.servers) > 1 else 3)
    assert all(run.chosen(options))
