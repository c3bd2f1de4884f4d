"""Journal files that Spark alone would misread or skip: open ones that a server is writing, abandoned ones of a
killed server, truncated ones, and those with names that Spark treats as hidden.

Spark is configured to skip what it can't read, so that one damaged file does not stop the audit of a thousand. This
module finds what it skipped, so that each such file becomes a gap.
"""

from __future__ import annotations

import fcntl
import gzip
import json
import os
import zlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from posixpath import basename
from typing import Any

from py4j.protocol import Py4JJavaError
from pyspark.sql import SparkSession

from cqs.events import EventName
from spark_jobs.common.files import exists, find, is_url, local_journal, local_path, open_file, read, write
from spark_jobs.journal.integrity import FileSummary, Gap, GapKind


def is_locked(path: Path) -> bool:
    """Whether a process holds its lock; False if the file does not exist."""
    with suppress(FileNotFoundError), path.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


OPEN, FINISHED = "*.jsonl.open", "*.jsonl.gz"
RECORDER_EVENTS = (EventName.OPENED, EventName.CLOSED, EventName.DROPPED_EVENTS, EventName.PRUNED)
"""Lines that a journal logs about itself, with the time of its recorder, which may lag behind its server."""
_TAIL_BYTES = 1 << 20


def copy_open_files(folders: Sequence[str], place: str) -> list[str]:
    """Directories below `place` with copies of the currently open files of these local directories, cut to whole lines.
    A listing made afterwards has every file: one that was finished in the meantime appears in both forms, of which the
    complete one counts. Raises OSError, JobError."""
    found: set[str] = set()
    for number, folder in enumerate(folders):
        for path in _find(_local([folder]), OPEN):
            with suppress(FileNotFoundError):
                text = read(path)
                write(f"{place}/{number}/{basename(path)}", text[: text.rfind(b"\n") + 1])
                found.add(f"{place}/{number}")
    return sorted(found)


def find_lagging_files(folders: Sequence[str], at_ms: int) -> list[str]:
    """Names of files that local processes are writing to, and that contain no event of that time or later yet."""
    paths = _find(_local(folders), OPEN)
    return [basename(path) for path in paths if _is_written(path) and _last_logged_ms(path) < at_ms]


def find_abandoned_files(folders: Sequence[str], before_ms: int) -> list[Gap]:
    """The gaps of servers that were killed and not started again: their last files in these directories have no
    end, no process is writing to them or to others of the same incarnation, and what they contain is older than that
    time. A copy of a running server's file is no gap as long as it is renewed: an idle server, too, writes that it is
    alive. Nor is one that lies beside its finished form."""
    paths = [path for path in _find(folders, OPEN) if not exists(f"{path.removesuffix('.open')}.gz")]
    unended = [(path, *_writer_of(path), _last_logged_ms(path)) for path in paths]
    alive = {(node, name) for path, node, name, told_ms in unended if told_ms >= before_ms or _is_written(path)}
    return [
        Gap(GapKind.NO_END, node, incarnation, _to_url(path), None, told_ms or None, None)
        for path, node, incarnation, told_ms in unended
        if (node, incarnation) not in alive and exists(path)
    ]


def _local(folders: Iterable[str]) -> list[str]:
    return [folder for folder in folders if local_journal(folder)]


def _find(folders: Iterable[str], pattern: str) -> list[str]:
    return [path for folder in folders for path in find(folder, pattern)]


def _to_url(path: str) -> str:
    return path if is_url(path) else f"file:{path}"


def _is_written(path: str) -> bool:
    """Only a local file shows it."""
    return (local := local_path(path)) is not None and is_locked(local)


def _writer_of(path: str) -> tuple[str, str]:
    """The node and incarnation that its first line names; "" if it has none."""
    with suppress(FileNotFoundError, ValueError, LookupError, TypeError), open_file(path) as file:
        line = json.loads(file.readline())
        return str(line["node"]), str(line["incarnation"])
    return "", ""


def _last_logged_ms(path: str) -> int:
    """Time of the latest event that the server itself logged; 0 if there is none, or if the file is gone."""
    with suppress(FileNotFoundError), open_file(path) as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
        for text in reversed(file.read().split(b"\n")[:-1]):
            with suppress(ValueError, LookupError, TypeError):
                line = json.loads(text)
                if line["event"] not in RECORDER_EVENTS:
                    return int(line["at_ms"][-1])
    return 0


def mark_torn(spark: SparkSession, files: Iterable[FileSummary]) -> list[FileSummary]:
    """The same summaries, marking the torn ones. Files that are sound up to their closing line are not checked."""
    return [
        file if file.is_closed and file.is_sound else replace(file, is_torn=is_torn(spark, file.path)) for file in files
    ]


def is_torn(spark: SparkSession, path: str) -> bool:
    """Whether the file ends prematurely or its checksum differs. Reads it in the driver, a few kB at a time."""
    if not path.endswith(".gz"):
        return False
    jvm: Any = spark.sparkContext._jvm
    place = jvm.org.apache.hadoop.fs.Path(jvm.java.net.URI(path))
    source = place.getFileSystem(spark.sparkContext._jsc.hadoopConfiguration()).open(place)
    try:
        jvm.java.util.zip.GZIPInputStream(source).transferTo(jvm.java.io.OutputStream.nullOutputStream())
    except Py4JJavaError as error:
        if error.java_exception.getClass().getName() not in ("java.io.EOFException", "java.util.zip.ZipException"):
            raise
        return True
    finally:
        source.close()
    return False


_HIDDEN = ("_", ".")


def find_hidden_files(folders: Sequence[str]) -> set[str]:
    """Paths of the files in these directories, finished or not, that Spark takes for hidden."""
    hidden = [path for path in _find(folders, "*.jsonl*") if basename(path).startswith(_HIDDEN)]
    return {_to_url(path) for path in hidden if path.endswith((".jsonl.gz", ".jsonl.open", ".jsonl"))}


class UnreadableFiles:
    """The finished files in these directories that contain not even one line that can be read, such as empty
    ones. A file is opened until it has been found readable once."""

    def __init__(self, folders: Sequence[str]) -> None:
        self._folders = folders
        self._readable: set[str] = set()

    def gaps(self) -> list[Gap]:
        """One for each such file that is there now."""
        paths = _find(self._folders, FINISHED)
        self._readable = {path for path in paths if path in self._readable or _is_read(path)}
        unread = [path for path in paths if path not in self._readable]
        return [Gap(GapKind.UNREADABLE, "", "", _to_url(path), None, None, None) for path in unread]


def _is_read(path: str) -> bool:
    """Whether Spark gets a line of it. Also true for a file that is gone."""
    if basename(path).startswith(_HIDDEN):
        return False
    try:
        with open_file(path) as packed, gzip.open(packed) as file:
            return file.readline() != b""
    except FileNotFoundError:
        return True
    except (OSError, EOFError, zlib.error):
        return False
