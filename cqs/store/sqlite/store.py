"""The SQLite store, as the service sees it. It turns each call into a job for the writer or the reader, which own the
file and run off the event loop.

The loop keeps three things in memory: claims, which reserve the deduplication ids of FIFO sends, the recent sends, and
leases that are not written yet.
"""

import asyncio
import sqlite3
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import structlog
from msgspec.structs import replace

from cqs.errors import CqsError, StoreUnavailable
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import GENERATION_BITS, Queue, QueueName
from cqs.model.topic import Topic, TopicName
from cqs.store.damage import Damage, Damaged
from cqs.store.dedup import Claims
from cqs.store.group_commit import CLOSED, GroupCommit
from cqs.store.interface import Claim, ClockState, Lease, Move, MoveTask, Stored, Wanted
from cqs.store.lease_buffer import LeaseBuffer
from cqs.store.recent_sends import RecentSends
from cqs.store.sqlite import catalog, dedup, reader, scans, schema, sends, sql, topics
from cqs.store.sqlite.data_dir import DataDirectory
from cqs.store.sqlite.errors import translate_error
from cqs.store.sqlite.executors import Executors
from cqs.store.sqlite.jobs import Append, Delete, Job, Leases, Work
from cqs.store.sqlite.maintenance import Maintenance
from cqs.util.clock import Clock

_ROW_WEIGHT = 512
_log = structlog.get_logger("cqs.store")


