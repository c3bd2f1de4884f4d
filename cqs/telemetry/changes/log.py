"""Writes and searches the change log, which records who changed what, when, from where, and with which result.

It is a file of JSON lines in the data directory rather than a table of the store, so that it can be read when the store
can't, be shipped by any log collector, and be kept apart from what it records. A line is written and synced before the
response is sent. The file is rotated at FILE_BYTES_MAX; FILES_MAX of them are kept, so that disk usage is bounded:

    actions.jsonl        the current file
    actions-1.jsonl      the previous one … actions-7.jsonl the oldest

Each node of a cluster keeps its own, which its workers share. Without a data directory, the last LINES_MAX lines are
kept in memory. Every line also goes to the server's log.

The two servers of a pair share one log, in a table of their database. They still write their files, from which
`cqs.telemetry.changes.copier` adds what the table lacks.
"""

import asyncio
import errno
import os
from collections import deque
from collections.abc import Awaitable, Iterable, Iterator, Sequence
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

import msgspec
import structlog
from structlog.typing import FilteringBoundLogger

from cqs.errors import CqsError
from cqs.store.interface import ChangeTable
from cqs.telemetry.changes.notes import Change, collect
from cqs.util import system
from cqs.util.clock import Clock, SystemClock
from cqs.util.files import give_to_owner, held

FOLDER = "console"
"""The name of the log's folder in the data directory."""
FILE_BYTES_MAX = 8_000_000
FILES_MAX = 8
LINES_MAX = 2_000
TEXT_MAX = 4_000
"""The length at which a line's target, detail and error are cut."""
SCAN_MAX = 200_000

_log = structlog.get_logger("cqs.changes")


class Via(StrEnum):
    """Names how a change reached the server."""

    CONSOLE = "console"
    API = "api"
    COMMAND = "command"
    """`cqs user` or `cqs key`, by somebody who has the server's data."""
    USERS_FILE = "users_file"
    CONFIG = "config"


class Actor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Identifies who makes a change, from which address and with which key."""

    who: str
    role: str = ""
    account: str = ""
    """The account of the user who did it."""
    address: str = ""
    key_id: str = ""
    subject: str = ""
    """With temporary credentials, the subject of the token for which they were issued."""
    via: str = ""
    """How the change reached the server, as a `Via`. It is "" in the lines of versions that recorded only the
    console."""


class ChangeRecord(Actor, frozen=True, kw_only=True, omit_defaults=True):
    """Holds one line of the log: a change or an attempted one, with its actor."""

    at_ms: int
    action: str
    target: str = ""
    """What was changed: a queue's ARN, a user's name …"""
    detail: str = ""
    error: str = ""
    """Why it failed, or "" if it was done."""

    def matches(self, words: list[str]) -> bool:
        actor = f"{self.who} {self.role} {self.address} {self.key_id} {self.subject} {self.via}"
        text = f"{actor} {self.action} {self.target} {self.detail} {self.error}".casefold()
        return all(word in text for word in words)

    def is_of(self, account: str) -> bool:
        """Returns whether it was done by a user of the account, or to one of its queues."""
        is_queue = self.target.startswith((f"{account}/", "arn:"))
        return self.account == account or (is_queue and account in self.target.split("/")[0].split(":"))


class ChangeQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Selects lines of the log. A field that has its default matches any line."""

    account: str = ""
    """The account whose users or queues a line must concern."""

    text: str = ""
    who: str = ""
    action: str = ""
    is_failed_only: bool = False
    skip: int = 0
    """How many matching lines to skip because they were already shown; this is how a listing continues. It does not
    continue by time, because lines may share a time and clocks may go back; lines written in the meantime make some
    lines appear twice, but none is missed."""

    def matches(self, line: ChangeRecord, words: list[str]) -> bool:
        return (
            (not self.who or line.who == self.who)
            and (not self.action or line.action == self.action)
            and (not self.is_failed_only or bool(line.error))
            and (not self.account or line.is_of(self.account))
            and line.matches(words)
        )


