"""Writes the statuses of jobs to the application's database in the background. Pending writes are kept in memory and
retried, so a database that fails can't fail a job.

    add ──► tried at once ──► stored
                 │ ▲
          failed ▼ │ one each RETRY_S, and BATCH at a time once the database takes them
               waiting ──► given up and logged: too old, or the process ends

A job's writes are made in order. One that the database refuses for good holds up no other job's.
"""

import asyncio
import atexit
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from cqs.consumer.log import log_failure

WAIT_S = 1.0
"""How long a caller waits for a write. Nobody waits while the database has stored no write for this long."""
TICK_S, RETRY_S, BATCH = 0.05, 1.0, 100
LOG_S, LOGGED_MAX = 10.0, 100
"""The time between two warnings of delayed writes, and the most lost writes that a stopping process logs."""
BYTES_MAX, WRITE_BYTES, AGE_S_MAX = 128 << 20, 1_000, 86_400
"""The most memory for pending writes, the overhead that is counted for each, and the age at which a write is given
up."""


@dataclass(slots=True, eq=False)
class Write:
    """Holds one write of a job's status until the database has taken it. `run` blocks, and may be repeated. `size` is
    the length of the texts that it holds."""

    job: str
    status: str
    run: Callable[[], object]
    size: int = 0
    since_s: float = 0.0
    is_logged: bool = False


class Backlog:
    """Writes the statuses of jobs in the background, and retries the writes that fail. It is thread-safe. `submit`
    calls a function in another thread. The backlog has a thread of its own while writes are pending."""

    def __init__(self, submit: Callable[[Callable[[], object]], Future[object]]) -> None:
        self._submit = submit
        self._reset()
        os.register_at_fork(after_in_child=self._reset)
        atexit.register(self._log_pending)

    def _reset(self) -> None:
        self._lock = threading.Lock()
        self._pending: dict[str, deque[Write]] = {}  # by job; each is either being tried or in `_failed`
        self._failed: deque[str] = deque()
        self._waits: dict[str, list[tuple[Future[None], float]]] = {}  # by job that is being tried: who, until when
        self._bytes = 0
        self._progress_s = 0.0  # when a write was last stored, or one was begun while no other was
        self._is_watched = self._is_working = False
        self._error = ""

    def __len__(self) -> int:
        """Returns the number of jobs with pending writes."""
        return len(self._pending)

    def add(self, write: Write, patience: int = 1) -> Future[None]:
        """Queues a write behind the job's earlier ones, without blocking. The future is done when the write is stored
        or has failed once, and at the latest after `patience` times WAIT_S. It has no error."""
        waited: Future[None] = Future()
        now_s = write.since_s = time.monotonic()
        with self._lock:
            is_full, is_first = self._bytes >= BYTES_MAX, write.job not in self._pending
            is_awaited = False
            if not is_full:
                self._bytes += write.size + WRITE_BYTES
                self._pending.setdefault(write.job, deque()).append(write)
                if is_first:
                    self._begin(write.job)
                if is_awaited := write.job in self._waits and now_s - self._progress_s < WAIT_S:
                    self._waits[write.job].append((waited, now_s + patience * WAIT_S))
                if not self._is_watched:
                    with suppress(RuntimeError):  # the interpreter is exiting, or has no threads left
                        threading.Thread(target=self._watch, name="cqs-backlog", daemon=True).start()
                        self._is_watched = True
                is_awaited &= self._is_watched
        if is_full:
            _log_loss(write, f"{BYTES_MAX >> 20} MiB of other writes are waiting for the database")
        elif is_first:
            self._try(write.job)
        if not is_awaited:
            waited.set_result(None)
        return waited

    async def finish(self, wait_s: float) -> None:
        """Waits up to `wait_s` until no write is pending, and logs the writes that remain."""
        deadline_s = time.monotonic() + wait_s
        try:
            while self._pending and time.monotonic() < deadline_s:  # noqa: ASYNC110
                await asyncio.sleep(TICK_S)
        finally:
            self._log_pending()

    def _begin(self, job: str) -> None:
        if not self._waits:
            self._progress_s = time.monotonic()
        self._waits[job] = []

    def _try(self, job: str) -> None:
        try:
            tried = self._submit(self._pending[job][0].run)
        except RuntimeError as error:  # no thread could be started
            tried = Future()
            tried.set_exception(error)
        tried.add_done_callback(partial(self._note_try, job))

    def _note_try(self, job: str, tried: Future[object]) -> None:
        error, now_s = tried.exception(), time.monotonic()
        with self._lock:
            writes = self._pending[job]
            write = writes[0]
            if is_over := error is None or now_s - write.since_s > AGE_S_MAX:
                self._bytes -= writes.popleft().size + WRITE_BYTES
            if error is None:
                self._progress_s, self._is_working = now_s, True
            else:
                self._error = f"{type(error).__name__}: {error}".partition("\n")[0][:500]
            goes_on = error is None and bool(writes)
            waits = [] if goes_on else self._waits.pop(job)
            if not writes:
                del self._pending[job]
            elif error is not None:
                self._failed.append(job)
        if is_over and error is not None:
            _log_loss(write, self._error)
        if goes_on:
            self._try(job)
        for waited, _ in waits:
            _release(waited)

    def _watch(self) -> None:
        retry_at_s, log_at_s = 0.0, 0.0
        while True:
            time.sleep(TICK_S)
            now_s, due = time.monotonic(), []
            with self._lock:
                if not self._pending:
                    self._is_watched, self._error = False, ""
                    return
                late = [one for waits in self._waits.values() for one, until_s in waits if until_s <= now_s]
                is_behind = bool(self._failed) or now_s - self._progress_s > LOG_S / 2
                if self._failed and len(self._waits) < 5 * BATCH and (self._is_working or now_s >= retry_at_s):
                    count = min(len(self._failed), BATCH if self._is_working else 1)
                    due = [self._failed.popleft() for _ in range(count)]
                    retry_at_s, self._is_working = now_s + RETRY_S, False
                for job in due:
                    self._begin(job)
            for waited in late:
                _release(waited)
            for job in due:
                self._try(job)
            if is_behind and now_s >= log_at_s:
                log_at_s = now_s + LOG_S
                log_failure("statuses_delayed", jobs=len(self), reason=self._error or "the database does not answer")

    def _log_pending(self) -> None:
        with self._lock:
            owed = [writes[-1] for writes in self._pending.values() if not writes[-1].is_logged]
        for number, write in enumerate(owed):
            write.is_logged = True
            if number < LOGGED_MAX:
                _log_loss(write, f"the process is stopping; jobs whose status it has not stored: {len(owed)}")


def _release(waited: Future[None]) -> None:
    with suppress(InvalidStateError):
        waited.set_result(None)


def _log_loss(write: Write, reason: str) -> None:
    log_failure("status_not_stored", job=write.job, status=write.status, reason=reason)
