"""The PostgreSQL store, as the service sees it. An instance lasts for one term, the time for which this server is the
active one of its pair. Once the term is over every call fails, reads included.

Writes share commits on one connection, and reads use a pool. Claims, which reserve the deduplication ids of FIFO sends,
are kept in memory and written with their messages.
"""

import asyncio
import random
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Sequence
from contextlib import suppress
from typing import Any, cast

import structlog

from cqs.errors import CqsError, StoreUnavailable
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.store import rows
from cqs.store.damage import Damage, Damaged
from cqs.store.dedup import Claims
from cqs.store.group_commit import CLOSED, GroupCommit
from cqs.store.interface import Claim, Held, Lease, Move, Stored, Wanted, check_target
from cqs.store.lease_buffer import LeaseBuffer
from cqs.store.oldest import scan_heads
from cqs.store.postgres import schema
from cqs.store.postgres.catalog import PostgresCatalog, to_key
from cqs.store.postgres.connection import Connection, Pool, Rows
from cqs.store.postgres.errors import DiskFull, Locked
from cqs.store.postgres.maintenance import PRUNE_S, Maintenance
from cqs.store.postgres.records import Records
from cqs.store.postgres.term import Term
from cqs.store.postgres.url import Database
from cqs.store.postgres.writer import Append, Call, Delete, Job, Leases, QueueLease, Relocate, Writer, encode
from cqs.store.recent_sends import RecentSends
from cqs.util.aio import cancel_all, gather_all, wait_for_any
from cqs.util.clock import Clock
from cqs.util.failures import isolate
from cqs.util.loops import DONE, Loop, Sleep

READERS = 3
PAGE = 1_000
COMMIT_BYTES_MAX = 8 << 20
RETRY_S = 1.0
CHECK_S, RECHECK_S = 5.0, 0.25
"""How often a term checks that its store works, and how often while it does not."""
HEADS_REHEARSED = 50
"""The number of shards whose first message a rehearsal reads."""
_ROW_WEIGHT = 512
_log = structlog.get_logger("cqs.store")


