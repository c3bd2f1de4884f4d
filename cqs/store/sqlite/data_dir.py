"""The data directory: its files, their permissions, and the lock that keeps it to one process.

SQLite's own locks would let two servers take turns in one file, each with its own view in memory. So an exclusive
`flock` on a separate file is held as long as the store is open. The kernel releases it when the process is dead and its
writer process (which inherited the lock) has finished its current commit. A start waits for that.
"""

import os
import sqlite3
import struct
import time
from contextlib import suppress
from pathlib import Path

from cqs.errors import DataInUse, StoreUnavailable
from cqs.store.interface import StoreFile
from cqs.store.sqlite import disk_reserve
from cqs.store.sqlite.errors import translate_error
from cqs.store.sqlite.file_systems import find_network_fault
from cqs.store.sqlite.schema import FILE_NAME, make_file
from cqs.util import files
from cqs.util.private_file import is_private

SERVED_NAME = "served"
"""The name of an empty file, which says that the directory has had a database."""
_WAL, _INDEX = "-wal", "-shm"
_SUFFIXES = ("", _WAL, _INDEX)
"""The database, the commits not yet in it (WAL), and the WAL's index."""
_MAGIC = b"SQLite format 3\0"
_VERSION_AT, _NOT_IN_WAL_MODE = 18, b"\x01"
"""Offset of the header's write version, and its value in a file that no store has opened yet: SQLite sets it to 2
before it creates a WAL, but not in what `VACUUM INTO` and `.recover` make."""
_INDEX_HEAD = struct.Struct("=16xI76xI")
"""How many frames the WAL has, and how many of them are in the database."""
_SIZE_MIN = 512
"""The smallest page. SQLite takes a file of one byte for a new one."""


def list_files(file: Path) -> tuple[StoreFile, ...]:
    """Returns those files of the database at this path that exist now."""
    found = []
    for suffix in _SUFFIXES:
        path = file.with_name(file.name + suffix)
        try:
            found.append(StoreFile(path=files.readable(path), size_bytes=path.stat().st_size))
        except OSError:
            continue
    return tuple(found)


def measure_wal(file: Path) -> int:
    """Returns the size in bytes of the WAL of the database at this path, which may be a link. Raises OSError."""
    return _size_of(Path(f"{file.resolve()}{_WAL}"))


def wal_fault(file: Path) -> tuple[str, str] | None:
    """Returns the problem and its remedy if the database at this path or its WAL is missing, or if the two do not
    belong together; otherwise None. SQLite applies a WAL to whatever database it finds beside it, which damages any
    other than the one it was written for. Raises OSError."""
    wal = file.with_name(file.name + _WAL)
    if not os.path.exists(file) and os.path.exists(partial := file.with_name(f"{file.name}.partial")):
        return f"a restore into {file.parent} did not finish", f"repeat `cqs restore`, or delete {partial.name}"
    if not _size_of(wal):
        return _find_loss(file, wal)
    if not file.exists():
        left = " and ".join(map(str, [wal, *list_marks(file.parent)]))
        remedy = f"put {file.name} back, or run `cqs restore --replace`; or, to begin anew, delete {left}"
        return f"{file} is missing, but its latest commits are in {wal}", remedy
    if not _is_unopened(file):
        return None
    problem = f"{wal} belongs to the database that was there before {file.name}, and would damage this one"
    return problem, f"move {wal.name} away, or restore into an empty data directory"


def list_marks(folder: Path) -> list[Path]:
    """Returns the files which show that the folder has had a database. CQS 0.4.0 leaves only the second."""
    return [path for path in (folder / SERVED_NAME, folder / disk_reserve.FILE_NAME) if os.path.exists(path)]


def _find_loss(file: Path, wal: Path) -> tuple[str, str] | None:
    """Returns what is lost and the remedy, if anything is, for a database without a WAL. SQLite removes the WAL's index
    first, so an index that is left shows whether commits are lost."""
    if not os.path.exists(file):
        if not (marks := " and ".join(map(str, list_marks(file.parent)))):
            return None
        problem = f"{file} is missing, and with it the queues, messages and keys that this directory has had"
        return problem, f"put it back, or run `cqs restore`; or, to begin anew without them, delete {marks}"
    index = file.with_name(file.name + _INDEX)
    with suppress(FileNotFoundError, struct.error), index.open("rb") as opened:
        frames, copied = _INDEX_HEAD.unpack(opened.read(_INDEX_HEAD.size))
        if frames > copied and not _size_of(wal) and index.exists() and not _is_unopened(file):
            problem = f"{wal} is missing or empty, and with it the latest commits"
            return problem, f"put it back, or run `cqs restore --replace`; or, to go on without them, delete {index}"
    return None


