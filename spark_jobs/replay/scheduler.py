"""Runs the calls of a task when they are due, on as many threads as that takes, so that a slow answer delays no other
call: an open loop."""

from __future__ import annotations

import heapq
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import count

Job = Callable[[], None]
SATURATED = 0.85
"""The share of a core from which Python's threads mostly wait for each other."""


class CpuMeter:
    """Tells whether this process has been short of CPU in about the last second."""

    def __init__(self) -> None:
        self._began = time.monotonic(), time.process_time()
        self._is_saturated = False

    def is_saturated(self) -> bool:
        began_s, used_s = self._began
        if (passed_s := time.monotonic() - began_s) >= 1:
            self._began = began_s + passed_s, time.process_time()
            self._is_saturated = self._began[1] - used_s > SATURATED * passed_s
        return self._is_saturated


class Scheduler:
    """Thread-safe. `pending` counts the jobs that have not ended. After a job has raised, no other begins."""

    def __init__(self, threads_max: int) -> None:
        self._pool = ThreadPoolExecutor(threads_max, "replay")
        self._changed = threading.Condition()
        self._timers: list[tuple[float, int, Job]] = []
        self._waiting: dict[str, deque[Job]] = {}
        self._numbers = count()
        self._error: BaseException | None = None
        self._is_closed = False
        self.pending = 0
        threading.Thread(target=self._start_due, name="timers", daemon=True).start()

    def start(self, job: Job, key: str = "") -> None:
        """Jobs with the same key run one after another."""
        with self._changed:
            if self._is_closed:
                return
            self.pending += 1
            if key in self._waiting:
                self._waiting[key].append(job)
                return
            if key:
                self._waiting[key] = deque()
            self._pool.submit(self._run, job, key)

    def start_apart(self, job: Job) -> None:
        """For a job that may sleep for long: `close` does not wait for it."""
        with self._changed:
            self.pending += 1
        threading.Thread(target=self._run, args=(job, ""), daemon=True).start()

    def start_at(self, due_s: float, job: Job) -> None:
        """`due_s` is by the monotonic clock."""
        with self._changed:
            self.pending += 1
            heapq.heappush(self._timers, (due_s, next(self._numbers), job))
            if self._timers[0][2] is job:
                self._changed.notify()

    def check(self) -> None:
        """Raises what a job has raised."""
        if self._error is not None:
            raise self._error

    def close(self) -> None:
        """Drops the jobs that have not begun, and waits for the others."""
        with self._changed:
            self._is_closed = True
            self._changed.notify()
        self._pool.shutdown(cancel_futures=True)

    def _run(self, job: Job, key: str) -> None:
        while not self._is_closed and self._error is None:
            try:
                job()
            except BaseException as error:
                self._error = self._error or error
            with self._changed:
                self.pending -= 1
                if not self._waiting.get(key):
                    self._waiting.pop(key, None)
                    return
                job = self._waiting[key].popleft()

    def _start_due(self) -> None:
        with self._changed:
            while not self._is_closed:
                left_s = self._timers[0][0] - time.monotonic() if self._timers else None
                if left_s is not None and left_s <= 0:
                    self._pool.submit(self._run, heapq.heappop(self._timers)[2], "")
                else:
                    self._changed.wait(left_s)
