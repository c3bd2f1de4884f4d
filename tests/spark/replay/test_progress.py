"""What tasks and their driver tell each other."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from spark_jobs.common.errors import EndpointFailed, TaskRefused
from spark_jobs.replay import progress
from spark_jobs.replay.progress import Reporter, claim_task, fetch_totals, show_progress


def test_tasks_learn_how_far_all_of_them_are() -> None:
    told: list[str] = []
    with show_progress(told.append) as address:
        one, other = Reporter(address), Reporter(address)
        one.add({"send ok": 3})
        other.add({"send ok": 4, "receive ok": 1})
        other.close()
        one.close()
        totals = fetch_totals(address)

    assert totals == {"send ok": 7, "receive ok": 1}


def test_driver_that_is_gone_tells_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("spark_jobs.replay.progress.ANSWER_S_MAX", 0.1)
    with show_progress(lambda _: None) as address:
        pass

    assert fetch_totals(address) is None
    monkeypatch.setattr(progress, "CLAIMS_MAX", 2)
    with pytest.raises(TaskRefused, match="can't reach the driver"), claim_task(address, "s0", 1):
        pytest.fail("it ran")


def test_only_the_first_attempt_of_a_task_runs_and_the_others_tell_how_it_ended():
    with show_progress(lambda _: None) as address, ExitStack() as running:
        for task, attempt in (("s0", 7), ("s0", 7), ("s1", 8)):
            running.enter_context(claim_task(address, task, attempt))
        with pytest.raises(TaskRefused, match=r"task of s0 again.*speculation"), claim_task(address, "s0", 9):
            pytest.fail("it ran")
        with pytest.raises(EndpointFailed), claim_task(address, "s2", 10):
            raise EndpointFailed("no\nanswer")
        with pytest.raises(TaskRefused, match=r"its calls: no answer$"), claim_task(address, "s2", 11):
            pytest.fail("it ran")
