"""Provides asyncio helpers for timeouts, early cancellation and bounded concurrency, which also work outside a task.

`asyncio.timeout` needs a current task, and on Python 3.11 a request runs without one (`cqs.util.eager`). There,
`asyncio.wait_for` loses a cancellation that comes together with the result, so that a cancelled loop goes on.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import TypeVar

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.util.eager import run_eagerly

T = TypeVar("T")


async def with_timeout(wait_s: float, work: Awaitable[T]) -> T:
    """Awaits the work, and returns its result. Raises TimeoutError after `wait_s`. Then, and if the caller is
    cancelled, the work is cancelled, and has ended when this returns."""
    future = asyncio.ensure_future(work)
    try:
        await asyncio.wait((future,), timeout=wait_s)
    finally:
        if is_late := not future.done():
            future.cancel()
            await asyncio.gather(future, return_exceptions=True)
    if is_late:
        raise TimeoutError
    return future.result()


async def wait_for_any(*events: asyncio.Event, wait_s: float | None = None) -> None:
    """Returns when one of the events is set, or after `wait_s`."""
    waits = [asyncio.ensure_future(event.wait()) for event in events]
    try:
        await asyncio.wait(waits, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for wait in waits:
            wait.cancel()


async def gather_all(*works: Awaitable[object]) -> None:
    """Runs the awaitables concurrently, and raises the first one's error only when all have ended."""
    for outcome in await asyncio.gather(*works, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome


async def cancel_all(tasks: Collection[asyncio.Task[T]]) -> None:
    """Cancels the tasks, and returns when all have ended."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def run_until(work: Awaitable[None], is_needless: Callable[[], Awaitable[bool]], period_s: float) -> bool:
    """Runs the work, but cancels it if `is_needless`, which is asked after each period. Returns whether it was done.
    The work begins in this step, and has ended when this returns. Raises what it raises."""
    loop = asyncio.get_running_loop()
    outcome: asyncio.Future[None] = loop.create_future()

    async def settle() -> None:
        try:
            await work
            outcome.set_result(None)
        except Exception as error:
            outcome.set_exception(error)
        finally:
            outcome.cancel()

    run = run_eagerly(settle(), loop)
    try:
        while not (outcome.done() or (await asyncio.wait((outcome,), timeout=period_s))[0]):
            if await is_needless() and not outcome.done():
                return False
    finally:
        while not outcome.done():  # An eager run can be cancelled only while it waits.
            run.cancel()
            await asyncio.sleep(0)
    outcome.result()
    return True


async def run_concurrently(calls: Sequence[Callable[[], Awaitable[T]]], at_once: int) -> list[T]:
    """Runs the calls in portions of `at_once`, and returns their results in order. Raises the error of the first that
    fails; calls after its portion are not started."""
    answers: list[T] = []
    for start in range(0, len(calls), at_once):
        answers += await asyncio.gather(*[call() for call in calls[start : start + at_once]])
    return answers


async def run_independently(
    calls: Sequence[Callable[[], Awaitable[object]]], at_once: int, is_late: Callable[[], bool]
) -> None:
    """Runs the calls in portions of `at_once`, until `is_late`. A call that raises StoreUnavailable or OutcomeUnknown
    does not stop the others, and its error is dropped."""
    for start in range(0, len(calls), at_once):
        await asyncio.gather(*[_ignore_store_errors(call) for call in calls[start : start + at_once]])
        if is_late():
            return


async def _ignore_store_errors(call: Callable[[], Awaitable[object]]) -> None:
    with contextlib.suppress(StoreUnavailable, OutcomeUnknown):
        await call()
