"""A bounded buffer for what the event loop has reported and the recorder has not been given yet.

put(call) put(call) … ──────────► frame │ frame │ frame ──► take()
up to about LINES_MAX events      as bytes, at most about bytes_max; what does not fit is counted, and the next frame
of a kind, as plain values        has the count

Between two frames, requests drive the code that makes them out of the CPU caches, and each frame wakes the recorder: so
a frame has a cost of its own, and frames are large.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import structlog

from cqs.clock import Clock
from cqs.events import EventName
from cqs.journal.calls import CALL, NOTHING, RAW, Group, Place, events_of, frame_of
from cqs.journal.members import members_of, shortened
from cqs.journal.told import KINDS, LINES_MAX
from cqs.queue import Queue

_QUEUE = slice(3, None, CALL)
_log = structlog.get_logger("cqs.journal")


class Frame(NamedTuple):
    """Calls as bytes, and how many lines they become."""

    data: bytes
    lines: int


class Buffer:
    """Belongs to the event loop. `dropped` counts the lines that did not fit or were lost later."""

    def __init__(self, bytes_max: int, clock: Clock) -> None:
        self._bytes_max = bytes_max
        self._calls: list[Any] = []
        self.told = {event: kind(event, self._calls, clock.now_ms, self._full) for event, kind in KINDS.items()}
        """By kind. A short call may be added there directly."""
        self._frames: deque[Frame] = deque()
        self._bytes = 0
        self._untold = 0
        self.dropped = 0
        self.is_ready: Callable[[], None] = lambda: None
        """Called when a frame is full."""

    def put(self, event: EventName, queue: Queue, things: Sequence[Any], common: Any = "") -> None:
        """A call of now: an event for each of the things (`cqs.journal.told`), however many, and the value that they
        share. Never waits."""
        for at in range(0, len(things), LINES_MAX):
            self.told[event].add(queue, things[at : at + LINES_MAX], common)

    def take(self) -> Frame | None:
        """The oldest frame, possibly a partial one; None when there is nothing to report."""
        if not self._frames and (self._calls or self._untold):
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

    def _full(self) -> None:
        self._frame()
        self.is_ready()

    def _frame(self) -> None:
        calls = self._calls.copy()
        self._calls.clear()
        places, calls[_QUEUE] = _indexed(calls[_QUEUE])
        pack = places, calls, self._groups()
        try:
            frame = Frame(frame_of(self._untold, pack), events_of(pack))
        except ValueError as error:
            self._unfit(", ".join(pack[2]), events_of(pack), error)
            frame = Frame(frame_of(self._untold, NOTHING), 0)
        if self._bytes + len(frame.data) > self._bytes_max:
            self.miss(frame.lines)
        else:
            self._untold = 0
            self._frames.append(frame)
            self._bytes += len(frame.data)

    def _groups(self) -> dict[str, Group]:
        """Takes the events that were told."""
        groups: dict[str, Group] = {}
        for event, told in self.told.items():
            if not told.things:
                continue
            try:
                fields = told.fields()
                raw = {name: fields.pop(name) for name in RAW if name in fields}
                groups[event.value] = len(told.things), members_of(shortened(fields)), raw
            except (TypeError, ValueError) as error:
                self._unfit(event.value, len(told.things), error)
            told.clear()
        return groups

    def _unfit(self, call: str, lines: int, error: Exception) -> None:
        """A value of the wrong type is a bug, which must not fail the request that happens to end the frame."""
        _log.error("journal_call_unfit", call=call, reason=str(error))
        self.miss(lines)


def _indexed(queues: Sequence[Queue]) -> tuple[list[Place], list[int]]:
    """The different queues, and the index of each given one among them."""
    places: list[Place] = []
    known: dict[int, int] = {}
    indexes, last = [], None
    for queue in queues:
        if queue is not last:
            last, index = queue, known.setdefault(id(queue), len(places))
            if index == len(places):
                places.append((queue.account, queue.name, queue.uid, queue.generation, queue.settings.is_fifo))
        indexes.append(index)
    return places, indexes
