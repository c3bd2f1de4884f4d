"""Finds and copies the files of a `journal_url` (`cqs.journal.archive`).

The driver copies the files that a job needs into the job's output, so Spark needs no client for S3.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from cqs.journal.archive import Archive, open_archive
from spark_jobs.common import files
from spark_jobs.common.errors import JobError
from spark_jobs.common.session import is_submitted

INCOMING = "cqs-audit-copies"
"""The folder of the copies, in a job's output. It is removed, so it has a name that no user's folder has."""
_DAY = "[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9]"
_COPIERS = ThreadPoolExecutor(8, "copier")
"""Kept, since each thread that writes to a URL gets a connection to the JVM."""


def is_archive(folder: str) -> bool:
    """Whether it is a `journal_url`, rather than a folder with journal files directly in it. Some clusters serve such
    folders at `s3://` through Hadoop. Raises JobError for an archive that only Hadoop could reach."""
    if folder.startswith("s3://"):
        with suppress(JobError):
            return not (is_submitted() and has_journal_files(folder))
        return True
    if not files.find(folder, f"{_DAY}/[0-2][0-9]") or has_journal_files(folder):
        return False
    if files.local_journal(folder) is None:
        raise JobError(f"{folder} is a journal_url: name it as the servers do, by s3:// or as a directory.")
    return True


def has_journal_files(folder: str) -> bool:
    """Whether there are any directly in it."""
    return bool(files.find(folder, "*.jsonl*"))


def connect(url: str) -> Archive:
    """Makes no request. Raises JobError."""
    try:
        return open_archive(str(files.local_path(url) or url))
    except OSError as error:
        raise JobError(describe_unreadable(url, error)) from error


def describe_unreadable(url: str, error: OSError) -> str:
    return f"{url} can't be read: {error}."


def parse_hour_ms(key: str) -> int | None:
    """The start of the hour in which the file was uploaded; None if it is not in the folder of an hour."""
    try:
        return int(datetime.strptime(key[:14], "%Y-%m-%d/%H/").replace(tzinfo=UTC).timestamp()) * 1_000
    except ValueError:
        return None


def find_first_hour_ms(archive: Archive) -> int | None:
    """The earliest hour that has a file; None if there is no file. Lists no further. Raises OSError, and JobError if
    all files are in other folders."""
    stray = ""
    for entry in archive.list_all():
        if (hour_ms := parse_hour_ms(entry.key)) is not None:
            return hour_ms
        stray = entry.key
    if stray:
        raise JobError(f"{stray} is not in a folder YYYY-MM-DD/HH: name exactly the servers' journal_url.")
    return None


def read_file(archive: Archive, key: str) -> bytes:
    """Its compressed content. Raises OSError."""
    with tempfile.TemporaryDirectory(prefix="cqs-audit-") as folder:
        archive.fetch(key, Path(folder, "file"))
        return Path(folder, "file").read_bytes()


def locate_copy(folder: str, key: str) -> str:
    """Where `copy_files` puts the file. All uploads of a file have the same content, and share one copy."""
    return files.join(folder, key.rpartition("/")[2])


def copy_files(archive: Archive, keys: Iterable[str], folder: str) -> None:
    """Copies them into the folder. Raises OSError at the first failure, and JobError."""
    failures: list[OSError] = []

    def copy(target: str, key: str) -> None:
        if failures:
            return
        try:
            if local := files.local_path(target):
                local.parent.mkdir(parents=True, exist_ok=True)
                archive.fetch(key, local)
            else:
                files.write(target, read_file(archive, key))
        except OSError as error:
            failures.append(error)

    sources = {locate_copy(folder, key): key for key in keys}
    list(_COPIERS.map(copy, sources, sources.values()))
    if failures:
        raise failures[0]
