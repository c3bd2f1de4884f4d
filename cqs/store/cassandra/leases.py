"""Stores and finds leases in Cassandra. Two tables hold them, `leases` and `receives`:

    lease, unexpired ──► leases, by queue and minute of expiry ─────────────────────┐ read: the unexpired minutes
              │                     (ends by TTL)                                   ├──► the newest of a message
              └─► cache:  waits in memory ── expired, message still there ─────┐    │
    lease that has ended (visibility 0, released) ─────────────────────────────┴──► receives, beside the messages
                                                                                     (kept as long as the message)

Receives of one queue at one moment expire in the same minute, so they are one mutation; and a message that is deleted
in time, as most are, costs nothing more. The newest lease is the one with the highest receive number and, for equal
numbers, the one given to a store last, by its write timestamp. The timestamp is needed because writes may be late, as
the lease cache's are:

    node A, which received m             node B                        without the timestamp
    ────────────────────────             ──────
    leased: m until 1:30, in memory
                                         leased: m until 10:00
    2:02 the minute is over, m still
    exists: writes "m until 1:30"                                      the newest of m has expired: m is delivered
                                                                       again while its consumer keeps extending it

A node that is killed loses its lease cache, the leases that wait in its memory. Their receives are then no longer
counted if Redis is lost as well, and is refilled more than a few minutes after those leases expired.
"""

import asyncio
from bisect import bisect_left
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from cachetools import FIFOCache, LRUCache
from msgspec.structs import astuple, replace

from cqs.model import ids
from cqs.model.queue import Queue
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import by_partition, join_address, remaining_ttl_s, split_address
from cqs.store.cassandra.clock import EarlierClock
from cqs.store.cassandra.driver.scheduler import Line
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.statements import Row, Write, whole
from cqs.store.cassandra.write_batcher import WriteBatcher, together
from cqs.store.interface import Lease, Stored
from cqs.store.rows import TAIL_BITS, TAIL_MASK
from cqs.util.aio import run_concurrently
from cqs.util.clock import Clock

MINUTE_MS = 60_000
LEASE_KEPT_MS = 600_000
LOOK_BACK_MINUTES = 3
PRUNE_EVERY = 16
"""A message's earlier rows in `receives` are deleted once in this many receives."""
RANGE_ROWS_MIN = 16
RANGES_AT_ONCE = 16
READS_AT_ONCE = 500
"""The maximum number of concurrent reads of one `find`. Leases of 12 hours are spread over 720 minutes."""
MINUTES_NOTED_MAX, QUEUES_MAX = 50_000, 2_000
RIVAL_MS = 5_000
"""How far apart the ends of two leases may be that nodes give at once with the same timeout."""


class Seen(NamedTuple):
    """Holds a lease, with what orders it among those of its message: the greatest is the newest."""

    number: int
    written_us: int
    lease: Lease


Newest = dict[int, Seen]


def keep_newest(newest: Newest, seen: Iterable[Seen]) -> None:
    """Replaces older leases of the same messages in `newest`."""
    for one in seen:
        known = newest.get(one.lease.address)
        if known is None or known[:2] < one[:2]:
            newest[one.lease.address] = one


class _LeaseCursor:
    """Moves along one partition. `read(address, number, limit)` returns its rows after that lease, in order."""

    def __init__(self, read: Callable[[int, int, int], Awaitable[list[Seen]]]) -> None:
        self._read = read
        self.next = 0
        """No lease lies between the addresses collected so far and this one."""

    async def collect(self, addresses: Sequence[int], newest: Newest) -> None:
        """Adds the leases of these addresses, which are sorted and above all earlier ones. Each read begins at a wanted
        address, and is longer the more of the last one was wanted."""
        wanted, number, limit = set(addresses), -1, RANGE_ROWS_MIN
        while self.next <= addresses[-1]:
            address = addresses[bisect_left(addresses, self.next)]
            found = await self._read(address, number if address == self.next else -1, limit)
            hits = [one for one in found if one.lease.address in wanted and None not in astuple(one.lease)]
            keep_newest(newest, hits)
            if beyond := [one.lease.address for one in found if one.lease.address > addresses[-1]]:
                self.next = beyond[0]
            elif len(found) < limit:
                self.next = ids.END
            else:
                self.next, number = found[-1].lease.address, found[-1].number
                limit = RANGE_ROWS_MIN + min(4 * len(hits), len(addresses))


