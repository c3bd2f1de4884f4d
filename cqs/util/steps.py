"""Runs computations that are mostly short but can take minutes, so that none holds up the event loop or the others.

A computation is a generator that yields the most that its next step may cost, in about microseconds. It runs on the
event loop while the sum is small. The rest runs in a thread, in slices:

    event loop   first steps ─┐ other work ┌┐ other work ┌┐ other work ┌─ result
    thread                    └── slice ───┘└── slice ───┘└── slice ───┘

A busy thread would give the interpreter's lock to the event loop only after 5 ms, each time that the loop asks. The end
of a slice gives it up sooner, and the next slice waits for the loop.
"""

import asyncio
import time
from collections.abc import Generator, Hashable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack

from cqs.errors import Overloaded
from cqs.util.locks import KeyedLocks

type Steps[T] = Generator[int, None, T]

INLINE_COST_MAX = 10_000
SLICE_S = 0.001
THREADS_MAX = 4
"""A slice lasts as long as its last step, so with one thread a single long step would hold up all others."""
RUNNING_MAX = 16
"""The most computations that take turns in the threads, which bounds their memory."""
WAIT_S_MAX = 5.0


class StepRunner:
    """Runs computations, of which the long ones with the same key go one at a time. Its threads are its own, start with
    the first long computation, and end with the runner. Belongs to one event loop."""

    def __init__(self, name: str) -> None:
        self._threads = ThreadPoolExecutor(THREADS_MAX, name)
        self._turns = KeyedLocks()
        self._running = asyncio.Semaphore(RUNNING_MAX)

    async def run[T](self, key: Hashable, steps: Steps[T]) -> T:
        """Returns the computation's result. Raises what it raises, and Overloaded if it has not got its turn within
        WAIT_S_MAX."""
        try:
            cost = 0
            while cost <= INLINE_COST_MAX:
                cost += next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        async with AsyncExitStack() as turn:
            try:
                async with asyncio.timeout(WAIT_S_MAX):
                    await turn.enter_async_context(self._turns[key])
                    await turn.enter_async_context(self._running)
            except TimeoutError:
                raise Overloaded from None
            while True:
                if results := await asyncio.get_running_loop().run_in_executor(self._threads, _run_slice, steps):
                    return results[0]


def _run_slice[T](steps: Steps[T]) -> list[T]:
    """Runs steps for SLICE_S. Returns the result in a list, which is empty if steps remain."""
    end_s = time.perf_counter() + SLICE_S
    try:
        next(steps)
        while time.perf_counter() < end_s:
            next(steps)
    except StopIteration as end:
        return [end.value]
    return []
