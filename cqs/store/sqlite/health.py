"""The health of the store's disk and files, for /ready."""

import os
from pathlib import Path

from cqs.store.sqlite.errors import full_text, gone_text
from cqs.store.sqlite.executors import Executors

FREE_BYTES_MIN = 1 << 20
STUCK_S = 10.0
"""No commit and no read takes this long, unless the disk or the writer hangs."""


def trouble(file: Path, executors: Executors) -> tuple[str, bool]:
    """Returns the store's problem in words, or "", and whether writing is impossible altogether. A full disk does not
    count as that: receives may still work, and the store recovers by itself."""
    writer = executors.writer
    if writer.is_gone():
        return gone_text(file), True
    if not os.path.exists(f"{file.resolve()}-wal"):  # SQLite follows a link.
        return (
            f"{file}-wal was deleted, so a crash would lose the latest commits: stop the server by SIGTERM now.",
            True,
        )
    busy_s = max(executors.commits.busy_s, executors.reads.busy_s)
    if busy_s > STUCK_S:
        return f"{file} has not answered for {busy_s:.0f} s: its disk or its writer hangs. Calls wait for it.", True
    if writer.is_delete_refused:
        return full_text(file, "Sends and deletes are refused."), False
    if writer.is_reserve_spent:
        return full_text(file, "Sends are refused, deletes still work."), False
    if writer.failing:
        return f"A write has failed. {writer.failing}", False
    status = os.statvfs(file.parent)
    if status.f_bavail * status.f_frsize < FREE_BYTES_MIN:
        return full_text(file, "Sends work only while the database's files have room within them."), False
    return executors.damage.of_file, False
