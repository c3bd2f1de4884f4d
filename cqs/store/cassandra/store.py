"""The Cassandra store, as the service sees it. It passes each call to the parts of this package.

Operations that span several parts are here. A FIFO append confirms its claims, which reserve deduplication ids. A
delete drops the messages' leases, and advances the gaps that scans skip. A move checks the source, writes to
the target, checks that the target was not purged meanwhile, and then deletes. A scan joins messages with leases.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress

from cqs.errors import StoreBehind, StoreUnavailable, after_a_write
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.topic import Topic
from cqs.store.cassandra import schema
from cqs.store.cassandra.addresses import at_of_ms
from cqs.store.cassandra.catalog import Catalog, MoveTasks
from cqs.store.cassandra.chores import Chores
from cqs.store.cassandra.clock import EarlierClock
from cqs.store.cassandra.dedup.in_doubt import InDoubtResolver
from cqs.store.cassandra.dedup.window import Claims
from cqs.store.cassandra.deep_scan import DeepScans
from cqs.store.cassandra.driver.session import Session, finishing_claims
from cqs.store.cassandra.garbage import GarbageCollector
from cqs.store.cassandra.known_gaps import KnownGaps
from cqs.store.cassandra.late_arrivals import LateArrivals
from cqs.store.cassandra.lease_buffers import LeaseBuffers
from cqs.store.cassandra.lease_cache import LeaseCache
from cqs.store.cassandra.leases import Leases
from cqs.store.cassandra.merge import Reader
from cqs.store.cassandra.messages import Messages
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.rescans import Rescans
from cqs.store.cassandra.scan import Scanner
from cqs.store.cassandra.stored_gaps import OF_ALL_SCANS, OF_DEEP_SCANS, StoredGaps
from cqs.store.cassandra.tombstones import Tombstones, choose_sample
from cqs.store.cassandra.topics import Topics
from cqs.store.cassandra.write_batcher import WriteBatcher
from cqs.store.group_commit import CLOSED
from cqs.store.interface import Claim, ClockState, Lease, Move, Stored, Wanted, check_target
from cqs.util.clock import Clock

_IN_PART = "The first step of this write was done, but the rest was not confirmed."


class CassandraStore:
    """Implements `Store` in a keyspace that many nodes share. Belongs to one event loop; can be opened once."""

    def __init__(self, options: Options, clock: Clock) -> None:
        self._options = options
        self._clock = clock
        self._is_open = False
        self._secret = b""
        self.session = Session(options)
        self.partitions = WriteBatcher(self.session.start_write, self.session.scheduler)
        time = EarlierClock(self.session, clock)
        self.chores = Chores()
        late = LateArrivals(self.session, clock, time, self.chores)
        self.messages = Messages(self.session, self.partitions, late, clock)
        self.damage = self.messages.damage
        self.rescans = Rescans(clock)
        self.tombstones = Tombstones(self.session, clock, options)
        self.partition_count = count = options.partition_count
        self.reads_confirm = not options.is_each
        known = KnownGaps(StoredGaps(self.session, count, OF_ALL_SCANS), clock, time)
        deep = DeepScans(StoredGaps(self.session, count, OF_DEEP_SCANS), time, self.tombstones, self.rescans)
        reader = Reader(self.session, self.tombstones, clock, mean_sizes=self.messages.bodies.means)
        self.scanner = Scanner(reader, self.messages, late, known, deep, self.chores, count)
        self.lease_rows = Leases(self.session, self.partitions, clock, time)
        self.keeper = LeaseCache(clock, self.messages.existing, self.lease_rows.write_ended)
        """Keeps this process's leases until they expire, to preserve their receive counts."""
        self._soon = LeaseBuffers(self._write_leases, clock)
        self.takeovers = InDoubtResolver(self.session, self.messages, clock)
        """Decides whether a FIFO message of unknown outcome counts as stored."""
        self._claims = Claims(self.session, self.takeovers, clock)
        self._catalog = catalog = Catalog(self.session, clock)
        self.queues, self.list_names, self.find = catalog.queues, catalog.list_names, catalog.find
        self.create, self.dropped_ms = catalog.create, catalog.dropped_ms
        self.read_checkpoint, self.replace_checkpoint = catalog.read_checkpoint, catalog.replace_checkpoint
        tasks = MoveTasks(self.session)
        self.move_tasks, self.save_move_task = tasks.all, tasks.save
        self._topics = topics = Topics(self.session, options)
        self.list_topics, self.read_topic, self.read_topic_version = topics.list_all, topics.read, topics.read_version
        self.keep_signing_key, self.replace_signing_key = topics.keep_signing_key, topics.replace_signing_key
        self._garbage = GarbageCollector(self.session, self.messages, clock, count)
        self._lease_cache_task: asyncio.Task[None] | None = None

    datacenters: Sequence[str] = ()
    """The data centres with replicas, once the store is open."""
    recent_sends = None

    async def open(self) -> None:
        await self.session.connect()
        try:
            await schema.check(self.session, self._options)
            await self.session.prepare()
            self._secret = await schema.secret(self.session, self._options)
            self.datacenters = await schema.datacenters(self.session, self._options)
            self._garbage.has_remote_senders = len(self.datacenters) > 1
            with suppress(StoreUnavailable):  # The next start does it, or the TTL.
                await self._garbage.adopt(self._catalog.storage_ids)
        except BaseException:
            await self.session.close()
            raise
        self._lease_cache_task = self.keeper.build_loop().start()
        self._is_open = True

    async def close(self) -> None:
        if not self._is_open:
            return
        self._is_open = False
        if self._lease_cache_task is not None:
            self._lease_cache_task.cancel()
        await self._soon.close()
        await self.keeper.settle(is_end=True)
        await self._claims.close()
        await self._garbage.stop()
        await self.partitions.rest()
        await self.chores.rest()
        await self.session.close()

    async def read_clock(self) -> ClockState:
        return ClockState(0)

    async def save_clock(self, state: ClockState) -> None:
        """Does nothing, since Cassandra has a clock of its own."""

    async def list_nonempty(self) -> None:
        return None

    async def highest_address(self) -> int:
        """Returns an address higher than what other nodes may have created so far. Their addresses have other
        incarnations, so only the order matters."""
        self._check_open()
        return ids.pack(at_of_ms(self._clock.now_ms() + 1), 0) - 1

    async def append(self, queue: Queue, messages: Sequence[Message]) -> None:
        if not self._is_open:
            raise StoreUnavailable(CLOSED)
        if not queue.settings.is_fifo:
            await self.messages.append(queue.storage_id, messages, is_history=queue.is_history)
            return
        addresses = [message.address for message in messages]
        await self._confirm_by(
            addresses,
            lambda kept_s: self.messages.append(
                queue.storage_id, messages, confirmed_s=kept_s, is_history=queue.is_history
            ),
        )

    async def confirm(self, queue: Queue, addresses: Sequence[int]) -> None:
        def write(kept_s: int) -> Awaitable[None]:
            if not kept_s:  # Without a TTL they would stay for ever.
                raise StoreUnavailable(
                    "The call took so long that the deduplication window ended before its ids were recorded."
                )
            return self.messages.confirm(queue.storage_id, addresses, kept_s)

        self._check_open()
        await self._confirm_by(addresses, write, may_be_late=True)  # The copies are stored, however long that took.

    async def _confirm_by(
        self, addresses: Sequence[int], write: Callable[[int], Awaitable[None]], *, may_be_late: bool = False
    ) -> None:
        """Confirms the claims of these messages. `write` stores the confirmations, given for how many seconds. If it
        gets no turn, it waits a second time, since giving the claims up would cost more."""
        try:
            with finishing_claims():
                try:
                    await write(self._claims.begin_append(addresses, may_be_late=may_be_late))
                except StoreBehind:
                    await write(self._claims.begin_append(addresses, may_be_late=may_be_late))
                with after_a_write(_IN_PART):
                    await self._claims.end_append(addresses)
        except BaseException:
            self._claims.doubt(addresses)
            raise

    async def claim(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> list[Claim]:
        self._check_open()
        return await self._claims.claim(queue, wanted, window_ms)

    async def release(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._check_open()
        await self._claims.release(addresses)

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> None:
        if not self._is_open:
            raise StoreUnavailable(CLOSED)
        self._soon.discard(queue.storage_id, addresses)
        if not self.keeper.addresses.isdisjoint(addresses):
            self.keeper.forget(addresses)
        await self.messages.delete(queue.storage_id, addresses)
        if sample := choose_sample(addresses, self.tombstones.one_in):
            self.scanner.record_deleted(queue, sample)

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        (part,) = parts
        await self.append(*part)

    async def claim_all(self, parts: Sequence[tuple[Queue, Sequence[Wanted]]], window_ms: int) -> list[list[Claim]]:
        (part,) = parts
        return [await self.claim(*part, window_ms)]

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> None:
        (part,) = parts
        await self.delete(*part)

    async def move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        self._check_open()
        there = await self.messages.existing(source.storage_id, [move.old_address for move in moves])
        leaving = [move for move in moves if move.old_address in there]
        if leaving:
            await self.messages.append(target.storage_id, [move.message for move in leaving])
        with after_a_write(_IN_PART):
            arrived = await self.messages.existing(target.storage_id, [move.message.address for move in moves])
            check_target(await self._catalog.find(target.key), target)
            if leaving:
                await self.delete(source, [move.old_address for move in leaving])
        return [move.message for move in moves if move.message.address in arrived]

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        self._check_open()
        return await self.messages.read(queue.storage_id, addresses)

    async def filter_stored(self, queue: Queue, addresses: Sequence[int]) -> set[int]:
        self._check_open()
        return await self.messages.existing(queue.storage_id, addresses)

    async def describe(self, queue: Queue, addresses: Sequence[int]) -> list[Stored]:
        self._check_open()
        return await self.messages.describe(queue.storage_id, addresses)

    def scan(
        self, queue: Queue, start: int = 0, end: int = ids.END, *, has_leases: bool = True
    ) -> AsyncGenerator[list[Stored]]:
        self._check_open()
        pages = self.scanner.scan(queue, start, end)
        return self.lease_rows.join(queue, pages) if has_leases else pages

    def quick_scan(self, queue: Queue, start: int = 0, end: int = ids.END) -> AsyncGenerator[list[Stored]]:
        """Makes a cheaper `scan`, which may miss a slowly written message for some seconds."""
        self._check_open()
        return self.lease_rows.join(queue, self.scanner.scan_quickly(queue, start, end))

    def recent_scan(self, queue: Queue, empty_ms: int) -> AsyncGenerator[list[Stored]]:
        """Makes a cheap `scan` of a queue that was empty at this time. It may miss messages."""
        self._check_open()
        return self.lease_rows.join(queue, self.scanner.scan_recent(queue, empty_ms))

    def deep_scan(self, queue: Queue, *, end: int = ids.END) -> AsyncIterator[list[Stored]]:
        """Yields pages like `scan` without leases, for sweeps: when repeated, it also finds what gaps hide, such as
        messages that another data centre replicated late; the later they came, the longer that takes (deep_scan.py)."""
        self._check_open()
        return self.scanner.scan_deep(queue, end)

    def incremental_scan(self, queue: Queue, *, end: int = ids.END) -> AsyncIterator[list[Stored]]:
        """Makes a `deep_scan` that may leave out what this node's earlier ones have found."""
        self._check_open()
        return self.scanner.scan_deep(queue, end, is_incremental=True)

    async def scan_oldest(self, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
        self._check_open()
        for queue, start in starts:
            if (oldest := await self.scanner.find_oldest(queue, start)) < ids.END:
                yield queue.uid, oldest

    async def lease(self, queue: Queue, leases: Sequence[Lease]) -> None:
        self._check_open()
        await self._soon.write(queue.storage_id, leases)

    def lease_soon(self, queue: Queue, leases: Sequence[Lease]) -> None:
        if self._is_open:
            self._soon.add(queue.storage_id, leases)

    def take_lease_failures(self) -> int:
        """Returns how many leases of `lease_soon` could not be written since the last call."""
        count, self._soon.failures = self._soon.failures, 0
        return count

    async def _write_leases(self, storage_id: int, leases: Sequence[Lease]) -> None:
        left_over = self.keeper.hold(storage_id, leases)
        await self.lease_rows.write(storage_id, leases)
        if left_over:
            await self.lease_rows.write_ended(storage_id, left_over)

    async def leases(self, queue: Queue, addresses: Sequence[int]) -> list[Lease | None]:
        self._check_open()
        known = await self.lease_rows.find(queue, addresses)
        there = await self.messages.existing(queue.storage_id, [lease.address for lease in known if lease])
        return [lease if lease is not None and lease.address in there else None for lease in known]

    async def secret(self) -> bytes:
        self._check_open()
        return self._secret

    async def save(self, queue: Queue) -> bool:
        self._check_open()
        replaced = await self._catalog.save(queue)
        if replaced is not None and replaced.generation != queue.generation:
            for shard in replaced.list_shards():
                await self._garbage.sweep(shard.storage_id)
        return replaced is not None

    async def drop(self, queue: Queue, now_ms: int) -> bool:
        self._check_open()
        dropped = await self._catalog.drop(queue, now_ms)
        for shard in dropped.list_shards() if dropped else ():
            await self._garbage.sweep(shard.storage_id, is_queue_gone=True)
        return dropped is not None

    async def replace_topic(self, old: Topic | None, new: Topic | None) -> bool:
        self._check_open()
        is_replaced = await self._topics.replace(old, new)
        if is_replaced and new is None and old is not None and old.is_fifo:
            await self._garbage.sweep(old.storage_id, is_queue_gone=True)  # Its last sequence has no TTL.
        return is_replaced

    async def swept(self) -> None:
        """Returns when no background work is left."""
        await self._garbage.rest()
        await self.chores.rest()

    def _check_open(self) -> None:
        if not self._is_open:
            raise StoreUnavailable(CLOSED)
