"""What tasks and their driver tell each other."""

import threading
from contextlib import ExitStack, closing

import pytest

from spark_jobs.common.errors import TaskRefused
from spark_jobs.replay import progress
from spark_jobs.replay.progress import Coordinator, await_start, claim_task, report_status


@pytest.fixture
def address():
    with closing(Coordinator(2, print)) as coordinator:
        yield coordinator.address


def test_the_driver_tells_the_totals_however_often_it_hears_them(monkeypatch):
    monkeypatch.setattr(progress, "EVERY_S", 0)
    with closing(Coordinator(2, (told := []).append)) as coordinator:
        for task, count in ((0, 3), (0, 3), (1, 4)):
            report_status(coordinator.address, task, {"send ok": count}, True)

    assert told == ["send ok 3", "send ok 7"]


def test_a_task_does_not_run_without_its_driver(monkeypatch):
    monkeypatch.setattr(progress, "ANSWER_S_MAX", 0.001)
    (coordinator := Coordinator(1, print)).close()

    with pytest.raises(TaskRefused, match="can't reach the driver"), claim_task(coordinator.address, 0, 1):
        pytest.fail("it ran")


def test_only_the_first_attempt_of_a_task_runs_and_the_others_tell_how_it_ended(address):
    with ExitStack() as running:
        for _ in range(2):
            running.enter_context(claim_task(address, 0, 7))
        with pytest.raises(TaskRefused, match=r"task 0 of the load again.*speculation"), claim_task(address, 0, 9):
            pytest.fail("it ran")
        with pytest.raises(MemoryError), claim_task(address, 1, 10):
            raise MemoryError("no\nroom")
        with pytest.raises(TaskRefused, match=r"its calls: no room$"), claim_task(address, 1, 11):
            pytest.fail("it ran")
        assert report_status(address, 0, {}, True).failure == "no room"


def test_the_schedule_begins_with_the_last_task_and_ends_when_none_is_busy(address):
    first = threading.Thread(target=await_start, args=(address, 0))
    first.start()
    first.join(0.2)
    assert first.is_alive()
    await_start(address, 1)
    first.join()

    told = [(0, False), (0, False), (1, False), (0, False), (1, True), (0, False)]
    answers = [report_status(address, task, {}, is_busy) for task, is_busy in told]

    assert [one.quiet_s > 0 for one in answers] == [False, False, False, True, False, False]
    assert [one.has_been_quiet for one in answers] == [False, False, True, True, True, True]
