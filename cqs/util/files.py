"""Exclusive file locks, as used for the data folder, the journal and the console's log of changes.

Folders on disk. An fsynced file survives a power failure only if the folder entries that lead to it were fsynced,
too.

Folders for temporary files that are left to nobody: a process that is killed can't remove its own, so the next one
to make such a folder does.

The owner keeps the folder itself locked, and so do processes forked from it. A folder that nobody has locked is a
leftover. (systemd-tmpfiles passes over locked folders, too.)

Files with secrets: checking who may read them, and creating them.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from cqs.errors import CannotStart


def wait_for_lock(fd: int) -> None:
    """Locks the file for this process once nobody else holds it, even one that only checks who does."""
    fcntl.flock(fd, fcntl.LOCK_EX)


def lock(fd: int) -> bool:
    """Locks the file for this process; False if another one holds it. The lock ends when every process that has the
    descriptor has exited or closed it."""
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextmanager
def held(folder: Path) -> Iterator[None]:
    """Holds the folder's lock, once nobody else does; not even this process, elsewhere. Raises OSError."""
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        wait_for_lock(fd)
        yield
    finally:
        os.close(fd)


def make(folder: Path, mode: int) -> None:
    """Creates the folder and missing parents, durably as far as this process may read them. Raises OSError."""
    missing = [one for one in (folder, *folder.parents) if not one.exists()]
    folder.mkdir(mode=mode, parents=True, exist_ok=True)
    for one in missing:
        with suppress(PermissionError):
            sync(one.parent)


def sync(folder: Path) -> None:
    """Makes the folder's entries durable. Raises OSError."""
    opened = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(opened)
    finally:
        os.close(opened)


def readable(path: Path) -> str:
    """The path as text, with bytes that are not valid Unicode escaped: a path may contain them, a response may not."""
    return os.fsencode(path).decode(errors="backslashreplace")


SOCKET_PATH_BYTES_MAX = 107
"""Of the path of a Unix socket, on Linux."""
_NAME_BYTES_MAX = len("/redis.sock")
"""Of a socket's name in such a folder."""


class Scratch:
    """A new folder, and the lock on it. `prefix` says what it is for; only this class may make folders that begin so,
    because those without a lock are removed."""

    def __init__(self, prefix: str) -> None:
        """Raises CannotStart if Unix sockets can't be made in it, because its path is too long; OSError."""
        _remove_leftovers(prefix)
        while True:
            self.path = Path(tempfile.mkdtemp(prefix=prefix))
            with suppress(FileNotFoundError):
                self._locked = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
                if lock(self._locked) and self.path.exists():
                    break
                os.close(self._locked)  # Another process took it for a leftover before it was locked.
        if len(os.fsencode(self.path)) + _NAME_BYTES_MAX > SOCKET_PATH_BYTES_MAX:
            self.remove()
            raise CannotStart(
                f"{self.path} is too long a path for Unix sockets; set TMPDIR to a folder of a shorter one"
            )

    def remove(self) -> None:
        """Removes the folder and what is in it. Idempotent; never raises."""
        shutil.rmtree(self.path, ignore_errors=True)
        if self._locked >= 0:
            os.close(self._locked)
            self._locked = -1


def _remove_leftovers(prefix: str) -> None:
    """Those of this user alone. Never raises OSError."""
    with suppress(OSError):
        for path in Path(tempfile.gettempdir()).glob(f"{prefix}*"):
            with suppress(OSError):
                _remove_if_left(path)


def _remove_if_left(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        if os.fstat(fd).st_uid == os.geteuid() and lock(fd):
            shutil.rmtree(path, ignore_errors=True)
    finally:
        os.close(fd)


def is_private(status: os.stat_result) -> bool:
    """Whether only its owner can access it, or it belongs to root and a group may read it, which is how Kubernetes and
    systemd pass secrets to a server that does not run as root (PostgreSQL's rule for keys)."""
    shared = status.st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    return not shared or (status.st_uid == 0 and shared == stat.S_IRGRP)


def make_private_file(path: Path, content: bytes) -> None:
    """Creates the file atomically and durably: whole or not at all, even if this process is killed. An existing file is
    kept. Raises OSError."""
    descriptor, part = tempfile.mkstemp(prefix=f"{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        with suppress(FileExistsError):
            os.link(part, path)
    finally:
        os.unlink(part)
    sync(path.parent)