def _is_unopened(file: Path) -> bool:
    with file.open("rb") as opened:
        header = opened.read(_VERSION_AT + 1)
    return header.startswith(_MAGIC) and header[_VERSION_AT:] == _NOT_IN_WAL_MODE


def _size_of(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


LOCK_NAME = "lock"
FILE_MODE = 0o600
FOLDER_MODE = 0o700
LOOKS_MAX = 500
"""How often, every _LOOK_S, a start checks whether a dead server's writer has ended."""
_LOOK_S = 0.02
PATH_BYTES_MAX = 488
"""The longest path of a data directory: SQLite's 512 bytes, less the name of a new database and of the files beside
it."""


class DataDirectory:
    """Creates and checks a data directory, and locks it against other processes."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.file = path / FILE_NAME
        self._lock: int | None = None

    def take(self, *, opens_file: bool = True) -> None:
        """Creates the directory and its files if missing, readable only by their owner, and locks them. Unless
        `opens_file`, the database is neither created nor checked. Raises DataInUse, StoreUnavailable."""
        try:
            self._check_length()
            if fault := find_network_fault(self.path):
                raise StoreUnavailable("{}: {}.".format(*fault))
            files.make(self.path, FOLDER_MODE)
            lock = os.open(self.path / LOCK_NAME, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
        except OSError as error:
            reason = "it is a file" if isinstance(error, FileExistsError) else error.strerror
            raise StoreUnavailable(f"The data directory {self.path} can't be used: {reason}.") from error
        try:
            self._hold(lock)
            if opens_file:
                self._take_file()
        except OSError as error:
            os.close(lock)
            raise StoreUnavailable(f"{self.file} can't be opened for writing: {error.strerror}.") from error
        except sqlite3.Error as error:
            os.close(lock)
            raise translate_error(error, self.file) from error
        except StoreUnavailable:
            os.close(lock)
            raise
        self._lock = lock

    def _check_length(self) -> None:
        length = len(os.fsencode(self.path.resolve()))
        if length > PATH_BYTES_MAX:
            raise StoreUnavailable(
                f"The data directory {self.path} can't be used: its path has {length} bytes, and SQLite allows "
                f"{PATH_BYTES_MAX} for it."
            )

    def _take_file(self) -> None:
        """Checks or creates the database's file. An existing file must be a database. A new one is made under another
        name and moved into place when it is valid, so that no crash leaves an empty file."""
        if fault := wal_fault(self.file):
            raise StoreUnavailable("{}: {}.".format(*fault))
        try:
            os.close(os.open(self.file, os.O_RDWR | os.O_CLOEXEC))
        except FileNotFoundError:
            make_file(self.file, FILE_MODE)
        if not is_private(self.file):
            self.file.chmod(FILE_MODE)
        if self.file.stat().st_size < _SIZE_MIN:
            raise StoreUnavailable(
                f"{self.file} is empty, which a data file never is: restore a copy of it, or delete it if nothing was "
                "ever in it."
            )
        self.mark_served()

    def mark_served(self) -> None:
        """Leaves the mark that this directory has had a database. Call when the database is durable. A full disk leaves
        it to the next start."""
        with suppress(OSError):
            (self.path / SERVED_NAME).touch(FILE_MODE, exist_ok=False)

    def _hold(self, lock: int) -> None:
        looks = 0
        while not files.lock(lock):
            looks += 1
            owner = os.pread(lock, 32, 0).decode(errors="replace").strip()
            if not owner.isdigit() or _is_alive(int(owner)) or looks > LOOKS_MAX:
                raise DataInUse(str(self.path), owner or "unknown")
            time.sleep(_LOOK_S)
        with suppress(OSError):
            os.ftruncate(lock, 0)
            os.pwrite(lock, str(os.getpid()).encode(), 0)

    @property
    def lock(self) -> int:
        """The lock's file descriptor, while it is held."""
        assert self._lock is not None, "the folder is not taken"
        return self._lock

    def give_up(self) -> None:
        """Releases the lock. Idempotent."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None


def is_unlocked(folder: Path) -> bool:
    """Returns whether no process holds the directory; False also if this user can't tell. Takes a free lock for an
    instant."""
    try:
        with (folder / LOCK_NAME).open("r+b") as lock:
            return files.lock(lock.fileno())
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def _is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass
    return True


def identify_file(file: Path) -> tuple[int, int] | None:
    """Returns the device and inode of the file at the path, or None if there is none."""
    try:
        status = os.stat(file)
    except OSError:
        return None
    return status.st_dev, status.st_ino
