"""The page of drills has the last run of each, in the order of the drills."""

import dataclasses
import json
import re
import shutil
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import cqs
from tests.drills.datacenter_faults import ALONE
from tests.drills.drills import DRILLS, Drill
from tests.drills.faults import nothing
from tests.drills.load import Run
from tests.drills.made_up import ROW
from tests.drills.place import Kind
from tests.drills.report import MANUAL, commit_here, insert_totals, keep, list_stale, page, read_rows
from tests.drills.result import LOST_IN_POPS, Result
from tests.drills.verdict import Cause, Verdict
from tests.support.needs import absent


def test_last_figures_of_each_drill_are_kept_in_order(tmp_path: Path) -> None:
    other = dataclasses.replace(ROW, name=DRILLS[0].name, seed=8)
    long = dataclasses.replace(ROW, is_long=True, messages=100_000)

    for row in (dataclasses.replace(ROW, seed=1), ROW, long, other):
        keep(row, tmp_path)

    text = (tmp_path / "drills.md").read_text()
    assert [row["seed"] for row in json.loads((tmp_path / "drills.json").read_text()).values()] == [8, 7]
    assert text.splitlines()[-4:-2] == [
        f"|{other.name} (short)|passed|1,999|0||3/4|0|20|0.2|",
        f"|{ROW.name}|passed|1,999|0||3/4|0|20|0.2|",
    ]


def test_drill_that_failed_takes_the_place_of_its_last_success(tmp_path: Path) -> None:
    keep(ROW, tmp_path)
    keep(dataclasses.replace(ROW, lost=2, broken=["2 lost, at most 0"]), tmp_path)

    text = (tmp_path / "drills.md").read_text()
    assert "|passed|" not in text
    assert f"|{ROW.name} (short)|FAILED: 2 lost, at most 0|1,999|2|" in text


def test_figures_of_a_drill_that_is_no_more_are_dropped(tmp_path: Path) -> None:
    keep(dataclasses.replace(ROW, name="gone"), tmp_path)

    assert json.loads((tmp_path / "drills.json").read_text()) == {}


@pytest.mark.parametrize("is_long", [False, True])
def test_failure_stays_until_the_version_that_failed_has_passed(is_long: bool, tmp_path: Path) -> None:
    passed = dataclasses.replace(ROW, is_long=is_long)
    failed = dataclasses.replace(passed, broken=["1 stuck, at most 0"])
    keep(failed, tmp_path)

    keep(dataclasses.replace(ROW, is_long=not is_long), tmp_path)
    assert read_rows(tmp_path) == [failed]

    keep(passed, tmp_path)
    assert read_rows(tmp_path) == [passed]


def test_rows_of_another_version_are_dropped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    keep(ROW, tmp_path)
    monkeypatch.setattr(cqs, "__version__", "99.0.0")
    new = dataclasses.replace(ROW, name=DRILLS[0].name, version="99.0.0")

    keep(new, tmp_path)
    keep(ROW, tmp_path)

    assert read_rows(tmp_path) == [new]


def test_rows_that_are_kept_at_once_all_reach_the_manual(tmp_path: Path) -> None:
    shutil.copy(MANUAL, tmp_path)
    rows = [dataclasses.replace(ROW, name=drill.name, processor=f"Z{at % 2}") for at, drill in enumerate(DRILLS[:8])]

    with ThreadPoolExecutor(len(rows)) as threads:
        list(threads.map(keep, rows, [tmp_path] * len(rows)))

    said = f"short runs of CQS {cqs.__version__} on Z0 and Z1. They leave out {len(DRILLS) - 8} of the {len(DRILLS)}"
    assert read_rows(tmp_path) == rows
    assert said in (tmp_path / MANUAL.name).read_text()


@pytest.mark.parametrize(("long", "length"), [
    (0, "short"), (2, f"2 long and {len(DRILLS) - 2} short"), (len(DRILLS), "long"),
])  # fmt: skip
def test_figures_of_all_drills_say_only_how_they_were_measured(long: int, length: str) -> None:
    rows = [
        dataclasses.replace(ROW, name=drill.name, processor="Z", is_long=at < long) for at, drill in enumerate(DRILLS)
    ]

    said = f"\nThe figures come from {length} runs of CQS {cqs.__version__} on Z.\n"
    assert said in insert_totals(MANUAL.read_text(), rows)


@pytest.mark.parametrize(("change", "problem"), [
    ({}, ""), ({"version": "0.1.0"}, "another version"), ({"name": "gone"}, "no longer exist"),
    ({"name": DRILLS[1].name}, "have no run"), ({"broken": ["1 lost"]}, "failed"),
    ({"commit": "0123abcde+"}, "not in this branch"), ({"acknowledged": 5}, "not that of drills.json"),
])  # fmt: skip
def test_what_is_stale_or_missing_is_listed(change: dict[str, object], problem: str, tmp_path: Path) -> None:
    if not (commit := commit_here().removesuffix("+")):
        absent("needs the git history", "git clone")
    row = dataclasses.replace(ROW, commit=commit, place=str(Kind.PAIR))
    rows = [dataclasses.replace(row, name=drill.name) for drill in DRILLS if not drill.is_apart]
    (tmp_path / MANUAL.name).write_text(insert_totals(MANUAL.read_text(), rows))
    rows[0] = dataclasses.replace(rows[0], **change)
    (tmp_path / "drills.json").write_text(json.dumps(dict(enumerate(map(dataclasses.asdict, rows)))))

    stale = list_stale(tmp_path)

    assert any(problem in one for one in stale) if problem else stale == []


