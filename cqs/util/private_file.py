"""Creates and replaces files that hold secrets, and checks who may read them."""

import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from cqs.errors import CqsError
from cqs.util import system
from cqs.util.files import give_to_owner, lock, sync


def is_private(path: Path) -> bool:
    """Returns whether the file is fit for secrets, by the rules of `is_mode_private`. Raises OSError."""
    return is_mode_private(path.stat(), path.resolve().parent.stat())


def is_mode_private(file: os.stat_result, folder: os.stat_result) -> bool:
    """Returns whether a file in this folder is fit for secrets. The world must have no access. Its group may

    - read a file of root, which is how Kubernetes and systemd pass secrets to a server that does not run as root
      (PostgreSQL's rule for keys);
    - use a file that it could replace anyway, since it may write to the folder. Kubernetes' `fsGroup` makes a volume
      so, and the next server may have another user id."""
    shared = file.st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    if not shared or (file.st_uid == 0 and shared == stat.S_IRGRP):
        return True
    may_replace = file.st_gid == folder.st_gid and folder.st_mode & (stat.S_IWGRP | stat.S_ISVTX) == stat.S_IWGRP
    return may_replace and not shared & stat.S_IRWXO


def make_private_file(path: Path, content: bytes) -> None:
    """Creates the file atomically and durably: whole or not at all, even if this process is killed. An existing file is
    kept. Raises OSError."""
    descriptor, part = tempfile.mkstemp(prefix=f"{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            system.sync(file.fileno())
        with suppress(FileExistsError):
            os.link(part, path)
    finally:
        os.unlink(part)
    sync(path.parent)


@contextmanager
def replacing(path: Path, data_dir: Path | None = None) -> Iterator[BinaryIO]:
    """Yields the new file NAME.partial, which only its owner can read. If the block succeeds, that replaces the path,
    atomically and durably; otherwise it is removed. A partial file that a killed process left is removed first. Raises
    OSError, and CqsError if another process is replacing the path.

    If the path's folder belongs to the owner of `data_dir`, what root writes there is that user's from the start, so
    that the user's next run can replace it."""
    partial = path.with_name(f"{path.name}.partial")
    with suppress(FileNotFoundError), open(partial, "r+b") as left:
        _hold(left, partial)
        partial.unlink()
    with open(partial, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        _hold(file, partial)
        try:
            if data_dir and data_dir.stat().st_uid == path.parent.stat().st_uid:
                give_to_owner(data_dir, partial)
            yield file
            file.flush()
            system.sync(file.fileno())
            partial.replace(path)
        except BaseException:
            partial.unlink(missing_ok=True)
            raise
    with suppress(PermissionError):  # A folder that may be written, but not listed.
        sync(path.parent)


def _hold(file: BinaryIO, path: Path) -> None:
    """Locks the file, or raises CqsError if another process is writing it. The other process may also have renamed or
    removed the file since it was opened here."""
    if not lock(file.fileno()) or not os.path.samestat(os.fstat(file.fileno()), path.stat()):
        raise CqsError(f"another process is writing {path}")
