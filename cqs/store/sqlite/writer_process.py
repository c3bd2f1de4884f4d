"""Starts and feeds the writer, the child process that makes the server's commits to SQLite.

    event loop  ── one frame a commit ──►  writer process ──► messages.db-wal
                ◄─ one frame back ───────  (cqs.store.sqlite.writing)

As a thread, the writer takes the GIL from the event loop a dozen times a commit, and the loop waits for it each time:
measured, 40 µs of a small call. As a process it has the second core to itself; the loop only packs a
batch and unpacks a reply. The program's docstring has their format.

    the server dies         the writer reads the end of its socket, finishes its commit, and ends; it holds the data
                            directory's lock until then, so the next server sees all it wrote
    the writer dies         (killed, out of memory) its current batch has an unknown outcome, as after a failed COMMIT;
                            the next batch starts another writer
    the writer hangs        (stopped, or the disk does not answer) all wait, and /ready says so; a server that shuts
                            down kills it after STUCK_S_MAX
"""

import asyncio
import pickle
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec
import structlog

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.sqlite.data_dir import identify_file
from cqs.store.sqlite.errors import gone_text
from cqs.store.sqlite.jobs import Append, Delete, Job, Leases, WalAlarm
from cqs.util.child_process import Child
from cqs.util.frames import HEAD_BYTES

STOP_S_MAX = 10.0
"""How long an idle writer may take to end."""
STUCK_S_MAX = 10.0
"""How long a batch may take once the store is closing."""
_KEPT_BYTES_MAX = 1 << 20
_pack_into = msgspec.msgpack.Encoder().encode_into
_log = structlog.get_logger("cqs.store")

_Done = Callable[[Sequence[object]], None]


