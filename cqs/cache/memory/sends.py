"""Holds the records of sends (`cqs.cache.sends`) in memory; the specification of `sends.lua`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from cqs.cache import sends
from cqs.cache.interface import Entry
from cqs.cache.sends import ATTEMPT_AT, KEY_BYTES, RECORD_BYTES, SentEntry

_FULL_BYTES = sends.RECORDS_MAX * RECORD_BYTES


@dataclass(slots=True)
class _Generation:
    began_ms: int
    used_bytes: int = 0
    records: dict[bytes, bytes] = field(default_factory=dict)


@dataclass(slots=True)
class _Table:
    period_ms: int
    bytes_max: int
    generations: list[_Generation] = field(default_factory=list)
    """The newer comes first."""

    def read(self, key: bytes, now_ms: int) -> bytes:
        oldest_ms = now_ms - 2 * self.period_ms
        return b"".join(one.records.get(key, b"") for one in self.generations if one.began_ms > oldest_ms)

    def add(self, keyed: Sequence[bytes], now_ms: int) -> None:
        if not keyed:
            return
        newer = self.generations[0] if self.generations else None
        if newer is None or now_ms - newer.began_ms >= self.period_ms or newer.used_bytes >= self.bytes_max:
            newer = _Generation(now_ms)
            self.generations = [newer, *self.generations[:1]]
        for one in keyed:
            key, record = one[:KEY_BYTES], one[KEY_BYTES:]
            known = newer.records.get(key, b"")
            if len(known) < _FULL_BYTES and record not in known:
                newer.records[key] = known + record
                newer.used_bytes += sends.RECORD_COST + (0 if known else sends.KEY_COST)


class SendRecords:
    """Remembers the recent sends to all queues, within a quarter of `budget_bytes`."""

    def __init__(self, budget_bytes: int) -> None:
        self._firsts = _Table(sends.FIRSTS_MS, budget_bytes // sends.FIRSTS_DIVISOR)
        self._repeats = _Table(sends.REPEATS_MS, budget_bytes // sends.REPEATS_DIVISOR)

    def read(self, key: bytes, now_ms: int) -> bytes:
        """Returns all records of the key."""
        return self._repeats.read(key, now_ms) + self._firsts.read(key, now_ms)

    def add(self, keyed: Sequence[bytes], now_ms: int) -> None:
        """Adds records, each of which follows its key."""
        firsts, repeats = list[bytes](), list[bytes]()
        for one in keyed:
            is_repeated = one[KEY_BYTES + ATTEMPT_AT] > 1 or self._repeats.read(one[:KEY_BYTES], now_ms)
            (repeats if is_repeated else firsts).append(one)
        self._firsts.add(firsts, now_ms)
        self._repeats.add(repeats, now_ms)

    def add_entries(self, entries: Sequence[Entry], now_ms: int) -> None:
        """Adds the entries' records, and takes the content from those that a later attempt has overtaken."""
        sent = [one for one in entries if isinstance(one, SentEntry) and one.record]
        for one in sent:
            attempts = self._repeats.read(one.record[:KEY_BYTES], now_ms)[ATTEMPT_AT::RECORD_BYTES]
            if 0 < len(attempts) < sends.RECORDS_MAX and max(attempts) > one.record[KEY_BYTES + ATTEMPT_AT]:
                one.message = None
        self.add([one.record for one in sent], now_ms)
