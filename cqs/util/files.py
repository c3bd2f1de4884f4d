"""Locks files and directories, creates directories durably, corrects the owners of files, and tells when one changed.

An fsynced file survives a power failure only if the directory entries that lead to it were fsynced too.
"""

import fcntl
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from cqs.util import system


def read_change_time(path: Path) -> int:
    """Returns the time when the file, or the link to it, last changed on this machine, in ms; 0 if it can't be found.
    Unlike the time of modification, that is new for a backup that was moved back."""
    try:
        return max(path.stat().st_ctime_ns, path.lstat().st_ctime_ns) // 1_000_000
    except OSError:
        return 0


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
    """Waits for the folder's lock, and holds it within the block. It also excludes other holders in this process.
    Raises OSError."""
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
        system.sync(opened)
    finally:
        os.close(opened)


def give_to_owner(folder: Path, *paths: Path) -> None:
    """Gives the paths to the folder's owner. What a command under `sudo` creates in a server's folder must be usable by
    the server. Does nothing for another user than root. Raises OSError."""
    if os.geteuid() == 0 and (owner := folder.stat()).st_uid != 0:
        for path in paths:
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


def list_root_only(folder: Path) -> list[Path]:
    """Returns the files in another user's folder that only root can use, without links to files elsewhere. Raises
    OSError."""
    if not folder.is_dir() or folder.stat().st_uid == 0:
        return []
    found = []
    for path in sorted(folder.iterdir()):
        with suppress(FileNotFoundError):
            status = path.lstat()
            if stat.S_ISREG(status.st_mode) and (status.st_uid, status.st_nlink, status.st_mode & 0o77) == (0, 1, 0):
                found.append(path)
    return found


def readable(path: Path) -> str:
    """Returns the path as text, with bytes that are not valid Unicode escaped: a path may contain them, a response may
    not."""
    return os.fsencode(path).decode(errors="backslashreplace")
