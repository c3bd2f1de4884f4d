"""The connections over which an app enqueues and cancels.

A client belongs to one event loop, so each loop gets its own, which are closed when the loop shuts down. Blocking
callers share a loop in a background thread; concurrent calls are therefore batched for them too.
"""

from __future__ import annotations

import asyncio
import functools
import os
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from typing import Any, TypeVar

from cqs.client import AsyncClient, CallFailed
from cqs.client.options import find_endpoint
from cqs.consumer.pools import Location, locate, open_pool

_T = TypeVar("_T")


class Producer:
    def __init__(self, endpoint: str | None) -> None:
        self._endpoint = endpoint
        self._pools: dict[tuple[asyncio.AbstractEventLoop, str | None, str], _Pool] = {}

    async def call(self, name: str, action: Callable[[AsyncClient, str], Awaitable[_T]]) -> _T:
        """Runs `action` with a client and the pool's URL. A pool that has gone since the last call is created again."""
        endpoint = self._endpoint or find_endpoint(os.environ)
        key = (asyncio.get_running_loop(), endpoint, name)
        if (pool := self._pools.get(key)) is None:
            pool = self._pools[key] = _Pool(locate(name, endpoint), lambda: self._pools.pop(key))
            await anext(pool.lifetime)
        try:
            return await action(pool.client, pool.url or await pool.open())
        except CallFailed as error:
            if not error.is_not_found:
                raise
        pool.url = ""
        return await action(pool.client, await pool.open())


class _Pool:
    def __init__(self, location: Location, forget: Callable[[], object]) -> None:
        self.client = AsyncClient(location.endpoint, auto_create=False)
        self.url = ""
        self.lifetime = self._close_at_shutdown(forget)
        self._location = location
        self._opening: asyncio.Task[str] | None = None

    async def open(self) -> str:
        """Concurrent callers share one look-up, and its failure."""
        if self._opening is None or self._opening.done():
            self._opening = asyncio.create_task(open_pool(self.client, self._location))
        self.url = await asyncio.shield(self._opening)
        return self.url

    async def _close_at_shutdown(self, forget: Callable[[], object]) -> AsyncGenerator[None]:
        """Closing unfinished async generators is the only hook that a loop offers at its end."""
        try:
            yield
        finally:
            forget()
            await self.client.close()


def block_on(work: Coroutine[Any, Any, _T]) -> _T:
    """Its result. It runs in the background thread, with the caller's context variables."""
    return asyncio.run_coroutine_threadsafe(work, _start_loop(os.getpid())).result()


@functools.cache
def _start_loop(pid: int) -> asyncio.AbstractEventLoop:
    """One for each process, since a thread does not survive a fork."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="cqs-producer", daemon=True).start()
    return loop
