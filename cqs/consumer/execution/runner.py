"""Defines `Runner`, the interface for calling a job's handler, and `LocalRunner`, which does so in this process. Async
handlers run on the event loop, and plain ones in threads."""

import asyncio
import signal
import sys
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

from cqs.consumer.completion import begin_call, begin_hooks
from cqs.consumer.definitions.handler import Body, Handler
from cqs.consumer.definitions.hooks import Hooks
from cqs.consumer.execution.soft_timeout import SoftLimit
from cqs.consumer.execution.threads import Calls, Threads
from cqs.consumer.job import CURRENT, Failure, Job, PermanentError, Snooze
from cqs.consumer.outcomes import GIVEN_BACK, Outcome, decide, judge
from cqs.consumer.transport import traces

_NO_LIMIT = nullcontext()


@dataclass(slots=True, eq=False)
class Attempt:
    """Holds what a runner needs to run one delivery of a job."""

    job: Job
    handler: Handler
    body: Body
    arguments: dict[str, Any]
    trace: dict[str, str]
    failed: Outcome | None = field(default=None, kw_only=True)
    """The outcome of a job that has failed for good. If it is set, the failure hooks run instead of the handler."""
    value: object = field(default=None, kw_only=True)
    """What the handler has returned."""


class Runner(Protocol):
    """Runs handlers and hooks, in this process or in others. It is used from one event loop."""

    async def start(self, on_capacity: Callable[[int], None]) -> None:
        """Runs the start hooks. A runner that can take a limited number of attempts calls `on_capacity` whenever that
        number changes."""

    async def prepare(self, attempt: Attempt) -> None:
        """Waits until an attempt with a soft timeout can start at once. The wait does not count towards the job's
        timeouts."""

    async def run(self, attempt: Attempt) -> Outcome:
        """Calls the job's handler, or its failure hooks, and returns the outcome. Needs a task and a context of its
        own. The outcome of a job that `is_cancelled` means nothing."""

    def interrupt(self, attempt: Attempt) -> None:
        """Stops the handler, if it runs and can be stopped."""

    async def stop(self) -> None:
        """Runs the stop hooks."""


class LocalRunner:
    """Runs attempts in this process, with their in-line retries and soft timeouts. Implements `Runner`."""

    def __init__(self, hooks: Hooks, served: Calls | None = None) -> None:
        self._hooks = hooks
        self._threads = Threads(served)
        self._cancellable: dict[Attempt, asyncio.Task[Any] | None] = {}
        self._limits: dict[Attempt, SoftLimit] = {}
        self.on_soft_timeout: Callable[[Outcome], None] = lambda _: None
        """Called in the thread of a plain handler that was interrupted, when it and its middleware have ended."""

    async def start(self, on_capacity: object = None) -> None:
        await self._hooks.start()

    async def prepare(self, attempt: Attempt) -> None:
        pass

    async def run(self, attempt: Attempt) -> Outcome:
        """Calls the job's handler, or its failure hooks. Even `sys.exit()` or a stray CancelledError only fail the
        job."""
        CURRENT.set(attempt.job)
        if attempt.failed:
            await self._report(attempt, attempt.failed)
            return attempt.failed
        return self._attach_value(attempt, await self._run_handler(attempt))

    def _attach_value(self, attempt: Attempt, outcome: Outcome) -> Outcome:
        if (results := self._hooks.results) is None or outcome.name != "completed":
            return outcome
        try:
            return outcome._replace(value=results.encode_value(attempt.value))
        except Exception as error:  # the job has done its work, so it is not repeated
            reason, kind = f"the return value was not stored: {error}"[:1_000], type(error)
            return outcome._replace(reason=reason, exception=f"{kind.__module__}.{kind.__qualname__}")

    async def _run_handler(self, attempt: Attempt) -> Outcome:
        handler, job, failure = attempt.handler, attempt.job, None
        limit = None if handler.soft_timeout is None else SoftLimit(handler.soft_timeout, handler.is_async)
        for _ in range(1 + handler.inline_retries):
            if job.is_cancelled or isinstance(failure, (PermanentError, Snooze)) or (limit and limit.has_passed):
                break
            begin_call()
            try:
                with traces.start_span(handler.name, job, attempt.trace):
                    await self._call(attempt, limit)
                return judge(handler, job, None)
            except BaseException as error:
                if handler.is_async and _may_be_ctrl_c(error):
                    raise
                failure = error
        return GIVEN_BACK if job.is_cancelled else judge(handler, job, failure)

    def interrupt(self, attempt: Attempt) -> None:
        if (limit := self._limits.get(attempt)) is not None:
            limit.withdraw()
        if (task := self._cancellable.pop(attempt, None)) is not None:
            task.cancel()

    async def stop(self) -> None:
        self._threads.close()
        await self._hooks.stop()

    async def _report(self, attempt: Attempt, failed: Outcome) -> None:
        begin_hooks()
        arguments = {}
        with suppress(Exception):
            arguments = attempt.handler.decode(attempt.body.args)  # anew: the handler may have changed its own
        failure = Failure(failed.name, failed.reason, failed.traceback, arguments, failed.exception)
        self._cancellable[attempt] = asyncio.current_task()
        with suppress(asyncio.CancelledError):
            if not attempt.job.is_cancelled:
                await self._hooks.report(attempt.job, failure)
        self._cancellable.pop(attempt, None)

    async def _call(self, attempt: Attempt, limit: SoftLimit | None) -> None:
        if limit is not None:
            self._limits[attempt] = limit
        try:
            if attempt.handler.is_async:
                self._cancellable[attempt] = asyncio.current_task()
                attempt.value = await attempt.handler.call_async(attempt.job, attempt.arguments, limit or _NO_LIMIT)
            elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:
                raise error
        finally:
            self._cancellable.pop(attempt, None)
            self._limits.pop(attempt, None)

    def _call_plain(self, attempt: Attempt, limit: SoftLimit | None) -> None:
        try:
            attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)
        finally:
            if limit is not None and limit.has_raised:
                self.on_soft_timeout(self._attach_value(attempt, decide(attempt.handler, attempt.job, sys.exception())))


def _may_be_ctrl_c(error: BaseException) -> bool:
    """Returns whether the error may come from Ctrl-C. It never does in `cqs work`, which handles the signal."""
    return isinstance(error, KeyboardInterrupt) and signal.getsignal(signal.SIGINT) is signal.default_int_handler