class SqliteStore:
    """Implements `Store` with the SQLite file of a data directory. Belongs to one event loop; can be opened
    once."""

    partition_count = 1
    reads_confirm = True

    def __init__(self, path: Path, clock: Clock, *, has_writer_process: bool = False) -> None:
        """`has_writer_process`: the writer is a process of its own; otherwise a thread."""
        self._clock = clock
        self._has_writer_process = has_writer_process
        self._folder = DataDirectory(path)
        self._claims = Claims(clock, self._find_stored)
        self.recent_sends = RecentSends(clock, self._read_sends)
        self._leases_soon = LeaseBuffer(self._post_leases)
        self._nonempty: list[int] | None = None
        self._secret = b""
        self.damage = Damage()
        self._commits: GroupCommit[Job, object] | None = None
        """The writer's group commit while the store is open, and otherwise None."""
        self._executors: Executors | None = None
        self._maintenance: Maintenance | None = None

    @property
    def executors(self) -> Executors:
        """The file's writer and reader. Raises StoreUnavailable when the store is closed."""
        if self._commits is None or self._executors is None:
            raise StoreUnavailable(CLOSED)
        return self._executors

    async def open(self) -> None:
        assert self._executors is None, "a store is opened once"
        self._folder.take()
        try:
            writer_lock = self._folder.lock if self._has_writer_process else None
            self._executors = await asyncio.to_thread(Executors, self._folder.file, self._prepare, writer_lock)
            self.damage = self._executors.damage
            await self._executors.open()
            await self._load(self._executors)
        except BaseException as error:
            if self._executors is not None:
                await self._executors.close()
                self._executors = None
            self._folder.give_up()
            if isinstance(error, sqlite3.Error):
                raise translate_error(error, self._folder.file) from error
            raise
        self._commits = self._executors.commits

    def _prepare(self, connection: sqlite3.Connection) -> None:
        schema.create_or_check(connection, self._folder.file)
        if problem := schema.add_index(connection, self._folder.file):
            _log.warning("store_upkeep_failed", reason=f"Messages are not indexed until the next start: {problem}")
        self._secret = schema.read_secret(connection)

    async def _load(self, executors: Executors) -> None:
        living = await executors.read(catalog.read_storage_ids)
        histories = await executors.read(catalog.list_history_ids)
        is_quick = bool(histories) and await executors.read(schema.has_index)
        read = partial(scans.seek_last_sequences, histories) if is_quick else scans.read_last_sequences
        sequences = await executors.read(read)
        gone = await executors.read(lambda db: dedup.load(db, dedup.read_owners(db), self._claims))
        self._nonempty = [storage_id for storage_id in sequences if storage_id in living]
        for storage_id in self._nonempty:
            self._claims.raise_sequence(storage_id >> GENERATION_BITS, sequences[storage_id])
        with suppress(Damaged):
            self.recent_sends.resume(*await executors.read(sends.read_bounds))
        self._maintenance = Maintenance(executors, self.recent_sends, self._clock)
        self._maintenance.start(sequences.keys() - living, gone)
        if is_quick:
            self._maintenance.start_check()

    async def close(self) -> None:
        if self._commits is None or self._executors is None or self._maintenance is None:
            return
        self._leases_soon.flush()
        self._commits = None
        await self._maintenance.stop()
        await self._executors.close()
        self._claims.release_all()
        self._folder.give_up()

    async def read_clock(self) -> ClockState:
        """Returns the clock's saved state. Older versions store none: then it is the time of the newest message."""
        state = await self.executors.read(catalog.read_clock)
        return state if state.now_ms else ClockState(ids.ms_of(await self.highest_address()))

    async def save_clock(self, state: ClockState) -> None:
        await self.executors.write(partial(catalog.save_clock, state=state))

    async def list_nonempty(self) -> list[int] | None:
        """Returns the storage ids that had messages at the start, or None once a message has been added."""
        return self._nonempty

    async def highest_address(self) -> int:
        return await self.executors.read(reader.highest_address)

    def append(self, queue: Queue, messages: Sequence[Message]) -> Coroutine[object, None, None]:
        return self.append_all([(queue, messages)])

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        by_id, weight, self._nonempty = [], 0, None
        for queue, messages in parts:
            by_id.append((queue.storage_id, messages))
            for message in messages:
                weight += _ROW_WEIGHT + (message.weight if message.attributes else len(message.body))
        if parts and parts[0][0].settings.is_fifo:
            await self._append_claimed(by_id, [one.address for _, messages in parts for one in messages], weight)
            return
        if self._commits is None:
            raise StoreUnavailable(CLOSED)
        row = self.recent_sends.begin(parts)
        try:
            await self._commits.submit(Append(by_id, (), row), weight)
        except BaseException as error:
            self.recent_sends.fail(row, error)
            raise
        self.recent_sends.confirm(row)

    async def _read_sends(self, start: int, end: int, is_in_doubt: bool) -> list[bytes]:
        if is_in_doubt:
            await self.executors.commits.submit(Leases(()))
        try:
            return await self.executors.read(partial(sends.read, start, end))
        except Damaged:
            return []

    async def confirm(self, queue: Queue, addresses: Sequence[int]) -> None:
        await self._append_claimed((), addresses, _ROW_WEIGHT * len(addresses))

    async def _append_claimed(
        self, parts: Sequence[tuple[int, Sequence[Message]]], addresses: Sequence[int], weight: int
    ) -> None:
        try:
            job = Append(parts, self._claims.pending(addresses))
            await self.executors.commits.submit(job, weight)
        except BaseException:
            self._claims.doubt(addresses)
            raise
        self._claims.confirm(addresses)

    async def claim(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> list[Claim]:
        return (await self.claim_all([(queue, wanted)], window_ms))[0]

    async def claim_all(self, parts: Sequence[tuple[Queue, Sequence[Wanted]]], window_ms: int) -> list[list[Claim]]:
        commits = self.executors.commits
        expired = self._claims.pop_expired()
        if expired.addresses:
            commits.post(Work(partial(dedup.forget, expired)))
        return await self._claims.claim_all(parts, window_ms)

    async def release(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._claims.doubt(addresses)
        stored = await self._find_stored(queue.storage_id, addresses)
        self._claims.confirm(stored)
        self._claims.release(addresses)

    async def _find_stored(self, storage_id: int, addresses: Sequence[int]) -> set[int]:
        """Returns which of the claimed addresses were stored: a claim is written in its message's commit, and outlives
        the message."""
        with suppress(CqsError):  # The append of a caller who has left may be under way, so this waits for it.
            await self.executors.commits.submit(Leases(()))
        return await self.executors.read(lambda db: sql.present(db, "claims", storage_id, addresses))

    def delete(self, queue: Queue, addresses: Sequence[int]) -> Coroutine[object, None, None]:
        return self.delete_all([(queue, addresses)])

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> None:
        if self._commits is None:
            raise StoreUnavailable(CLOSED)
        addresses = [address for _, part in parts for address in part]
        self._leases_soon.discard(addresses)
        await self._commits.submit(Delete(addresses), _ROW_WEIGHT * len(addresses))

    async def move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        executors, self._nonempty = self.executors, None
        self._leases_soon.discard([move.old_address for move in moves])
        return await executors.move(source.storage_id, target, moves)

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        return await self.executors.read_messages(queue.storage_id, addresses)

    async def filter_stored(self, queue: Queue, addresses: Sequence[int]) -> set[int]:
        return await self.executors.read(partial(reader.filter_stored, queue.storage_id, addresses))

    async def describe(self, queue: Queue, addresses: Sequence[int]) -> list[Stored]:
        return await self.executors.read(partial(reader.describe, queue.storage_id, addresses))

    async def scan(
        self, queue: Queue, start: int = 0, end: int = ids.END, *, has_leases: bool = True
    ) -> AsyncGenerator[list[Stored]]:
        while start < end:
            read_page = partial(scans.read_page, queue.storage_id, start, scans.PAGE, has_leases, end=end)
            page = await self.executors.read(read_page)
            start = page[-1].address + 1 if len(page) == scans.PAGE else end
            if page:
                yield page

    async def scan_oldest(self, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
        for first in range(0, len(starts), scans.PAGE):
            wanted = [
                (queue.uid, [shard.storage_id for shard in queue.list_shards()], start)
                for queue, start in starts[first : first + scans.PAGE]
            ]
            for found in (await self.executors.read(partial(scans.find_oldest, wanted))).items():
                yield found

    async def leases(self, queue: Queue, addresses: Sequence[int]) -> list[Lease | None]:
        return await self.executors.read(partial(reader.read_leases, queue.storage_id, addresses))

    async def lease(self, queue: Queue, leases: Sequence[Lease]) -> None:
        commits = self.executors.commits
        self._leases_soon.overtake(leases)
        await commits.submit(Leases(leases), _ROW_WEIGHT * len(leases))

    def lease_soon(self, queue: Queue, leases: Sequence[Lease]) -> None:
        if self._commits is not None:
            self._leases_soon.add(leases)

    def _post_leases(self, leases: list[Lease]) -> None:
        self.executors.commits.post(Leases(leases), _ROW_WEIGHT * len(leases))

    async def secret(self) -> bytes:
        return self._secret

    async def queues(self) -> list[Queue]:
        return await self.executors.read(catalog.queues)

    async def list_names(self) -> list[QueueName]:
        return await self.executors.read(catalog.list_names)

    async def find(self, key: QueueName) -> Queue | None:
        return await self.executors.read(lambda db: catalog.find(db, key))

    async def create(self, queue: Queue) -> Queue:
        return await self.executors.write(partial(catalog.create, queue=queue))

    async def save(self, queue: Queue) -> bool:
        replaced = await self.executors.write(partial(catalog.save, queue=queue))
        if replaced is not None and replaced != queue.generation:
            self._sweep([one.storage_id for one in replace(queue, generation=replaced).list_shards()])
        return replaced is not None

    async def drop(self, queue: Queue, now_ms: int) -> bool:
        garbage = await self.executors.write(partial(catalog.drop, queue=queue, now_ms=now_ms))
        for storage_id in garbage:
            self._claims.forget(storage_id >> GENERATION_BITS)
        self._sweep(sorted(garbage))
        return bool(garbage)

    def _sweep(self, storage_ids: list[int]) -> None:
        if storage_ids and self._maintenance is not None:
            self._maintenance.sweep(storage_ids)

    async def dropped_ms(self, key: QueueName) -> int:
        now_ms = self._clock.now_ms()
        return await self.executors.read(lambda db: catalog.dropped_ms(db, key, now_ms))

    async def move_tasks(self) -> list[MoveTask]:
        return await self.executors.read(catalog.move_tasks)

    async def save_move_task(self, task: MoveTask) -> None:
        await self.executors.write(partial(catalog.save_move_task, task=task))

    async def read_checkpoint(self, name: str) -> str:
        return await self.executors.read(partial(catalog.read_checkpoint, name=name))

    async def replace_checkpoint(self, name: str, old: str, new: str) -> bool:
        return await self.executors.write(partial(catalog.replace_checkpoint, name=name, old=old, new=new))

    async def list_topics(self) -> list[Topic]:
        return await self.executors.read(topics.list_all)

    async def read_topic(self, key: TopicName) -> Topic | None:
        return await self.executors.read(partial(topics.read, key))

    async def read_topic_version(self, key: TopicName) -> int:
        return await self.executors.read(partial(topics.read_version, key))

    async def replace_topic(self, old: Topic | None, new: Topic | None) -> bool:
        return await self.executors.write(topics.plan_replacement(old, new))

    async def keep_signing_key(self, offered: str) -> str:
        run = self.executors.write if offered else self.executors.read
        return await run(partial(topics.keep_signing_key, offered))

    async def replace_signing_key(self, old: str, new: str) -> bool:
        return await self.executors.write(partial(topics.replace_signing_key, old, new))

    async def swept(self) -> None:
        """Returns when no background work is left."""
        if self._maintenance is not None:
            await self._maintenance.rest()
