"""The source of time. The layers from `cqs.node` down to `cqs.cluster` read the time and sleep only through a `Clock`,
so that tests can run every rule that depends on time under a simulated clock."""

import asyncio
import time
from collections.abc import Coroutine
from typing import Protocol


class Clock(Protocol):
    """Tells the time and sleeps, in real time or in a simulation."""

    def now_ms(self) -> int:
        """Returns wall-clock milliseconds since the epoch. May jump in either direction."""

    def monotonic_s(self) -> float:
        """Returns seconds since an arbitrary moment, for measuring durations. Never goes back."""

    async def sleep(self, duration_s: float) -> None:
        """Lets other tasks run for this long."""


class SystemClock:
    """Reads the machine's clock."""

    __slots__ = ()

    monotonic_s = staticmethod(time.monotonic)

    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def sleep(self, duration_s: float) -> Coroutine[object, None, None]:
        return asyncio.sleep(duration_s)


class RemoteClock(SystemClock):
    """Follows another machine's clock. It runs with the monotonic clock between two readings, and before the first it
    shows this machine's time."""

    __slots__ = ("_offset_ms",)

    def __init__(self) -> None:
        self._offset_ms = (time.time_ns() - time.monotonic_ns()) // 1_000_000

    def now_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000 + self._offset_ms

    def adjust(self, read_ms: int, asked_ms: int, answered_ms: int) -> None:
        """Corrects this clock as little as possible, given that the other machine showed `read_ms` at some time between
        `asked_ms` and `answered_ms`, which are values of `now_ms`."""
        self._offset_ms += max(0, read_ms - answered_ms) + min(0, read_ms - asked_ms)
