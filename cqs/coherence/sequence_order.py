"""Puts a FIFO shard's stored messages into delivery order while they are being read.

The store returns messages by address, but they must be delivered by sequence number.

A message gets its address first and its sequence later, and both begin with a time. So once a scan has reached the
addresses of time t, it has seen every message whose sequence is from before t.
"""

from bisect import bisect_left
from collections.abc import AsyncIterator
from math import inf
from operator import attrgetter
from typing import NamedTuple, Protocol

from cqs.model import ids
from cqs.store.dedup import SEQUENCE_MS_SHIFT

WAITING_MAX = 20_000
"""The most messages that wait to be sorted; any more are left to another scan. A message waits for as long as the clock
that gave its sequence number was ahead."""


class Sequenced(Protocol):
    """Stands for a message of a FIFO queue."""

    @property
    def sequence(self) -> int: ...
    @property
    def address(self) -> int: ...


class Batch[T](NamedTuple):
    """Holds messages, and the address at which a scan must begin to find all that follow them."""

    messages: list[T]
    next: int


async def sort_by_sequence[T: Sequenced](batches: AsyncIterator[Batch[T]]) -> AsyncIterator[Batch[T]]:
    """Sorts batches that come in address order and end with one whose `next` is ids.END. It may stop before that."""
    waiting: list[T] = []
    dropped_sequence, dropped_address = inf, ids.END
    async for batch in batches:
        waiting = sorted(waiting + batch.messages, key=attrgetter("sequence", "address"))
        for one in waiting[WAITING_MAX:]:
            dropped_sequence, dropped_address = min(dropped_sequence, one.sequence), min(dropped_address, one.address)
        bound = min(dropped_sequence, ids.ms_of(batch.next) << SEQUENCE_MS_SHIFT)
        certain = bisect_left(waiting, bound, key=attrgetter("sequence"))
        ready, waiting = waiting[:certain], waiting[certain:WAITING_MAX]
        yield Batch(ready, min(batch.next, dropped_address, *(one.address for one in waiting)))
        if bound == dropped_sequence:
            return
