"""The published figures come from the stored results, and the command that renews them survives a failed run."""

import json
import shutil
from pathlib import Path

import pytest

from benchmarks import cluster_section, excerpts, markdown, page, papers_section, plan, results, table
from benchmarks.pools import pickup

ADVICE = "run `python -m benchmarks.report`"


def test_page_is_current():
    assert page.PAGE.read_text() == page.render(), ADVICE


def test_charts_are_current():
    assert page.CHART.read_text() == page.render_chart(), ADVICE
    assert page.OFFERED_CHART.read_text() == cluster_section.render_overload_chart(), ADVICE


def store(folder, name, rows):
    (folder / f"{name}.json").write_text(json.dumps({"command": "", "machine": {}, "load_average": 0, "rows": rows}))


def test_the_table_of_offered_rates_shows_a_collapse(tmp_path):
    steps = [("CQS", 100, 100), ("CQS", 200, 150), ("CQS", 400, 0), ("control", 400, 390)]
    titles = ("server", "offered/s", "delivered/s")
    store(tmp_path, "offered-rate", [{"state": "healthy", **dict(zip(titles, one, strict=True))} for one in steps])

    assert [list(row.values()) for row in cluster_section.list_overload_rows(tmp_path)] == [["healthy", 150, 0, 390]]
    assert cluster_section.render_overload_chart(tmp_path).count("<circle") == 3


def test_a_cluster_is_sized_by_the_cost_at_each_rate_that_it_carried(tmp_path):
    costs = {100: (100, 7_000), 1_000: (990, 1_400), 3_000: (2_000, 700)}
    rows = [
        {"queues": "standard", "server": server, "offered/s": rate, "delivered/s": delivered}
        | dict.fromkeys(cluster_section.PARTS, cost - 1)
        for rate, (delivered, cost) in costs.items()
        for server in ("CQS", "control")
    ]
    store(tmp_path, "send-latency", rows)

    assert "|\n|standard|100|1.0|1.0|3.0|\n|standard|1,000|2.0|2.0|6.0|\n\n" in excerpts.render_sizes(tmp_path)


@pytest.mark.parametrize("path", excerpts.PAGES, ids=lambda path: path.name)
def test_figures_on_other_pages_are_current(path):
    assert path.read_text() == excerpts.render(path), ADVICE


def test_a_cluster_needs_several_times_the_cpu_of_a_pair():
    """README.md ("Limits") and docs/guides/setups.md say so. Both loads have ten queues and 40 clients."""
    thin, pair = table.load("cluster-cost").rows[0], table.load("replicated").rows[0]

    assert (thin["load"], pair["server"]) == ("thin", "pair")
    assert thin["node µs"] + thin["Redis µs"] + 3 * thin["Cassandra µs"] > 2 * (pair["CQS µs"] + pair["store µs"])


def test_a_table_of_several_runs_says_which_ran_where(tmp_path):
    for name, version in {"a": "1.0", "b": "2.0", "c": "1.0"}.items():
        machine = {"version": version, "python": "3.99", "cores": "8", "processor": "Z80(R)"}
        (tmp_path / f"{name}.json").write_text(json.dumps({"machine": machine}))

    assert markdown.cite(sorted(tmp_path.iterdir())) == (
        "(`a`, `c`: CQS 1.0, Python 3.99, on 8 cores of Z80; `b`: CQS 2.0, Python 3.99, on 8 cores of Z80)"
    )


def test_the_page_cites_every_published_run_and_no_other(tmp_path):
    shutil.copytree(results.FOLDER, tmp_path, dirs_exist_ok=True)
    row = {"load": "Pareto", "queue": "pool", "workers": 16, "item p50 ms": 200.0, "item p99.9 ms": 9_000.0}
    rows = [row | {"most waiting": 1_234, "most in a zone": 56}]
    store(tmp_path, "pools-pickup", rows)
    for path in tmp_path.glob("*.json"):
        path.write_text(json.dumps(json.loads(path.read_text()) | {"machine": {"version": f"<{path.stem}>"}}))

    text = " ".join(page.render(folder=tmp_path).split())

    assert {path.stem for path in tmp_path.glob("*.json") if f"CQS <{path.stem}>" in text} == set(results.PUBLISHED)
    assert "200 ms and 9.0 s on one server, with 16 workers, up to 56 items in a tenant's backlog, and 1,234" in text


def test_a_claim_without_results_says_so(tmp_path):
    shutil.copy(table.locate("scaling"), tmp_path)

    assert (
        "**The ZDMQ paper** reports a latency of 2 to 4 ms. We have not measured this."
        in papers_section.render_claims(tmp_path)
    )


def test_the_plan_measures_and_can_try_all_that_is_published_but_the_endurance():
    assert set(plan.ON_PAGE) == plan.TRIALS.keys() == set(results.PUBLISHED) - set(results.ENDURED)
    assert plan.PLAN.keys() >= set(results.ENDURED)


def test_the_load_of_the_quick_paper_is_more_than_its_workers_can_do():
    options = pickup.build_parser().parse_args(plan.PLAN["pools-pickup"][1:])
    enqueues = pickup.plan_enqueues("Pareto", options.zones, options.rate, options.seconds)
    busy_s = sum(count for _, _, count in enqueues) * pickup.ITEM_S / options.workers

    assert 1 < busy_s / enqueues[-1][0] < 1.1


STEP = """
import pathlib, signal, sys
pathlib.Path(sys.argv[-1]).write_text("new")
signal.pause() if sys.argv[1] == "hang" else sys.exit(int(sys.argv[1]))
"""


@pytest.fixture
def steps(tmp_path, monkeypatch):
    (tmp_path / "step.py").write_text(STEP)
    monkeypatch.chdir(tmp_path)


def test_a_failed_run_keeps_its_stored_results_and_the_next_one_runs(steps, tmp_path, monkeypatch):
    monkeypatch.setattr(plan, "PLAN", {"bad": ("step", "1"), "good": ("step", "0")})
    stored = [tmp_path / f"{name}.json" for name in plan.PLAN]
    for path in stored:
        path.write_text("old")

    assert plan.run_all(["bad", "good"], tmp_path, tmp_path / "unfinished") == ["bad"]
    assert [path.read_text() for path in stored] == ["old", "new"]


def test_a_run_that_hangs_is_stopped(steps):
    assert not plan.measure(["step", "hang"], Path("output.json"), limit_s=0.01)
