"""A journal for tests. The real journal hands its events to a recorder process; this one writes them in the test's
process, on request."""

from __future__ import annotations

import random

from cqs.clock import Clock
from cqs.journal.journal import Journal
from cqs.journal.options import JournalOptions
from cqs.journal.recorder import Recorder


class JournalHere(Journal):
    """Writes a journal from the test's own process. Events take the usual path, as frames, when `flush` or `finish` is
    called. Raises OSError when the folder can't be written."""

    def __init__(self, rules: JournalOptions, clock: Clock, rng: random.Random) -> None:
        super().__init__(rules, clock)
        self.writing = Recorder(rules, clock, rng)
        self.writing.open()

    def flush(self) -> None:
        """Writes the buffered events."""
        if (frame := self.buffer.take()) is None:
            self.writing.tick()
        while frame is not None:
            self.writing.record(frame.data)
            frame = self.buffer.take()

    def finish(self) -> None:
        """Writes the buffered events and the closing line. Idempotent."""
        self.flush_empty_receives()
        self.flush()
        self.writing.close()
