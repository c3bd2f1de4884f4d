"""Runs SQLite's work off the event loop. Two executors, the writer and the reader, each run batches of jobs on a
connection of their own.

A thread suits work that mostly waits for the disk (reads), and machines with one core. Under the GIL, a computing
thread takes its time from the event loop, and each hand-over costs both; a store's writer is better off as a process
(`cqs.store.sqlite.writer_process`).
"""

import asyncio
import queue
import sqlite3
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol, cast

import structlog

from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.store.group_commit import Executor, GroupCommit
from cqs.store.interface import Move
from cqs.store.sqlite.disk_reserve import DiskReserve
from cqs.store.sqlite.errors import primary_code
from cqs.store.sqlite.jobs import Job, Relocate, WalAlarm, Work, run_batch
from cqs.store.sqlite.reader import Query, ReadBodies, Reader, ReadJob
from cqs.store.sqlite.schema import connect
from cqs.store.sqlite.writer import Writer
from cqs.store.sqlite.writer_process import WriterProcess

_log = structlog.get_logger("cqs.store")

type _Done[Result] = Callable[[Sequence[Result | Exception]], None]


class ThreadExecutor[AnyJob, Result]:
    """Runs `run(jobs)` in its own thread. If it raises, that is every job's error."""

    def __init__(self, run: Callable[[Sequence[AnyJob]], Sequence[Result | Exception]], *, name: str) -> None:
        self._run = run
        self._given: queue.SimpleQueue[tuple[Sequence[AnyJob], _Done[Result]] | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._serve, name=name, daemon=True)
        self._loop: asyncio.AbstractEventLoop

    async def open(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._thread.start()

    def give(self, jobs: Sequence[AnyJob], done: _Done[Result]) -> None:
        self._given.put((jobs, done))

    def hurry(self) -> None:
        """Does nothing: a thread can't be abandoned."""

    async def close(self) -> None:
        if self._thread.ident is not None:
            self._given.put(None)
            await asyncio.to_thread(self._thread.join)

    def _serve(self) -> None:
        while (given := self._given.get()) is not None:
            jobs, done = given
            self._loop.call_soon_threadsafe(done, run_batch(self._run, jobs, self._report))

    def _report(self) -> None:
        _log.exception("store_thread_failed", thread=self._thread.name)


READS_MAX = 32
READ_WEIGHT = 256 << 10
"""The weight of a body until its size is known: at most 64 are read, and in memory, at once."""
READS_PENDING_WEIGHT_MAX = 1 << 30


class WriterState(Protocol):
    """Shows the writer's state after its last commit. Any thread may read it."""

    wal_alarm: WalAlarm | None

    @property
    def wal_pages(self) -> int:
        """Roughly how many pages were written to the WAL since it last started over."""

    @property
    def is_reserve_spent(self) -> bool:
        """The disk was full, and is not known to have space again."""

    @property
    def is_delete_refused(self) -> bool:
        """The last delete found no space, not even that of the reserve."""

    @property
    def failing(self) -> str:
        """Why the last write failed, or why an earlier write found the file damaged. Otherwise it is ""."""

    def is_gone(self) -> bool:
        """Returns whether the opened file is no longer at its path (deleted or replaced)."""


class Executors:
    """Owns the file's connections, and the group commits of its writer and its reader. It is connected from
    construction (which may raise sqlite3.Error) to `close`."""

    def __init__(self, file: Path, prepare: Callable[[sqlite3.Connection], None], lock: int | None = None) -> None:
        """`prepare` is called first, with the first connection; it may raise. `lock`: the data directory's lock, for a
        writer that is a process; None = a thread."""
        self.file = file
        self._connections: list[sqlite3.Connection] = []
        try:
            self._connections.append(_connect_first(file))
            prepare(self._connections[0])
            self._connections += [connect(file), connect(file), connect(file)]
        except BaseException:
            self._close_connections()
            raise
        first, reading, self.copying, self.guarding = self._connections
        self.writer: WriterState
        writing: Executor[Job, object]
        if lock is None:
            self.writer = writer = Writer(first, file)
            writing = ThreadExecutor(writer.run, name="cqs-writer")
        else:
            self._connections.remove(first)
            first.close()
            self.writer = writing = WriterProcess(file, lock)
        self.commits: GroupCommit[Job, object] = GroupCommit(writing)
        reader = Reader(reading, file)
        self.damage = reader.damage
        self.reads: GroupCommit[ReadJob, object] = GroupCommit(
            ThreadExecutor(reader.run, name="cqs-reader"),
            jobs_max=READS_MAX,
            pending_weight_max=READS_PENDING_WEIGHT_MAX,
        )

    async def open(self) -> None:
        """Starts the writer and the reader. Raises StoreUnavailable when the writer can't start."""
        await self.commits.open()
        await self.reads.open()

    async def close(self) -> None:
        """Completes accepted jobs. Idempotent."""
        await self.commits.close()
        await self.reads.close()
        await asyncio.to_thread(self._close_connections)

    def _close_connections(self) -> None:
        for connection in reversed(self._connections):
            with suppress(sqlite3.Error):
                connection.close()

    async def write[T](self, run: Callable[[sqlite3.Connection], T]) -> T:
        """Runs `run`, which writes a few pages, in a commit of the writer."""
        return cast(T, await self.commits.submit(Work(run)))

    async def move(self, source_id: int, target: Queue, moves: Sequence[Move]) -> list[Message]:
        """Moves messages in one commit. Returns those of `moves` that are in the target afterwards. Raises TargetGone,
        OutcomeUnknown."""
        weight = sum(move.message.weight for move in moves)
        job = Relocate(source_id, target.key, target.storage_id, moves)
        return cast("list[Message]", await self.commits.submit(job, weight))

    async def read[T](self, run: Callable[[sqlite3.Connection], T]) -> T:
        """Runs `run` in the reader's thread."""
        return cast(T, await self.reads.submit(Query(run)))

    async def read_messages(self, storage_id: int, addresses: Sequence[int]) -> list[Message]:
        """Reads the messages that exist, with their bodies, in the reader's thread."""
        return cast(
            "list[Message]", await self.reads.submit(ReadBodies(storage_id, addresses), READ_WEIGHT * len(addresses))
        )


def _connect_first(file: Path) -> sqlite3.Connection:
    """Opens the first connection. Works even on a full disk, by giving up the reserve's space."""
    try:
        return connect(file)
    except sqlite3.Error as error:
        if (
            primary_code(error) not in (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR)
            or not DiskReserve(file.parent).give_up()
        ):
            raise
        return connect(file)