class Leases:
    """Writes leases as rows, and finds the newest one of each message. Belongs to one event loop."""

    def __init__(self, session: Session, partitions: WriteBatcher, clock: Clock, time: EarlierClock) -> None:
        self._session = session
        self._write = partial(partitions.write, Line.DELETES)
        self._clock = clock
        self._time = time
        self._noted: FIFOCache[tuple[int, int], None] = FIFOCache(MINUTES_NOTED_MAX)
        self._last_minutes: LRUCache[int, list[int]] = LRUCache(QUEUES_MAX)

    async def write(self, storage_id: int, leases: Sequence[Lease]) -> None:
        """Stores current and ended leases, each in its table, and returns once that is durable. Raises StoreUnavailable
        if nothing was written, and otherwise OutcomeUnknown. An empty write is left out, since it would count as a part
        that succeeded."""
        now_ms, writes = self._clock.now_ms(), []
        if living := [one for one in leases if one.hidden_until_ms > now_ms]:
            writes.append(self._write_living(storage_id, living, now_ms))
        if ended := [one for one in leases if one.hidden_until_ms <= now_ms]:
            writes.append(self.write_ended(storage_id, ended))
        await together(writes)

    async def _write_living(self, storage_id: int, leases: Sequence[Lease], now_ms: int) -> None:
        minutes: dict[int, list[Write]] = {}
        for one in leases:
            minute, ttl_s = one.hidden_until_ms // MINUTE_MS, (one.hidden_until_ms - now_ms + LEASE_KEPT_MS) // 1_000
            key = (storage_id, minute, one.address >> TAIL_BITS, one.address & TAIL_MASK, one.receive_number)
            values = (*key, one.hidden_until_ms, one.receive_count, one.first_receive_ms, ttl_s, one.handed_us)
            minutes.setdefault(minute, []).append(Write(cql.INSERT_LEASE, values))
        if new := [minute for minute in minutes if (storage_id, minute) not in self._noted]:
            await together([self._note(storage_id, minute, now_ms) for minute in new])  # Alone, they change nothing.
        await together([self._write((storage_id, "m", minute), lane) for minute, lane in minutes.items()])

    async def _note(self, storage_id: int, minute: int, now_ms: int) -> None:
        """Records that the minute has leases, for readers."""
        ttl_ms = (minute + 1) * MINUTE_MS - now_ms + LEASE_KEPT_MS
        await self._write(
            (storage_id, "minutes"), [Write(cql.INSERT_LEASE_MINUTE, (storage_id, minute, ttl_ms // 1_000))]
        )
        self._noted[storage_id, minute] = None

    async def write_ended(self, storage_id: int, leases: Sequence[Lease]) -> None:
        """Stores leases in `receives`, where they last as long as their messages. Durable when it returns."""
        now_ms = self._clock.now_ms()
        lanes: dict[int, list[Write]] = {}
        for one in leases:
            partition = ids.partition_of(one.address)
            key = (storage_id, partition, *split_address(one.address))
            until = (remaining_ttl_s(one.address, now_ms), one.handed_us)
            rest = (one.hidden_until_ms, one.receive_count, one.first_receive_ms, *until)
            lane = lanes.setdefault(partition, [])
            lane.append(Write(cql.INSERT_RECEIVE, (*key, one.receive_number, *rest)))
            if one.receive_count and one.receive_count % PRUNE_EVERY == 0:
                lane.append(Write(cql.PRUNE_RECEIVES, (*key, one.receive_number)))
        await together([self._write((storage_id, partition), lane) for partition, lane in lanes.items()])

    async def join(self, queue: Queue, pages: AsyncIterator[list[Stored]]) -> AsyncGenerator[list[Stored]]:
        """Adds the newest leases to pages in address order. The rows that it reads are in proportion to the messages,
        however many leases of deleted messages lie between them."""
        minutes: list[_LeaseCursor] | None = None
        cursors: dict[int, _LeaseCursor] = {}
        async for page in pages:
            if minutes is None:
                minutes = [_LeaseCursor(partial(self._read_minute, queue, one)) for one in await self._minutes(queue)]
            addresses, newest = [one.address for one in page], Newest()
            reads = [partial(minute.collect, addresses, newest) for minute in minutes if minute.next <= addresses[-1]]
            for partition, some in by_partition(addresses).items():
                cursor = cursors.setdefault(partition, _LeaseCursor(partial(self._read_receives, queue, partition)))
                if cursor.next <= some[-1]:
                    reads.append(partial(cursor.collect, some, newest))
            await run_concurrently(reads, RANGES_AT_ONCE)
            yield [replace(one, lease=newest[one.address].lease) if one.address in newest else one for one in page]

    async def _read_minute(self, queue: Queue, minute: int, address: int, number: int, limit: int) -> list[Seen]:
        values = (queue.storage_id, minute, ids.key_of(address), ids.tail_of(address), number, limit)
        return list(map(_from_lease, await self._session.read(cql.READ_LEASES, values)))

    async def _read_receives(self, queue: Queue, partition: int, address: int, number: int, limit: int) -> list[Seen]:
        values = (queue.storage_id, partition, *split_address(address), number, limit)
        return [_from_receive(partition, columns) for columns in await self._session.read(cql.SCAN_RECEIVES, values)]

    async def find(self, queue: Queue, addresses: Sequence[int]) -> list[Lease | None]:
        """Returns the newest lease of each message, in order, or None for one that has none. It may be of a deleted
        message. It reads the minutes that it knows together with the list of minutes, which seldom has a new one."""
        oldest = self._compute_oldest_minute()
        known = [minute for minute in self._last_minutes.get(queue.storage_id, ()) if minute >= oldest]
        in_known = self._find(queue, addresses, known, has_ended=True)
        minutes, newest = await asyncio.gather(self._minutes(queue), in_known)
        if added := sorted(set(minutes).difference(known)):
            keep_newest(newest, (await self._find(queue, addresses, added, has_ended=False)).values())
        return _list_leases(newest, addresses)

    async def recheck(self, queue: Queue, leases: Sequence[Lease]) -> list[Lease | None]:
        """Returns the newest lease of each of these messages, which were leased a moment after `find`. It reads only
        the unexpired minutes that were known then, and those around the leases' own."""
        now = self._time.now_ms() // MINUTE_MS
        minutes = {minute for minute in self._last_minutes.get(queue.storage_id, ()) if minute >= now}
        minutes |= {(one.hidden_until_ms + ms) // MINUTE_MS for one in leases for ms in (-RIVAL_MS, 0, RIVAL_MS)}
        addresses = [one.address for one in leases]
        return _list_leases(await self._find(queue, addresses, sorted(minutes), has_ended=False), addresses)

    async def _find(self, queue: Queue, addresses: Sequence[int], minutes: Sequence[int], *, has_ended: bool) -> Newest:
        newest: Newest = {}
        storage_id = queue.storage_id
        leases = [
            partial(
                self._session.read,
                cql.FIND_LEASES,
                (storage_id, some, [(ids.key_of(address), ids.tail_of(address)) for address in chunk]),
            )
            for some in cql.split_keys(minutes, cql.PARTITION_KEYS_MAX)
            for chunk in cql.split_keys(addresses)
        ]
        ended = by_partition(addresses) if has_ended else {}
        asked = [(partition, part) for partition, some in ended.items() for part in cql.split_keys(some)]
        receives = [
            partial(
                self._session.read,
                cql.FIND_RECEIVES,
                (storage_id, partition, [split_address(address) for address in some]),
            )
            for partition, some in asked
        ]
        answers = await run_concurrently([*leases, *receives], READS_AT_ONCE)
        for found in answers[: len(leases)]:
            keep_newest(newest, map(_from_lease, whole(found)))
        for (partition, _), found in zip(asked, answers[len(leases) :], strict=True):
            keep_newest(newest, [_from_receive(partition, columns) for columns in whole(found)])
        return newest

    async def _minutes(self, queue: Queue) -> list[int]:
        await self._time.look()
        found = await self._session.read(cql.LEASE_MINUTES, (queue.storage_id, self._compute_oldest_minute()))
        minutes = self._last_minutes[queue.storage_id] = [columns[0] for columns in found]
        return minutes

    def _compute_oldest_minute(self) -> int:
        return self._time.now_ms() // MINUTE_MS - LOOK_BACK_MINUTES


def _list_leases(newest: Newest, addresses: Sequence[int]) -> list[Lease | None]:
    return [newest[address].lease if address in newest else None for address in addresses]


def _from_lease(columns: Row) -> Seen:
    at, tail, number, hidden_until_ms, count, first_ms, written_us = columns
    return Seen(number, written_us, Lease(ids.pack(at, tail), hidden_until_ms, count, first_ms, number))


def _from_receive(partition: int, columns: Row) -> Seen:
    at, incarnation, number, hidden_until_ms, count, first_ms, written_us = columns
    return Seen(
        number, written_us, Lease(join_address(partition, at, incarnation), hidden_until_ms, count, first_ms, number)
    )
