"""The source of time. From `cqs.node` down to `cqs.cluster` nothing else reads a clock or sleeps, so that tests can run
every rule that depends on time under a simulated one."""

from __future__ import annotations

import asyncio
import time
from typing import Protocol


class Clock(Protocol):
    def now_ms(self) -> int:
        """Wall-clock milliseconds since the epoch. May jump in either direction."""

    def monotonic_s(self) -> float:
        """Seconds since an arbitrary moment, for measuring durations. Never goes back."""

    async def sleep(self, duration_s: float) -> None:
        """Lets other tasks run for this long."""


class SystemClock:
    """The machine's clock."""

    __slots__ = ()

    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic_s(self) -> float:
        return time.monotonic()

    async def sleep(self, duration_s: float) -> None:
        await asyncio.sleep(duration_s)
