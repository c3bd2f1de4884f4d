"""Notices when the wall clock of a standalone node, one outside a cluster, jumps. Such a node has no peers' clocks, so
it compares its own with these:

    while it runs      the monotonic clock: the difference between the two suddenly changes by over JUMP_MS
    between two runs   the time that was last stored, on whichever machine: it is over GAP_MS ago, or in the future

A machine that slept, or a server that was stopped for long, looks like a clock that jumped ahead. So the jump is
doubted: messages that it would expire are kept for HOLD_MS (`cqs.coherence.retention.expiry`). A clock that went back
is believed at once (`cqs.coherence.loading.deadlines`).

A pair goes by the database's clock. Its lead over the machine's is doubted too, for as long as it lasts.
"""

from collections.abc import Callable

import structlog

from cqs.store.interface import ClockState, Store
from cqs.util.clock import Clock
from cqs.util.failures import isolate

JUMP_MS, GAP_MS, HOLD_MS = 60_000, 3_600_000, 6 * 3_600_000
RETRY_S = 180.0
"""A save that has failed is repeated within this time."""
_log = structlog.get_logger("cqs.expiry")


class ClockGuard:
    """Detects steps of the wall clock, and says how far it may be ahead. It notices no step before `start`."""

    def __init__(self, *, clock: Clock, store: Store, second: Clock | None = None) -> None:
        """`second` is the machine's own clock, if `clock` is that of a pair's database."""
        self._clock, self._store, self._second = clock, store, second
        self.is_watching = False
        self._offset_ms = 0
        """The wall clock minus the monotonic clock, at the last check."""
        self._saved = ClockState(0)
        self._ahead_ms = self._jumped_ms = 0
        self.set_back_ms = 0
        """How far the clock has gone back. The code that corrects the deadlines resets it."""
        self.is_jump_undone = False
        """Whether the last step back only undid doubted jumps ahead."""
        self.last_run_ms = 0
        """The time that the run before this one stored last; 0 = none."""
        self.on_step: Callable[[int], None] = lambda _: None
        """Called with each step (ms) of the clock. A long stop between two runs does not count as a step."""

    async def start(self) -> None:
        """Begins to watch the clock, and compares it with the time that the last run stored. Raises
        StoreUnavailable."""
        last_ms, self._ahead_ms, self._jumped_ms = await self._store.read_clock()
        self.is_watching, self.last_run_ms = True, last_ms
        self._offset_ms, now_ms = self._measure_offset_ms(), self._clock.now_ms()
        self.read()  # An earlier doubt that has run out is not renewed by this gap.
        self._record_step(now_ms - (last_ms or now_ms), GAP_MS)

    def look(self) -> bool:
        """Notices a step since the last look, and returns whether one back is still to be corrected. Cheap; call it
        often."""
        if self.is_watching:
            offset_ms = self._clock.now_ms() - round(self._clock.monotonic_s() * 1_000)
            if abs(offset_ms - self._offset_ms) > JUMP_MS:
                offset_ms = self._measure_offset_ms()  # The process may have been paused between the two clocks.
                self._record_step(offset_ms - self._offset_ms, JUMP_MS)
            self._offset_ms = offset_ms
        return self.set_back_ms > 0

    def read(self) -> ClockState:
        """Checks for a step, and returns the time and how far it may be ahead."""
        state = self._read_jumps()
        lead_ms = 0 if self._second is None else state.now_ms - self._second.now_ms()
        if lead_ms <= max(JUMP_MS, state.ahead_ms):
            return state
        return ClockState(
            state.now_ms, (round(lead_ms / JUMP_MS) + 1) * JUMP_MS, state.now_ms
        )  # Rounded, to be steady.

    def _read_jumps(self) -> ClockState:
        self.look()
        now_ms = self._clock.now_ms()
        if now_ms - self._jumped_ms >= HOLD_MS:
            self._ahead_ms = 0
        return ClockState(now_ms, self._ahead_ms, self._jumped_ms)

    async def save(self, every_ms: int) -> None:
        """Stores the state if the clock is at least `every_ms` from the stored time, unless a step back is still to be
        corrected. Never raises."""
        state = self._read_jumps()
        if not self.set_back_ms and abs(state.now_ms - self._saved.now_ms) >= every_ms:
            self._saved = state
            with isolate("clock", retry_s=RETRY_S):
                await self._store.save_clock(state)

    def _measure_offset_ms(self) -> int:
        return self._clock.now_ms() - round(self._clock.monotonic_s() * 1_000)

    def _record_step(self, step_ms: int, tolerance_ms: int) -> None:
        now_ms, ahead_ms = self._clock.now_ms(), self._ahead_ms + step_ms
        is_running = tolerance_ms == JUMP_MS
        if step_ms < -JUMP_MS or (is_running and step_ms > JUMP_MS):
            self.on_step(step_ms)
        if step_ms > tolerance_ms:
            self._ahead_ms, self._jumped_ms = ahead_ms, now_ms
            hint = "check the clock, unless the server was really stopped or asleep for that long"
            _log.warning("clock_jumped", by_s=step_ms // 1_000, expired_messages_kept_s=HOLD_MS // 1_000, hint=hint)
        elif step_ms < -JUMP_MS:
            self._ahead_ms, self._jumped_ms = ahead_ms if ahead_ms > tolerance_ms else 0, min(self._jumped_ms, now_ms)
            self.set_back_ms, self.is_jump_undone = self.set_back_ms - step_ms, ahead_ms >= -JUMP_MS
            _log.warning("clock_set_back", by_s=-step_ms // 1_000)