def test_page_counts_what_interrupted_pops_took_apart_from_losses() -> None:
    assert "|passed|1,999|0|12|3/4|" in page([dataclasses.replace(ROW, told={LOST_IN_POPS: 12})])


def test_page_says_which_drills_have_no_figures() -> None:
    missing = page([ROW]).partition("Not run: ")[2].removesuffix(".\n").split("; ")

    assert missing == [drill.name for drill in DRILLS if drill.name != ROW.name]


def test_page_is_current() -> None:
    """A new drill changes the table's first sentence at the next run."""
    text = MANUAL.read_text()

    assert re.sub(r"of the \d+ drills", f"of the {len(DRILLS)} drills", text) == insert_totals(text, read_rows())


def test_manual_adds_up_a_set_up_and_names_a_failure() -> None:
    passed = dataclasses.replace(ROW, place=str(Kind.PAIR), told={LOST_IN_POPS: 12})
    failed = dataclasses.replace(passed, name=DRILLS[0].name, lost=2, broken=["2 lost, at most 0"])

    text = insert_totals(MANUAL.read_text(), [passed, failed])

    assert f"|A pair|1 of 2|3,998|2|24|6|0|\n\nFAILED: {failed.name}: 2 lost, at most 0.\n" in text
    assert "|One server|" not in text and "## Soak" in text


def test_bound_on_duplicates_is_a_share_but_in_a_short_version_one_answer_a_fault() -> None:
    drill = Drill("leases lost", Kind.REDIS_SQLITE, nothing)

    assert [drill.duplicates_max(2_000, faults) for faults in (0, 1, 2)] == [10, 10, 20]
    assert [drill.duplicates_max(messages, 12) for messages in (10_000, 100_000)] == [10, 100]


def test_bound_on_duplicates_below_a_thousandth_is_nothing_in_a_short_version() -> None:
    in_flight = Drill("node killed", Kind.EMBEDDED, nothing, duplicates_share=0, duplicates_each=80)
    rolling = Drill("rolling", Kind.EMBEDDED, nothing, duplicates_share=0.000001)

    assert in_flight.duplicates_max(2_000, 2) == 160
    assert [rolling.duplicates_max(messages, 2) for messages in (2_000, 1_000_000)] == [0, 1]


@pytest.mark.parametrize(("cause", "is_long", "is_broken"), [
    (Cause.COPY, False, False), (Cause.DELETE, False, False), (Cause.FAULT, False, True), (Cause.LATE, False, False),
    (Cause.COPY, True, True), (Cause.DELETE, True, True), (Cause.LATE, True, True),
])  # fmt: skip
def test_calls_that_nobody_answered_and_slow_readers_break_no_bound_in_a_short_version(
    cause: Cause, is_long: bool, is_broken: bool
) -> None:
    drill = Drill("drill", Kind.EMBEDDED, nothing, duplicates_share=0)
    run = Run(drill.load, lambda: [1], 7)
    verdict = Verdict(attempted=2_000, acknowledged=2_000, causes=Counter({cause: 11}))

    assert bool(Result(drill, is_long, 7, run, verdict, 1.0).broken) == is_broken


@pytest.mark.parametrize(("alone", "is_broken"), [(0, True), (49, True), (50, False)])
@pytest.mark.parametrize("is_replica_lost", [False, True])
def test_messages_that_were_deleted_in_the_lost_data_centre_alone_may_reappear(
    alone: int, is_broken: bool, is_replica_lost: bool
) -> None:
    drill = Drill("drill", Kind.TWO_DATACENTERS, nothing, duplicates_share=0.01, is_replica_lost=is_replica_lost)
    run = Run(drill.load, lambda: [1], 7)
    run.history.told[ALONE] = alone
    verdict = Verdict(attempted=4_000, acknowledged=4_000, resurrected=50)

    assert bool(Result(drill, False, 7, run, verdict, 1.0).broken) == (is_broken or not is_replica_lost)


def test_second_pop_breaks_a_drill_that_allows_duplicates_and_a_loss_in_a_pop_is_printed() -> None:
    drill = Drill("drill", Kind.EMBEDDED, nothing, duplicates_share=1)
    verdict = Verdict(attempted=9, repeated=1, lost_in_pops=["single 3 (m3)"])
    result = Result(drill, False, 7, Run(drill.load, lambda: [1], 7), verdict, 1.0)

    assert result.broken == ["1 popped again, at most 0"]
    assert str(result).endswith("lost in a pop: single 3 (m3)")


def test_drill_in_which_no_call_succeeded_has_no_percentiles() -> None:
    drill = Drill("all dropped", Kind.EMBEDDED, nothing)

    assert Result(drill, False, 7, Run(drill.load, lambda: [1], 7), Verdict(), 1.0).percentiles_ms() == (0.0, 0.0)


def test_names_tell_drills_apart() -> None:
    assert len({drill.name for drill in DRILLS}) == len(DRILLS)