class PostgresStore(PostgresCatalog):
    """Implements `Store` in PostgreSQL, for the length of one term. Belongs to one event loop; can be opened
    once."""

    partition_count = 1
    reads_confirm = True

    def __init__(self, database: Database, term: Term, clock: Clock) -> None:
        super().__init__(Records(self._read, self._write), clock)
        self._term, self._schema = term, database.schema
        self._has_sends = False
        """Whether the schema has the table of the recent sends. Without it, they are only kept in memory."""
        self._is_check_due = asyncio.Event()
        self._connections = [Connection(database, self._note_loss) for _ in range(1 + READERS)]
        self.writer, self.pool = Writer(self._connections[0], term), Pool(self._connections[1:])
        self.commits: GroupCommit[Job, object] = GroupCommit(self.writer, commit_weight_max=COMMIT_BYTES_MAX)
        self._claims = Claims(clock, self._find_claimed)
        self.recent_sends = RecentSends(clock, self._read_sends)
        self.maintenance = Maintenance(self.pool, term, self._claims, self.recent_sends, clock)
        self._leases_soon = LeaseBuffer(lambda leases: self.commits.post(Leases(leases), _ROW_WEIGHT * len(leases)))
        self._has_claims = asyncio.Event()
        """The event on which FIFO sends wait. It is set when the claims of earlier terms are loaded, or never will
        be."""
        self._next_claim = 0
        """The address from which loading the claims goes on."""
        self._sequence_floor = 0
        self._nonempty: dict[int, int] | None = None
        """The highest message id of each storage id that has messages, as `open` read it. It is None after the first
        write."""
        self._tasks: list[asyncio.Task[None]] = []
        self._is_open = False
        self.trouble = ""
        self.damage = Damage()
        self.database_bytes = float("nan")
        """The size of the whole database, as last measured."""

    async def open(self) -> None:
        self._tasks.append(asyncio.create_task(self._close_at_term_end()))
        await self._load()
        self._tasks += [loop.start() for loop in self._build_loops()]

    def _build_loops(self) -> list[Loop]:
        waiting = "Sends to FIFO queues and topics wait."
        return [
            Loop("deduplication ids", waiting, self._load_claims, RETRY_S, first_s=0, event="retrying"),
            self.maintenance.build_loop(),
            Loop("database check", "Lost database connections are not restored.", self._watch, RECHECK_S, first_s=0),
            Loop("database size", "The database's size is not measured.", self._measure_database, PRUNE_S, first_s=0),
        ]

    async def rehearse(self) -> None:
        """Does what the beginning of a term does, but changes nothing; a standby calls it in place of `open`. Raises
        StoreUnavailable, OutcomeUnknown."""
        await self._load()
        with suppress(DiskFull):  # Receives and deletes would work, and free space.
            await self._write("rehearse")
        await self._scan("scan_claims", 0, 0, 1)
        nonempty = await self.list_nonempty()
        for storage_id in random.sample(nonempty, min(len(nonempty), HEADS_REHEARSED)):
            await self._scan("scan_messages", storage_id, 0, 0, 1)
        await self.read_clock(), await self.secret(), await self.list_topics(), await self.move_tasks()

    async def _load(self) -> None:
        assert not self._is_open, "a store is opened once"
        await self.commits.open()
        self._is_open = True
        await gather_all(self._connections[0].open(), self.pool.open())
        self._sequence_floor = int(await self._records.read("meta", "sequence") or 0)
        migrations = await schema.count_migrations(self._connections[0], self._schema)
        self._has_sends = self.maintenance.has_sends = migrations >= schema.SENDS_MIGRATION
        if self._has_sends:
            self.recent_sends.resume(*(await self._scan("read_send_bounds"))[0])
        self._nonempty, queues = await self._find_nonempty(), await self.queues()
        if len(queues) == len(await self.list_names()):  # The messages of an unreadable queue are no garbage.
            living = {shard.storage_id for queue in queues for shard in queue.list_shards()}
            self.maintenance.sweep(self._nonempty.keys() - living)

    async def _measure_database(self) -> Sleep | None:
        """Updates `database_bytes`. It only reads, so it goes on when the disk is full. Reconnecting is left to
        `_watch`. A failure is not tried again early, since it costs the connection."""
        if self._term.reason:
            return DONE
        if reader := next((one for one in self._connections[1:] if one.is_open), None):
            with isolate(""):
                ((self.database_bytes,),) = await reader.query("SELECT pg_database_size(current_database())")
        return None

    def _note_loss(self, reason: str) -> None:
        self._is_check_due.set()
        if not (self._connections[0].is_open and self.pool.is_open):
            self._term.failure = reason

    async def _watch(self) -> Sleep | None:
        """Tells the term whether the store works, also while no call would show it. One working connection of the pool
        is enough. A lock or a full disk does not count: another server would fare no better, and some calls still
        succeed."""
        if self._term.reason:
            return DONE
        if self.trouble:  # The failed attempt is no reason for the next.
            self._is_check_due.clear()
        if not self._term.failure:
            await wait_for_any(self._is_check_due, wait_s=CHECK_S)
        self._is_check_due.clear()
        try:
            await self.pool.open()
            self.trouble = failure = ""
        except CqsError as error:
            self.trouble = f"A connection to the database is missing, and so would all be after a restart. {error}"
            failure = "" if self.pool.is_open else str(error)
        try:
            with suppress(DiskFull, Locked):
                await self._write("rehearse")
        except CqsError as error:
            failure = str(error)
        self._term.failure = failure
        return None

    async def _load_claims(self) -> Sleep:
        """Loads a page of the deduplication claims of earlier terms. There may be a million, and only sends to FIFO
        queues and topics wait for them."""
        if self._term.reason:
            return DONE
        page = await self._scan("scan_claims", ids.key_of(self._next_claim), ids.tail_of(self._next_claim), PAGE * 5)
        for key, tail, storage_id, sequence, expires_ms, scope, dedup_id in page:
            held = Held(ids.pack(key, tail), sequence, expires_ms)
            self._claims.load((storage_id, scope.decode(), dedup_id.decode()), held)
            self._next_claim = held.address + 1
        if len(page) == PAGE * 5:
            return Sleep(0)
        self._has_claims.set()
        return DONE

    async def _close_at_term_end(self) -> None:
        """Closes the connections when the term ends, so that no caller waits for a database that may never answer."""
        await self._term.ended.wait()
        self._has_claims.set()
        await self.writer.close()
        await self.pool.close()

    async def close(self) -> None:
        if self._is_open:
            self._leases_soon.flush()
            self._is_open = False
        self._has_claims.set()
        await self.commits.close()
        await cancel_all(self._tasks)
        await self.pool.close()
        self._claims.release_all()

    def _check(self) -> None:
        if not self._is_open:
            raise StoreUnavailable(CLOSED)
        self._term.check()

    async def _read(self, function: str, *values: object) -> Rows:
        self._check()
        found = await self.pool.call(function, *values)
        self._term.check()  # It may have seen a commit whose outcome is unknown.
        return found

    async def _scan(self, function: str, *values: object) -> Rows:
        self._check()
        found = await self.pool.scan(function, *values)
        self._term.check()
        return found

    async def _write(self, function: str, *values: object) -> Rows:
        return cast(Rows, await self._submit(Call(function, values), _ROW_WEIGHT))

    def _submit(self, job: Job, weight: int) -> asyncio.Future[object]:
        self._check()
        if type(job) is not Call:
            self._nonempty = None
        return self.commits.submit(job, weight)

    def _retire(self, queue: Queue, *, is_dropped: bool) -> None:
        self.maintenance.sweep(shard.storage_id for shard in queue.list_shards())
        for shard in queue.list_shards() if is_dropped else ():
            self._claims.forget(shard.shard_uid)

    async def _find_nonempty(self) -> dict[int, int]:
        return dict(map(tuple, await self._scan("list_nonempty"))) if self._nonempty is None else self._nonempty

    async def list_nonempty(self) -> list[int]:
        return list(await self._find_nonempty())

    async def highest_address(self) -> int:
        key = max((await self._find_nonempty()).values(), default=None)
        return 0 if key is None else ids.pack(key + 1, 0) - 1

    def append(self, queue: Queue, messages: Sequence[Message]) -> Coroutine[object, None, None]:
        return self.append_all([(queue, messages)])

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        if parts and parts[0][0].settings.is_fifo:
            await self._append_claimed(parts, [one.address for _, messages in parts for one in messages])
            return
        found = [row for queue, messages in parts for row in encode(queue.storage_id, messages)]
        row = self.recent_sends.begin(parts)
        try:
            await self._submit(Append(found, sends=row if self._has_sends else None), _weigh(found))
        except BaseException as error:
            self.recent_sends.fail(row, error)
            raise
        self.recent_sends.confirm(row)

    async def _read_sends(self, start: int, end: int, is_in_doubt: bool) -> list[bytes]:
        if not self._has_sends:
            return []
        if is_in_doubt:
            await self._submit(Leases(()), _ROW_WEIGHT)
        return list((await self._read("read_sends", start, end))[0])

    async def confirm(self, queue: Queue, addresses: Sequence[int]) -> None:
        await self._append_claimed((), addresses)

    async def _append_claimed(self, parts: Sequence[tuple[Queue, Sequence[Message]]], addresses: Sequence[int]) -> None:
        try:
            found = [row for queue, messages in parts for row in encode(queue.storage_id, messages)]
            sequence = max([_find_last_sequence(*part) for part in parts], default=0)
            job = Append(found, self._claims.pending(addresses), sequence)
            await self._submit(job, _weigh(found) + _ROW_WEIGHT)
        except BaseException:
            self._claims.doubt(addresses)
            raise
        self._claims.confirm(addresses)

    async def claim(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> list[Claim]:
        return (await self.claim_all([(queue, wanted)], window_ms))[0]

    async def claim_all(self, parts: Sequence[tuple[Queue, Sequence[Wanted]]], window_ms: int) -> list[list[Claim]]:
        await self._has_claims.wait()
        self._check()
        for queue, _ in parts:
            self._claims.raise_sequence(queue.shard_uid, self._sequence_floor)
        return await self._claims.claim_all(parts, window_ms)

    async def release(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._claims.doubt(addresses)
        self._claims.confirm(await self._find_claimed(queue.storage_id, addresses))
        self._claims.release(addresses)

    async def _find_claimed(self, storage_id: int, addresses: Sequence[int]) -> set[int]:
        """Returns the addresses whose claims are stored. A claim is written in its message's commit, and outlives the
        message. The append of a caller who has left may still be under way, so this waits for the writes accepted so
        far."""
        await self._submit(Leases(()), _ROW_WEIGHT)
        found: set[int] = set()
        for address in addresses:
            page = await self._read("scan_claims", ids.key_of(address), ids.tail_of(address), 1)
            found.update(ids.pack(row[0], row[1]) for row in page if row[2] == storage_id)
        return found.intersection(addresses)

    def delete(self, queue: Queue, addresses: Sequence[int]) -> Coroutine[object, None, None]:
        return self.delete_all([(queue, addresses)])

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> None:
        weight = 0
        for _, addresses in parts:
            self._leases_soon.discard(addresses)
            weight += _ROW_WEIGHT * len(addresses)
        await self._submit(Delete([(queue.storage_id, addresses) for queue, addresses in parts]), weight)

    async def move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        addresses, found = [one.old_address for one in moves], encode(target.storage_id, (one.message for one in moves))
        sequence = _find_last_sequence(target, [one.message for one in moves])
        self._leases_soon.discard(addresses)
        while True:
            present, definition = await self._read_queue(target.key)
            check_target(present, target)
            job = Relocate(source.storage_id, addresses, to_key(target.key), definition, found, sequence)
            if (arrived := cast("list[bool] | None", await self._submit(job, _weigh(found)))) is not None:
                return [one.message for one, is_there in zip(moves, arrived, strict=True) if is_there]

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        try:
            stored = await self._read("read_messages", queue.storage_id, list(map(ids.key_of, addresses)))
        except Damaged as error:
            if len(addresses) > 1:
                return [one for address in addresses for one in await self.read(queue, [address])]
            _log.warning("message_damaged", id=ids.key_of(addresses[0]), storage_id=queue.storage_id, reason=str(error))
            self.damage.record(queue.storage_id, addresses[0])
            return []
        found: dict[int, Message] = {}
        for row in stored:
            group = None if row[6] is None else row[6].decode(errors="replace")
            if (message := rows.decode(cast(rows.Row, (*row[:6], group, *row[7:])))) is None:
                _log.warning("message_damaged", id=row[0], storage_id=row[1], reason="checksum")
                self.damage.record(queue.storage_id, ids.pack(row[0], row[2]))
            else:
                found[message.address] = message
        return [found[address] for address in addresses if address in found]

    async def _describe(self, queue: Queue, addresses: Sequence[int], *, has_leases: bool = False) -> dict[int, Stored]:
        found = await self._read("describe_messages", queue.storage_id, list(map(ids.key_of, addresses)))
        return {one.address: one for one in (_to_stored(row, has_leases) for row in found)}

    async def describe(self, queue: Queue, addresses: Sequence[int]) -> list[Stored]:
        found = await self._describe(queue, addresses)
        return [found[address] for address in addresses if address in found]

    async def filter_stored(self, queue: Queue, addresses: Sequence[int]) -> set[int]:
        return set(await self._describe(queue, addresses)).intersection(addresses)

    async def leases(self, queue: Queue, addresses: Sequence[int]) -> list[Lease | None]:
        found = await self._describe(queue, addresses, has_leases=True)
        return [found[address].lease if address in found else None for address in addresses]

    async def _read_page(self, queue: Queue, start: int, limit: int, *, has_leases: bool) -> list[Stored]:
        found = await self._scan("scan_messages", queue.storage_id, ids.key_of(start), ids.tail_of(start), limit)
        return [_to_stored(row, has_leases) for row in found]

    async def scan(
        self, queue: Queue, start: int = 0, end: int = ids.END, *, has_leases: bool = True
    ) -> AsyncGenerator[list[Stored]]:
        while start < end:
            found = await self._read_page(queue, start, PAGE, has_leases=has_leases)
            start = found[-1].address + 1 if len(found) == PAGE else end
            if page := [one for one in found if one.address < end]:
                yield page

    async def scan_in_flight(self, queue: Queue, now_ms: int) -> AsyncIterator[list[Stored]]:
        """Yields, in pages, the messages that are in flight at `now_ms`."""
        start = 0
        while found := await self._scan(
            "scan_in_flight", queue.storage_id, ids.key_of(start), ids.tail_of(start), PAGE, now_ms
        ):
            yield (page := [_to_stored(row, has_leases=True) for row in found])
            if len(page) < PAGE:
                return
            start = page[-1].address + 1

    def scan_oldest(self, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
        return scan_heads(self, starts, lambda shard, start: self._read_page(shard, start, 1, has_leases=False))

    async def lease(self, queue: Queue, leases: Sequence[Lease]) -> None:
        self._leases_soon.overtake(leases)
        await self._submit(Leases(_locate(queue, leases)), _ROW_WEIGHT * len(leases))

    def lease_soon(self, queue: Queue, leases: Sequence[Lease]) -> None:
        if self._is_open and not self._term.reason:
            self._leases_soon.add(_locate(queue, leases))


def _find_last_sequence(queue: Queue, messages: Sequence[Message]) -> int:
    return max((one.sequence for one in messages), default=0) if queue.settings.is_fifo else 0


def _weigh(found: Sequence[rows.Row]) -> int:
    return sum(_ROW_WEIGHT + len(row[9]) + len(row[8] or b"") for row in found)


def _locate(queue: Queue, leases: Sequence[Lease]) -> list[Lease]:
    storage_id = queue.storage_id
    return [
        QueueLease(
            one.address, one.hidden_until_ms, one.receive_count, one.first_receive_ms, one.receive_number, 0, storage_id
        )
        for one in leases
    ]


def _to_stored(row: Any, has_leases: bool) -> Stored:
    key, tail, sequence, sent_ms, visible_ms, group, *lease = row
    group = None if group is None else group.decode(errors="replace")
    return rows.describe(key, tail, sequence, sent_ms, visible_ms, group, *(lease if has_leases else [None]))
