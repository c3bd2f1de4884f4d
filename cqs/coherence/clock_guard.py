"""Tells how far a standalone node's clock may be ahead. Such a node has no second clock to compare with, only:

    while it runs      the monotonic clock: the wall clock gains more than JUMP_MS on it at once
    between two runs   the time that it last stored: more than GAP_MS have passed

A machine that slept, or a server that was stopped for long, looks the same. So the new time is believed after HOLD_S.
Only believed time is stored: a restart does not end the doubt, but begins HOLD_S anew.
"""

from __future__ import annotations

from contextlib import suppress

import structlog

from cqs.clock import Clock
from cqs.errors import CqsError
from cqs.store.interface import Store

JUMP_MS, GAP_MS = 60_000, 3_600_000
HOLD_S = 6 * 3_600
SAVE_MS = 300_000
_log = structlog.get_logger("cqs.expiry")


class ClockGuard:
    """Doubts nothing before `start`."""

    def __init__(self, clock: Clock, store: Store) -> None:
        self._clock, self._store = clock, store
        self._offset_ms: int | None = None
        """From the monotonic clock to the wall clock, at the last look."""
        self._ahead_ms = self._saved_ms = 0
        self._until_s = 0.0

    @property
    def left_s(self) -> float:
        """Until the last jump is believed."""
        return max(0.0, self._until_s - self._clock.monotonic_s())

    async def start(self) -> None:
        """Raises StoreUnavailable."""
        stored_ms, now_ms = await self._store.read_time_ms(), self._clock.now_ms()
        self._offset_ms = self._measure_offset_ms(now_ms)
        if stored_ms and now_ms - stored_ms > GAP_MS:
            self._doubt(now_ms - stored_ms, "the server was really stopped for that long")
        await self.save()

    def read_ms(self) -> tuple[int, int]:
        """The time by the clock, and what it would be without the jumps that are not believed yet."""
        now_ms = self._clock.now_ms()
        if self._offset_ms is not None:
            before_ms, self._offset_ms = self._offset_ms, self._measure_offset_ms(now_ms)
            jump_ms = self._offset_ms - before_ms
            if jump_ms > JUMP_MS:
                self._doubt(jump_ms, "the machine slept")
            elif jump_ms < -JUMP_MS:
                self._ahead_ms += jump_ms
            if self._ahead_ms <= JUMP_MS or not self.left_s:
                self._ahead_ms = 0
        return now_ms, now_ms - self._ahead_ms

    async def save(self) -> None:
        """Stores the believed time, once in SAVE_MS. Never raises: an old one only makes the next start careful."""
        _, believed_ms = self.read_ms()
        if self._offset_ms is not None and abs(believed_ms - self._saved_ms) >= SAVE_MS:
            self._saved_ms = believed_ms
            with suppress(CqsError):
                await self._store.save_time_ms(believed_ms)

    def _measure_offset_ms(self, now_ms: int) -> int:
        return now_ms - round(self._clock.monotonic_s() * 1_000)

    def _doubt(self, jump_ms: int, harmless_cause: str) -> None:
        self._ahead_ms += jump_ms
        self._until_s = self._clock.monotonic_s() + HOLD_S
        hint = f"check the clock, unless {harmless_cause}"
        _log.warning("clock_jumped", by_s=jump_ms // 1_000, expired_messages_kept_s=HOLD_S, hint=hint)
