"""Threads for plain handlers. Unlike those of `concurrent.futures` they do not keep the process from exiting, which a
handler that hangs would otherwise prevent for ever."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import queue
import threading
from collections.abc import Callable

_Call = tuple[asyncio.Future[BaseException | None], contextvars.Context, Callable[[], object]]


class Threads:
    """As many as there have been calls at once. Used from one event loop."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._calls: queue.SimpleQueue[_Call | None] = queue.SimpleQueue()
        self._count = self._busy = 0

    def start(self, function: Callable[[], object]) -> asyncio.Future[BaseException | None]:
        """Calls it with the caller's context variables. The future gives what it raised."""
        if self._busy == self._count:
            threading.Thread(target=self._serve, name=f"cqs-worker-{self._count}", daemon=True).start()
            self._count += 1
        self._busy += 1
        returned = self._loop.create_future()
        self._calls.put((returned, contextvars.copy_context(), function))
        return returned

    def close(self) -> None:
        """Each thread ends when its call has returned."""
        for _ in range(self._count):
            self._calls.put(None)

    def _serve(self) -> None:
        for returned, context, function in iter(self._calls.get, None):
            raised = None
            try:
                context.run(function)
            except BaseException as error:
                raised = error
            with contextlib.suppress(RuntimeError):  # the loop has ended
                self._loop.call_soon_threadsafe(self._finish, returned, raised)

    def _finish(self, returned: asyncio.Future[BaseException | None], raised: BaseException | None) -> None:
        self._busy -= 1
        if not returned.cancelled():
            returned.set_result(raised)
