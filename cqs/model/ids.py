"""Generates and formats addresses. An address is a message's time-ordered key in the store, and also its id.

An address is a 122-bit number. Written as a UUIDv8 it is the message's id:

    121                80 79          60 59            50 49                    0
    ┌────────────────────┬──────────────┬────────────────┬───────────────────────┐
    │ milliseconds (42)  │ counter (20) │ partition (10) │ incarnation (50)      │
    └────────────────────┴──────────────┴────────────────┴───────────────────────┘

The partition is the one in Cassandra, among those of its queue, that holds the message. Addresses of one process always
increase, even if its clock steps back. The incarnation is random at each start, so no two processes and no two starts
collide. Any node can delete by address without a lookup (CQS paper, "Cassandra Component": the column name is time and
counter, plus a number of the node).
"""

from __future__ import annotations

import random
import re
from collections.abc import Hashable, Iterable, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cqs.util.clock import Clock  # It imports asyncio, which SQLite's writer process does without.

COUNTER_BITS, PARTITION_BITS, INCARNATION_BITS = 20, 10, 50
END = 1 << 122
"""A number above every address."""
PARTITION_MS = 2_048
"""How long all processes send to the same partition before they move to the next. Only writes to one partition can
share a request, so this is how far the batches of a slow store can grow. Messages that are received together were sent
at about the same time, through any node, and are deleted in one request too."""
PARTITION_MESSAGES, BUSY_PARTITION_MS = 256, 128
"""A queue that has sent this many messages to its partition moves on sooner, at the next multiple of BUSY_PARTITION_MS.
Its batches are full by then, and a read of the partition would have to pass too many tombstones."""
_PARTITION_STRIDE = 7
_TAIL_BITS = PARTITION_BITS + INCARNATION_BITS
_MS_SHIFT = COUNTER_BITS + _TAIL_BITS
_TAIL_MASK = (1 << _TAIL_BITS) - 1
_STEP = 1 << _TAIL_BITS
"""The distance from an address to the address with the next counter."""
_PARTITION_MASK = (1 << PARTITION_BITS) - 1
_LOW_MASK = (1 << 62) - 1
_MIDDLE_MASK = (1 << 14) - 1
_PARTS_MAX = 1_024
_TEXT = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}")
_UUID_7 = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-7")


def pack(key: int, tail: int) -> int:
    """Returns the address of `key` (62 bits: milliseconds and counter) and `tail` (60 bits: partition and
    incarnation)."""
    return key << _TAIL_BITS | tail


def key_of(address: int) -> int:
    """Returns the milliseconds and counter as one 62-bit number: sorts by time, unique within a process."""
    return address >> _TAIL_BITS


def tail_of(address: int) -> int:
    """Returns the partition and incarnation as one 60-bit number."""
    return address & _TAIL_MASK


def ms_of(address: int) -> int:
    return address >> _MS_SHIFT


def first_at(ms: int) -> int:
    """Returns the lowest address of that millisecond."""
    return ms << _MS_SHIFT


def partition_of(address: int) -> int:
    return address >> INCARNATION_BITS & _PARTITION_MASK


def text_of(address: int) -> str:
    """Returns the address as a lower-case UUIDv8; texts sort like addresses. The text is joined from three cached
    parts, which halves the time: many messages share a time, a low counter or a partition."""
    return _first(address >> 74) + _middle(address >> 60 & _MIDDLE_MASK) + _last(address & _TAIL_MASK)


def texts_of(addresses: Iterable[int]) -> list[str]:
    """Returns `text_of` each address, faster than one by one. The messages of a batch have consecutive counters, and
    their texts differ in nothing else."""
    texts = []
    first, middle, last, following = "", 0, "", -1
    for address in addresses:
        if address == following and middle < _PARTS_MAX - 1:
            middle += 1
            texts.append(f"{first}{_MIDDLES[middle]}{last}")
        else:
            first, middle, last = _first(address >> 74), address >> 60 & _MIDDLE_MASK, _last(address & _TAIL_MASK)
            texts.append(f"{first}{_middle(middle)}{last}")
        following = address + _STEP
    return texts


