"""Waiting for a condition that nobody announces.

    wait_until     blocks, and looks again after a pause
    until          the same in a coroutine
    eventually     `until` without a pause, for sockets that this event loop serves
    yield_until    counts turns of the event loop instead of seconds, for tasks on a manual clock

Each returns the condition's first true result. When it gives up, it raises AssertionError with the condition's source
and its last result.
"""

import asyncio
import inspect
import time
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.error import HTTPError

WAIT_S_MAX = 60.0
TURNS_MAX = 10_000


def wait_until(
    condition: Callable[[], Any],
    within_s: float = WAIT_S_MAX,
    explain: Callable[[], object] = str,
    ignoring: type[Exception] | tuple[type[Exception], ...] = (),
    pause_s: float = 0.05,
) -> Any:
    """An exception of `ignoring` counts as false. What `explain` returns is added to the failure."""
    give_up_s = time.monotonic() + within_s
    while True:
        try:
            if result := condition():
                return result
        except ignoring as error:
            if isinstance(result := error, HTTPError):
                result.close()  # It holds the response.
        if time.monotonic() >= give_up_s:
            raise _build_failure(condition, result, f"{within_s} s", explain())
        time.sleep(pause_s)


async def until(condition: Callable[[], Any], within_s: float = WAIT_S_MAX, pause_s: float = 0.01) -> Any:
    give_up_s = time.monotonic() + within_s
    while not (result := condition()):
        if time.monotonic() >= give_up_s:
            raise _build_failure(condition, result, f"{within_s} s")
        await asyncio.sleep(pause_s)
    return result


eventually = partial(until, within_s=90, pause_s=0)


async def yield_until(condition: Callable[[], Any]) -> Any:
    for _ in range(TURNS_MAX):
        if result := condition():
            return result
        await asyncio.sleep(0)
    raise _build_failure(condition, result, f"{TURNS_MAX} turns")


async def yield_a_while() -> None:
    """Lets other tasks do all that they can without a timer, before a test checks what they have not done."""
    for _ in range(20):
        await asyncio.sleep(0)


def _build_failure(condition: Callable[[], Any], result: object, limit: str, detail: object = "") -> AssertionError:
    try:
        source = inspect.getsource(condition).strip()
    except OSError, TypeError:
        source = repr(condition)
    return AssertionError(f"still {result!r} after {limit}: {source}\n{detail}".rstrip())
