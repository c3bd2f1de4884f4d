"""Finds a message's events in the journal's files: including those of other nodes that write to the same directory, and
those of deleted messages. Newest files first, within limits that the page states."""

import asyncio
import contextlib
import gzip
import zlib
from collections.abc import Iterator, Set
from pathlib import Path

import msgspec

from cqs.errors import ServiceUnavailable
from cqs.events import Line
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.telemetry.journal.files import JournalFile, find_files
from cqs.telemetry.journal.reader import decode_events

EVENTS_MAX = 200
WAITING_MAX = 4
ROUNDS_MAX = 5
BYTES_MAX = 512_000_000
"""The most bytes of text that one search reads, which takes a thread some seconds."""
NEEDLES_A_PASS = 8
"""Looking for this many more ids in a text counts as reading it once more."""


class SearchResult(msgspec.Struct, frozen=True):
    """Holds a message's events, the oldest first. It `is_whole` if every file was read to its end."""

    lines: list[Line]
    files: int
    is_whole: bool


class JournalSearches:
    """Runs one search at a time, with a short queue: a search uses a core for seconds, which it takes from the event
    loop's thread. Belongs to one event loop."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._asked = 0

    async def search(self, directory: Path, address: str, account: str, *, is_following: bool = False) -> SearchResult:
        """Runs `search` or `follow` in a thread, once the earlier searches have ended. Raises ServiceUnavailable when
        WAITING_MAX searches are already waiting."""
        if self._asked > WAITING_MAX:
            raise ServiceUnavailable("Other searches of the journal are in progress. Try again in a moment.")
        self._asked += 1
        try:
            async with self._lock:
                return await asyncio.to_thread(follow if is_following else search, directory, address, account)
        finally:
            self._asked -= 1


class _Budget:
    """How much may still be read, and whether something could not be."""

    def __init__(self) -> None:
        self.bytes_left = BYTES_MAX
        self.has_skipped = False


def search(directory: Path, address: str, account: str) -> SearchResult:
    """Finds the events that name this address or message ID. The journal covers all accounts, so it keeps only those of
    `account`. Blocks; call it in a thread. Unreadable files are skipped."""
    return _search(directory, {address}, account)


def follow(directory: Path, address: str, account: str) -> SearchResult:
    """Searches as `search` does, and then again with the addresses of the copies and moves that it has found, up to
    ROUNDS_MAX times in all."""
    names = {address}
    for _ in range(ROUNDS_MAX):
        found = _search(directory, names, account)
        further = {line.address if line.publish_id in names else line.to_address for line in found.lines} - {""}
        if further <= names:
            return found
        names |= further
    return msgspec.structs.replace(found, is_whole=False)


def _search(directory: Path, names: Set[str], account: str) -> SearchResult:
    budget = _Budget()
    found: list[Line] = []
    try:
        files = find_files(directory)
    except OSError:
        return SearchResult([], 0, False)
    for seen, file in enumerate(reversed(files), 1):
        for line in _matching(file, names, account, budget):
            found.append(line)
            if len(found) >= EVENTS_MAX:
                return SearchResult(_in_order(found), seen, False)
        if budget.bytes_left <= 0:
            return SearchResult(_in_order(found), seen, False)
    return SearchResult(_in_order(found), len(files), not budget.has_skipped)


def _matching(file: JournalFile, names: Set[str], account: str, budget: _Budget) -> Iterator[Line]:
    needles = [name.encode() for name in names]
    try:
        with gzip.open(file.path) if file.is_finished else file.path.open("rb") as source:
            for raw in source:
                budget.bytes_left -= len(raw) * (1 + len(needles) // NEEDLES_A_PASS)
                if budget.bytes_left <= 0:
                    return
                if any(map(raw.__contains__, needles)):
                    with contextlib.suppress(msgspec.DecodeError):
                        lines = decode_events(raw)
                        yield from (one for one in lines if _get_owner(one) == account and names & _named(one))
    except OSError, EOFError, zlib.error:
        budget.has_skipped = True


def _get_owner(line: Line) -> str:
    """Returns the account that the event belongs to. A publish into an internal queue belongs to the account in its
    topic's ARN."""
    return line.topic.split(":")[4] if line.account in INTERNAL_ACCOUNTS and line.topic else line.account


def _named(line: Line) -> set[str]:
    return {line.address, line.message_id, line.to_address, line.publish_id}


def _in_order(lines: list[Line]) -> list[Line]:
    return sorted(lines, key=lambda line: (line.at_ms, line.number))
