"""What is limited in time keeps its result, its error and its cancellation."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cqs.util.aio import run_until, with_timeout

FOR_EVER_S = 600
CQS = Path(__file__).parents[2] / "cqs"


async def test_a_result_in_time_is_returned() -> None:
    async def work() -> str:
        await asyncio.sleep(0)
        return "done"

    assert await with_timeout(FOR_EVER_S, work()) == "done"


async def test_an_error_in_time_is_raised() -> None:
    async def work() -> None:
        raise ValueError("broken")

    with pytest.raises(ValueError, match="broken"):
        await with_timeout(FOR_EVER_S, work())


async def test_what_takes_longer_is_cancelled_and_has_ended() -> None:
    ended: list[bool] = []

    async def work() -> None:
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            await asyncio.sleep(0)
            ended.append(True)

    with pytest.raises(TimeoutError):
        await with_timeout(0, work())

    assert ended == [True]


@pytest.mark.parametrize("steps", range(8))
async def test_a_cancellation_together_with_the_result_is_not_lost(steps: int) -> None:
    """`asyncio.wait_for` returned on Python 3.11, in one of these steps."""
    event = asyncio.Event()

    async def loop() -> None:
        while True:
            await with_timeout(FOR_EVER_S, event.wait())
            event.clear()

    task = asyncio.create_task(loop())
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    event.set()
    for _ in range(steps):
        await asyncio.sleep(0)
    task.cancel()
    for _ in range(10):
        await asyncio.sleep(0)

    assert task.cancelled()


async def test_a_cancelled_caller_ends_the_work() -> None:
    awaited = asyncio.get_running_loop().create_future()
    task = asyncio.create_task(with_timeout(FOR_EVER_S, awaited))
    await asyncio.sleep(0)

    task.cancel()
    await asyncio.gather(task, return_exceptions=True)

    assert awaited.cancelled()
    assert task.cancelled()


def test_nothing_uses_what_loses_cancellations() -> None:
    assert [path for path in CQS.rglob("*.py") if "asyncio.wait_for(" in path.read_text()] == []


@pytest.mark.parametrize("is_caller_cancelled", [False, True])
async def test_work_that_is_needless_or_whose_caller_is_cancelled_has_ended(is_caller_cancelled: bool) -> None:
    steps = []

    async def work() -> None:
        try:
            for _ in range(20):  # It waits for no future here, so a single cancellation would be missed.
                await asyncio.sleep(0)
            await asyncio.sleep(FOR_EVER_S)
        finally:
            steps.append("ended")

    async def is_needless() -> bool:
        if is_caller_cancelled:
            raise asyncio.CancelledError
        return True

    (outcome,) = await asyncio.gather(run_until(work(), is_needless, 0), return_exceptions=True)

    assert steps == ["ended"]
    assert isinstance(outcome, asyncio.CancelledError) if is_caller_cancelled else outcome is False
