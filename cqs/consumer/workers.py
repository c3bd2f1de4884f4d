"""The workers (QuiCK's Algorithm 3) run handlers, and turn what these do into changes of their leases.

A job is interrupted when its time is up, its lease is lost, or the grace period ends. Its lease ends there and then,
and an async handler is cancelled. A thread can't be stopped: it sees `Job.is_cancelled`. Either occupies its worker
until it returns, so the limits on concurrency hold.
"""

from __future__ import annotations

import asyncio
import functools
import time

import structlog

from cqs.consumer import traces
from cqs.consumer.job import CURRENT, PermanentError, Snooze
from cqs.consumer.manager import Lease, Manager
from cqs.consumer.metrics import Metrics
from cqs.consumer.source import Change
from cqs.consumer.threads import Threads

CANCEL_S_MAX = 1.0
"""How long cancelled handlers may tidy up at the end."""
_COMPLETE = Change("complete")
_GIVE_BACK = Change("requeue", 0, is_attempt=False)
_log = structlog.get_logger("cqs.consumer")


class Workers:
    """Used only from the handlers' event loop."""

    def __init__(self, manager: Manager, metrics: Metrics) -> None:
        self._manager = manager
        self._metrics = metrics
        self._loop = asyncio.get_running_loop()
        self._threads = Threads()
        self._running: dict[Lease, asyncio.Task[None]] = {}
        self._cancellable: set[Lease] = set()

    def start_waiting(self) -> None:
        while (lease := self._manager.take()) is not None:
            self._running[lease] = self._loop.create_task(self._work(lease))

    def interrupt(self, lease: Lease) -> None:
        lease.job.is_cancelled = True
        if lease in self._cancellable:
            self._cancellable.remove(lease)
            self._running[lease].cancel()

    async def finish(self, grace_s: float) -> None:
        """Waits for the running jobs; those that take longer are interrupted and given back."""
        if self._running:
            await asyncio.wait(self._running.values(), timeout=grace_s)
        for lease in self._running:
            _log.warning("job_interrupted", task=lease.handler.name, job=lease.job.id)
            self._manager.end(lease, _GIVE_BACK, "given_back")
            self.interrupt(lease)
        if self._running:
            await asyncio.wait(self._running.values(), timeout=CANCEL_S_MAX)
        self._threads.close()

    async def _work(self, lease: Lease) -> None:
        handler, started_s = lease.handler, time.monotonic()
        limit = None if handler.timeout is None else self._loop.call_later(handler.timeout, self._time_out, lease)
        CURRENT.set(lease.job)
        try:
            error = await self._attempt(lease)
            if not lease.job.is_cancelled:
                self._end(lease, error)
        finally:
            if limit is not None:
                limit.cancel()
            del self._running[lease]
            took_s = time.monotonic() - started_s
            self._metrics.get_seconds(handler.name).observe(took_s)
            self._manager.free(lease, took_s)
        self.start_waiting()

    async def _attempt(self, lease: Lease) -> BaseException | None:
        """What the last call of the handler raised. Even `sys.exit()` or a stray CancelledError only fail the job."""
        failure = None
        for _ in range(1 + lease.handler.inline_retries):
            if lease.job.is_cancelled:
                break
            try:
                with traces.start_span(lease.handler.name, lease.job, lease.trace):
                    await self._call(lease)
                return None
            except (PermanentError, Snooze) as error:
                return error
            except (KeyboardInterrupt, GeneratorExit):
                raise
            except BaseException as error:
                failure = error
        return failure

    async def _call(self, lease: Lease) -> None:
        if lease.handler.is_async:
            self._cancellable.add(lease)
            try:
                await lease.handler.call_async(lease.job, lease.arguments)
            finally:
                self._cancellable.discard(lease)
        else:
            returned = self._threads.start(functools.partial(lease.handler.call, lease.job, lease.arguments))
            if (error := await returned) is not None:
                raise error

    def _time_out(self, lease: Lease) -> None:
        if not lease.job.is_cancelled:
            self._end(lease, TimeoutError(f"not done within {lease.handler.timeout} s"))
            self.interrupt(lease)

    def _end(self, lease: Lease, error: BaseException | None) -> None:
        handler, job = lease.handler, lease.job
        if error is None:
            self._manager.end(lease, _COMPLETE, "completed")
        elif isinstance(error, Snooze):
            self._manager.end(lease, Change("requeue", error.seconds, is_attempt=False), "snoozed")
        else:
            reason = _describe(error)
            if isinstance(error, PermanentError) or (handler.retries is not None and job.attempt > handler.retries):
                change, outcome = Change("dead-letter", reason=reason), "dead"
            else:
                change, outcome = Change("requeue", handler.choose_backoff_s(job.attempt)), "retried"
            self._manager.end(lease, change, outcome)
            fields = {"task": handler.name, "job": job.id, "zone": job.zone, "attempt": job.attempt}
            _log.error("job_failed", **fields, outcome=outcome, reason=reason, exc_info=error)


def _describe(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}".removesuffix(": ")
    except Exception:
        return type(error).__name__
