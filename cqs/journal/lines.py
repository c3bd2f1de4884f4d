"""Builds lines of text, and numbers their events. Belongs to the recorder: a number is assigned when a line is written,
never before, so that a gap in the numbers is a real one.

    {"v":2,"node":"api-1","incarnation":"…","event":"received","number":[17,18],"at_ms":[…],"queue":["orders"],…
    └──────────── head ───────────────────────────────────────┘└───── columns (`cqs.journal.columns`) ──────────

Numbers follow the order in which calls were reported, whichever line an event is in. The lines of a frame are in the
order of their last events, so that a file's last line has its highest number.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from cqs.events import VERSION, EventName, Line
from cqs.journal import columns
from cqs.journal.blocks import block_of
from cqs.journal.calls import CALL, Pack
from cqs.journal.members import members_of
from cqs.store.crc import crc32


@dataclass(frozen=True, slots=True)
class Encoded:
    """Lines of text ready to be written, each with its newline."""

    block: bytes
    checksum: int
    counts: dict[str, int]
    """Number of events by kind."""


class Numberer:
    """Assigns an incarnation's numbers. `number` is the last one assigned, and may be reset when a write failed."""

    def __init__(self, node: str, incarnation: str, sample_every: int = 1) -> None:
        self.node = node
        self.incarnation = incarnation
        self.sample_every = sample_every
        self.number = 0
        self._head = f'{{"v":{VERSION},"node":"{node}","incarnation":"{incarnation}","event":"'

    def encode(self, pack: Pack) -> Encoded:
        """A line for each kind of event in the pack."""
        queues, calls, groups = pack
        by_kind: dict[str, list[columns.Call]] = {event: [] for event in groups}
        for event, size, at_ms, index, common in zip(*(calls[at::CALL] for at in range(CALL)), strict=True):
            if event in by_kind:
                by_kind[event].append((self.number + 1, size, at_ms, queues[index], common))
                self.number += size
        lines = []
        for event in sorted(by_kind, key=lambda event: by_kind[event][-1]):
            _, members, raw = groups[event]
            of_calls = members_of(columns.of_calls(event, by_kind[event]))
            pieces = (f'{self._head}{event}"'.encode(), of_calls, *columns.of_raw(raw), members)
            lines.append(b",".join(filter(None, pieces)) + b"}")
        return _encoded(lines, {event: events for event, (events, _, _) in groups.items()})

    def one(self, event: EventName, at_ms: int, **fields: Any) -> Encoded:
        """A line about the journal itself."""
        self.number += 1
        line = Line(
            v=VERSION,
            node=self.node,
            incarnation=self.incarnation,
            number=self.number,
            event=event,
            at_ms=at_ms,
            **fields,
        )
        return _encoded([block_of(line)], {event.value: 1})


def _encoded(lines: list[bytes], counts: dict[str, int]) -> Encoded:
    checksum = sum(map(crc32, lines))
    lines.append(b"")
    return Encoded(b"\n".join(lines), checksum, counts)
