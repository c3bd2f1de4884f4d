"""The manager holds the leases of a consumer's jobs, and decides which job starts next.

    accept ──► waiting ── take ──► running ── end ──► completed, requeued or dead-lettered
                  └── not started within WAIT_S ────► given back, which is no attempt

Every lease, of a waiting job too, is extended when a third of it has passed. The manager has a thread of its own, so a
handler that blocks delays no extension. The workers call `take`, `end` and `free` from theirs.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
import structlog

from cqs.consumer.handler import Handler, decode_body
from cqs.consumer.job import Job
from cqs.consumer.metrics import Metrics
from cqs.consumer.source import Change, Source
from cqs.util.plural import counted

TICK_S = 0.1
WAIT_S = 0.5
LIMITED_DELAY_S = 1.0
"""For a job that is given back because its task is at its limit: jobs of other tasks come first meanwhile."""
UNKNOWN_DELAY_S = 30.0
CRASHES_MAX = 10
"""Deliveries beyond a task's retries. They ended with no outcome, so the job probably kills its workers."""
PREFETCH_S, PREFETCH_MAX = 0.01, 40
"""While a worker is free, also fetch the jobs that the workers would finish in this time: none, if jobs are slow."""

_log = structlog.get_logger("cqs.consumer")


@dataclass(slots=True, eq=False)
class Lease:
    source: Source
    handle: str
    job: Job
    handler: Handler
    arguments: dict[str, Any]
    trace: dict[str, str]
    extend_at_s: float


