"""Runs background work that ends, such as loading the cache and deleting expired messages. Tasks are kept until done,
so that a stopping server can finish them. A failure is logged and counted (`cqs.util.failures`), but not retried here:
whoever needs the work starts it again. Work that never ends is a `cqs.util.loops.Loop`.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress

import structlog

from cqs.util.failures import Run, Work, find_failures, report_failure, track

_log = structlog.get_logger("cqs.background")
TASKS_MAX = 1_000
TURNS_AT_ONCE, TURNS_WAITING_MAX = 8, 10_000
"""How many tasks of `start_in_turn` may run at once, and how many may be queued."""
PATIENT_EVERY = 8
"""While other tasks wait, a patient one gets one turn in this many."""
DRAIN_S_MAX = 5.0
SILENT_S_MAX = 300.0
"""How long a task may go without `report_progress` before it counts as hanging."""


class Background:
    """Runs work that may outlast its request, in a bounded set of tasks on the caller's event loop."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()
        self._waiting: dict[str, tuple[Work, Callable[[], Coroutine[object, object, None]]]] = {}
        self._patient: dict[str, tuple[Work, Callable[[], Coroutine[object, object, None]]]] = {}
        self._turn_count = 0
        self._turns: set[str] = set()
        self.failures = find_failures()

    @property
    def is_busy(self) -> bool:
        return bool(self._tasks)

    def count_waiting(self) -> int:
        """Returns how many tasks wait for their turn."""
        return len(self._waiting) + len(self._patient)

    def is_waiting(self, name: str) -> bool:
        """Returns whether this task waits for its turn."""
        return name in self._waiting or name in self._patient

    def start(self, kind: Work, name: str, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        """Starts the work at once. The caller bounds the number of such tasks."""
        return self._keep(name, self._guard(kind, name, work))

    def start_in_turn(
        self, kind: Work, name: str, make: Callable[[], Coroutine[object, object, None]], *, is_patient: bool = False
    ) -> None:
        """Queues heavy work that is requested again and again. One task per name runs at a time, and TURNS_AT_ONCE in
        all, in FIFO order. Work that `is_patient` lets the others pass, until it is requested without that. Ignored if
        the name is already queued or running, or TURNS_WAITING_MAX are queued."""
        line = self._patient if is_patient else self._waiting
        if name in self._turns or name in self._waiting or name in line or len(line) >= TURNS_WAITING_MAX:
            return
        self._patient.pop(name, None)
        line[name] = kind, make
        self._next_turns()

    async def wait_for(self, kind: Work, name: str, work: Coroutine[object, object, None], wait_s: float) -> bool:
        """Starts the work, and returns whether it finished, or failed, within `wait_s`; otherwise it continues without
        the caller. With TASKS_MAX running it is not started."""
        if len(self._tasks) >= TASKS_MAX:
            work.close()
            _log.warning("background_work_dropped", work=name)
            return False
        task = self.start(kind, name, work)
        await asyncio.wait((task,), timeout=wait_s)
        return task.done()

    def _next_turns(self) -> None:
        while (self._waiting or self._patient) and len(self._turns) < TURNS_AT_ONCE:
            self._turn_count += 1
            is_patients_turn = not self._waiting or (self._patient and not self._turn_count % PATIENT_EVERY)
            line = self._patient if is_patients_turn else self._waiting
            name = next(iter(line))
            self._turns.add(name)
            kind, make = line.pop(name)
            self._keep(name, self._turn(kind, name, make()))

    def _keep(self, name: str, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _turn(self, kind: Work, name: str, work: Coroutine[object, object, None]) -> None:
        try:
            await self._guard(kind, name, work)
        finally:
            self._turns.discard(name)
            self._next_turns()

    async def _guard(self, kind: Work, name: str, work: Coroutine[object, object, None]) -> None:
        with track(Run(self.failures, kind, name, step_s_max=SILENT_S_MAX)) as run:
            run.begin_step()
            try:
                await work
            except Exception as error:
                _log.warning("background_work_failed", work=name, reason=report_failure(error, name))

    async def drain(self) -> None:
        """Waits for everything started so far, for DRAIN_S_MAX at most, so that a hanging store can't keep a server
        from stopping. Queued work that has not started is dropped."""
        self._waiting.clear()
        self._patient.clear()
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*self._tasks), DRAIN_S_MAX)
