"""Background retries of calls that must reach a Redis server although their caller has given up."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from cqs.cache.redis.script import ScriptRunner
from cqs.errors import CacheUnavailable

CALLS_MAX, TRIES_MAX = 10_000, 600
PAUSE_S = 0.1


class Retries:
    """Repeats calls in the background until one server accepts them. Each is given up after a few minutes, or when the
    connection is closed."""

    def __init__(self, server: ScriptRunner) -> None:
        self._server = server
        self._tasks: set[asyncio.Task[None]] = set()

    def add(self, call: Callable[[], Awaitable[object]]) -> None:
        """Makes this idempotent call as soon as the server answers, and again if it raises CacheUnavailable."""
        if len(self._tasks) < CALLS_MAX:
            task = asyncio.create_task(self._run(call), name="retry a call of Redis")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _run(self, call: Callable[[], Awaitable[object]]) -> None:
        with contextlib.suppress(CacheUnavailable):  # Closed.
            for _ in range(TRIES_MAX):
                if await self._server.regained():
                    with contextlib.suppress(CacheUnavailable):
                        await call()
                        return
                    await asyncio.sleep(PAUSE_S)
