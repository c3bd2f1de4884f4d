"""The writer, which commits batches of jobs to the SQLite file. It runs in its own process or thread, with its own
connection.

    jobs ──► plan (encode rows; a job that can't be encoded fails alone) ──► BEGIN ─ rows ─ COMMIT ──► results
                                                                              │
                    disk full: checkpoint (frees the WAL), then deletes and the rest (if necessary in the space of
                    `disk_reserve`), then, unless the reserve had to go, appends in a commit of their own
                    a damaged page: each job in a commit of its own, so that only those fail that need the page

Nothing is reported as done that was not committed. After a failed statement everything was rolled back and nothing was
written (StoreUnavailable); a failed COMMIT may have reached the disk (OutcomeUnknown). After any failure the next
commit starts afresh, so the store works again as soon as the disk does. A deleted or replaced file would accept commits
until it is closed, and then they would be lost: so nothing is written while the file at the path is not the opened one.
"""

import sqlite3
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from cqs.errors import CqsError, OutcomeUnknown, StoreUnavailable
from cqs.model import ids
from cqs.model.invocation import SendRow
from cqs.model.message import Message
from cqs.store import rows
from cqs.store.damage import Damaged
from cqs.store.interface import ADDRESS_TAKEN, Lease, TargetGone
from cqs.store.sqlite import catalog, sql
from cqs.store.sqlite.data_dir import identify_file
from cqs.store.sqlite.disk_reserve import DiskReserve
from cqs.store.sqlite.errors import DiskFull, full_text, gone_text, has_space, translate_error
from cqs.store.sqlite.jobs import Append, Checkpoint, Delete, Job, Leases, Relocate, Trim, WalAlarm, Work
from cqs.store.sqlite.schema import PAGE_BYTES, WAL_KEPT_BYTES, WAL_QUIET_BYTES
from cqs.store.tombstones import Tombstones

LEASED_IDS_MAX = 1_000_000
ROOM_BYTES = 4 << 20
"""With this much free space, a disk that was full no longer counts as full. It is more than a send takes."""
_RETRIED = (DiskFull, Damaged)

_INSERT_MESSAGES = f"INSERT OR IGNORE INTO messages ({rows.COLUMNS})"
_INSERT_LEASES = "INSERT INTO leases (id, hidden_until_ms, receive_count, first_receive_ms, receive_number)"
_NEWER_LEASE_WINS = (
    " ON CONFLICT (id) DO UPDATE SET hidden_until_ms = excluded.hidden_until_ms,"
    " receive_count = excluded.receive_count, first_receive_ms = excluded.first_receive_ms,"
    " receive_number = excluded.receive_number"
    " WHERE excluded.receive_number >= leases.receive_number"
)
_INSERT_CLAIMS = "INSERT OR REPLACE INTO claims (id, queue, tail, sequence, expires_ms, scope, dedup_id)"
_INSERT_SENDS = "INSERT OR REPLACE INTO sends VALUES (?, ?, ?)"
Result = object


class LeasedIds:
    """Tracks the messages that may have a lease row, so that a delete looks for one only there: most messages are
    deleted before their lease is written (`cqs.store.lease_buffer`), and looking costs as much as deleting.

    Always a superset: an id is added before its row is written and removed after the row's deletion is committed.
    Beyond LEASED_IDS_MAX nothing is tracked any more, and every delete looks, for the rest of the process's life.
    """

    def __init__(self, connection: sqlite3.Connection) -> None:
        found = connection.execute("SELECT id FROM leases LIMIT ?", (LEASED_IDS_MAX + 1,))
        self._ids: set[int] | None = {row[0] for row in found}
        self._bound()

    def add(self, keys: Iterable[int]) -> None:
        if self._ids is not None:
            self._ids.update(keys)
            self._bound()

    def among(self, keys: list[int]) -> list[int]:
        """Returns those of the ids that may have a lease row."""
        known = self._ids
        return keys if known is None else [one for one in keys if one in known]

    def discard(self, keys: Iterable[int]) -> None:
        """Forgets ids once the deletion of their rows is committed."""
        if self._ids:
            self._ids.difference_update(keys)

    def _bound(self) -> None:
        if self._ids is not None and len(self._ids) > LEASED_IDS_MAX:
            self._ids = None


