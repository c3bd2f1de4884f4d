"""Estimates where a queue's tombstones lie, so that no read passes the 1,000 at which Cassandra warns.

A read can limit the messages that it returns, but not the tombstones that it passes, and it is not told their number.
So nodes store a sample of the messages that they delete, and a read ends after this many samples:

    samples     ·    ·      ·  ·············································   ·        ·
    reads     ├───────────────────┼────────┼────────┼────────┼────────┼────────────────────►

A hash of the message's id, its address, chooses the sample, so it needs no memory, and does not depend on how many
nodes share the work. One sample serves all the queue's partitions, since sends go to them in turns. An estimate
that is wrong costs time, and never hides a message.

A sample ends by TTL after gc_grace, when Cassandra may purge its tombstone. Scans skip older tombstones by their gaps
(gaps.py). A sample is a lone cell whose TTL is at least its table's gc_grace, so it never counts as a tombstone itself.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple
from zlib import crc32

from cachetools import TTLCache

from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import END_AT, TTL_S_MAX, split_address
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import Write
from cqs.util.clock import Clock

SAMPLE_PARTITION = -1
"""The partition of `receives` that holds the samples."""
PER_SAMPLE = 10
"""A sample stands for this many tombstones in each partition."""
PER_READ = 400
"""How many tombstones of a partition one read may pass. The rest up to 1,000 is for the error of the sample, and for
the bursts in which a partition gets its messages (`ids.PARTITION_MESSAGES`)."""
PAGE, PAGES_KEPT, PAGES_KEPT_S, QUEUES_MAX = 500, 16, 1.0, 1_000
GRACE_KEPT_S = 600.0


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
        self._ttl_s, self._ttl_read_s = 0, float("-inf")

    async def record(self, storage_id: int, sample: Sequence[int]) -> None:
        """Stores what `choose_sample` chose of deleted messages. Idempotent. Raises StoreUnavailable,
        OutcomeUnknown."""
        if self._clock.monotonic_s() - self._ttl_read_s >= GRACE_KEPT_S:
            graces_s = [grace_s for (grace_s,) in await self._session.read(cql.READ_GRACES, (self._keyspace,))]
            self._ttl_s, self._ttl_read_s = min(max([1, *graces_s]), TTL_S_MAX), self._clock.monotonic_s()
        writes = [Write(cql.SAVE_SAMPLE, (self._ttl_s, storage_id, *split_address(address))) for address in sample]
        await self._session.write(writes)
        self._pages.pop(storage_id, None)

    async def find_end(self, storage_id: int, start_at: int, tombstones: int = PER_READ) -> int:
        """Returns the value of the time column `at` at which a read from `start_at` has passed about this many
        tombstones of a partition; END_AT if there are fewer. Raises StoreUnavailable."""
        count = tombstones // PER_SAMPLE
        for page in self._pages.get(storage_id, ()):
            if end_at := page.find(start_at, count):
                return end_at
        page = _Page(
            start_at, [at for (at,) in await self._session.read(cql.READ_SAMPLES, (storage_id, start_at, PAGE))]
        )
        self._pages.setdefault(storage_id, deque(maxlen=PAGES_KEPT)).appendleft(page)
        return page.find(start_at, count) or END_AT
