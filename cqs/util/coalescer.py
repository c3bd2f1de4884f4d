"""Joins the calls of one event loop iteration into one batch, for work in which ten items cost little more than one.

    call a ── waits for the iteration's end ──► run([a, b, c]) ──┬──► a
    call b ── joins a ───────────────────────────────────────────┼──► b
    call c ── joins a ───────────────────────────────────────────┴──► c

No call waits for a timer. The busier the loop is, the more calls arrive in one iteration. A `SerialCoalescer` joins the
calls that arrive during the run before, so the slower the work is, the fewer runs there are.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from contextvars import Context, copy_context
from typing import Any

from cqs.util.aio import run_eagerly

ITEMS_MAX = 64

_Work = Callable[[Sequence[Any]], Awaitable[object]]


class Coalescer:
    """Joins concurrent calls with the same key into one batch. It belongs to one event loop."""

    def __init__(self, items_max: int = ITEMS_MAX) -> None:
        """Calls are joined up to `items_max` items. With 0, none are joined."""
        self._items_max = items_max
        self._open: dict[Hashable, _Group] = {}

    async def call[Item, Result](
        self, key: Hashable, items: Sequence[Item], run: Callable[[Sequence[Item]], Awaitable[Result]]
    ) -> tuple[Result, int]:
        """Runs the items in a batch with those of concurrent calls. Returns the batch's result, and the index at which
        these items begin in it. The `run` of any call with this key may be used. Raises what `run` raises. A run is
        cancelled only when all its calls are."""
        group, loop = self._open.get(key), asyncio.get_running_loop()
        if group is not None and len(group.items) + len(items) <= self._items_max:
            start, waiter = len(group.items), loop.create_future()
            group.items.extend(items)
            group.waiters.append(waiter)
        else:
            group = self._open[key] = _Group(list(items))
            try:
                await asyncio.sleep(0)
            except asyncio.CancelledError:
                if not group.is_abandoned():
                    group.run = run_eagerly(group.answer(run), loop)
                raise
            finally:
                if self._open.get(key) is group:
                    del self._open[key]
            if not group.waiters:
                return await run(items), 0
            start, waiter = 0, loop.create_future()
            group.waiters.insert(0, waiter)
            group.run = run_eagerly(group.answer(run), loop)
        return await group.wait(waiter), start


class SerialCoalescer:
    """Runs one batch at a time for each key, and joins the calls that arrive meanwhile into the next. A call's run
    never begins before the call, so a shared read is as recent as one of its own. It belongs to one event loop."""

    def __init__(self, items_max: float = math.inf) -> None:
        self._items_max = items_max
        self._lines: dict[Hashable, deque[tuple[_Group, _Work, Context]]] = {}
        """The groups of each key. The first is running. Each runs in the context of its first call."""

    async def call[Item, Result](
        self, key: Hashable, items: Sequence[Item], run: Callable[[Sequence[Item]], Awaitable[Result]]
    ) -> tuple[Result, int]:
        """Has the contract of `Coalescer.call`. `run` must not make a call with the same key."""
        line, waiter = self._lines.setdefault(key, deque()), asyncio.get_running_loop().create_future()
        if len(line) < 2 or len(line[-1][0].items) + len(items) > self._items_max:
            line.append((_Group([]), run, copy_context()))
        group = line[-1][0]
        start = len(group.items)
        group.items.extend(items)
        group.waiters.append(waiter)
        if len(line) == 1:
            self._start(key)
        return await group.wait(waiter), start

    def _start(self, key: Hashable) -> None:
        line = self._lines[key]
        while line and line[0][0].is_abandoned():
            line.popleft()
        if line:
            group, run, context = line[0]
            group.run = context.run(run_eagerly, self._answer(key, group, run), asyncio.get_running_loop())
        else:
            del self._lines[key]

    async def _answer(self, key: Hashable, group: _Group, run: _Work) -> None:
        with suppress(asyncio.CancelledError):
            await group.answer(run)
        self._lines[key].popleft()
        self._start(key)


class _Group:
    """The calls that share a run."""

    __slots__ = ("items", "run", "waiters")

    def __init__(self, items: list[Any]) -> None:
        self.items = items
        self.waiters: list[asyncio.Future[Any]] = []
        self.run: asyncio.Task[None] | None = None

    def is_abandoned(self) -> bool:
        return all(waiter.cancelled() for waiter in self.waiters)

    async def wait(self, waiter: asyncio.Future[Any]) -> Any:
        """Returns the run's result. The last call that is cancelled cancels the run."""
        try:
            return await waiter
        except asyncio.CancelledError:
            if self.run is not None and self.is_abandoned():
                self.run.cancel()
            raise

    async def answer(self, run: _Work) -> None:
        """Runs the items, and leaves no call waiting."""
        try:
            result = await run(self.items)
        except Exception as error:
            for waiter in self.waiters:
                if not waiter.done():
                    waiter.set_exception(error)
        else:
            for waiter in self.waiters:
                if not waiter.done():
                    waiter.set_result(result)
        finally:
            for waiter in self.waiters:
                waiter.cancel()