class ChangeLog:
    """Records changes durably, and searches them. Belongs to one event loop; files are accessed in threads, one access
    at a time."""

    def __init__(
        self,
        directory: Path | None = None,
        clock: Clock | None = None,
        log: FilteringBoundLogger | None = None,
        table: ChangeTable | None = None,
    ) -> None:
        """Creates a log in `directory`, or in memory if that is None. `table` is a pair's shared table, and `log` takes
        the place of the server's log."""
        self._directory, self._table = directory, table
        self._clock = clock or SystemClock()
        self._log = log or _log
        self._unwritten: list[ChangeRecord] = []
        self._recent: deque[ChangeRecord] = deque(maxlen=LINES_MAX)
        self._lock = asyncio.Lock()
        self.trouble = ""
        """Why the last write failed, as a sentence, or "" if it did not."""

    @property
    def where(self) -> str:
        """The directory, "" for memory."""
        return str(self._directory or "")

    @property
    def is_shared(self) -> bool:
        """Whether it has the changes of all servers."""
        return self._table is not None

    async def record[T](self, actor: Actor, action: str, work: Awaitable[T]) -> T:
        """Awaits the work, and writes the changes that it notes, also if it then fails."""
        with collect() as changes:
            try:
                return await work
            finally:
                await self.write(actor, action, *changes)

    async def write(self, actor: Actor, action: str, *changes: Change) -> None:
        """Adds a line for each change, with the actor, the action and the present time; see `add`."""
        common = {**msgspec.structs.asdict(actor), "at_ms": self._clock.now_ms(), "action": action}
        await self.add(*(ChangeRecord(**common, **change._asdict()) for change in changes))

    async def add(self, *lines: ChangeRecord) -> None:
        """Appends the lines durably; concurrent calls share a sync. Never raises: a full disk must not keep an
        administrator from freeing space."""
        kept = [_cut(line) for line in lines]
        for line in kept:
            self._recent.appendleft(line)
            self._log.info("changed", **msgspec.to_builtins(line))
        if self._directory is None or not kept:
            return
        self._unwritten += kept
        async with self._lock:
            taken, self._unwritten = self._unwritten, []
            try:
                if taken:
                    await asyncio.to_thread(
                        _append, self._directory, [msgspec.json.encode(one) + b"\n" for one in taken]
                    )
                    self.trouble = ""
            except OSError as error:
                self.trouble = f"The last change is missing from the change log in {self._directory}: {error}."
                self._log.error("change_not_written", reason=str(error))
            try:
                if taken and self._table is not None:
                    await self._table.add(list(map(to_row, taken)))
            except CqsError as error:
                self._log.error("change_not_shared", reason=str(error))

    async def find(self, query: ChangeQuery, limit: int) -> tuple[list[ChangeRecord], bool]:
        """Returns the newest matching lines, newest first, and whether there are more. Scans at most SCAN_MAX lines.
        Raises StoreUnavailable."""
        search = _Search(query, limit)
        if self._table is not None:
            async for page in self._table.scan():
                if search.feed(_decode(page)):
                    break
        elif self._directory is None:
            search.feed(self._recent)
        else:
            async with self._lock:
                await asyncio.to_thread(_search_files, self._directory, search)
        return search.found, search.is_more


def to_row(line: ChangeRecord) -> tuple[int, str]:
    """Returns a line's time and JSON, as a `ChangeTable` stores them."""
    return line.at_ms, msgspec.json.encode(line).decode()


def find_current(directory: Path) -> Path:
    """Returns the file that gets new lines."""
    return _file(directory, 0)


def _cut(line: ChangeRecord) -> ChangeRecord:
    texts = {name: getattr(line, name) for name in ("target", "detail", "error")}
    long = {name: text[: TEXT_MAX - 1] + "…" for name, text in texts.items() if len(text) > TEXT_MAX}
    return msgspec.structs.replace(line, **long)


def _append(directory: Path, lines: Sequence[bytes]) -> None:
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    with held(directory):
        while lines:
            lines = lines[_append_some(directory, lines) :]
            if lines:
                _rotate(directory)
        with suppress(OSError):
            give_to_owner(directory.parent, directory, _file(directory, 0))


def _append_some(directory: Path, lines: Sequence[bytes]) -> int:
    """Appends as many lines as the current file takes; returns how many."""
    descriptor = os.open(_file(directory, 0), os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    try:
        size = os.fstat(descriptor).st_size
        is_torn = size > 0 and os.pread(descriptor, 1, size - 1) != b"\n"
        taken, room = 0, FILE_BYTES_MAX - size
        while taken < len(lines) and (len(lines[taken]) <= room or (size == 0 and taken == 0)):
            room -= len(lines[taken])
            taken += 1
        if taken:
            _write(descriptor, (b"\n" if is_torn else b"") + b"".join(lines[:taken]))
        return taken
    finally:
        os.close(descriptor)


def _rotate(directory: Path) -> None:
    for number in range(FILES_MAX - 1, 0, -1):
        older = _file(directory, number - 1)
        if older.exists():
            older.replace(_file(directory, number))


def _write(descriptor: int, content: bytes) -> None:
    """Writes the content, and syncs it. Also raises OSError when only a part fitted; the next line is then separated
    from it."""
    if os.write(descriptor, content) < len(content):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    system.sync(descriptor)


def _file(directory: Path, number: int) -> Path:
    return directory / (f"actions-{number}.jsonl" if number else "actions.jsonl")


def _search_files(directory: Path, search: _Search) -> None:
    with suppress(OSError), held(directory):
        search.feed(read_newest_first(directory))


def read_newest_first(directory: Path) -> Iterator[ChangeRecord]:
    """Yields the readable lines of all files, the newest first. The caller must hold the directory's lock."""
    for number in range(FILES_MAX):
        try:
            lines = _file(directory, number).read_bytes().splitlines()
        except OSError:
            continue
        yield from _decode(reversed(lines))


def _decode(lines: Iterable[bytes | str]) -> Iterator[ChangeRecord]:
    for raw in lines:
        try:
            yield msgspec.json.decode(raw, type=ChangeRecord)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            continue


class _Search:
    def __init__(self, query: ChangeQuery, limit: int) -> None:
        self._query, self._limit, self._words = query, limit, query.text.casefold().split()
        self._seen, self._to_skip = 0, query.skip
        self.found: list[ChangeRecord] = []
        self.is_more = False

    def feed(self, lines: Iterable[ChangeRecord]) -> bool:
        """Takes the next lines, the newest first. Returns whether it needs no more."""
        for line in lines:
            self._seen += 1
            is_match = self._query.matches(line, self._words)
            if self._seen > SCAN_MAX or (is_match and not self._to_skip and len(self.found) == self._limit):
                self.is_more = True
                break
            if is_match and self._to_skip:
                self._to_skip -= 1
            elif is_match:
                self.found.append(line)
        return self.is_more
