"""The stream's batches from a `journal_url`. Spark's file source would list and remember every file for ever.

    hours of upload    … 09 │ 10 │ 11 │ 12 │ 13          the latest file that was read is of hour 12
          forgotten ─────────────┤ listed; the names of the files that were read are remembered

So a file is found if its server's clock is less than an hour behind the others; a file that is not found is a gap. The
offset is written after its batch. A batch that was interrupted runs again from the state before it.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from posixpath import basename

import msgspec

from cqs.journal.archive import HOUR_MS, Archive, Entry
from spark_jobs.common import files
from spark_jobs.common.errors import JobError
from spark_jobs.journal.archive import (
    INCOMING,
    copy_files,
    describe_unreadable,
    find_first_hour_ms,
    locate_copy,
    parse_hour_ms,
)

OFFSETS = "offsets"
VERSION = 1
FILES_MAX, BYTES_MAX = 5_000, 256 << 20
"""The size of a batch."""
POLL_S = 10
SILENCE_S, CATCH_UP_S = 60, 30
"""After an outage, or so long without a file, all servers get this time to upload what has waited. Otherwise the files
of the first would make those of the others late."""
FAILURES_MAX = 3
"""After so many failed attempts to copy a batch, it runs without the files that fail."""


class Offset(msgspec.Struct, frozen=True):
    """What was read up to and including a batch."""

    batch: int
    hour_ms: int | None = None
    """The first hour that is still listed; None before the first file."""
    seen: frozenset[str] = frozenset()
    failed: frozenset[str] = frozenset()
    """The keys of files that could not be copied. Each batch tries them again, until they are removed."""
    version: int = VERSION


class ArchiveSource:
    """The files of an archive that the stream with this output has not read. Raises JobError."""

    def __init__(
        self,
        archive: Archive,
        output: str,
        now_s: Callable[[], float] = time.time,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._archive, self._output, self._now_s, self._sleep = archive, output, now_s, sleep
        self._copies = files.join(output, INCOMING)
        self._offset = _read_offset(output)
        self._failures = 0
        self._quiet_since_s: float | None = None

    def follow(self, *, is_once: bool) -> Iterator[tuple[int, list[str]]]:
        """Yields the number of each batch and the paths of its files. Asking for the next batch commits it. Waits for
        new files and through outages, unless `is_once`: then an outage is a JobError."""
        while True:
            try:
                keys, is_full = self._find_new()
                if keys and self._quiet_since_s is not None and self._now_s() - self._quiet_since_s >= SILENCE_S:
                    self._sleep(CATCH_UP_S)
                    keys, is_full = self._find_new()
                paths, failed = self._copy(keys)
            except OSError as error:
                text = describe_unreadable("The journal", error)
                if is_once:
                    raise JobError(text) from error
                sys.stderr.write(f"audit: {text} Trying again.\n")
                self._quiet_since_s = self._now_s() - SILENCE_S
                self._sleep(POLL_S)
                continue
            if paths:
                yield self._offset.batch + 1, paths
                self._commit(keys, failed)
                self._quiet_since_s = None
            elif self._quiet_since_s is None:
                self._quiet_since_s = self._now_s()
            if not (paths and is_full):
                if is_once:
                    return
                self._sleep(POLL_S)

    def _find_new(self) -> tuple[list[str], bool]:
        """The keys of the next batch in the order of upload, and whether more are waiting."""
        keys: list[str] = []
        size = 0
        for entry in self._list_new():
            if len(keys) >= FILES_MAX or size >= BYTES_MAX:
                return keys, True
            keys.append(entry.key)
            size += entry.size
        return keys, False

    def _list_new(self) -> Iterator[Entry]:
        first_ms = self._offset.hour_ms or find_first_hour_ms(self._archive)
        if first_ms is None:
            return
        for hour_ms in range(first_ms, self._read_hour_ms() + 2 * HOUR_MS, HOUR_MS):
            new = [one for one in self._archive.list_hours(hour_ms, hour_ms) if one.key not in self._offset.seen]
            yield from sorted(new, key=lambda one: (one.modified_ms, one.key))

    def _read_hour_ms(self) -> int:
        return int(self._now_s() * 1_000) // HOUR_MS * HOUR_MS

    def _copy(self, keys: Sequence[str]) -> tuple[list[str], set[str]]:
        """The paths of the copies, and the keys that failed."""
        files.remove(self._copies)
        folder = f"{self._copies}/{self._offset.batch + 1}"  # The state tells a file from its repetition by the path.
        copied, doubtful, failed = set(keys), set(self._offset.failed), set()
        try:
            copy_files(self._archive, keys, folder)
            self._failures = 0
        except OSError:
            self._failures += 1
            if self._failures < FAILURES_MAX:
                raise
            copied, doubtful = set(), doubtful | copied
        for key in sorted(doubtful):
            try:
                copy_files(self._archive, [key], folder)
                copied.add(key)
            except OSError as error:
                if not isinstance(error, FileNotFoundError) or not self._is_removed(key):
                    sys.stderr.write(f"audit: {describe_unreadable(key, error)}\n")
                    failed.add(key)
        return sorted({locate_copy(folder, key) for key in copied}), failed

    def _is_removed(self, key: str) -> bool:
        """A missing mount or bucket looks like a missing file, but has no other file either."""
        hour_ms = parse_hour_ms(key) or 0
        is_listed = any(entry.key == key for entry in self._archive.list_hours(hour_ms, hour_ms))
        return not is_listed and find_first_hour_ms(self._archive) is not None

    def _commit(self, keys: Sequence[str], failed: set[str]) -> None:
        before = self._offset
        latest_ms = min(parse_hour_ms(max(keys, default="")) or 0, self._read_hour_ms())
        hour_ms = max(before.hour_ms or 0, latest_ms - HOUR_MS)
        seen = frozenset(key for key in before.seen.union(keys) if (parse_hour_ms(key) or 0) >= hour_ms)
        self._offset = Offset(before.batch + 1, hour_ms, seen, frozenset(failed))
        files.write(f"{self._output}/{OFFSETS}/{before.batch + 1}", msgspec.json.encode(self._offset))
        files.remove(f"{self._output}/{OFFSETS}/{before.batch}")
        files.remove(self._copies)


def _read_offset(output: str) -> Offset:
    """A stream that has read plain directories so far continues after its last batch."""
    if (batch := _find_last_batch(f"{output}/{OFFSETS}")) < 0:
        return Offset(_find_last_batch(f"{output}/checkpoint/commits"))
    path = f"{output}/{OFFSETS}/{batch}"
    try:
        offset = msgspec.json.decode(files.read(path), type=Offset)
    except ValueError as error:
        raise JobError(f"{path} is damaged ({error}): name a new --output.") from error
    if offset.version > VERSION:
        raise JobError(f"{path} was written by another version of the streaming audit: name a new --output.")
    return offset


def _find_last_batch(folder: str) -> int:
    return max((int(name) for name in map(basename, files.find(folder, "*")) if name.isdecimal()), default=-1)
