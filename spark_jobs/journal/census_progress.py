"""Tracks how far the servers' censuses (`cqs.audit.census`) have come, by the summaries of journal files. It needs no
Spark.

That bounds the time which an audit accounts for, and lets a stream stay idle while the censuses repeat themselves.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import blake2b

from cqs import ids
from cqs.audit.census import MINUTE_MS, Census
from spark_jobs.journal.integrity import NEVER_MS, FileSummary

KNOWN_MAX = 20_000


@dataclass(frozen=True, slots=True)
class CensusProgress:
    """Holds until when all queues were counted, and which censuses were read since the last other event of a queue."""

    marks: tuple[tuple[int, int], ...] = ()
    """The time and the `counted_ms` of the furthest record that counts, and of later ones."""
    busy_ms: int = 0
    """The time of that last other event."""
    known: frozenset[str] = frozenset()
    """The hashes of the censuses that began well after it, and so cover all that was sent."""

    def add(self, files: Sequence[FileSummary], recorded_ms: int) -> CensusProgress:
        """Returns the progress after these files. The records until `recorded_ms` count."""
        marks = sorted({*self.marks, *(mark for file in files for mark in file.counted)})
        past = sorted((mark for mark in marks if mark[0] <= recorded_ms), key=lambda mark: mark[1])
        times = [file.active_ms for file in files if file.active_ms and not file.censuses]
        busy_ms = max([self.busy_ms, *times])
        new = frozenset(key for file in files for key, read_ms in file.censuses if read_ms > busy_ms + MINUTE_MS)
        known = new if times or len(self.known) > KNOWN_MAX else self.known | new
        return CensusProgress((*past[-1:], *(mark for mark in marks if mark[0] > recorded_ms)), busy_ms, known)

    def has_news(self, file: FileSummary) -> bool:
        """Returns whether the file can change the state of a message."""
        return any(key not in self.known for key, _ in file.censuses) if file.censuses else file.active_ms > 0

    def find_counted_ms(self, recorded_ms: int) -> int:
        """Returns until when all queues are counted by the records until `recorded_ms`; NEVER_MS without censuses."""
        times = (counted_ms for at_ms, counted_ms in self.marks if at_ms <= recorded_ms)
        return max(times, default=0 if self.marks else NEVER_MS)


def hash_census(shard: object, census: Census) -> str:
    """Returns a hash of what a census has found, whenever it was taken. The end of a shard's last range moves with the
    clock, and is left out."""
    end = census.end if ids.read_time_ms(census.end) < census.read_ms - MINUTE_MS else ""
    return blake2b(repr((shard, census.start, end, census.minutes)).encode(), digest_size=8).hexdigest()
