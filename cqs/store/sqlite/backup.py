"""Backups of a data directory's database. A backup is an SQLite file, made by `VACUUM INTO`, and a checksum (its seal).

    back up    one read transaction, beside the server ──► FILE.partial ──► verify, seal ──► sync, rename to FILE
    restore    lock as a server does ──► messages.db.partial ──► verify ──► link the old files into replaced-TIME/
               ──► sync, rename to messages.db ──► remove the old WAL

The seal follows the database's last page, where SQLite does not look. A file that ends with a whole page has none: it
is a backup of CQS 0.4.0, or a copy of a server's own file.

    pages ║ "\\ncqs backup sha256 " ║ the digest of the pages, in hexadecimal ║ "\\n"

A source whose structure is damaged is copied by `salvage`.

What `VACUUM INTO` makes is not in WAL mode. So if a restore is killed before its last step, a server refuses the old
WAL (`data_dir.wal_fault`), and does not apply it to the new file.
"""

import os
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from shutil import disk_usage
from typing import BinaryIO

from msgspec.structs import replace

from cqs.errors import CqsError
from cqs.model.identity import Identities
from cqs.store import rows
from cqs.store.identity import Record
from cqs.store.interface import BackupContents, MessageCheck
from cqs.store.sqlite import schema
from cqs.store.sqlite.data_dir import FILE_MODE, FOLDER_MODE, LOCK_NAME, DataDirectory, list_files, wal_fault
from cqs.store.sqlite.errors import is_interrupt
from cqs.store.sqlite.identity import count_unreadable, read_identities, update_records
from cqs.store.sqlite.probe import count_contents, find_problem
from cqs.store.sqlite.salvage import salvage
from cqs.util import files
from cqs.util.clock import Clock
from cqs.util.private_file import replacing

MARK_NAME = "last-backup"
"""The name of an empty file in the data directory. Its modification time says when the last complete backup began."""
_STEPS_BETWEEN_SIGNALS = 1_000
_PAGE_BYTES_MIN = 512
_READ_BYTES = 1 << 20


