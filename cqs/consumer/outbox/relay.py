"""The relay sends committed jobs from the outbox, a table in the application's database, to their pools. It claims rows
by hiding them from other relays, sends their jobs, and deletes the rows. No transaction is open while a server is
called.

Two things prevent duplicates. The server drops a job whose key it already holds, and a handler can commit a record that
its job is completed.

A relay that dies between its send and its delete leaves a row whose job exists. What stops the second copy depends on
when the row is claimed again:

    the first copy:  waits or runs ───────────────┬─ has committed its effects ────────────────────►
    the row:         is sent, as a duplicate key  │  is deleted unsent, because the job has a record
                                  a send that crosses this line runs, finds the record, and does nothing

So no copy is sent long after a record is written, and the record need only outlive the queues' retention.
"""

import dataclasses
import logging
import math
import os
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from concurrent import futures
from datetime import timedelta
from typing import Protocol

import msgspec
from prometheus_client import CollectorRegistry, Gauge

from cqs.client import CallFailed
from cqs.consumer.app import App
from cqs.consumer.definitions.handler import Handler
from cqs.consumer.job import PreparedJob
from cqs.consumer.keys import scope_job
from cqs.consumer.outbox.owners import describe_owner, is_own
from cqs.consumer.outbox.tables import Partition, Row, Rows, Tables, Unreachable, read_clock_ms
from cqs.consumer.transport import messages
from cqs.errors import ConfigError
from cqs.model.pool import DELIVER_AT
from cqs.util.retry import Backoff

KEEP_COMPLETED = timedelta(days=45)
"""How long the record of a completed job is kept. A duplicate can spend 14 days in its pool, 14 as a dead letter, and
14 in the pool again."""
POLL_S, PRUNE_S = 1, 60
SEND_TIMEOUT_S, CLAIM_MS = 5, 15_000
"""The time limit of a send, and how long a claim hides a row from other relays."""
STRANDED_S = 60
"""How long a due row of another app may go unclaimed before it is logged, and the time between two such warnings."""
RETRY_S_MAX, RETRY_REFUSED_S_MAX = 8, 300
ANSWER_S = 5
"""The time in which a database should answer. A slower statement is logged, and no longer delays the start of a worker
with several databases."""
_log = logging.getLogger("cqs.consumer")


class Database(Protocol):
    """Reaches one of the application's databases or schemas, through a connection that the application has not used.
    Each statement commits, at READ COMMITTED: at SERIALIZABLE, a relay's reads would abort transactions that
    enqueue."""

    name: str
    """What errors and the log call this database."""
    source: object
    """Identifies what the application connects through: an alias or an engine."""
    schema: str | None
    remedy: str
    """How to create the tables."""

    def open(self) -> Tables:
        """Returns the outbox's tables for the calling thread. It may be called again without `close`."""

    def close(self) -> None: ...


def ask_in_thread[T](database: Database, question: Callable[[Tables], T]) -> futures.Future[T]:
    """Calls `question` with the database's tables in a new thread. This is for a caller that can't wait as long as a
    database can hang, or whose own connection must not be used."""
    answer: futures.Future[T] = futures.Future()

    def ask() -> None:
        try:
            try:
                result = question(database.open())
            finally:
                database.close()
            answer.set_result(result)
        except Exception as error:
            answer.set_exception(error)

    threading.Thread(target=ask, name="cqs-outbox", daemon=True).start()
    return answer


def find_first[T](answers: Mapping[futures.Future[T | None], Database], timeout_s: float) -> T | None:
    """Returns the first answer that is not None, so that no database is waited for once another has found what is
    sought. If there is none and a database has not answered, raises its error or TimeoutError."""
    failure: BaseException | None = None
    try:
        for answer in futures.as_completed(answers, timeout_s):
            if error := answer.exception():
                error.add_note(f"The outbox is in {answers[answer].name}.")
                failure = error
            elif (found := answer.result()) is not None:
                return found
    except TimeoutError:
        silent = ", ".join(database.name for answer, database in answers.items() if not answer.done())
        failure = TimeoutError(f"the outbox in {silent} has not answered for {timeout_s} s")
    if failure is not None:
        raise failure
    return None


