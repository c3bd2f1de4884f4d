"""The calls that the event loop has told since the last pack, kept as a pack has them (`cqs.journal.calls`): by kind,
in flat lists. So a call leaves nothing for the garbage collector to count, and packing has nothing to sort."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from cqs.journal import fields
from cqs.journal.calls import CALL, Group, Place, pack_calls
from cqs.journal.members import members_of, shortened

Told = dict[str, tuple[list[Any], list[Any]]]
"""By event: the values of its calls, with the queue itself for its index; and the objects of which the fields of their
events are made (`cqs.journal.fields`)."""
_QUEUE = slice(3, None, CALL)


def nothing() -> Told:
    """No calls yet; there are lists for any event."""
    return defaultdict(lambda: ([], []))


def packed(told: Told) -> bytes:
    """Raises TypeError or ValueError for values that can't be packed, or a body that is not valid Unicode."""
    places: list[Place] = []
    known: dict[int, int] = {}
    groups: list[Group] = []
    for event, (calls, things) in told.items():
        if not calls:
            continue
        values, indexes, last = calls.copy(), [], None
        for queue in calls[_QUEUE]:
            if queue is not last:
                last, index = queue, known.setdefault(id(queue), len(places))
                if index == len(places):
                    places.append((queue.account, queue.name, queue.uid, queue.generation, queue.settings.is_fifo))
            indexes.append(index)
        values[_QUEUE] = indexes
        made = fields.MAKERS[event](things)
        raw = {name: made.pop(name) for name in fields.RAW if name in made}
        groups.append((event, values, members_of(shortened(made)), raw))
    return pack_calls((places, groups))


def one_by_one(told: Told) -> Iterator[tuple[str, int, Told]]:
    """Each call alone, with its event and its number of events, in the order in which they were told."""
    by_place: dict[int, tuple[str, int, Told]] = {}
    for event, (calls, things) in told.items():
        start = 0
        for at in range(0, len(calls), CALL):
            place, size, *rest = calls[at : at + CALL]
            by_place[place] = event, size, {event: ([0, size, *rest], things[start : start + size])}
            start += size
    return (by_place[place] for place in sorted(by_place))
