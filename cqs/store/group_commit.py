"""Group commit: concurrent writes share one transaction, which an executor runs off the event loop.

    loop    submit(a) submit(b) │ submit(c)  submit(d)            ┌► results of a, b        ┌► results of c, d
                      end of the iteration: give([a, b])          │  give([c, d])           │
    executor            └──────────── run ────────────────────────┘  └───────── run ────────┘

A commit costs about the same for one row as for a hundred (the disk's fsync), so jobs that arrive while one runs go
into the next. There is no timer: a lone job starts at the end of the loop iteration in which it arrived, together with
any others of that iteration. Each commit costs one thread or process switch in each direction, and one future per
caller.

The executor is a thread (`cqs.store.sqlite.executors`) or a process (`cqs.store.sqlite.writer_process`), or a
connection (`cqs.store.postgres.writer`). SQLite's reader uses the same class: reads that arrive while one query runs
share the next.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from time import perf_counter_ns
from typing import Protocol

import structlog

from cqs.errors import CqsError, StoreUnavailable

JOBS_MAX = 256
"""Maximum number of jobs in one commit."""
COMMIT_WEIGHT_MAX = 16 << 20
"""Maximum weight (about bytes) of one commit, unless a single job weighs more."""
PENDING_WEIGHT_MAX = 64 << 20
"""Weight of jobs accepted but not done above which callers wait, first come, first served."""
CLOSED = "The store is closed."

_log = structlog.get_logger("cqs.store")


class Executor[Job, Result](Protocol):
    """Runs batches of jobs beside the event loop, one batch at a time."""

    async def open(self) -> None:
        """Starts the executor. Raises StoreUnavailable when it can't start."""

    def give(self, jobs: Sequence[Job], done: Callable[[Sequence[Result | Exception]], None]) -> None:
        """Starts a batch. `done` is called once, in the loop and after this has returned, with each job's result or an
        exception for that job alone; until then, do not call again. Raises StoreUnavailable when it can't start: then
        `done` is not called, and nothing was written."""

    def hurry(self) -> None:
        """Tells the executor that closing is imminent: from now on it may abandon a batch that takes very long, with an
        unknown outcome."""

    async def close(self) -> None:
        """Stops the executor. Call only when idle. Idempotent, even if it was never opened."""


type _Entry[Job, Result] = tuple[Job, asyncio.Future[Result] | None, int, int]
"""Job, future of its caller, weight, when it was accepted (ns)."""


class GroupCommit[Job, Result]:
    """Collects the jobs of concurrent callers into batches, and has an executor run one batch at a time. All methods
    belong to one event loop."""

    def __init__(
        self,
        executor: Executor[Job, Result],
        *,
        jobs_max: int = JOBS_MAX,
        commit_weight_max: int = COMMIT_WEIGHT_MAX,
        pending_weight_max: int = PENDING_WEIGHT_MAX,
    ) -> None:
        self.observers: list[Callable[[int, int, int], None]] = []
        """Functions that are called after each commit. They get its number of jobs, how long the first job waited, and
        how long the executor took (ns)."""
        self._executor = executor
        self._jobs_max = jobs_max
        self._commit_weight_max = commit_weight_max
        self._pending_weight_max = pending_weight_max
        self.count = 0
        """How many commits have ended."""
        self._queue: deque[_Entry[Job, Result]] = deque()
        self._waiting: deque[_Entry[Job, Result]] = deque()
        """The jobs that are not accepted yet, since too much is pending."""
        self._batch: list[_Entry[Job, Result]] = []
        self._given_ns = self._pending_weight = 0
        self._is_closing = False
        self._closed_idle = asyncio.Event()
        self._loop: asyncio.AbstractEventLoop

    @property
    def busy_s(self) -> float:
        """How long the current batch has been with the executor; 0 = there is none."""
        return (perf_counter_ns() - self._given_ns) / 1e9 if self._batch else 0.0

    async def open(self) -> None:
        """Starts the executor. Raises StoreUnavailable when it can't start."""
        self._loop = asyncio.get_running_loop()
        await self._executor.open()

    def submit(self, job: Job, weight: int = 1) -> asyncio.Future[Result]:
        """Runs the job in a coming batch, and returns the future of its result or error. While too much is pending, the
        job waits to be accepted. An accepted job is done even if the future is cancelled. Raises StoreUnavailable when
        closed."""
        if self._is_closing:
            raise StoreUnavailable(CLOSED)
        future: asyncio.Future[Result] = self._loop.create_future()
        entry = job, future, weight, perf_counter_ns()
        if not (self._batch or self._queue):
            self._loop.call_soon(self._begin)
        elif self._waiting or self._pending_weight + weight > self._pending_weight_max:
            self._waiting.append(entry)
            return future
        self._pending_weight += weight
        self._queue.append(entry)
        return future

    def post(self, job: Job, weight: int = 1) -> None:
        """Accepts the job at once, without waiting for it. Errors are logged. Ignored when closed."""
        if not self._is_closing:
            if not (self._batch or self._queue):
                self._loop.call_soon(self._begin)
            self._pending_weight += weight
            self._queue.append((job, None, weight, perf_counter_ns()))

    async def close(self) -> None:
        """Completes accepted jobs, then closes the executor. Idempotent."""
        self._is_closing = True
        self._executor.hurry()
        while self._waiting:
            if (future := self._waiting.popleft()[1]) and not future.done():
                future.set_exception(StoreUnavailable(CLOSED))
        if self._batch or self._queue:
            await self._closed_idle.wait()
        await self._executor.close()

    def _begin(self) -> None:
        """Gives the executor the first jobs of the queue, as many as one commit may have."""
        queue, batch, weight = self._queue, self._batch, 0
        while queue and len(batch) < self._jobs_max:
            weight += queue[0][2]
            if batch and weight > self._commit_weight_max:
                break
            batch.append(queue.popleft())
        self._given_ns = perf_counter_ns()
        try:
            self._executor.give([entry[0] for entry in batch], self._done)
        except CqsError as error:
            _log.error("store_hand_failed", reason=str(error))
            self._loop.call_soon(self._done, [error] * len(batch))
        except Exception as error:
            _log.exception("store_hand_failed")
            failure = StoreUnavailable(f"The store failed unexpectedly: {error}")
            self._loop.call_soon(self._done, [failure] * len(batch))

    def _done(self, results: Sequence[Result | Exception]) -> None:
        """Gives each caller of the batch its result, and begins the next batch."""
        batch, self._batch = self._batch, []
        waited_ns, took_ns = self._given_ns - batch[0][3], perf_counter_ns() - self._given_ns
        self.count += 1
        for (job, future, weight, _), result in zip(batch, results, strict=True):
            self._pending_weight -= weight
            if isinstance(result, Exception):
                if future is None:
                    _log.warning("background_write_failed", job=type(job).__name__, reason=str(result))
                elif not future.done():
                    future.set_exception(result)
            elif future is not None and not future.done():
                future.set_result(result)
        if self._waiting:
            self._accept_waiting()
        if self._queue:
            self._begin()
        elif self._is_closing:
            self._closed_idle.set()
        for observe in self.observers:
            observe(len(batch), waited_ns, took_ns)

    def _accept_waiting(self) -> None:
        """Accepts the waiting jobs for which there is room, and drops those whose callers have left."""
        while self._waiting:
            job, future, weight, _ = self._waiting[0]
            if not (future and future.done()):
                if self._queue and self._pending_weight + weight > self._pending_weight_max:
                    return
                self._pending_weight += weight
                self._queue.append((job, future, weight, perf_counter_ns()))
            self._waiting.popleft()
