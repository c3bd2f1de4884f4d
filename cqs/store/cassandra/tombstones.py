"""Estimates where a queue's tombstones lie, so that no read passes the 1,000 at which Cassandra warns.

A read can limit the messages that it returns, but not the tombstones that it passes, and it is not told their number.
So nodes store a sample of the messages that they delete, and a read ends after this many samples:

    samples     ·    ·      ·  ·············································   ·        ·
    reads     ├───────────────────┼────────┼────────┼────────┼────────┼────────────────────►

A hash of the message's id, its address, chooses the sample, so it needs no memory, and does not depend on how many
nodes share the work. One sample serves all the queue's partitions, since sends go to them in turns. An estimate
that is wrong costs time, and never hides a message.

A sample lasts as long as reads pass its tombstone: for gc_grace, and until a repair has covered it (purging.py). So
samples are written with a long TTL, and deep scans delete those that are older than both:

    samples, by the time of their delete    · · · · · · · · · · · · · · · · · · · · · · · ·
    deleted                                 ├───────────────┤       │                      │
                                             the last repair began  gc_grace ago          now

That takes one tombstone of the samples' whole partition, whose timestamp spares the later ones. With a single copy, or
if the repairs are unknown, a shorter TTL ends the samples. A sample is a lone cell whose TTL is at least its table's
gc_grace, so it never counts as a tombstone itself.
"""

import asyncio
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple
from weakref import WeakValueDictionary
from zlib import crc32

from cachetools import LRUCache, TTLCache

from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import END_AT, TTL_S_MAX, split_address
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import Write
from cqs.store.repair_status import OVERDUE_S, RepairStatus
from cqs.util.clock import Clock
from cqs.util.failures import is_low_priority

SAMPLE_PARTITION = -1
"""The partition of `receives` that holds the samples."""
PER_SAMPLE = 10
"""A sample stands for this many tombstones in each partition."""
PER_READ = 400
"""How many tombstones of a partition one read may pass. The rest up to 1,000 is for the error of the sample, and for
the bursts in which a partition gets its messages (`ids.PARTITION_MESSAGES`)."""
PAGE, PAGES_KEPT, PAGES_KEPT_S, QUEUES_MAX = 500, 16, 1.0, 1_000
GRACE_KEPT_S = 600.0
TRIM_STEP_MS = 600_000
"""A queue's samples are deleted in steps of this much time."""
TRIM_AGE_MS_MAX = 23 * 3_600_000
"""A guardrail may refuse a timestamp that is a day old. Such a delete is left to the next repair."""


def choose_sample(addresses: Sequence[int], one_in: int) -> list[int]:
    """Returns about one in `one_in` of the addresses, the same ones on every node."""
    return [address for address in addresses if not crc32(address.to_bytes(16)) % one_in]


class _Page(NamedTuple):
    """Holds the samples after `start_at`, in order: PAGE of them, or all."""

    start_at: int
    samples: list[int]

    def find(self, start_at: int, count: int) -> int | None:
        """Returns the `count`th sample after `start_at`; END_AT if there are fewer, None if this page can't tell."""
        if start_at < self.start_at:
            return None
        index = bisect_right(self.samples, start_at) + count - 1
        if index < len(self.samples):
            return self.samples[index]
        return END_AT if len(self.samples) < PAGE else None


class Tombstones:
    """Stores a sample of deleted messages, and estimates from it how far a read may go. Belongs to one event loop."""

    def __init__(self, session: Session, clock: Clock, options: Options) -> None:
        self._session, self._clock, self._keyspace = session, clock, options.keyspace
        self.one_in = PER_SAMPLE * options.partition_count
        self._pages: TTLCache[int, deque[_Page]] = TTLCache(QUEUES_MAX, PAGES_KEPT_S, clock.monotonic_s)
        self._reading: WeakValueDictionary[tuple[int, bool], asyncio.Lock] = WeakValueDictionary()
        """By queue and priority, held while a page is read. The cursors of a scan all need that page at once."""
        self._grace_s, self._grace_read_s = 0, float("-inf")
        self._trimmed_ms: LRUCache[int, int] = LRUCache(QUEUES_MAX)
        self.get_repair: Callable[[], RepairStatus] = lambda: RepairStatus(problem="Nothing watches the repairs.")
        """Returns the status of the last repair, without a query."""

    async def record(self, storage_id: int, sample: Sequence[int]) -> None:
        """Stores what `choose_sample` chose of deleted messages. Idempotent. Raises StoreUnavailable,
        OutcomeUnknown."""
        repair = self.get_repair()
        unrepaired_s = OVERDUE_S if repair.problem else TTL_S_MAX if repair.is_needed else 0
        values = (max(await self._read_grace_s(), unrepaired_s), self._clock.now_ms() * 1_000, storage_id)
        await self._session.write([Write(cql.SAVE_SAMPLE, (*values, *split_address(address))) for address in sample])
        self._pages.pop(storage_id, None)

    async def trim(self, storage_id: int) -> None:
        """Deletes the samples of the tombstones that reads no longer pass. Raises StoreUnavailable, OutcomeUnknown."""
        repair, now_ms = self.get_repair(), self._clock.now_ms()
        if (repaired_ms := repair.since_ms if repair.is_needed else now_ms) is None:
            return
        before_ms = min(repaired_ms, now_ms - await self._read_grace_s() * 1_000) // TRIM_STEP_MS * TRIM_STEP_MS
        if before_ms > max(self._trimmed_ms.get(storage_id, 0), now_ms - TRIM_AGE_MS_MAX):
            await self._session.write([Write(cql.DROP_RECEIVES, (before_ms * 1_000, storage_id, SAMPLE_PARTITION))])
            self._trimmed_ms[storage_id] = before_ms
            self._pages.pop(storage_id, None)

    async def _read_grace_s(self) -> int:
        if self._clock.monotonic_s() - self._grace_read_s >= GRACE_KEPT_S:
            graces_s = [grace_s for (grace_s,) in await self._session.read(cql.READ_GRACES, (self._keyspace,))]
            self._grace_s, self._grace_read_s = min(max([1, *graces_s]), TTL_S_MAX), self._clock.monotonic_s()
        return self._grace_s

    async def find_end(self, storage_id: int, start_at: int, tombstones: int = PER_READ) -> int:
        """Returns the value of the time column `at` at which a read from `start_at` has passed about this many
        tombstones of a partition; END_AT if there are fewer. Raises StoreUnavailable."""
        count = tombstones // PER_SAMPLE
        if end_at := self._find_known(storage_id, start_at, count):
            return end_at
        async with self._reading.setdefault((storage_id, is_low_priority()), asyncio.Lock()):
            if end_at := self._find_known(storage_id, start_at, count):
                return end_at
            rows = await self._session.read(cql.READ_SAMPLES, (storage_id, start_at, PAGE))
        page = _Page(start_at, [at for (at,) in rows])
        self._pages.setdefault(storage_id, deque(maxlen=PAGES_KEPT)).appendleft(page)
        return page.find(start_at, count) or END_AT

    def _find_known(self, storage_id: int, start_at: int, count: int) -> int | None:
        return next(filter(None, (page.find(start_at, count) for page in self._pages.get(storage_id, ()))), None)
