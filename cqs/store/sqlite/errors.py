"""Translates SQLite's errors into the store's: what happened, whether anything was written, and what to do."""

import errno
import os
import sqlite3
import tempfile
from pathlib import Path

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.damage import Damaged
from cqs.util import system

_NOTHING_DONE_AT_COMMIT = frozenset(
    {sqlite3.SQLITE_FULL, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_BUSY, sqlite3.SQLITE_NOMEM, sqlite3.SQLITE_CORRUPT}
)
"""Codes with which a COMMIT fails before its last frame is in the WAL; without that frame it did not happen. After
other errors (a failed fsync) the frame may be there and take effect after a crash."""

IF_DAMAGED = "restore a backup; `cqs backup --allow-damaged` makes one of all that can still be read"
NO_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT})
SPACE_BYTES = 32 << 20
"""The space that is allocated to test whether the disk is full. It is more than a commit takes."""


class DiskFull(StoreUnavailable):
    """Raised when nothing was written for lack of space."""


def primary_code(error: sqlite3.Error) -> int:
    """Returns the primary result code."""
    return int(getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR)) & 0xFF


def is_damage(error: sqlite3.Error) -> bool:
    return primary_code(error) in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


def is_interrupt(error: BaseException) -> bool:
    return getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_INTERRUPT


def translate_error(error: sqlite3.Error, file: Path, *, is_commit: bool = False) -> StoreUnavailable | OutcomeUnknown:
    """Returns the error to raise `from error`. `is_commit`: a COMMIT failed, or a statement that was its own
    transaction."""
    code = primary_code(error)
    is_full = code == sqlite3.SQLITE_FULL or (code == sqlite3.SQLITE_IOERR and not has_space(file, SPACE_BYTES))
    is_refused = is_full and getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_IOERR_WRITE
    if is_commit and code not in _NOTHING_DONE_AT_COMMIT and not is_refused:
        return OutcomeUnknown(f"Writing {file} failed ({error}); whether it took effect is not known.")
    if is_full:
        return DiskFull(full_text(file))
    if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
        return Damaged(f"{file} is damaged ({error}): {IF_DAMAGED}.")
    if code in (sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_PERM):
        return StoreUnavailable(_unwritable_text(file, error))
    return StoreUnavailable(f"{file} failed: {error}.")


def check_writable(file: Path) -> None:
    """Raises StoreUnavailable if a file of the database is read-only. SQLite opens such files without an error, and
    goes on to refuse every write when they are writable again."""
    for path in (file, file.with_name(f"{file.name}-wal"), file.with_name(f"{file.name}-shm")):
        if path.exists() and not os.access(path, os.W_OK, effective_ids=True):
            raise StoreUnavailable(_unwritable_text(path, "it may only be read"))


def has_space(file: Path, size_bytes: int) -> bool:
    """Tests whether the file's disk has this much space, by allocating it. SQLite reports an I/O error when there is no
    space for the index of its WAL, and when a quota is used up, which the disk's own figures need not show."""
    try:
        with tempfile.TemporaryFile(dir=file.parent) as space:
            system.allocate(space.fileno(), size_bytes)
    except OSError as error:
        return error.errno not in NO_SPACE
    return True


def _unwritable_text(file: Path, reason: object) -> str:
    return f"{file} can't be written ({reason}): check its owner and that the disk is writable."


def full_text(file: Path, outcome: str = "Nothing was written.") -> str:
    """Returns the error text for a full disk."""
    return f"The disk of {file.parent} is full, or a quota used up: free space there. {outcome}"


def gone_text(file: Path) -> str:
    """Returns the error text for a database file that was deleted or replaced."""
    return f"{file} was deleted or replaced: put it back. Nothing was written."
