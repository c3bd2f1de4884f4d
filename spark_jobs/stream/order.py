"""Measures for the streaming audit how far each shard's messages are received out of order, one part of the sequence at
a time (`spark_jobs.checks.order`).

A message's place is its position among the sends, or among the receives. The mark is the time until which all events
have arrived, and the delay is how late an event may arrive.

    received place   0 1 2 3 4 5 6 7 …
    sent place       1 0│2│5 3 4│6 8 …        a part is counted where the order splits: everything before is smaller,
                                 └ pending     and no message still to come, or waiting, was sent before it

Counted parts add up to the figures of the whole. A message that waits while later ones are received holds them back,
and so does an order that never splits; but not for longer than two delays. After that, what was received up to a delay
ago is counted, and a message received later although it was sent before a counted one is `overtaken`: it is out of
order, by an unknown displacement. So the state is what was received within two delays of the mark.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter
from tempfile import SpooledTemporaryFile
from typing import Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from spark_jobs.checks.order import PatienceSort

Floor = tuple[int, str]
"""The sequence number and address of a shard's last counted message, in the order of sends."""
_BYTES_IN_MEMORY = 16 << 20
_LAST = (1 << 63) - 1
_Numbers = NDArray[np.integer[Any]]


class Placed(NamedTuple):
    """Describes a message by what decides its two places. The last two fields are None while it waits."""

    shard: int
    sequence: int
    address: str
    first_place: int | None
    first_received_ms: int | None


@dataclass(frozen=True, slots=True)
class Marks:
    """Holds the time up to which everything has arrived, and the delay before counting is forced."""

    settled_ms: int
    delay_ms: int


@dataclass(frozen=True, slots=True)
class Order:
    """Measures the order of one queue in one batch. It raises the `floors` of its shards, and adds final counts to
    `closed` and the others to `still_open`."""

    marks: Marks
    floors: dict[int, Floor]
    closed: Counter[str]
    still_open: Counter[str]

    def advance(self, messages: Iterable[Placed]) -> Iterator[Placed]:
        """Counts the messages, which are sorted by their first three fields, and yields those that stay pending."""
        for shard, own in groupby(messages, attrgetter("shard")):
            once = (next(same) for _, same in groupby(own, attrgetter("address")))
            yield from self._advance_shard(shard, self._drop_overtaken(once, self.floors.get(shard)))

    def _drop_overtaken(self, messages: Iterable[Placed], floor: Floor | None) -> Iterator[Placed]:
        """Counts the received messages below the floor. Yields those above it, and the first that waits there."""
        has_waiting = False
        for one in messages:
            if floor and (one.sequence, one.address) <= floor:
                if one.first_received_ms is not None:
                    counts = self.closed if one.first_received_ms <= self.marks.settled_ms else self.still_open
                    counts.update(placed=1, overtaken=1)
            elif one.first_received_ms is not None:
                yield one
            elif not has_waiting:
                has_waiting = True
                yield one

    def _advance_shard(self, shard: int, messages: Iterable[Placed]) -> Iterator[Placed]:
        """Only numbers are held in memory, since a shard may have millions of messages in a batch."""
        places, times = array("q"), array("q")
        with SpooledTemporaryFile(_BYTES_IN_MEMORY) as lines:
            for one in messages:
                places.append(_LAST if one.first_place is None else one.first_place)
                times.append(_LAST if one.first_received_ms is None else one.first_received_ms)
                lines.write(msgspec.json.encode(one) + b"\n")
            received_ms = np.asarray(times)
            sent = np.lexsort((received_ms, np.asarray(places)))
            final, rest = np.split(sent, [_find_cut(sent, received_ms[sent], self.marks)])
            self.closed.update(_count(final))
            self.still_open.update(_count(rest[received_ms[rest] != _LAST]))
            is_pending, last = received_ms <= self.marks.settled_ms, int(final.max(initial=-1))
            is_pending[final] = False
            lines.seek(0)
            for place, line in enumerate(lines):
                if is_pending[place]:
                    yield Placed(*msgspec.json.decode(line))
                elif place == last:
                    highest = Placed(*msgspec.json.decode(line))
                    self.floors[shard] = highest.sequence, highest.address


def _find_cut(sent: _Numbers, received_ms: _Numbers, marks: Marks) -> int:
    """Returns how many receives are final, given the sent places and times of all in the order of receives."""
    is_settled = np.logical_and.accumulate(received_ms <= marks.settled_ms)

    def count_until_last(is_met: NDArray[np.bool_]) -> int:
        return int(np.flatnonzero(is_settled & is_met).max(initial=-1)) + 1

    apart = count_until_last(np.maximum.accumulate(sent) == np.arange(len(sent)))
    old, too_old = (count_until_last(received_ms <= marks.settled_ms - delays * marks.delay_ms) for delays in (1, 2))
    return old if too_old > apart else apart


def _count(sent: _Numbers) -> dict[str, int]:
    """Returns the counts of one part, given its sent places in the order of receives."""
    if not len(sent):
        return {}
    piles = PatienceSort()
    piles.add(map(int, sent))
    displaced = int(np.abs(np.argsort(sent) - np.arange(len(sent))).sum())
    return {"placed": len(sent), "in_order": len(piles), "displaced": displaced}