class Relay:
    """Sends the committed jobs of one database to their pools, and prunes old records of completed jobs. Implements
    `Service`. `relays` are all those of its outbox."""

    def __init__(self, database: Database, keep_completed: timedelta, relays: Sequence[Relay]) -> None:
        if not isinstance(keep_completed, timedelta) or keep_completed <= timedelta(0):
            raise ValueError(f"keep_completed is {keep_completed!r}; expected a positive timedelta")
        self._database = database
        self._relays = relays
        self._keep_ms = keep_completed // timedelta(milliseconds=1)
        self._app: App | None = None
        self._paused_until_s: dict[str, float] = {}
        self._prune_at_s = self._warn_at_s = 0.0
        self._oldest_ms: int | None = None
        self._unfinished_since_ms: int | None = None
        """The start of the first round that has not ended well. What has committed since may be waiting unseen."""
        self._stopped = threading.Event()
        self._reset()
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._sending = threading.Lock()  # so that `run_until_idle` waits for rows that this process has claimed
        self._asked_at_s: dict[int, float] = {}  # by thread, for the statements that are under way

    @property
    def app(self) -> App:
        if self._app is None:
            raise ConfigError("this outbox belongs to no App; pass it to App(outbox=...)")
        return self._app

    def install(self, app: App) -> None:
        if self._app not in (None, app):
            raise ValueError("this outbox belongs to another App; give each App an outbox of its own")
        self._app = app
        app.add_service(self)

    def start(self, registry: CollectorRegistry) -> None:
        """Checks that the outbox's tables can be read. Of several databases, one that hangs or can't be reached does
        not keep the worker from starting."""
        if self is self._relays[0]:
            age = Gauge(
                "cqs_worker_outbox_age_seconds", "How long the oldest job has waited unsent.", registry=registry
            )
            age.set_function(lambda: max(relay._measure_age_s() for relay in self._relays))
        self._stopped = threading.Event()
        threading.Thread(target=self._log_hangs, args=(self._stopped,), name="cqs-outbox-watch", daemon=True).start()
        self._unfinished_since_ms = read_clock_ms()
        remedy = f"for {self._database.name}, {self._database.remedy}"
        checked = ask_in_thread(self._database, lambda tables: self._watch(tables).check(remedy))
        try:
            checked.result(ANSWER_S if len(self._relays) > 1 else None)
        except Exception as error:
            if len(self._relays) == 1 or not isinstance(error, TimeoutError | Unreachable):
                self._stopped.set()
                raise
            _log.warning("the worker starts without an answer from the outbox in %s: %r", self._database.name, error)

    def run_once(self) -> float:
        self._unfinished_since_ms = self._unfinished_since_ms or read_clock_ms()
        tables = self._watch(self._database.open())
        self._oldest_ms = tables.find_oldest_ms()
        is_busy = self._oldest_ms is not None and self.send_due()
        if self._oldest_ms is not None and time.monotonic() >= self._warn_at_s:
            self._warn_at_s = time.monotonic() + STRANDED_S
            self._log_stranded(tables)
        if time.monotonic() >= self._prune_at_s:
            self._prune_at_s = time.monotonic() + PRUNE_S  # also if it fails, which must not slow the sends
            if tables.prune(read_clock_ms() - self._keep_ms):
                self._prune_at_s, is_busy = 0, True
        self._unfinished_since_ms = None
        return 0 if is_busy else POLL_S

    def stop(self) -> None:
        self._stopped.set()
        self.close()

    def close(self) -> None:
        """Closes the calling thread's connection."""
        self._database.close()

    def send_due(self) -> bool:
        """Sends some of the app's due jobs, for each tenant of each pool. Returns whether there were rows to claim.
        Thread-safe."""
        tables, has_claimed = self._watch(self._database.open()), False
        first: str | None = ""
        while first is not None:
            with self._sending:
                due, first = tables.list_due(first, read_clock_ms())
                by_pool = defaultdict(list)
                for text in due:
                    if is_own(self.app, partition := Partition.parse(text)):
                        by_pool[partition.pool].append(text)
                for pool, partitions in by_pool.items():
                    if self._paused_until_s.get(pool, 0) <= time.monotonic():
                        now_ms = read_clock_ms()
                        if rows := tables.claim(partitions, now_ms, now_ms + CLAIM_MS):
                            self._relay(tables, pool, rows)
                            has_claimed = True
        return has_claimed

    def _log_stranded(self, tables: Tables) -> None:
        """Warns of rows that this app may not send, and that no other app is sending."""
        stranded: dict[str, str] = {}
        first: str | None = ""
        while first is not None:
            overdue, first = tables.list_due(first, read_clock_ms() - STRANDED_S * 1_000)
            stranded |= {one.owner: one.task for one in map(Partition.parse, overdue) if not is_own(self.app, one)}
        own = describe_owner(self.app)
        for owner, task in stranded.items():
            remedy = "give it the same App(name=...) in every process"
            if owner != own:
                remedy += f", and run: UPDATE {tables.outbox} SET pool = replace(pool, ' {owner} ', ' {own} ')"
            _log.warning(
                "jobs of the app %s, such as one of the task %s, wait in the outbox in %s, and no worker sends them. "
                "Start a worker of that app which has the task. If that app is this one, %s",
                owner,
                task,
                self._database.name,
                remedy,
            )

    def _measure_age_s(self) -> float:
        since_ms = min(self._oldest_ms or math.inf, self._unfinished_since_ms or math.inf)
        return max(0, read_clock_ms() - since_ms) / 1_000

    def _watch(self, tables: Tables) -> Tables:
        def execute(statement: str, parameters: Mapping[str, object]) -> Rows:
            self._asked_at_s[threading.get_ident()] = time.monotonic()
            try:
                return tables.execute(statement, parameters)
            except Exception as error:
                error.add_note(f"The outbox is in {self._database.name}.")
                raise
            finally:
                del self._asked_at_s[threading.get_ident()]

        return dataclasses.replace(tables, execute=execute)

    def _log_hangs(self, stopped: threading.Event) -> None:
        while not stopped.wait(ANSWER_S):
            waited_s = time.monotonic() - min(self._asked_at_s.copy().values(), default=math.inf)
            if waited_s >= ANSWER_S:
                _log.warning("the outbox in %s has not answered for %d s", self._database.name, waited_s)

    def _relay(self, tables: Tables, pool: str, rows: Sequence[Row]) -> None:
        done = tables.find_completed([row.id for row in rows if row.attempts > 1])
        jobs: dict[Row, PreparedJob] = {}
        failed: dict[Row, Exception] = {}
        early = defaultdict(list)
        for row in rows:
            try:
                if row.id not in done:
                    jobs[row] = _decode(row, self.app.handlers)
            except (ValueError, RecursionError) as error:
                failed[row] = error
        now_ms = read_clock_ms()
        for (row, job), result in zip(jobs.items(), self._send(pool, list(jobs.values())), strict=True):
            if isinstance(result, str):
                done.add(row.id)
            elif job.at_ms and job.at_ms > now_ms and DELIVER_AT in str(result):
                # It is due beyond the pool's retention, which only the server knows: ask again when half-way there.
                # Such rows share a partition, so that no relay visits each of their tenants.
                shared = Partition.parse(row.partition)._replace(tenant="")
                early[shared, max((now_ms + job.at_ms) // 2, now_ms + 1_000)].append(row.id)
            else:
                failed[row] = result
        tables.delete(sorted(done))
        for (shared, until_ms), ids in early.items():
            tables.postpone(ids, shared, until_ms)
        _back_off(tables, pool, failed)

    def _send(self, pool: str, jobs: Sequence[PreparedJob]) -> Sequence[str | Exception]:
        """Sends jobs to one pool, and returns the id or the error of each. A pool that takes nothing is left alone for
        a while, so most of the time goes to the others."""
        started_s = time.monotonic()
        if stored := self.app.hooks.results:
            stored.add(jobs)
        results = self.app.send_sync(jobs, SEND_TIMEOUT_S)
        for job, result in zip(jobs, results, strict=True):
            if stored and isinstance(result, str) and job.id not in ("", result):
                stored.record_duplicate(job, result)
        if results and all(map(_is_pool_failure, results)):
            self._paused_until_s[pool] = time.monotonic() + max(POLL_S, 2 * (time.monotonic() - started_s))
        return results


def _decode(row: Row, handlers: Mapping[str, Handler]) -> PreparedJob:
    """Returns the row's job, with the key that it is sent with. A row that does not say whether its key is scoped has a
    scoped one if that begins with the task's name."""
    job = msgspec.json.decode(row.job, type=PreparedJob)
    messages.check(msgspec.structs.replace(job, id=""))  # as at the enqueue, which left room for id and key
    if job.key is None:
        job.key, job.key_until, job.is_key_scoped = row.id, "finished", True
    job.is_key_scoped |= job.key.startswith(f"{job.task}:")
    return scope_job(job, handlers.get(job.task))


def _is_pool_failure(result: str | Exception) -> bool:
    """Returns whether any other job would have failed too."""
    if isinstance(result, CallFailed):
        return _may_pass(result) or result.status != 400
    return isinstance(result, Exception)


def _may_pass(error: Exception) -> bool:
    """Returns whether the job may be taken without anybody's help, as when consumers make room in a full pool."""
    return isinstance(error, CallFailed) and (error.is_transient or error.code == "OverLimit")


def _back_off(tables: Tables, pool: str, failed: Mapping[Row, Exception]) -> None:
    alike = defaultdict(list)
    for row, error in failed.items():
        most_s = RETRY_S_MAX if _may_pass(error) else RETRY_REFUSED_S_MAX
        alike[str(error)[:500].replace("\0", ""), round(Backoff(1, most_s).compute_s(row.attempts))].append(row.id)
    for (reason, wait_s), ids in alike.items():
        _log.warning("%d jobs for the pool %s stay in the outbox, such as %s: %s", len(ids), pool, ids[0], reason)
        tables.record_failure(ids, reason, read_clock_ms() + wait_s * 1_000)
