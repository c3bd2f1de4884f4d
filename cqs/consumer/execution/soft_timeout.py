"""Interrupts a handler in a way that lets it clean up. Unlike a timeout, this leaves the outcome to the handler."""

from __future__ import annotations

import asyncio
import ctypes
import math
import signal
import threading
import time

from cqs.consumer.job import SoftTimeout


class SoftLimit:
    """Interrupts the `with` blocks of one attempt `seconds` after the first began, so that they end with SoftTimeout.

    the block runs in   it gets
    an asyncio task     cancelled, since only that passes through task groups and timeouts
    the main thread     the exception from a signal handler, which also ends a blocking call
    another thread      the exception at its next Python instruction
    """

    def __init__(self, seconds: float, is_async: bool) -> None:
        self._seconds = seconds
        self._deadline_s = math.inf
        self._task = asyncio.current_task() if is_async else None
        self._lock = threading.Lock()  # keeps the exception from reaching a thread that has left the block
        self._is_inside = self._has_cancelled = False
        self._timer: asyncio.TimerHandle | threading.Timer | None = None

    @property
    def has_passed(self) -> bool:
        return self._has_cancelled or time.monotonic() >= self._deadline_s

    def __enter__(self) -> None:
        now_s = time.monotonic()
        self._deadline_s = min(self._deadline_s, now_s + self._seconds)
        if (left_s := self._deadline_s - now_s) <= 0:
            raise SoftTimeout(self._describe())
        self._is_inside = True
        if self._task:
            self._timer = self._task.get_loop().call_later(left_s, self._cancel, self._task)
        elif threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGALRM, self._raise_here)  # stays, for a signal that is under way at the exit
            signal.setitimer(signal.ITIMER_REAL, left_s)
        else:
            self._timer = threading.Timer(left_s, self._raise_in, [threading.get_ident()])
            self._timer.daemon = True
            self._timer.start()

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        with self._lock:
            self._is_inside = False
        if self._timer:
            self._timer.cancel()
        else:
            signal.setitimer(signal.ITIMER_REAL, 0)
        if isinstance(error, SoftTimeout) and not error.args:
            error.args = (self._describe(),)
        is_only_cause = self._task and self._has_cancelled and not self._task.uncancel()
        if is_only_cause and isinstance(error, asyncio.CancelledError):
            raise SoftTimeout(self._describe()) from error

    def _describe(self) -> str:
        return f"not done within {self._seconds} s"

    def _cancel(self, task: asyncio.Task[object]) -> None:
        self._has_cancelled = task.cancel()

    def _raise_here(self, _number: int, _frame: object) -> None:
        if self._is_inside:
            raise SoftTimeout

    def _raise_in(self, thread: int) -> None:
        with self._lock:
            if self._is_inside:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(SoftTimeout))
