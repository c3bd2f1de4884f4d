"""Prepares the jobs (appends, deletes, leases and other writes) that share one SQLite commit. They are sorted by kind
and encoded before anything touches the file, so a job that can't be encoded fails alone."""

from collections.abc import Sequence

from cqs.errors import StoreUnavailable
from cqs.model import ids
from cqs.model.invocation import SendRow
from cqs.store import rows
from cqs.store.interface import Lease
from cqs.store.sqlite import sql
from cqs.store.sqlite.jobs import Append, Delete, Job, Leases, Relocate, Work
from cqs.store.sqlite.schema import PAGE_BYTES
from cqs.store.tombstones import Tombstones

Result = object


def count_bytes(encoded: Sequence[rows.Row]) -> int:
    """Returns how many bytes of bodies and attributes the rows hold."""
    size = 0
    for row in encoded:
        size += len(row[-1]) + len(row[-2] or b"")
    return size


class Plan:
    """Holds the jobs of one commit, sorted by kind and encoded."""

    def __init__(self, jobs: Sequence[Job], tombstones: Tombstones) -> None:
        self.results: list[Result | Exception] = [None] * len(jobs)
        self.rows: list[rows.Row] = []
        self._starts: list[tuple[int, int]] = []
        self.claims: list[tuple[int, int, int, int, int, str, str]] = []
        self.sends: dict[int, SendRow] = {}
        """The rows of the recent sends, by the index of their job."""
        self.deleted: list[int] = []
        self.leases: list[Lease] = []
        self.works: list[tuple[int, Work | Relocate]] = []
        self._bytes = 0
        for place, job in enumerate(jobs):
            if isinstance(job, Append):
                self._append(place, job, tombstones)
            elif isinstance(job, Delete):
                self.deleted += job.addresses
            elif isinstance(job, Leases):
                self.leases += job.leases
            elif isinstance(job, Work | Relocate):
                self.works.append((place, job))

    def _append(self, place: int, job: Append, tombstones: Tombstones) -> None:
        try:
            encoded = [
                rows.encode(storage_id, message)
                for storage_id, messages in job.parts
                for message in tombstones.exclude(messages)
            ]
        except (UnicodeEncodeError, OverflowError) as error:
            failure = StoreUnavailable(f"A message can't be stored: {error}.")
            failure.__cause__ = error
            self.results[place] = failure
            return
        self._starts.append((len(self.rows), place))
        self.rows += encoded
        self._bytes += count_bytes(encoded)
        if job.sends is not None:
            self.sends[place] = job.sends
            self._bytes += len(job.sends[2])
        for (storage_id, scope, dedup_id), held in job.claims:
            key, tail = ids.key_of(held.address), ids.tail_of(held.address)
            self.claims.append((key, storage_id, tail, held.sequence, held.expires_ms, scope, dedup_id))

    def place_of(self, row: rows.Row) -> int:
        """Returns the index of the job that appends the row."""
        index = self.rows.index(row)
        return next(place for start, place in reversed(self._starts) if start <= index)

    @property
    def has_anything(self) -> bool:
        return bool(self.rows or self.claims or self.deleted or self.leases or self.works)

    @property
    def is_one_statement(self) -> bool:
        """Whether the commit is a single INSERT of messages. That statement is then its own transaction, which saves
        two hand-overs of the GIL."""
        is_only_rows = not (self.sends or self.claims or self.deleted or self.leases or self.works)
        return is_only_rows and 0 < len(self.rows) <= sql.ROWS_MAX and len(self.rows).bit_count() == 1

    @property
    def wal_pages(self) -> int:
        """Roughly how many pages the commit writes to the WAL, erring on the high side."""
        rows_touched = len(self.deleted) + len(self.leases) // 4 + len({row[1] for row in self.rows})
        return (
            4
            + bool(self.sends)
            + self._bytes // PAGE_BYTES
            + rows_touched
            + sum(work.wal_pages for _, work in self.works)
        )