class SqliteBackups:
    """Backs up and restores the database of a data directory."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        self._folder, self._clock = folder, clock
        self._file = folder / schema.FILE_NAME

    def read_last_ms(self) -> int:
        try:
            return (self._folder / MARK_NAME).stat().st_mtime_ns // 1_000_000
        except OSError:
            return 0

    def write(self, file: Path, check: Callable[[BackupContents], None], messages: MessageCheck) -> BackupContents:
        if fault := wal_fault(self._file):
            raise CqsError("{}: {}.".format(*fault))
        if not self._file.exists():
            raise CqsError(f"There is no data of a server in {self._folder}: give its --config or --data-dir.")
        began_ms, file = self._clock.now_ms(), file.resolve()
        with _reading(self._file) as source:
            self._check_replaceable(file, schema.read_secret(source))
        with replacing(file, self._folder) as partial:
            contents = replace(_copy(self._file, Path(partial.name), messages), replaced=_read_replaced(file))
            if contents.fault and file.exists() and file.stat().st_size:
                raise CqsError(
                    f"{contents.fault}. What is left does not replace {file}, which may have more: choose another "
                    "name, and say --allow-damaged."
                )
            check(contents)
            _add_seal(partial)
        self._record_backup_time(file, began_ms)
        return contents

    def restore(
        self,
        file: Path,
        check: Callable[[BackupContents], None],
        messages: MessageCheck,
        revise: Callable[[Identities], Sequence[Record]],
        *,
        may_replace: bool,
    ) -> tuple[BackupContents, Path | None]:
        if self._is_own(file.resolve(strict=True)):
            raise CqsError(f"{file} is the server's own file, and no backup.")
        directory = DataDirectory(self._folder)
        directory.take(opens_file=False)
        try:
            files.give_to_owner(self._folder, self._folder / LOCK_NAME)
            old = [self._folder / Path(one.path).name for one in list_files(self._file)]
            has_data = self._file in old or any(path.name.endswith("-wal") and path.stat().st_size for path in old)
            if has_data and not may_replace:
                raise CqsError(f"{self._folder} has data. --replace moves it aside; or choose another data directory.")
            is_intact = _check_seal(file)
            with replacing(self._file, self._folder) as partial:
                contents = replace(_copy(file, Path(partial.name), messages), is_unsealed=is_intact is None)
                if is_intact is False:
                    contents = replace(contents, fault=f"{file} is damaged: its checksum is wrong")
                check(contents)
                _update(Path(partial.name), revise(contents.identities))
                kept = self._keep(old) if has_data else None
            for path in {*old, self._folder / MARK_NAME} - {self._file}:
                path.unlink(missing_ok=True)
            directory.mark_served()
            files.give_to_owner(self._folder, *files.list_root_only(self._folder))
            files.sync(self._folder)
        finally:
            directory.give_up()
        return contents, kept

    def _is_own(self, file: Path) -> bool:
        is_inside = self._folder.exists() and file.parent.samefile(self._folder)
        return is_inside and file.name.partition("-")[0] == self._file.name

    def _check_replaceable(self, file: Path, secret: bytes) -> None:
        """Raises CqsError unless the file is missing, empty, or a backup of the same data. A server that has lost its
        disk starts with an empty one. Its first backup must not replace the good one."""
        if self._is_own(file):
            raise CqsError(f"{file} is the server's own file: choose another name.")
        if not file.exists() or (file.is_file() and not file.stat().st_size):
            return
        if not os.access(file, os.R_OK):
            raise CqsError(f"{file} can't be read by this user: back up as its owner, or chown it.")
        if file.is_file() and len(list_files(file)) == 1:
            with suppress(CqsError), _reading(file) as old:
                if schema.read_secret(old) == secret:
                    return
        raise CqsError(
            f"{file} exists, and is no backup of this server's data. If that was lost, restore it; otherwise move "
            f"{file.name} away, or choose another name."
        )

    def _record_backup_time(self, file: Path, began_ms: int) -> None:
        mark = self._folder / MARK_NAME
        try:
            mark.unlink(missing_ok=True)  # Only its owner may set its time, and that may be an earlier user id.
            mark.touch(FILE_MODE)
            os.utime(mark, ns=(began_ms * 1_000_000,) * 2)
            files.give_to_owner(self._folder, mark)
        except OSError as error:
            raise CqsError(f"{file} is complete, but its time can't be noted in {mark}: {error.strerror}.") from error

    def _keep(self, old: list[Path]) -> Path:
        """Keeps the old files in a new folder, and returns it. They are linked, so that the directory is never without
        a database: a server would start with an empty one."""
        now = datetime.fromtimestamp(self._clock.now_ms() / 1_000, UTC)
        kept = self._folder / f"replaced-{now:%Y%m%dT%H%M%S.%f}"[:-3]
        files.make(kept, FOLDER_MODE)
        files.give_to_owner(self._folder, kept)
        for path in old:
            os.link(path, kept / path.name)
        files.sync(kept)
        return kept


@contextmanager
def _reading(file: Path, purpose: str = "read") -> Iterator[sqlite3.Connection]:
    """Opens a database read-only. Raises CqsError unless it is a database of a version that this program reads."""
    try:
        uri = f"{file.absolute().as_uri()}?mode=ro"
        with closing(sqlite3.connect(uri, timeout=schema.BUSY_MS / 1_000, uri=True)) as db:
            db.set_progress_handler(lambda: False, _STEPS_BETWEEN_SIGNALS)  # Python sees Ctrl-C only while it runs.
            db.execute("PRAGMA writable_schema=ON")  # Otherwise nothing is read of a file that was cut off.
            db.text_factory = rows.decode_text
            if problem := find_problem(db, check=None):
                raise CqsError(f"{file} can't be used: {problem}.")
            yield db
    except (sqlite3.Error, UnicodeDecodeError) as error:  # The second: the name of a column is damaged.
        if is_interrupt(error):
            raise KeyboardInterrupt from None
        raise CqsError(f"{file} can't be {purpose}: {error}.") from error


def _read_replaced(file: Path) -> Identities | None:
    """Returns the identities in an existing backup, or None if there is none or it is too damaged to say."""
    with suppress(CqsError), _reading(file) as db:
        return read_identities(db)
    return None


def _copy(source: Path, empty: Path, messages: MessageCheck) -> BackupContents:
    """Copies a database into an empty file, and verifies the copy. It has no SQLite locks: on NFS they would collide
    with the lock of `replacing`."""
    target = f"{empty.as_uri()}?nolock=1"
    with ExitStack() as opened, _reading(source, f"copied to {empty}") as db:
        damage = _find_damage(db)
        pages, unused, page_bytes = (
            db.execute(f"PRAGMA {name}").fetchone()[0] for name in ("page_count", "freelist_count", "page_size")
        )
        if (needed := (pages - unused) * page_bytes) > disk_usage(empty).free:
            raise CqsError(f"The disk of {empty.parent} has no room for {needed:,} bytes. Nothing was replaced.")
        try:
            if damage:
                salvage(db, source, target, opened)
            else:
                db.execute("VACUUM INTO ?", (target,))
        finally:
            Path(f"{empty}-journal").unlink(missing_ok=True)
    return replace(_verify(empty, messages), fault=damage and f"{source} is damaged: {damage}")


def _update(copy: Path, records: Sequence[Record]) -> None:
    """Overwrites identity records in the copy. It works without locks, as in `_copy`, and without a journal, since a
    copy that fails is removed."""
    try:
        with closing(sqlite3.connect(f"{copy.as_uri()}?nolock=1", uri=True)) as db, db:
            db.execute("PRAGMA journal_mode=OFF")
            update_records(db, records)
    except sqlite3.Error as error:
        raise CqsError(f"{copy} can't be written: {error}. Nothing was replaced.") from error


def _find_damage(db: sqlite3.Connection) -> str:
    """Returns what an integrity check finds wrong, or "". `VACUUM INTO` would leave out, without a word, the rows that
    some damage hides."""
    try:
        return " ".join(find_problem(db, check="integrity_check").split())
    except sqlite3.DatabaseError as error:
        if is_interrupt(error):
            raise
        return str(error)


def _verify(file: Path, check: MessageCheck) -> BackupContents:
    """Reads every page, every message with its checksum, and the definitions of queues and users."""
    with _reading(file) as db:
        if problem := find_problem(db, check="integrity_check"):
            raise CqsError(f"{file} is damaged: {problem}.")
        identities = read_identities(db)
        queues, messages, damaged = count_contents(db, check(identities))
        return BackupContents(
            queues=queues,
            messages=messages,
            damaged=damaged,
            identities=identities,
            damaged_identities=count_unreadable(db, identities),
        )


def _add_seal(file: BinaryIO) -> None:
    """Appends the checksum to a backup that is open for writing. Raises OSError."""
    with open(file.name, "rb") as reading:
        file.write(_make_seal(reading, file.seek(0, os.SEEK_END)))


def _check_seal(path: Path) -> bool | None:
    """Returns whether the file is as it was written; None if it has no checksum. Raises OSError."""
    size = path.stat().st_size
    if not size % _PAGE_BYTES_MIN:
        return None
    with path.open("rb") as file:
        return _make_seal(file, size - size % _PAGE_BYTES_MIN) == file.read()


def _make_seal(file: BinaryIO, size: int) -> bytes:
    digest = sha256()
    for start in range(0, size, _READ_BYTES):
        digest.update(file.read(min(_READ_BYTES, size - start)))
    return f"\ncqs backup sha256 {digest.hexdigest()}\n".encode()