class WriterProcess:
    """Passes the group commit's batches to a child process, and starts another if that dies. Belongs to one event loop,
    except for what `WriterState` shows, which any thread may read."""

    def __init__(self, file: Path, lock: int) -> None:
        """`lock` is the descriptor of the data directory's lock."""
        self._file = file
        self._lock = lock
        self._opened = identify_file(file)
        self._child: Child | None = None
        self._frame = bytearray()
        """The last batch. The next one is packed into the same memory, which spares it growing step by step."""
        self._is_ready = False
        self._trouble: Exception | None = None
        self._opening: asyncio.Future[None] | None = None
        self._given: tuple[int, _Done] | None = None
        self._is_hurried = False
        self._deadline: asyncio.TimerHandle | None = None
        self.wal_pages = 0
        self.is_reserve_spent = self.is_delete_refused = False
        self.failing = ""
        self.wal_alarm: WalAlarm | None = None

    @property
    def pid(self) -> int | None:
        """The writer's process id, or None if there is no process."""
        return None if self._child is None else self._child.pid

    def is_gone(self) -> bool:
        """Returns whether the opened file is no longer at its path (deleted or replaced). Any thread may ask."""
        return identify_file(self._file) != self._opened

    async def open(self) -> None:
        """Returns when the process is ready. Raises StoreUnavailable when it can't start."""
        self._opening = asyncio.get_running_loop().create_future()
        self._start()
        try:
            await self._opening
        finally:
            self._opening = None

    def give(self, jobs: Sequence[Job], done: _Done) -> None:
        """Sends a batch. Raises pickle.PicklingError for work that is not a module-level function."""
        try:
            _pack_into([_flatten(job) for job in jobs], self._frame, HEAD_BYTES)
        except UnicodeEncodeError, OverflowError:  # The writer finds the job that can't be stored, and fails it alone.
            _pack_into([("other", pickle.dumps(job)) for job in jobs], self._frame, HEAD_BYTES)
        child = self._child or self._start()
        child.send_in_place(self._frame)
        if len(self._frame) > _KEPT_BYTES_MAX:
            self._frame = bytearray()
        self._given = len(jobs), done
        if self._is_hurried:
            self._limit(child)

    def hurry(self) -> None:
        self._is_hurried = True
        if self._given is not None and self._child is not None:
            self._limit(self._child)

    async def close(self) -> None:
        if self._child is not None:
            child, self._child = self._child, None
            await child.close(STOP_S_MAX)

    def _start(self) -> Child:
        """Starts the process, or raises StoreUnavailable. A process that began now on a replaced file would write to
        it, with a log that belongs to the other, and one on a deleted file would make an empty one."""
        if self.is_gone():
            raise StoreUnavailable(gone_text(self._file))
        self._is_ready, self._trouble = False, None
        try:
            self._child = Child(
                "cqs.store.sqlite.writing",
                [str(self._file)],
                on_frame=self._replied,
                ended=self._died,
                pass_fds=(self._lock,),
            )
        except OSError as error:
            raise StoreUnavailable(f"The process that writes to SQLite can't be started: {error.strerror}.") from error
        return self._child

    def _replied(self, frame: bytes) -> None:
        results, wal_pages, failing, self.is_reserve_spent, self.is_delete_refused = pickle.loads(frame)
        if not self._is_ready:
            self._is_ready = True
            if results:
                (self._trouble,) = results
            elif self._opening is not None:
                self._opening.set_result(None)
            return
        self.wal_pages, self.failing = wal_pages, failing
        if self.wal_alarm is not None and wal_pages >= self.wal_alarm.pages:
            self.wal_alarm.ring()
        if self._deadline is not None:
            self._deadline.cancel()
        assert self._given is not None
        (_, done), self._given = self._given, None
        done(results)

    def _died(self, code: int) -> None:
        self._child = None
        if self._deadline is not None:
            self._deadline.cancel()
        _log.error("store_writer_died", exit_code=code, reason=str(self._trouble or ""))
        if self._opening is not None:
            self._opening.set_exception(
                self._trouble or StoreUnavailable(f"The process that writes to SQLite ended with exit code {code}.")
            )
        elif self._given is not None:
            (count, done), self._given = self._given, None
            unknown = OutcomeUnknown(
                f"The process that writes to SQLite ended with exit code {code}; whether the write took "
                "effect is not known."
            )
            self.failing = str(self._trouble or unknown)
            done([self._trouble or unknown] * count)

    def _limit(self, child: Child) -> None:
        """Enforces STUCK_S_MAX for the current batch: after that, it is never answered."""
        self._deadline = asyncio.get_running_loop().call_later(STUCK_S_MAX, self._give_up, child)

    def _give_up(self, child: Child) -> None:
        _log.error("store_writer_hangs", seconds=STUCK_S_MAX, hint="it is killed; its last batch may be written or not")
        child.kill()


def _flatten(job: Job) -> tuple[object, ...]:
    """Returns the job as `cqs.store.sqlite.writing` reads it. An address is too large for a number of msgpack. A body
    beyond ASCII is given as bytes: msgspec would attach a copy in UTF-8 to the string that the cache keeps."""
    if type(job) is Append:
        parts = [
            (storage_id, [
                (one.address.to_bytes(16), one.body if one.body.isascii() else one.body.encode(), one.sent_ms,
                 one.visible_ms, one.sender_id, one.attributes, one.trace_header, one.group, one.dedup_id, one.sequence,
                 one.moved_id, b"", one.source_arn, one.earlier_receives, one.earlier_first_ms, one.arrived_ms)
                for one in messages
            ])
            for storage_id, messages in job.parts
        ]  # fmt: skip
        claims = [(key, held.address.to_bytes(16), held.sequence, held.expires_ms) for key, held in job.claims]
        return "append", parts, claims, job.sends
    if type(job) is Delete:
        return "delete", [address.to_bytes(16) for address in job.addresses]
    if type(job) is Leases:
        return "leases", [
            (one.address.to_bytes(16), one.hidden_until_ms, one.receive_count, one.first_receive_ms, one.receive_number)
            for one in job.leases
        ]
    return "other", pickle.dumps(job)
