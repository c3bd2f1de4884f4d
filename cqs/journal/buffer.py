"""A bounded buffer for what the event loop has reported and the recorder has not been given yet.

put(call) put(call) … ──────────► frame │ frame │ frame ──► take()
at most LINES_MAX events of       as bytes, at most about bytes_max; what does not fit is counted, and the next frame
a kind, as they came              has the count

Fields are made for a whole frame at once. Between two frames, requests drive that code out of the CPU caches, and each
frame wakes the recorder: so a frame has a cost of its own, and frames are large.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import structlog

from cqs.clock import Clock
from cqs.journal import told
from cqs.journal.calls import frame_of
from cqs.queue import Queue

LINES_MAX = 1_000
"""Maximum number of events of one kind in a frame. They become one line of text, which a reader must hold in memory.
Their messages are kept until `pack` is called."""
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
        self._frames: deque[Frame] = deque()
        self._bytes = 0
        self._untold = 0
        self.dropped = 0
        self.is_ready: Callable[[], None] = lambda: None
        """Called when `pack` has made a frame."""

    def put(self, event: str, queue: Queue, things: Sequence[Any], common: Any = "") -> None:
        """A call of now: an event for each of the things (`cqs.journal.fields`), and the value that they share, such as
        a receiver's id. Never waits and never raises."""
        size = len(things)
        if not size:
            return
        calls, all_things = self._told[event]
        if len(all_things) + size > LINES_MAX:
            self._put_apart(event, queue, things, common)
            return
        calls += self._told_lines, size, self._clock.now_ms(), queue, common
        all_things += things
        self._told_lines += size
        if len(all_things) == LINES_MAX:
            self.pack()

    def pack(self) -> None:
        """Makes a frame of what was told, and so lets go of its messages. Never raises."""
        if self._told_lines:
            self._frame()
            self.is_ready()

    def take(self) -> Frame | None:
        """The oldest frame, possibly a partial one; None when there is nothing to report."""
        if not self._frames and (self._told_lines or self._untold):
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

    def _put_apart(self, event: str, queue: Queue, things: Sequence[Any], common: Any) -> None:
        """A call that does not fit into this frame begins the next one, and is split only if it fits into none."""
        self.pack()
        for at in range(0, len(things), LINES_MAX):
            self.put(event, queue, things[at : at + LINES_MAX], common)

    def _frame(self) -> None:
        packs, lines = self._packed()
        data = frame_of(self._untold, packs)
        if self._bytes + len(data) > self._bytes_max:
            self.miss(lines)
        else:
            self._untold = 0
            self._frames.append(Frame(data, lines))
            self._bytes += len(data)

    def _packed(self) -> tuple[list[bytes], int]:
        """Takes what was told, as one pack; if a call can't be packed, the others as a pack each. And their events."""
        calls, lines = self._told, self._told_lines
        self._told, self._told_lines = told.nothing(), 0
        with suppress(TypeError, ValueError):
            return [told.packed(calls)], lines
        packs = []
        for event, size, call in told.one_by_one(calls):
            try:
                packs.append(told.packed(call))
            except (TypeError, ValueError) as error:
                _log.error("journal_call_unfit", call=event, reason=str(error))
                lines -= size
                self.miss(size)
        return packs, lines
