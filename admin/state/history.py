"""A message's history as events of the journal's schema, whether they come from the journal or from memory.

A purge and a queue's deletion name no message. They belong to the history of each message that was then in the queue:

    sent to orders ──► moved to dead, generation 3 ──► (no event says that it left) ──► dead purged, generation 4
    └─ a stay that ended ─┘└─────────────────────────── an open stay ───────────────────────────┘
"""

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

from cqs.events import EventName, Line

EVENTS_MAX = 200
QUEUE_ENDS = (EventName.PURGED, EventName.QUEUE_DELETED)
_DEPARTURES = (EventName.DELETED, EventName.EXPIRED, EventName.MOVED)


class History(NamedTuple):
    """Holds a message's events, the oldest first. It `is_whole` unless a limit or an unreadable file may have left some
    out. `files` counts the journal's files that were searched."""

    lines: list[Line]
    is_whole: bool
    files: int = 0


class Stay(NamedTuple):
    """Names the queue in which a message was, and that queue's generation at the time."""

    uid: int
    generation: int

    def is_ended_by(self, line: Line) -> bool:
        is_next_purge = line.event is EventName.PURGED and line.generation == self.generation + 1
        return line.uid == self.uid and (is_next_purge or line.event is EventName.QUEUE_DELETED)


def find_open_stays(lines: Sequence[Line]) -> set[Stay]:
    """Returns where these events leave their messages: the stays that no delete, expiry or move has ended."""
    stays = {line.address: Stay(line.uid, line.generation) for line in lines if line.queue}
    stays |= {line.to_address: Stay(line.to_uid, line.to_generation) for line in lines if line.event is EventName.MOVED}
    departed = {line.address for line in lines if line.event in _DEPARTURES or line.is_pop}
    return {stay for address, stay in stays.items() if address not in departed}


def select_ends(lines: Sequence[Line], ends: Sequence[Line]) -> list[Line]:
    """Returns, in order, the first of these purges and deletions that ended each open stay of the events."""
    ends = sort_events(ends)
    firsts = (next(filter(stay.is_ended_by, ends), None) for stay in find_open_stays(lines))
    return sort_events(filter(None, firsts))


def sort_events(lines: Iterable[Line]) -> list[Line]:
    return sorted(lines, key=attrgetter("at_ms", "number"))
