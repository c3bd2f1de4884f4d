"""Maintains the SQLite file in the background, in small steps, so that no caller waits long for any of it. The writer
is the thread or process that makes all commits.

    WAL      grows with each commit. At WAL_PAGES_MAX pages the checkpoint thread copies them into the file beside the
             writer; then, between two commits, the writer copies the few added meanwhile, and the WAL starts over. (No
             other thread can finish a checkpoint while a writer never pauses.)
    garbage  messages of purged and deleted queues; deleted GARBAGE_BATCH a commit
    sends    the rows of the recent sends that are too old or too many; deleted a batch a commit
    space    when a quarter of the file, and at least FREE_PAGES_MIN, is free pages, they are returned to the disk,
             VACUUM_PAGES a commit, down to half of that. While sends are refused because the disk is full, this is
             looked at every RETRY_S: where the messages themselves filled it, nothing else makes space again
    quiet    a busy server would soon need its free pages and its WAL again. One with at most QUIET_COMMITS_MAX commits
             in QUIET_S returns all free pages in the same steps, and cuts the WAL, if either is above SPARE_PAGES_MAX
    check    a start walks all messages to find damage, unless the file has a topic's history, which may be huge. Then
             that walk is made here, a page at a time

Work that is unfinished at a stop is found again at the next start.
"""

import asyncio
import sqlite3
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import filterfalse, islice

from cqs.errors import StoreUnavailable
from cqs.store.damage import Damaged
from cqs.store.recent_sends import RecentSends
from cqs.store.sqlite import sends, sql
from cqs.store.sqlite.data_dir import measure_wal
from cqs.store.sqlite.dedup import delete_claims, delete_gone_sequences
from cqs.store.sqlite.errors import translate_error
from cqs.store.sqlite.executors import Executors
from cqs.store.sqlite.jobs import Checkpoint, Trim, WalAlarm, Work
from cqs.store.sqlite.scans import check_page, find_garbage
from cqs.store.sqlite.schema import PAGE_BYTES
from cqs.util.aio import cancel_all
from cqs.util.clock import Clock
from cqs.util.failures import report_progress
from cqs.util.loops import DONE, Loop, Sleep

WAL_PAGES_MAX = 4_000
GARBAGE_BATCH = 256
GARBAGE_QUEUES_MAX = 64
FREE_PAGES_MIN = 2_048
FREE_PART = 4
VACUUM_PAGES = 128
RETRY_S = 5.0
QUIET_S, QUIET_COMMITS_MAX = 4.0, 10
SPARE_PAGES_MAX = 512
CHECK_PAUSE_S, CHECK_RETRY_S = 0.02, 30.0


