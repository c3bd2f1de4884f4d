"""Finds a message's events in the journal's files: including those of other nodes that write to the same directory, and
those of deleted messages. Newest files first, within limits that the page states."""

import asyncio
import contextlib
import gzip
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from functools import partial
from itertools import islice
from pathlib import Path

import msgspec

from cqs.errors import ServiceUnavailable
from cqs.events import Line
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.telemetry.journal.files import JournalFile, find_files
from cqs.telemetry.journal.reader import decode_events

from .history import EVENTS_MAX, QUEUE_ENDS, History, find_open_stays, select_ends, sort_events

WAITING_MAX = 4
ROUNDS_MAX = 20
"""Each move of a message takes one more round of reading the files."""
BYTES_MAX = 512_000_000
"""The most bytes of text that one round reads, which takes a thread some seconds."""
ALL_ROUNDS_BYTES = 4 * BYTES_MAX
"""No further move is followed once the rounds have read this much."""
NEEDLES_A_PASS = 8
"""Looking for this many more ids in a text counts as reading it once more."""


class JournalSearches:
    """Runs one search at a time, with a short queue: a search uses a core for seconds, which it takes from the event
    loop's thread. Belongs to one event loop."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._asked = 0

    async def search(self, directory: Path, names: Set[str], account: str) -> History:
        """Runs `search` in a thread, once the earlier searches have ended. Raises ServiceUnavailable when WAITING_MAX
        searches are already waiting."""
        if self._asked > WAITING_MAX:
            raise ServiceUnavailable("Other searches of the journal are in progress. Try again in a moment.")
        self._asked += 1
        try:
            async with self._lock:
                return await asyncio.to_thread(search, directory, names, account)
        finally:
            self._asked -= 1


class _Budget:
    """How much may still be read, and whether something could not be."""

    def __init__(self) -> None:
        self.bytes_left = BYTES_MAX
        self.has_skipped = False


def search(directory: Path, names: Set[str], account: str) -> History:
    """Finds the history of the messages with these addresses or IDs, with the purge or deletion that ended it. The
    files are read again for the addresses before and after each move and those of copies. Only events of `account` are
    kept. Blocks; call it in a thread. Unreadable files are skipped."""
    read_bytes = 0
    for _ in range(ROUNDS_MAX):
        budget = _Budget()
        found = _scan(directory, names, partial(_is_named, names), account, budget)
        read_bytes += BYTES_MAX - budget.bytes_left
        further = {name for line in found.lines for name in (line.address, line.to_address) if name} - names
        if not further or read_bytes >= ALL_ROUNDS_BYTES:
            break
        names = names | further
    ends = _find_ends(directory, found.lines, account)
    lines = sort_events(found.lines + select_ends(found.lines, ends.lines))
    return History(lines, found.is_whole and ends.is_whole and not further, found.files)


def _find_ends(directory: Path, lines: Sequence[Line], account: str) -> History:
    """Finds the purges and deletions that may have ended the messages of these events."""
    if not (stays := find_open_stays(lines)):
        return History([], is_whole=True)
    kinds = [f'"event":"{event}"' for event in QUEUE_ENDS]
    return _scan(directory, kinds, lambda line: any(stay.is_ended_by(line) for stay in stays), account, _Budget())


def _scan(
    directory: Path, texts: Iterable[str], is_wanted: Callable[[Line], bool], account: str, budget: _Budget
) -> History:
    """Returns the account's wanted events, in no order. Only lines that contain one of the texts are decoded."""
    needles = [text.encode() for text in texts]
    found: list[Line] = []
    try:
        files = find_files(directory)
    except OSError:
        return History([], is_whole=False)
    for seen, file in enumerate(reversed(files), 1):
        events = (line for line in _read_events(file, needles, budget) if _get_owner(line) == account)
        found += islice(filter(is_wanted, events), EVENTS_MAX - len(found))
        if len(found) >= EVENTS_MAX or budget.bytes_left <= 0:
            return History(found, is_whole=False, files=seen)
    return History(found, not budget.has_skipped, len(files))


def _read_events(file: JournalFile, needles: Sequence[bytes], budget: _Budget) -> Iterator[Line]:
    try:
        with gzip.open(file.path) if file.is_finished else file.path.open("rb") as source:
            for raw in source:
                budget.bytes_left -= len(raw) * (1 + len(needles) // NEEDLES_A_PASS)
                if budget.bytes_left <= 0:
                    return
                if any(map(raw.__contains__, needles)):
                    with contextlib.suppress(msgspec.DecodeError):
                        yield from decode_events(raw)
    except OSError, EOFError, zlib.error:
        budget.has_skipped = True


def _get_owner(line: Line) -> str:
    """Returns the account that the event belongs to. A publish into an internal queue belongs to the account in its
    topic's ARN."""
    return line.topic.split(":")[4] if line.account in INTERNAL_ACCOUNTS and line.topic else line.account


def _is_named(names: Set[str], line: Line) -> bool:
    return not names.isdisjoint((line.address, line.message_id, line.to_address, line.publish_id))