def joined_texts(addresses: Sequence[int], separator: str) -> str:
    """Returns `separator.join(texts_of(addresses))`, without a text of its own for each address of a batch."""
    starts = [at for at, (before, address) in enumerate(pairwise(addresses), 1) if address - before != _STEP]
    runs = []
    for start, end in pairwise([0, *starts, len(addresses)] if addresses else []):
        address, count = addresses[start], end - start
        middle = address >> 60 & _MIDDLE_MASK
        if middle + count > _PARTS_MAX:
            runs += texts_of(addresses[start:end])
        else:
            first, last = _first(address >> 74), _last(address & _TAIL_MASK)
            runs.append(first + f"{last}{separator}{first}".join(_MIDDLES[middle : middle + count]) + last)
    return separator.join(runs)


@lru_cache(_PARTS_MAX)
def _first(number: int) -> str:
    text = f"{number:012x}"
    return f"{text[:8]}-{text[8:]}-8"


@lru_cache(_PARTS_MAX)
def _middle(number: int) -> str:
    return f"{number >> 2:03x}-{'89ab'[number & 3]}"


_MIDDLES = tuple(map(_middle, range(_PARTS_MAX)))


@lru_cache(_PARTS_MAX)
def _last(number: int) -> str:
    text = f"{number:015x}"
    return f"{text[:3]}-{text[3:]}"


def parse(text: str) -> int | None:
    """Returns the address whose `text_of` is this text, or None if there is none."""
    if not _TEXT.fullmatch(text):
        return None
    number = int(text.replace("-", ""), 16)
    return number >> 80 << 74 | (number >> 64 & 0xFFF) << 62 | number & _LOW_MASK


def read_time_ms(text: str) -> int:
    """Returns the time when an id was made, if it is an address or a UUID of version 7, as an outbox makes them; else
    0."""
    if (address := parse(text)) is not None:
        return ms_of(address)
    ms = int(text[:8] + text[9:13], 16) if _UUID_7.match(text) else 0
    return ms if first_at(ms) < END else 0


def list_first_partitions(from_ms: int, to_ms: int, partition_count: int) -> list[int]:
    """Returns the partitions that get a queue's first PARTITION_MESSAGES messages of each period between two times."""
    periods = range(from_ms // PARTITION_MS, to_ms // PARTITION_MS + 1)
    return [period % partition_count for period in periods[:partition_count]]


class Addresses:
    """Generates this process's addresses. Not thread-safe: belongs to the event loop."""

    def __init__(self, clock: Clock, rng: random.Random) -> None:
        self._clock = clock
        self._incarnation = rng.getrandbits(INCARNATION_BITS)
        self._key = 0
        self._period = 0
        self._stays: dict[Hashable, tuple[int, int]] = {}
        """By queue, the step of this period at which its partition was chosen, and the messages sent to it since."""

    def next(self, partition_count: int = 1) -> int:
        """Returns a new address, above every earlier one, in a partition below `partition_count`."""
        return self.take(1, partition_count)[0]

    def take(
        self, count: int, partition_count: int = 1, queue: Hashable = None, senders: int = 1, now_ms: int = 0
    ) -> list[int]:
        """Returns `count` new consecutive addresses in one partition, and at least one. `senders` is the number of
        processes that may be sending to the queue. `now_ms` is the time, if the caller has just read it."""
        key, tail = (now_ms or self._clock.now_ms()) << COUNTER_BITS, self._incarnation
        if key <= self._key:
            key = self._key + 1
        if partition_count > 1:
            partition = self._choose_partition(key >> COUNTER_BITS, queue, count * senders) % partition_count
            tail |= partition << INCARNATION_BITS
        address = key << _TAIL_BITS | tail
        addresses = [address]
        while len(addresses) < count:
            address += _STEP
            addresses.append(address)
        self._key = key + (len(addresses) - 1)
        return addresses

    def _choose_partition(self, now_ms: int, queue: Hashable, count: int) -> int:
        period, into_ms = divmod(now_ms, PARTITION_MS)
        if period != self._period:
            self._period, self._stays = period, {}
        step, sent = self._stays.get(queue, (0, 0))
        if sent >= PARTITION_MESSAGES and into_ms // BUSY_PARTITION_MS > step:
            step, sent = into_ms // BUSY_PARTITION_MS, 0
        self._stays[queue] = step, sent + count
        return period + _PARTITION_STRIDE * step

    def raise_above(self, address: int) -> None:
        """Makes all later addresses higher than this one (the highest address in the store, at startup)."""
        self._key = max(self._key, key_of(address))
