"""The supervisor of loops catches, logs, backs off and restarts, and shows lasting failures and hangs."""

import asyncio

import pytest
from structlog.testing import capture_logs

from cqs.errors import CqsError, StoreUnavailable
from cqs.testing.clock import ManualClock
from cqs.util.failures import LASTING_S, Failures, isolate, report_failure, report_progress
from cqs.util.loops import DONE, STEP_S_MAX, Loop, Sleep


class Script:
    """Runs a loop whose steps raise, call or return the given things in turn, and notes what each step sees."""

    def __init__(self):
        self.clock = ManualClock()
        self.failures = Failures(self.clock.monotonic_s)
        self.times, self.troubles = [], []

    def build(self, steps, period_s, **options):
        left, began_s = [*steps, DONE], self.clock.monotonic_s()

        def step():
            self.times.append(round(self.clock.monotonic_s() - began_s, 3))
            self.troubles.append([one.describe() for one in self.failures.list_troubles()])
            if isinstance(outcome := left.pop(0), BaseException):
                raise outcome
            return outcome() if callable(outcome) else outcome

        return Loop("post", "Nothing is posted.", step, period_s, self.clock, **options)

    async def run(self, steps, period_s, **options):
        with self.failures.collect(), capture_logs() as logged:
            await self.build(steps, period_s, **options).run()
        return [(one["log_level"], one["event"]) for one in logged]

    async def watch(self, duration_s):
        """Lets time pass as /ready looks on, and returns the last troubles."""
        for _ in range(round(duration_s / 2)):
            self.clock.advance_ms(2_000)
            troubles = self.failures.list_troubles()
        return [one.describe() for one in troubles]


@pytest.fixture
def script():
    return Script()


async def test_a_step_may_choose_its_pause(script):
    await script.run([None, Sleep(0.5), None], 10, first_s=0)

    assert script.times == [0, 10, 10.5, 20.5]


@pytest.mark.parametrize(
    ("period_s", "times"), [(6, [6, 7, 9, 13, 19, 25, 26]), (0.1, [0.1, 1.1, 2.1, 3.1, 4.1, 4.2, 5.2])]
)
async def test_pauses_after_failures_double_up_to_the_period(script, period_s, times):
    await script.run([*[CqsError("no")] * 4, None, CqsError("no")], period_s)

    assert script.times == times


@pytest.mark.parametrize(
    ("error", "level", "event", "reason"),
    [
        (CqsError("No."), "warning", "background_work_failed", "No."),
        (StoreUnavailable("No."), "info", "background_work_failed", "No."),
        (ValueError("a body"), "critical", "loop_died", "unexpected ValueError"),
        (ExceptionGroup("", [ValueError("a body")]), "critical", "loop_died", "unexpected ValueError"),
        (asyncio.CancelledError(), "critical", "loop_died", "unexpected RuntimeError"),
    ],
)
async def test_lasting_failure_is_logged_once_and_is_a_trouble_until_a_step_succeeds(
    script, error, level, event, reason
):
    logged = await script.run([*[error] * 25, None], 1)

    trouble = f"Nothing is posted. Background work keeps failing (post): {reason}"
    assert script.troubles == [[]] * 21 + [[trouble]] * 5 + [[]]
    assert logged == [(level, event), ("info", "background_work_resumed")]


async def test_a_loop_keeps_its_own_event(script):
    logged = await script.run([StoreUnavailable("No.")], 1, event="a")

    assert logged == [("warning", "a"), ("info", "background_work_resumed")]


async def test_a_step_that_reports_its_failure_has_not_succeeded(script):
    def fail():
        report_failure(CqsError("No."))

    await script.run([fail] * 3 + [None], 10)

    assert [bool(one) for one in script.troubles] == [False, False, False, True, False]


async def test_one_queue_fails_alone_in_a_slow_loop(script):
    served, errors = [], [ValueError()] * 3

    def serve():
        for queue in ("bad", "good"):
            with isolate(queue):
                if queue == "bad" and errors:
                    raise errors.pop()
                served.append(queue)

    await script.run([serve] * 4, 600)

    assert served == ["good", "good", "good", "bad", "good"]
    assert [bool(one) for one in script.troubles] == [False, False, False, True, False]


async def test_a_step_that_hangs_is_a_trouble_until_it_reports_progress(script):
    turns, begun = asyncio.Queue(), asyncio.Event()

    async def hang():
        begun.set()
        while wait_s := await turns.get():
            report_progress(wait_s)
            turns.task_done()

    with script.failures.collect():
        task = script.build([None, hang], 5).start()
    await begun.wait()

    assert await script.watch(STEP_S_MAX + LASTING_S) == []
    with capture_logs() as logged:
        assert await script.watch(8) == [
            "Nothing is posted. Background work keeps failing (post): It hangs, and last succeeded 67 s ago."
        ]
    (event,) = logged
    assert event["event"] == "background_work_hangs"
    assert [place.split()[1] for place in event["at"]] == ["_repeat", "hang", "get"]
    turns.put_nowait(3_600)
    await turns.join()
    assert await script.watch(3_600) == []
    assert await script.watch(100)
    turns.put_nowait(0)
    await task
    assert script.troubles[-1] == []


async def test_a_pause_of_the_process_is_no_hang(script):
    async def wait():
        script.clock.advance_ms(3_600_000)
        assert [script.failures.list_troubles() for _ in range(9)] == [[]] * 9

    assert await script.run([wait], 1) == []


async def test_an_event_ends_the_pause(script):
    wake = asyncio.Event()

    await script.run([wake.set], 3_600, wake=wake, first_s=0)

    assert (len(script.times), wake.is_set()) == (2, False)


async def test_a_cancelled_loop_ends_though_its_step_raises_something_else(script):
    begun, stops = asyncio.Event(), []

    async def fail_at_cancel():
        try:
            begun.set()
            await asyncio.Event().wait()
        finally:
            raise CqsError("No.")

    task = script.build([fail_at_cancel], 1, on_stop=lambda: stops.append(1)).start()
    await begun.wait()
    task.cancel()
    await asyncio.wait([task])

    assert (task.cancelled(), len(script.times), stops) == (True, 1, [1])
