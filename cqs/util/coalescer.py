"""Joins the calls of one event loop iteration into one, where ten items cost little more than one.

    call a ── waits for the iteration's end ──► run([a, b, c]) ──┬──► a
    call b ── joins a ───────────────────────────────────────────┼──► b
    call c ── joins a ───────────────────────────────────────────┴──► c

No call waits for a timer or for an earlier run. The busier the loop is, the more calls arrive in one iteration.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence
from typing import Any, TypeVar

ITEMS_MAX = 64

Item = TypeVar("Item")
Result = TypeVar("Result")


class Coalescer:
    """Belongs to one event loop. Needs no task (`cqs.api.http.eager`)."""

    def __init__(self, interrupted: Callable[[str], Exception], items_max: int = ITEMS_MAX) -> None:
        """`interrupted` makes the error of calls that joined one that is cancelled. `items_max`: calls are joined up to
        so many items; 0 = never."""
        self._interrupted = interrupted
        self._items_max = items_max
        self._open: dict[Hashable, tuple[list[Any], list[asyncio.Future[Any]]]] = {}
        """The items of each key, and the futures of the calls that have joined."""

    async def call(
        self, key: Hashable, items: Sequence[Item], run: Callable[[Sequence[Item]], Awaitable[Result]]
    ) -> tuple[Result, int]:
        """The result of a run with these items, and where they begin among its items. The `run` of any call with this
        key may be used. Raises what it raises. The items of a call that is cancelled may still be run."""
        group = self._open.get(key)
        if group is not None and len(group[0]) + len(items) <= self._items_max:
            start, future = len(group[0]), asyncio.get_running_loop().create_future()
            group[0].extend(items)
            group[1].append(future)
            return await future, start
        all_items, joined = group = self._open[key] = list(items), []
        try:
            try:
                await asyncio.sleep(0)
            finally:
                if self._open.get(key) is group:
                    del self._open[key]
            result = await run(all_items)
        except BaseException as error:
            failure = error if isinstance(error, Exception) else self._interrupted("The call was interrupted.")
            for future in joined:
                if not future.done():
                    future.set_exception(failure)
            raise
        for future in joined:
            if not future.done():
                future.set_result(result)
        if joined:
            await asyncio.sleep(0)  # All are answered together, so their clients' next calls may be joined again.
        return result, 0
