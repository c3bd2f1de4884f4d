"""Runs background work that no request waits for, such as loading the cache and deleting expired messages. Tasks are
kept until done, so that a stopping server can finish them. A failure is logged and not retried here: whoever needs the
work starts it again.

No error of background work ends a node, since the next node would meet it too. A loop over queues catches each queue's
error, calls `report_failure` and goes on. `keep_running` catches the rest. Work that keeps failing in any of these
ways makes the node degraded (`cqs.util.failures`), under the name of the module that its task runs.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import ContextVar
from pathlib import PurePath

import structlog

from cqs.clock import Clock
from cqs.errors import CacheUnavailable, CqsError
from cqs.util.aio import with_timeout
from cqs.util.failures import RETRY_S, Failures

_log = structlog.get_logger("cqs.background")
TASKS_MAX = 1_000
TURNS_AT_ONCE, TURNS_WAITING_MAX = 8, 10_000
"""How many tasks of `start_in_turn` may run at once, and how many may be queued."""
DRAIN_S_MAX = 5.0
RESTART_S = 1.0
Loop = Callable[[], Coroutine[object, object, None]]
_running: ContextVar[tuple[Failures, str] | None] = ContextVar("background work", default=None)
"""Where the current task's failures are recorded, and the kind of its work."""


def report_failure(error: Exception, queue: str | int = "", *, retry_s: float = RETRY_S) -> str:
    """Records a failure of the current background work, and returns a reason that may be logged. An error that is no
    CqsError is logged here, with where it was raised but without its text, which may hold a body. `queue` is a name or
    a storage id. `retry_s` is the time within which the work is tried again."""
    if not isinstance(error, CqsError):
        _log.error("unexpected_error", queue=queue, exc_info=error)
    return _record(error, queue, retry_s)


def report_success(queue: str | int = "") -> None:
    """Ends the trouble that `report_failure` began, which otherwise lasts for its `retry_s`. For a failure that ended
    a task of `Background`, give the task's name."""
    if running := _running.get():
        failures, work = running
        failures.clear(work, queue)


def _record(error: Exception, subject: str | int, retry_s: float = RETRY_S) -> str:
    """Counts a failure for the current task's work, and returns its reason. A plain CacheUnavailable does not count:
    that cache is reported by itself, or is another data centre's."""
    reason = str(error) if isinstance(error, CqsError) else f"unexpected {type(error).__name__}"
    if (running := _running.get()) and type(error) is not CacheUnavailable:
        failures, work = running
        failures.record(work, subject, reason, retry_s)
    return reason


def _follow(work: Coroutine[object, object, None], failures: Failures | None) -> Coroutine[object, object, None]:
    """Makes this the work under whose name failures are counted, and returns it. From now on, what the current task and
    its new children report counts for it."""
    if failures is not None and inspect.iscoroutine(work):
        _running.set((failures, PurePath(work.cr_code.co_filename).stem.replace("_", " ")))
    return work


async def keep_running(clock: Clock, loop: Loop, failures: Failures | None = None) -> None:
    """Runs the loop until it returns or is cancelled. After an error it starts again in RESTART_S."""
    task = asyncio.current_task()
    while task is not None and not task.cancelling():  # An error of a cancelled loop replaces the cancellation.
        try:
            # A task of its own, because a failing TaskGroup may leave its task marked as cancelling.
            return await asyncio.create_task(_follow(loop(), failures))
        except Exception as error:
            _log.critical("loop_died", exc_info=_find_first(error))
            _record(_find_first(error), "")
        await clock.sleep(RESTART_S)


def _find_first(error: Exception) -> Exception:
    return _find_first(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


class Background:
    """Runs work that may outlast its request, in a bounded set of tasks on the caller's event loop."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()
        self._waiting: dict[str, Callable[[], Coroutine[object, object, None]]] = {}
        self._turns: set[str] = set()
        self.failures = Failures()

    @property
    def is_busy(self) -> bool:
        return bool(self._tasks)

    def start_in_turn(self, name: str, make: Callable[[], Coroutine[object, object, None]]) -> None:
        """Queues heavy work that is requested again and again. One task per name runs at a time, and TURNS_AT_ONCE in
        all, in FIFO order. Ignored if the name is already queued or running, or TURNS_WAITING_MAX are queued."""
        if name in self._turns or name in self._waiting or len(self._waiting) >= TURNS_WAITING_MAX:
            return
        self._waiting[name] = make
        self._next_turns()

    async def wait_for(self, name: str, work: Coroutine[object, object, None], wait_s: float) -> bool:
        """Starts the work, and returns whether it finished, or failed, within `wait_s`; otherwise it continues without
        the caller. With TASKS_MAX running it is not started."""
        if len(self._tasks) >= TASKS_MAX:
            work.close()
            _log.warning("background_work_dropped", work=name)
            return False
        task = self._keep(name, self._guard(name, work))
        await asyncio.wait((task,), timeout=wait_s)
        return task.done()

    def _next_turns(self) -> None:
        while self._waiting and len(self._turns) < TURNS_AT_ONCE:
            name = next(iter(self._waiting))
            self._turns.add(name)
            self._keep(name, self._turn(name, self._waiting.pop(name)()))

    def _keep(self, name: str, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _turn(self, name: str, work: Coroutine[object, object, None]) -> None:
        try:
            await self._guard(name, work)
        finally:
            self._turns.discard(name)
            self._next_turns()

    async def _guard(self, name: str, work: Coroutine[object, object, None]) -> None:
        try:
            await _follow(work, self.failures)
        except Exception as error:
            _log.warning("background_work_failed", work=name, reason=report_failure(error, name))

    async def drain(self) -> None:
        """Waits for everything started so far, for DRAIN_S_MAX at most, so that a hanging store can't keep a server
        from stopping. Queued work that has not started is dropped."""
        self._waiting.clear()
        with suppress(TimeoutError):
            await with_timeout(DRAIN_S_MAX, asyncio.gather(*self._tasks))
