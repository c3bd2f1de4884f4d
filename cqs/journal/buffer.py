"""A bounded buffer for what the event loop has reported and the recorder has not been given yet.

put(call) put(call) … ──► pack │ pack │ … ──► frame │ frame │ frame ──► take()
at most PACK_LINES         at most LINES_MAX    at most about bytes_max; what does not fit is counted, and the next
as they came               as bytes             frame has the count

Fields are made for a whole pack at once. Between two packs, requests drive that code out of the CPU caches, so a pack
has a cost of its own, and packs are large.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import structlog

from cqs.clock import Clock
from cqs.journal import told
from cqs.journal.calls import frame_of
from cqs.queue import Queue

PACK_LINES = 500
"""At most this many messages are kept in memory for the journal, and only until `pack` is called."""
LINES_MAX = 1_000
"""Maximum number of lines in a frame. Each frame costs the event loop and the recorder one iteration."""
_log = structlog.get_logger("cqs.journal")


class Frame(NamedTuple):
    """Calls as bytes, and how many lines they become."""

    data: bytes
    lines: int


class Buffer:
    """Belongs to the event loop. `dropped` counts the lines that did not fit or were lost later."""

    def __init__(self, bytes_max: int, clock: Clock) -> None:
        self._bytes_max = bytes_max
        self._clock = clock
        self._told = told.nothing()
        self._told_lines = 0
        self._packs: list[bytes] = []
        self._lines = 0
        self._frames: deque[Frame] = deque()
        self._bytes = 0
        self._untold = 0
        self.dropped = 0
        self.is_ready: Callable[[], None] = lambda: None
        """Called when a frame is full."""

    def put(self, event: str, queue: Queue, things: Sequence[Any], common: Any = "") -> None:
        """A call of now: an event for each of the things (`cqs.journal.fields`), and the value that they share, such as
        a receiver's id. Never waits and never raises."""
        size = len(things)
        if not size:
            return
        calls, all_things = self._told[event]
        calls += self._told_lines, size, self._clock.now_ms(), queue, common
        all_things += things
        self._told_lines += size
        if self._told_lines >= PACK_LINES:
            self.pack()

    def pack(self) -> None:
        """Makes bytes of what was told, and so lets go of its messages. Never raises."""
        if self._told:
            self._pack()
            if self._lines >= LINES_MAX:
                self._frame()
                self.is_ready()

    def take(self) -> Frame | None:
        """The oldest frame, possibly a partial one; None when there is nothing to report."""
        if not self._frames:
            if self._told:
                self._pack()
            if self._packs or self._untold:
                self._frame()
        if not self._frames:
            return None
        frame = self._frames.popleft()
        self._bytes -= len(frame.data)
        return frame

    def miss(self, lines: int) -> None:
        """Counts lines lost in transit; the next frame reports them to the journal."""
        self._untold += lines
        self.dropped += lines

    def _pack(self) -> None:
        calls, self._told = self._told, told.nothing()
        self._lines += self._told_lines
        self._told_lines = 0
        try:
            self._packs.append(told.packed(calls))
        except ValueError:
            for event, lines, call in told.one_by_one(calls):
                self._pack_alone(event, lines, call)

    def _pack_alone(self, event: str, lines: int, call: told.Told) -> None:
        try:
            self._packs.append(told.packed(call))
        except ValueError as error:
            _log.error("journal_call_unfit", call=event, reason=str(error))
            self._lines -= lines
            self.miss(lines)

    def _frame(self) -> None:
        data = frame_of(self._untold, self._packs)
        if self._bytes + len(data) > self._bytes_max:
            self.miss(self._lines)
        else:
            self._untold = 0
            self._frames.append(Frame(data, self._lines))
            self._bytes += len(data)
        self._packs, self._lines = [], 0
