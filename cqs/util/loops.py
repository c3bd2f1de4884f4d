"""Runs the background work that never ends. A server has no other way to do so, which `make lint` checks.

No error of a loop ends a node, since the next node would meet it too. A loop that keeps failing or hangs makes the node
degraded (`cqs.util.failures`).
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import KW_ONLY, dataclass, field
from typing import NamedTuple

import structlog

from cqs.errors import CqsError
from cqs.util.aio import wait_for_any
from cqs.util.clock import Clock, SystemClock
from cqs.util.failures import (
    RETRY_S,
    Run,
    Subject,
    Work,
    find_cause,
    find_failures,
    record_failure,
    report_failure,
    report_success,
    track,
)
from cqs.util.retry import Backoff

RESTART_S, RESTART_S_MAX = 1.0, 30.0
"""The first and the longest pause after a failed step. Pauses double only up to the loop's period."""
STEP_S_MAX = 40.0
LOG_PERIOD_S = 60.0
"""How often a failure that goes on is logged."""
_retry_log = structlog.get_logger("cqs.retry")
_log = structlog.get_logger("cqs.background")


class Sleep(NamedTuple):
    """What a step returns to replace the period before the next one."""

    duration_s: float


DONE = Sleep(math.inf)
"""What a step returns to end its loop."""
Step = Callable[[], Awaitable[Sleep | None] | Sleep | None]


@dataclass(frozen=True, slots=True)
class Loop:
    """Background work: a step that is repeated, with a pause of `period_s` in between.

    A step lets its errors out, and puts the work for each queue under `isolate`. A step that takes long calls
    `report_progress`, and may then go on for ever. One that hangs is reported but not cancelled, since it may be
    writing.
    """

    name: str
    effect: str
    """A sentence that tells a user what does not happen while this fails."""
    step: Step
    period_s: float
    clock: Clock = field(default_factory=SystemClock)
    _: KW_ONLY
    first_s: float | None = None
    """The pause before the first step, if that is not the period."""
    step_s_max: float = STEP_S_MAX
    """How long a step may run without reporting anything."""
    wake: asyncio.Event | None = None
    """Ends a pause early, but not the one after a failure. It is cleared before each step."""
    subject: Subject = ""
    """Tells several loops of one name apart."""
    is_urgent: bool = False
    """Whether deliveries wait for it."""
    event: str = ""
    """The log event for a failure, if the loop has its own."""
    on_stop: Callable[[], Awaitable[None] | None] | None = None
    """Called in the end, such as to cancel the tasks that the steps have started."""

    def start(self) -> asyncio.Task[None]:
        """Runs the loop in a task, which the caller must keep, and cancel in the end."""
        return asyncio.create_task(self.run(), name=self.name)

    async def run(self) -> None:
        """Runs the loop until it is cancelled or DONE."""
        retry_s = max(RETRY_S, 2 * self.period_s)
        run = Run(find_failures(), Work(self.name, self.effect, self.is_urgent), self.subject, retry_s, self.step_s_max)
        try:
            with track(run):
                await _Supervisor(self, run).supervise()
        finally:
            run.failures.clear(run.work, run.subject)
            if self.on_stop is not None and (stopping := self.on_stop()) is not None:
                await stopping


class _Supervisor:
    """Repeats the steps of one loop, and starts it again after each failure."""

    def __init__(self, loop: Loop, run: Run) -> None:
        self._loop, self._run = loop, run
        self._backoff = Backoff(RESTART_S, max(RESTART_S, min(loop.period_s, RESTART_S_MAX)))
        self._logged: tuple[type[BaseException], float] | None = None
        """The type and time of the last logged error, until a step succeeds."""

    async def supervise(self) -> None:
        loop, task = self._loop, asyncio.current_task()
        assert task is not None
        first_s = loop.period_s if loop.first_s is None else loop.first_s
        while True:
            try:
                # A task of its own, because a failing TaskGroup may leave its task marked as cancelling.
                return await asyncio.create_task(self._repeat(first_s), name=loop.name)
            except asyncio.CancelledError as error:
                if task.cancelling():
                    raise
                self._fail(RuntimeError("A step was cancelled.").with_traceback(error.__traceback__))
            except Exception as error:
                self._fail(_find_first(error))
                if task.cancelling():  # An error of a cancelled step replaces the cancellation.
                    raise asyncio.CancelledError from error
            first_s = 0
            await loop.clock.sleep(self._backoff.take_s())

    async def _repeat(self, first_s: float) -> None:
        loop, run = self._loop, self._run
        if first_s:
            await self._pause(first_s)
        while True:
            if loop.wake is not None:
                loop.wake.clear()
            run.begin_step()
            sleep = loop.step()
            if sleep is not None and not isinstance(sleep, Sleep):
                sleep = await sleep
            run.end_step()
            if self._logged is not None:
                self._logged = None
                self._backoff.reset()
                _log.info("background_work_resumed", work=loop.name)
            if sleep == DONE:
                return
            await self._pause(loop.period_s if sleep is None else sleep.duration_s)

    def _pause(self, duration_s: float) -> Awaitable[None]:
        if self._loop.wake is None or not duration_s:
            return self._loop.clock.sleep(duration_s)
        return wait_for_any(self._loop.wake, wait_s=duration_s)

    def _fail(self, error: Exception) -> None:
        """Counts and logs a failed step. An outage of the store or of Redis stops many loops, and has its own
        warning."""
        loop, reason, now_s = self._loop, record_failure(error), self._run.failures.now_s()
        self._run.end_step()
        if self._logged is not None and self._logged[0] is type(error) and now_s < self._logged[1] + LOG_PERIOD_S:
            return
        self._logged = type(error), now_s
        if not isinstance(error, CqsError):
            _log.critical("loop_died", exc_info=error, work=loop.name)
        elif loop.event:
            _log.warning(loop.event, reason=reason)
        else:
            (_log.info if find_cause(error) else _log.warning)("background_work_failed", work=loop.name, reason=reason)


def _find_first(error: Exception) -> Exception:
    return _find_first(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


async def retry_forever[T](clock: Clock, what: str, call: Callable[[], Awaitable[T]]) -> T:
    """Repeats `call` with exponential backoff until it raises no CqsError, and returns its result. It must be
    idempotent. In background work, its failures count for that work."""
    backoff = Backoff()
    while True:
        try:
            result = await call()
        except CqsError as error:
            pause_s = backoff.take_s()
            _retry_log.warning(
                "retrying", step=what, reason=report_failure(error, what), after_ms=round(1_000 * pause_s)
            )
            await clock.sleep(pause_s)
        else:
            report_success(what)
            return result
