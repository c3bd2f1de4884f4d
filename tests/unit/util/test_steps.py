"""Long computations take turns, and hold up nothing else."""

import asyncio
import threading

import pytest

from cqs.errors import Overloaded
from cqs.util import steps
from cqs.util.steps import INLINE_COST_MAX, StepRunner

LONG = INLINE_COST_MAX + 1


def find_thread(*costs):
    yield from costs
    return threading.current_thread().name


def spin(until):
    while not until.is_set():
        yield LONG


async def test_a_computation_leaves_the_event_loop_before_the_step_that_would_exceed_its_budget():
    runner, half = StepRunner("own"), INLINE_COST_MAX // 2

    assert await runner.run("a", find_thread(half, half)) == threading.current_thread().name
    assert (await runner.run("a", find_thread(half, half, 1))).startswith("own")


async def test_endless_computations_hold_up_only_the_long_ones_of_their_keys(monkeypatch):
    runner, done = StepRunner("own"), threading.Event()
    busy = [asyncio.create_task(runner.run(key, spin(done))) for key in range(2 * steps.THREADS_MAX)]
    try:
        await asyncio.sleep(0)
        assert await runner.run(0, find_thread(1))
        assert await runner.run("other", find_thread(LONG))
        monkeypatch.setattr(steps, "WAIT_S_MAX", 0.01)
        with pytest.raises(Overloaded):
            await runner.run(0, find_thread(LONG))
    finally:
        done.set()
        await asyncio.gather(*busy)
    assert await runner.run(0, find_thread(LONG))


async def test_an_error_in_the_thread_is_raised_and_ends_the_turn():
    def fail():
        yield LONG
        raise ValueError("broken")

    runner = StepRunner("own")
    with pytest.raises(ValueError, match="broken"):
        await runner.run("a", fail())
    assert await runner.run("a", find_thread(LONG))
