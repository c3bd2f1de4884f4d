"""All statements on the two tables, in SQL that PostgreSQL and SQLite share. Times are Unix milliseconds."""

from __future__ import annotations

import secrets
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import msgspec

from cqs.consumer.job import PreparedJob
from cqs.errors import ConfigError

OUTBOX, COMPLETED = "cqs_outbox", "cqs_completed"
CLAIM_ROWS, CLAIM_BYTES = 100, 4 << 20
PRUNE_ROWS = 250

Rows = Sequence[Sequence[Any]]
Execute = Callable[[str, Mapping[str, object]], Rows]
"""Runs a statement whose parameters are written `:name`."""


class Row(NamedTuple):
    id: str
    job: str | bytes
    attempts: int


def read_clock_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass
class Tables:
    """The tables as one connection sees them. Methods raise the errors of its library."""

    execute: Execute
    dialect: str
    outbox: str = OUTBOX
    completed: str = COMPLETED

    def __post_init__(self) -> None:
        if self.dialect not in ("postgresql", "sqlite"):
            raise ConfigError(f"an outbox needs PostgreSQL or SQLite, not {self.dialect}")

    def check(self, remedy: str) -> None:
        """Raises ConfigError unless both tables can be read."""
        checks = {"SELECT 1": "the database of the outbox can't be reached"}
        for table in (self.outbox, self.completed):
            checks[f"SELECT id FROM {table} LIMIT 0"] = f"the table {table} is missing or can't be read; {remedy}"
        for statement, problem in checks.items():
            try:
                self._run(statement)
            except Exception as error:
                reason, _, _ = str(error).partition("\n")
                raise ConfigError(f"{problem} ({reason})") from error

    def add(self, job: PreparedJob) -> str:
        """Returns the job's new id."""
        job = msgspec.structs.replace(job, id=_make_id())
        self._run(
            f"INSERT INTO {self.outbox} (id, pool, job, since_ms, next_ms, attempts, error) "
            "VALUES (:id, :pool, :job, :now, :now, 0, '')",
            id=job.id,
            pool=job.pool,
            job=msgspec.json.encode(job).decode(),
            now=read_clock_ms(),
        )
        return job.id

    def list_due_pools(self, now_ms: int) -> list[str]:
        """Skips through the index from pool to pool, so a backlog costs nothing. Takes no write lock."""
        found = self._run(
            f"""WITH RECURSIVE pools (name) AS (
                SELECT min(pool) FROM {self.outbox}
                UNION ALL
                SELECT (SELECT min(pool) FROM {self.outbox} WHERE pool > name) FROM pools WHERE name IS NOT NULL)
            SELECT {self._select_raw("name")} FROM pools
            WHERE (SELECT min(next_ms) FROM {self.outbox} WHERE pool = name) <= :now""",
            now=now_ms,
        )
        return [name.decode(errors="replace") if isinstance(name, bytes) else name for (name,) in found]

    def claim(self, pool: str, now_ms: int, until_ms: int) -> list[Row]:
        """Hides some due rows from other relays, and returns them, the oldest first. On SQLite, a row whose id is not
        printable ASCII is left alone, since that id may not decode."""
        length, lock, sound = "octet_length", "FOR UPDATE SKIP LOCKED", ""
        if self.dialect == "sqlite":
            length, lock, sound = "length", "", "AND id NOT GLOB '*[^ -~]*'"
        found = self._run(
            f"""WITH due AS MATERIALIZED (
                SELECT id, {length}(job) AS size FROM {self.outbox} WHERE pool = :pool AND next_ms <= :now {sound}
                ORDER BY next_ms LIMIT {CLAIM_ROWS} {lock}),
            summed AS (SELECT id, sum(size) OVER (ORDER BY id) - size AS ahead FROM due)
            UPDATE {self.outbox} SET next_ms = :until, attempts = attempts + 1
            WHERE id IN (SELECT id FROM summed WHERE ahead < {CLAIM_BYTES})
            RETURNING id, {self._select_raw("job")}, attempts""",
            pool=pool,
            now=now_ms,
            until=until_ms,
        )
        return sorted(map(Row._make, found))

    def delete(self, ids: Sequence[str]) -> None:
        self._run_on(ids, f"DELETE FROM {self.outbox}")

    def record_failure(self, ids: Sequence[str], error: str, next_ms: int) -> None:
        self._run_on(ids, f"UPDATE {self.outbox} SET next_ms = :next, error = :error", next=next_ms, error=error)

    def postpone(self, ids: Sequence[str], until_ms: int) -> None:
        """Until then the rows are not late."""
        self._run_on(ids, f"UPDATE {self.outbox} SET next_ms = :until, since_ms = :until, error = ''", until=until_ms)

    def find_oldest_ms(self) -> int | None:
        oldest_ms: int | None = self._run(f"SELECT min(since_ms) FROM {self.outbox}")[0][0]
        return oldest_ms

    def complete(self, job_id: str) -> bool:
        """Whether this is the job's first record. The primary key makes a concurrent repeat wait for the outcome."""
        statement = f"INSERT INTO {self.completed} (id, at_ms) VALUES (:id, :now) ON CONFLICT DO NOTHING RETURNING id"
        return bool(self._run(statement, id=job_id, now=read_clock_ms()))

    def find_completed(self, ids: Sequence[str]) -> set[str]:
        return {job_id for (job_id,) in self._run_on(ids, f"SELECT id FROM {self.completed}")}

    def prune(self, before_ms: int) -> bool:
        """Deletes some old records, but none of a job that is still in the outbox. Returns whether more may be left."""
        oldest = f"SELECT id FROM {self.completed} WHERE at_ms < :before ORDER BY at_ms LIMIT {PRUNE_ROWS}"
        ids = [job_id for (job_id,) in self._run(oldest, before=before_ms)]
        # No join: for one, PostgreSQL may read both tables whole.
        kept = {job_id for (job_id,) in self._run_on(ids, f"SELECT id FROM {self.outbox}")}
        self._run_on([job_id for job_id in ids if job_id not in kept], f"DELETE FROM {self.completed}")
        return len(kept) < len(ids) == PRUNE_ROWS

    def _select_raw(self, column: str) -> str:
        """An expression that gives a text column as bytes where it may be invalid UTF-8. SQLite stores such text, and
        its driver then fails the whole statement. A database in UTF-16 would give other bytes, so it gives text."""
        as_bytes = f"CASE CAST('a' AS BLOB) WHEN x'61' THEN CAST({column} AS BLOB) ELSE {column} END"
        return as_bytes if self.dialect == "sqlite" else column

    def _run(self, statement: str, **parameters: object) -> Rows:
        return self.execute(statement, parameters)

    def _run_on(self, ids: Sequence[str], statement: str, **parameters: object) -> Rows:
        named = {f"id{number}": one for number, one in enumerate(ids)}
        return self.execute(f"{statement} WHERE id IN (:{', :'.join(named)})", parameters | named) if ids else ()


def _make_id() -> str:
    """A UUID of version 7. They sort by time, which keeps a batch in order, and inserts at the end of the indexes."""
    ms, ns = divmod(time.time_ns(), 1_000_000)
    return str(uuid.UUID(int=ms << 80 | 7 << 76 | ns * 4_096 // 1_000_000 << 64 | 2 << 62 | secrets.randbits(62)))