class Manager:
    on_waiting: Callable[[], object]
    """Called when there are new jobs to take."""
    on_lost: Callable[[Lease], object]
    """Called when the lease of a job that was taken is somebody else's."""
    on_progress: Callable[[], None]
    """Called when there may be more room, or nothing left to do."""

    def __init__(self, handlers: Mapping[str, Handler], concurrency: int, lease_s: int, metrics: Metrics) -> None:
        self._handlers = handlers
        self._concurrency = concurrency
        self._lease_s = lease_s
        self._metrics = metrics
        self._leases: dict[str, Lease] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_stopped = False
        self._lock = threading.Lock()  # for all below
        self._waiting: dict[Lease, float] = {}
        self._running = 0
        self._running_by_task: Counter[Handler] = Counter()
        self._ended: deque[tuple[Lease, Change, str]] = deque()
        self._is_woken = False
        self._mean_job_s = math.inf
        metrics.running.set_function(lambda: self._running)
        metrics.waiting.set_function(lambda: len(self._waiting))

    @property
    def room(self) -> int:
        """How many more jobs to fetch."""
        with self._lock:
            prefetch = min(int(self._concurrency * PREFETCH_S / self._mean_job_s), PREFETCH_MAX)
            if self._is_stopped or self._running >= self._concurrency:
                return 0
            return self._concurrency + prefetch - self._running - len(self._waiting)

    @property
    def has_leases(self) -> bool:
        return bool(self._leases)

    def accept(self, source: Source, messages: Sequence[dict[str, Any]]) -> None:
        now_s = time.monotonic()
        leases = [lease for message in messages if (lease := self._admit(source, message, now_s))]
        if leases:
            self._leases.update((lease.handle, lease) for lease in leases)
            with self._lock:
                self._waiting.update(dict.fromkeys(leases, now_s))
            if self._is_stopped:
                self.give_back_waiting()
            else:
                self.on_waiting()

    async def keep_leases(self, is_giving_back: bool) -> None:
        """Runs until cancelled."""
        self._loop = asyncio.get_running_loop()
        extension = Change("extend", self._lease_s)
        while True:
            await asyncio.sleep(TICK_S)
            now_s = time.monotonic()
            if is_giving_back and self._waiting:
                self._give_back(now_s - WAIT_S)
            for lease in self._leases.values():
                if lease.extend_at_s <= now_s:
                    lease.extend_at_s = now_s + self._lease_s / 3
                    lease.source.change(lease.handle, extension)

    def lose(self, handle: str) -> None:
        if (lease := self._leases.pop(handle, None)) is None:
            return
        _log.warning("lease_lost", task=lease.handler.name, job=lease.job.id)
        self._metrics.get_jobs(lease.handler.name, "lost").inc()
        with self._lock:
            was_taken = self._waiting.pop(lease, None) is None
        if was_taken:
            self.on_lost(lease)

    def stop(self) -> None:
        """From now on there is no room, and no job starts. May be called from any thread, or a signal handler."""
        self._is_stopped = True

    def give_back_waiting(self) -> None:
        self._give_back(math.inf)

    def take(self) -> Lease | None:
        """The longest waiting job that the limits allow. It occupies a worker until `free`."""
        with self._lock:
            if self._running < self._concurrency and not self._is_stopped:
                for lease in self._waiting:
                    if not self._is_limited(lease.handler):
                        del self._waiting[lease]
                        self._running += 1
                        self._running_by_task[lease.handler] += 1
                        return lease
        return None

    def end(self, lease: Lease, change: Change, outcome: str) -> None:
        """Does nothing if the lease was lost or has ended."""
        self._ended.append((lease, change, outcome))
        self._wake()

    def free(self, lease: Lease, took_s: float) -> None:
        with self._lock:
            self._running -= 1
            self._running_by_task[lease.handler] -= 1
            mean_s = took_s if self._mean_job_s == math.inf else 0.9 * self._mean_job_s + 0.1 * took_s
            self._mean_job_s = max(mean_s, 1e-6)
        self._wake()

    def _wake(self) -> None:
        """One wake-up serves all jobs that end before the manager's thread gets to run."""
        if not self._is_woken and self._loop is not None:
            self._is_woken = True
            with contextlib.suppress(RuntimeError):  # the loop has ended
                self._loop.call_soon_threadsafe(self._settle_ended)

    def _settle_ended(self) -> None:
        self._is_woken = False
        while self._ended:
            self._settle(*self._ended.popleft())
        self.on_progress()

    def _settle(self, lease: Lease, change: Change, outcome: str) -> None:
        if self._leases.get(lease.handle) is lease:
            del self._leases[lease.handle]
            lease.source.change(lease.handle, change)
            self._metrics.get_jobs(lease.handler.name, outcome).inc()

    def _is_limited(self, handler: Handler) -> bool:
        return handler.concurrency is not None and self._running_by_task[handler] >= handler.concurrency

    def _give_back(self, accepted_before_s: float) -> None:
        with self._lock:
            for lease in [lease for lease, accepted_s in self._waiting.items() if accepted_s < accepted_before_s]:
                del self._waiting[lease]
                delay_s = LIMITED_DELAY_S if self._is_limited(lease.handler) and not self._is_stopped else 0
                self._settle(lease, Change("requeue", delay_s, is_attempt=False), "given_back")

    def _admit(self, source: Source, message: dict[str, Any], now_s: float) -> Lease | None:
        """None for a message that can't be run; its lease is ended here."""
        handle, attributes = message["ReceiptHandle"], message["Attributes"]
        zone, attempt = attributes.get("MessageGroupId", ""), int(attributes["ApproximateReceiveCount"])

        def refuse(task: str, reason: str) -> None:
            _log.error("job_refused", task=task, job=message["MessageId"], reason=reason)
            source.change(handle, Change("dead-letter", reason=reason))
            self._metrics.get_jobs(task, "dead").inc()

        try:
            body = decode_body(message["Body"])
        except (msgspec.DecodeError, RecursionError) as error:
            refuse("", f"the message is no job: {error}")
            return None
        job = body.build_job(message["MessageId"], zone, attempt)
        if (handler := self._handlers.get(body.task)) is None:
            _log.warning("task_unknown", task=body.task[:200], job=job.id)
            source.change(handle, Change("requeue", UNKNOWN_DELAY_S, is_attempt=False))
            self._metrics.get_jobs("", "unknown").inc()
            return None
        if handler.retries is not None and job.attempt > 1 + handler.retries + CRASHES_MAX:
            times = counted(job.attempt - 1, "time")
            refuse(handler.name, f"delivered {times} without an outcome; it may crash its workers")
            return None
        try:
            arguments = handler.decode(body.args)
        except Exception as error:
            refuse(handler.name, f"the arguments do not fit {handler.name}: {error}")
            return None
        trace = {name: value.get("StringValue", "") for name, value in message.get("MessageAttributes", {}).items()}
        return Lease(source, handle, job, handler, arguments, trace, now_s + self._lease_s / 3)