class Writer:
    """Writes each batch of jobs to the file in one transaction. Belongs to one thread, except for what
    `WriterState` shows, which any thread may read."""

    def __init__(self, connection: sqlite3.Connection, file: Path) -> None:
        self._db = connection
        self._file = file
        self._tombstones = Tombstones()
        self._leased = LeasedIds(connection)
        self._gone: list[int] = []
        self._is_at_commit = False
        self._opened = identify_file(file)
        self.reserve = DiskReserve(file.parent)
        self.reserve.make()
        self.wal_pages = 0
        """Roughly how many pages were written to the WAL since it last started over."""
        self.wal_alarm: WalAlarm | None = None
        self.failing = ""
        """Why the last write failed, or "". After a failed send, deletes that work do not clear it. Free space clears
        a full disk at the next checkpoint. After damage to the file, nothing clears it."""
        self.is_delete_refused = False
        """The last delete found no space, not even that of the reserve."""
        self._damage = ""
        self._is_append_failing = False
        self._was_full = False
        """Whether `failing` tells of a full disk."""
        if self.reserve.is_spent:
            self._checkpoint()
            self.is_delete_refused = not self._write_one_page()

    def run(self, jobs: Sequence[Job]) -> list[Result | Exception]:
        """Commits a batch, in parts if the disk is full or a page is damaged. Returns each job's result or error."""
        if self.is_gone():
            return [StoreUnavailable(gone_text(self._file))] * len(jobs)
        if self.reserve.is_spent:
            self.reserve.make()
        results: list[Result | Exception] = []
        if not self.reserve.is_spent:
            results = self._attempt(jobs)
        if not results or any(isinstance(result, _RETRIED) for result in results):
            is_damaged = results and isinstance(results[0], Damaged)
            results = list(map(self._attempt_alone, jobs)) if is_damaged else self._attempt_apart(jobs)
        for place, job in enumerate(jobs):
            if isinstance(job, Checkpoint):
                results[place] = is_copied = self._checkpoint()
                if is_copied and job.shrinks:
                    self._shrink_wal()
                self._look_for_room()
            elif isinstance(job, Trim):
                results[place] = self._trim(job.pages)
        if self.wal_alarm is not None and self.wal_pages >= self.wal_alarm.pages:
            self.wal_alarm.ring()
        return results

    @property
    def is_reserve_spent(self) -> bool:
        """The disk was full, and is not known to have space again."""
        return self.reserve.is_spent

    def is_gone(self) -> bool:
        """Returns whether the opened file is no longer at its path (deleted or replaced). Any thread may ask."""
        return identify_file(self._file) != self._opened

    def _attempt(self, jobs: Sequence[Job]) -> list[Result | Exception]:
        plan = Plan(jobs, self._tombstones)
        try:
            self._write(plan)
        except sqlite3.Error as error:
            failure = translate_error(error, self._file, is_commit=self._is_at_commit)
            failure.__cause__ = error
            self.failing, self._is_append_failing = str(failure), bool(plan.rows)
            self._was_full = isinstance(failure, DiskFull)
            if isinstance(failure, Damaged):
                self._damage = self.failing
            return [failure] * len(jobs)
        finally:
            self._roll_back()
        if plan.rows or (plan.has_anything and not self._is_append_failing):
            self.failing, self._was_full = self._damage, False
        if plan.rows or plan.deleted:
            self.is_delete_refused = False
        return plan.results

    def _attempt_alone(self, job: Job) -> Result | Exception:
        """Commits one job by itself. SQLite can't delete a row whose chain of pages is broken. The other messages of
        that job are deleted. If the recent sends are damaged, messages are stored without them."""
        (result,) = self._attempt([job])
        if isinstance(result, Damaged) and isinstance(job, Append) and job.sends is not None:
            (result,) = self._attempt([Append(job.parts)])
        if isinstance(result, Damaged) and isinstance(job, Delete) and (half := len(job.addresses) // 2):
            self._attempt_alone(Delete(job.addresses[:half]))
            self._attempt_alone(Delete(job.addresses[half:]))
        return result

    def _attempt_apart(self, jobs: Sequence[Job]) -> list[Result | Exception]:
        self._checkpoint()
        results: list[Result | Exception] = [DiskFull(full_text(self._file))] * len(jobs)
        for is_append in (False, True):
            places = [place for place, job in enumerate(jobs) if isinstance(job, Append) is is_append]
            if not places or (is_append and self.reserve.is_spent):
                continue
            wanted = [jobs[place] for place in places]
            done = self._attempt(wanted)
            if not is_append and isinstance(done[0], DiskFull) and self.reserve.give_up():
                self._checkpoint()
                done = self._attempt(wanted)
            if isinstance(done[0], DiskFull) and any(isinstance(job, Delete) for job in wanted):
                self.is_delete_refused = True
            for place, result in zip(places, done, strict=True):
                results[place] = result
        return results

    def _write(self, plan: Plan) -> None:
        self._gone.clear()
        self._is_at_commit = plan.is_one_statement
        if plan.is_one_statement:
            self._insert_messages(plan)
        elif plan.has_anything:
            self._db.execute("BEGIN IMMEDIATE")
            self._insert_messages(plan)
            sql.insert(self._db, _INSERT_CLAIMS, plan.claims)
            for place, row in plan.sends.items():
                if plan.results[place] is None:
                    self._db.execute(_INSERT_SENDS, row)
            if plan.leases:
                self._lease(plan.leases)
            if plan.deleted:
                self._delete(plan.deleted)
            self._work(plan)
            self._is_at_commit = True
            self._db.execute("COMMIT")
        if self._gone:
            self._tombstones.add(self._gone)
            self._leased.discard(map(ids.key_of, self._gone))
        for place, work in plan.works:
            if isinstance(work, Work) and not isinstance(plan.results[place], Exception):
                self._leased.discard(work.unleased)
        self.wal_pages += plan.wal_pages

    def _insert_messages(self, plan: Plan) -> None:
        """Fails the jobs whose ids belong to other messages. An id with the same address is a retry, and is fine."""
        if sql.insert(self._db, _INSERT_MESSAGES, plan.rows) == len(plan.rows):
            return
        for row in plan.rows:
            found = self._db.execute("SELECT tail FROM messages WHERE id = ?", (row[0],)).fetchone()
            if found != (row[2],):
                plan.results[plan.place_of(row)] = OutcomeUnknown(_taken(ids.pack(row[0], row[2])))

    def _delete(self, addresses: Sequence[int]) -> None:
        """Deletes by id and tail: an address of an earlier process whose clock was ahead must not hit a younger
        message."""
        self._gone += addresses
        by_tail: dict[int, list[int]] = {}
        for address in addresses:
            by_tail.setdefault(ids.tail_of(address), []).append(ids.key_of(address))
        for tail, keys in by_tail.items():
            sql.delete(self._db, "DELETE FROM messages WHERE tail = ? AND id IN", keys, (tail,))
            sql.delete(self._db, "DELETE FROM leases WHERE id IN", self._leased.among(keys))

    def _lease(self, leases: Sequence[Lease]) -> None:
        living = [
            (ids.key_of(one.address), one.hidden_until_ms, one.receive_count, one.first_receive_ms, one.receive_number)
            for one in self._tombstones.exclude(leases)
        ]
        self._leased.add([row[0] for row in living])
        sql.insert(self._db, _INSERT_LEASES, living, _NEWER_LEASE_WINS)

    def _work(self, plan: Plan) -> None:
        for place, work in plan.works:
            self._db.execute("SAVEPOINT work")
            gone = len(self._gone)
            try:
                plan.results[place] = self._move(work) if isinstance(work, Relocate) else work.run(self._db)
            except CqsError as error:
                plan.results[place] = error
                self._db.execute("ROLLBACK TO work")
                del self._gone[gone:]
            self._db.execute("RELEASE work")

    def _move(self, job: Relocate) -> list[Message]:
        if not catalog.has_storage_id(self._db, job.target, job.target_id):
            raise TargetGone(job.target.name)
        there = self._existing(job.source_id, [move.old_address for move in job.moves])
        leaving = [move for move in job.moves if move.old_address in there]
        self._delete([move.old_address for move in leaving])
        new_rows = [rows.encode(job.target_id, move.message) for move in leaving]
        sql.insert(self._db, _INSERT_MESSAGES, new_rows)
        self.wal_pages += count_bytes(new_rows) // PAGE_BYTES
        arrived = self._existing(job.target_id, [move.message.address for move in job.moves])
        for move in leaving:
            if move.message.address not in arrived:
                raise OutcomeUnknown(_taken(move.message.address))
        return [move.message for move in job.moves if move.message.address in arrived]

    def _existing(self, storage_id: int, addresses: Sequence[int]) -> set[int]:
        return sql.present(self._db, "messages", storage_id, addresses)

    def _checkpoint(self) -> bool:
        try:
            busy, log, copied = self._db.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
        except sqlite3.Error:
            return False
        if busy or copied < log:
            return False
        self.wal_pages = 0
        return True

    def _shrink_wal(self) -> None:
        """Cuts a WAL that has been copied. SQLite applies the limit in the commit with which the WAL starts over.

        A TRUNCATE checkpoint would wait for readers, such as a backup. It would also leave the WAL empty, which a start
        after a power failure could take for a loss (`data_dir.wal_fault`)."""
        self._db.execute(f"PRAGMA journal_size_limit={WAL_QUIET_BYTES}")
        self._write_one_page()
        self._db.execute(f"PRAGMA journal_size_limit={WAL_KEPT_BYTES}")

    def _write_one_page(self) -> bool:
        """Makes a commit that changes nothing, and returns whether it worked."""
        try:
            (version,) = self._db.execute("PRAGMA user_version").fetchone()
            self._db.execute(f"PRAGMA user_version={version}")
        except sqlite3.Error:
            return False
        return True

    def _look_for_room(self) -> None:
        """Forgets the writes that failed on a full disk, if that has space again. A quiet server has no other sign."""
        if (self._was_full or self.is_delete_refused) and has_space(self._file, ROOM_BYTES):
            self.is_delete_refused = False
            if self._was_full:
                self.failing, self._was_full, self._is_append_failing = self._damage, False, False

    def _trim(self, pages: int) -> Exception | None:
        """Returns free pages to the disk. Uses executescript, since execute would stop after the first page: the pragma
        returns one row without columns per page."""
        try:
            self._db.executescript(f"PRAGMA incremental_vacuum({pages})")
        except sqlite3.Error as error:
            failure = translate_error(error, self._file)
            failure.__cause__ = error
            return failure
        self.wal_pages += 2 * pages
        return None

    def _roll_back(self) -> None:
        with suppress(sqlite3.Error):
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")


def _taken(address: int) -> str:
    return f"Address {ids.text_of(address)} {ADDRESS_TAKEN}."


def count_bytes(encoded: Sequence[rows.Row]) -> int:
    """Returns how many bytes of bodies and attributes the rows hold."""
    size = 0
    for row in encoded:
        size += len(row[-1]) + len(row[-2] or b"")
    return size


class Plan:
    """Holds the jobs of one commit, sorted by kind and encoded.

    The jobs are appends, deletes, leases and other writes. They are encoded before anything touches the file, so a job
    that can't be encoded fails alone.
    """

    def __init__(self, jobs: Sequence[Job], tombstones: Tombstones) -> None:
        self.results: list[Result | Exception] = [None] * len(jobs)
        self.rows: list[rows.Row] = []
        self._starts: list[tuple[int, int]] = []
        self.claims: list[tuple[int, int, int, int, int, str, str]] = []
        self.sends: dict[int, SendRow] = {}
        """The rows of the recent sends, by the index of their job."""
        self.deleted: list[int] = []
        self.leases: list[Lease] = []
        self.works: list[tuple[int, Work | Relocate]] = []
        self._bytes = 0
        for place, job in enumerate(jobs):
            if isinstance(job, Append):
                self._append(place, job, tombstones)
            elif isinstance(job, Delete):
                self.deleted += job.addresses
            elif isinstance(job, Leases):
                self.leases += job.leases
            elif isinstance(job, Work | Relocate):
                self.works.append((place, job))

    def _append(self, place: int, job: Append, tombstones: Tombstones) -> None:
        try:
            encoded = [
                rows.encode(storage_id, message)
                for storage_id, messages in job.parts
                for message in tombstones.exclude(messages)
            ]
        except (UnicodeEncodeError, OverflowError) as error:
            failure = StoreUnavailable(f"A message can't be stored: {error}.")
            failure.__cause__ = error
            self.results[place] = failure
            return
        self._starts.append((len(self.rows), place))
        self.rows += encoded
        self._bytes += count_bytes(encoded)
        if job.sends is not None:
            self.sends[place] = job.sends
            self._bytes += len(job.sends[2])
        for (storage_id, scope, dedup_id), held in job.claims:
            key, tail = ids.key_of(held.address), ids.tail_of(held.address)
            self.claims.append((key, storage_id, tail, held.sequence, held.expires_ms, scope, dedup_id))

    def place_of(self, row: rows.Row) -> int:
        """Returns the index of the job that appends the row."""
        index = self.rows.index(row)
        return next(place for start, place in reversed(self._starts) if start <= index)

    @property
    def has_anything(self) -> bool:
        return bool(self.rows or self.claims or self.deleted or self.leases or self.works)

    @property
    def is_one_statement(self) -> bool:
        """Whether the commit is a single INSERT of messages. That statement is then its own transaction, which saves
        two hand-overs of the GIL."""
        is_only_rows = not (self.sends or self.claims or self.deleted or self.leases or self.works)
        return is_only_rows and 0 < len(self.rows) <= sql.ROWS_MAX and len(self.rows).bit_count() == 1

    @property
    def wal_pages(self) -> int:
        """Roughly how many pages the commit writes to the WAL, erring on the high side."""
        rows_touched = len(self.deleted) + len(self.leases) // 4 + len({row[1] for row in self.rows})
        return (
            4
            + bool(self.sends)
            + self._bytes // PAGE_BYTES
            + rows_touched
            + sum(work.wal_pages for _, work in self.works)
        )