class Maintenance:
    """Checkpoints the WAL, deletes garbage and shrinks the file. It runs as one task of the event loop between `start`
    and `stop`; a full WAL and `sweep` wake it."""

    def __init__(self, executors: Executors, recent_sends: RecentSends, clock: Clock) -> None:
        self._executors, self._recent_sends, self._clock = executors, recent_sends, clock
        self._writer = executors.writer
        self._thread = ThreadPoolExecutor(1, "cqs-checkpoint")
        self._garbage: set[int] = set()
        self._gone_claims: Sequence[int] = ()
        self._has_leftovers = True
        self._free_to_leave: int | None = None
        self._commits_before, self._counted_since_s = executors.commits.count, clock.monotonic_s()
        self._wake = asyncio.Event()
        self._rest = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._checking: list[asyncio.Task[None]] = []

    def start(self, garbage: Collection[int], gone_claims: Sequence[int]) -> None:
        """Starts the background task. `garbage` has the storage ids under which purged and deleted queues have left
        messages. `gone_claims` has the ids of the deduplication claims that they have left."""
        self._garbage.update(garbage)
        self._gone_claims = gone_claims
        wake_up = partial(asyncio.get_running_loop().call_soon_threadsafe, self._wake_up)
        self._writer.wal_alarm = WalAlarm(WAL_PAGES_MAX, wake_up)
        self._task = self.build_loop().start()

    def build_loop(self) -> Loop:
        effect, event = "The disk's space is not freed.", "store_upkeep_failed"
        return Loop("sqlite maintenance", effect, self._step, RETRY_S, first_s=0, wake=self._wake, event=event)

    def start_check(self) -> None:
        """Starts to walk the messages once. Damage is reported for as long as the walk can't pass it."""
        after: int | None = 0

        async def step() -> Sleep:
            nonlocal after
            after = await self._executors.read(partial(check_page, after or 0))
            return DONE if after is None else Sleep(CHECK_PAUSE_S)

        effect, event = "Messages in a damaged part of the file may not be delivered.", "store_upkeep_failed"
        self._checking = [Loop("sqlite check", effect, step, CHECK_RETRY_S, first_s=0, event=event).start()]

    async def stop(self) -> None:
        """Ends the task, and leaves unfinished work to the next start. Idempotent."""
        await cancel_all(self._checking)
        if self._task is not None:
            self._task.cancel()
            with suppress(asyncio.CancelledError):
                await self._task
            self._task = None
        await asyncio.to_thread(self._thread.shutdown)

    def _wake_up(self) -> None:
        self._rest.clear()
        self._wake.set()

    def sweep(self, storage_ids: Sequence[int]) -> None:
        """Schedules the deletion of all messages of these storage ids."""
        if storage_ids:
            self._garbage.update(storage_ids)
            self._wake_up()

    async def rest(self) -> None:
        """Waits until no maintenance is left to do."""
        await self._rest.wait()

    async def _step(self) -> None:
        try:
            await self._maintain()
        except sqlite3.Error as error:
            raise translate_error(error, self._executors.file) from error
        except OSError as error:
            raise StoreUnavailable(f"{self._executors.file} failed: {error}.") from error
        if not self._wake.is_set():
            self._rest.set()

    async def _maintain(self) -> None:
        if self._has_leftovers:
            await self._checkpoint()
            await self._delete_leftovers()
            self._has_leftovers = False
        if self._writer.wal_pages >= WAL_PAGES_MAX or self._writer.is_reserve_spent or self._writer.failing:
            await self._checkpoint()
        damage = await self._collect_all()
        await self._trim()
        await self.prune_sends()
        if self._was_quiet():
            await self._release_space()
        if damage is not None:
            raise damage

    def _was_quiet(self) -> bool:
        """Returns whether a period of QUIET_S or more has just ended with few commits. The next period then begins."""
        now_s = self._clock.monotonic_s()
        if now_s - self._counted_since_s < QUIET_S:
            return False
        commits = self._executors.commits.count - self._commits_before
        self._commits_before, self._counted_since_s = self._executors.commits.count, now_s
        return commits <= QUIET_COMMITS_MAX

    async def _release_space(self) -> None:
        """Returns the free pages and the WAL's space to the disk. On a full disk the WAL stays: deletes need it."""
        if await self._executors.read(_free_pages) > SPARE_PAGES_MAX:
            self._free_to_leave = 0
            await self._trim()
        elif measure_wal(self._executors.file) <= SPARE_PAGES_MAX * PAGE_BYTES:
            return
        await self._checkpoint(shrinks=not self._writer.is_reserve_spent)

    async def _trim(self) -> None:
        """Returns free pages to the disk, until `_free_to_leave` are left or their number no longer falls."""
        while self._free_to_leave is not None:
            before = await self._executors.read(_free_pages)
            await self._executors.commits.submit(Trim(VACUUM_PAGES))
            await self._checkpoint_if_due()
            free = await self._executors.read(_free_pages)
            if free <= self._free_to_leave or free >= before:
                self._free_to_leave = None

    async def prune_sends(self) -> None:
        """Forgets the recent sends that are too old or too many."""
        self._recent_sends.forget_old()
        find = partial(sends.find_obsolete, self._recent_sends.start, self._clock.now_ms())
        with suppress(Damaged):
            while (end := await self._executors.read(find)) is not None:
                await self._write(partial(sends.delete, end))

    async def _write(self, work: Callable[[sqlite3.Connection], object], unleased: Sequence[int] = ()) -> None:
        await self._executors.commits.submit(Work(work, GARBAGE_BATCH // 4, unleased))
        await self._checkpoint_if_due()

    async def _checkpoint_if_due(self) -> None:
        report_progress()
        if self._writer.wal_pages >= WAL_PAGES_MAX:
            await self._checkpoint()

    async def _checkpoint(self, *, shrinks: bool = False) -> None:
        free, pages = await asyncio.get_running_loop().run_in_executor(self._thread, self._copy_wal)
        await self._executors.commits.submit(Checkpoint(shrinks))
        limit = max(FREE_PAGES_MIN, pages // FREE_PART)
        if free >= limit and self._free_to_leave is None:
            self._free_to_leave = limit // 2

    def _copy_wal(self) -> tuple[int, int]:
        """Copies the WAL into the file, in the checkpoint thread. Returns how many pages are free, and how many there
        are.

        SQLite before 3.51.3 corrupts the file if the WAL starts over just as a checkpoint begins (the "WAL-reset bug"):

            this thread                     writer
            ───────────                     ──────
                                            checkpoint (the disk is full, say): all N frames are copied
            reads the header: N frames
                                            commit: the WAL starts over, no frame is copied
            records N frames as copied      the next N frames never reach the file

        A read transaction around the checkpoint excludes that. If it reads from the WAL, the WAL can't start over. If
        it reads from the file alone, since all was copied, no checkpoint may copy or record anything.
        """
        guard = self._executors.guarding
        guard.execute("BEGIN")
        try:
            counts = _free_pages(guard), guard.execute("PRAGMA page_count").fetchone()[0]
            self._executors.copying.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
        finally:
            guard.rollback()
        return counts

    async def _collect_all(self) -> Damaged | None:
        """Deletes the garbage. After it has met damage, it takes each storage id alone and leaves out the damaged ones.
        Returns the error of one of those."""
        damaged: dict[int, Damaged] = {}
        count = GARBAGE_QUEUES_MAX
        while storage_ids := list(islice(filterfalse(damaged.__contains__, self._garbage), count)):
            try:
                await self._collect(storage_ids)
            except Damaged as error:
                if len(storage_ids) == 1:
                    damaged[storage_ids[0]] = error
                count = 1
            await self._checkpoint_if_due()
        return next(iter(damaged.values()), None)

    async def _collect(self, storage_ids: Sequence[int]) -> None:
        """Deletes one batch of garbage. The storage ids stay garbage until nothing of them is found."""
        if keys := await self._executors.read(partial(find_garbage, storage_ids, GARBAGE_BATCH)):
            await self._write(partial(_delete, storage_ids, keys), unleased=keys)
        else:
            self._garbage.difference_update(storage_ids)

    async def _delete_leftovers(self) -> None:
        """Deletes what a crash or a deleted queue left in the side tables."""
        leases = await self._executors.read(_orphaned_leases)
        for start in range(0, len(leases), GARBAGE_BATCH):
            batch = leases[start : start + GARBAGE_BATCH]
            await self._write(partial(_delete_leases, batch), unleased=batch)
        for start in range(0, len(self._gone_claims), GARBAGE_BATCH):
            await self._write(partial(delete_claims, self._gone_claims[start : start + GARBAGE_BATCH]))
        self._gone_claims = ()
        await self._write(delete_gone_sequences)


def _free_pages(connection: sqlite3.Connection) -> int:
    return int(connection.execute("PRAGMA freelist_count").fetchone()[0])


def _delete(storage_ids: Sequence[int], keys: Sequence[int], connection: sqlite3.Connection) -> None:
    marks = ",".join("?" * len(storage_ids))
    sql.delete(connection, f"DELETE FROM messages WHERE +queue IN ({marks}) AND id IN", keys, storage_ids)
    _delete_leases(keys, connection)


def _orphaned_leases(connection: sqlite3.Connection) -> list[int]:
    found = connection.execute("SELECT id FROM leases l WHERE NOT EXISTS (SELECT 1 FROM messages m WHERE m.id = l.id)")
    return [key for (key,) in found]


def _delete_leases(keys: Sequence[int], connection: sqlite3.Connection) -> None:
    sql.delete(connection, "DELETE FROM leases WHERE id IN", keys)
