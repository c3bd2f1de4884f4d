"""Sends requests through the driver from the event loop, and returns the responses to the waiting callers.

Reads and plain writes are idempotent by their timestamps: they are also sent to a second node when the first one is
slow, and retried once when an attempt ends without an answer. Each attempt gets `request_ms`, so a pause of all nodes
for as long as that only delays calls. While half of the nodes or more are down, waiting is of little use: both attempts
together get two thirds of `request_ms`, less the time that a write has waited for earlier writes to its partition.
Conditional writes are sent once. Writes of messages and leases are first tried in a cheaper way (`direct_write`),
within the same time. `failure_detector` keeps all of them from waiting for one node that was lost.

Requests for messages wait for their turn (`scheduler`). The session times small writes and vital reads, such as that of
the dirty marks, for `congestion` and `hedging`.

Each host has its own guardrails, so a request that one refuses is sent to one other (`refusals`). A host with a wrong
clock is sent none (`ring_clock`).
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import chain, count
from typing import Any, NamedTuple

from cassandra import OperationTimedOut, ReadTimeout, WriteTimeout
from cassandra.cluster import NoHostAvailable
from cassandra.cluster import Session as DriverSession
from cassandra.connection import ConnectionException
from cassandra.query import BatchStatement, BatchType

from cqs.errors import CqsError, OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.store.cassandra import statements
from cqs.store.cassandra.driver.breaker import PROBE_S_MAX, Breaker
from cqs.store.cassandra.driver.connect import (
    CATALOGUE,
    DECIDE,
    EVERYWHERE,
    MESSAGES,
    PLAIN,
    WAITING_MAX,
    ClusterConnection,
)
from cqs.store.cassandra.driver.direct_write import Attempt, DirectWriter, PendingWrite
from cqs.store.cassandra.driver.errors import translate_error
from cqs.store.cassandra.driver.failure_detector import FailureDetector
from cqs.store.cassandra.driver.reactor import get_pools, settle
from cqs.store.cassandra.driver.refusals import Refusals, is_refusal
from cqs.store.cassandra.driver.ring_clock import RingClock
from cqs.store.cassandra.driver.scheduler import Line, Scheduler, Turn
from cqs.store.cassandra.driver.streams import SMALL_REQUEST_BYTES, has_room
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import PAGE_ROWS, Decision, Kind, Row, Statement, Write
from cqs.store.group_commit import CLOSED
from cqs.util.failures import find_work, is_low_priority

PREPARE_AT_ONCE = 8
WAIT_S_MAX, BACKGROUND_WAIT_S_MAX = 5.0, 30.0
"""How long a request waits for its turn. A fill that gave up would begin again, and so add to the load."""
RETRY_S_MIN = 0.1
_UNANSWERED = (OperationTimedOut, WriteTimeout, ReadTimeout, NoHostAvailable, ConnectionException)
_IS_CLAIMED = ContextVar("is_claimed", default=False)
Done = Callable[[BaseException | None], None]
"""Takes the outcome of a write: its error, or None if it is durable."""


@contextmanager
def finishing_claims() -> Iterator[None]:
    """Marks the requests inside as those of FIFO sends that have their claims. They go before new claims, and wait as
    long for their turn as those of a fill, since a send that failed now would cost more than they do."""
    token = _IS_CLAIMED.set(True)
    try:
        yield
    finally:
        _IS_CLAIMED.reset(token)


class _Answer(NamedTuple):
    rows: list[Any]
    paging_state: bytes | None


def _is_large(writes: Sequence[Write]) -> bool:
    return statements.count_bytes(chain.from_iterable([one.values for one in writes])) > SMALL_REQUEST_BYTES


class Session(ClusterConnection):
    """Runs prepared statements on a ring, with retries, deadlines and a circuit breaker. Calls raise StoreUnavailable,
    and writes also OutcomeUnknown."""

    def __init__(self, options: Options, now_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__(options)
        self._now_s = now_s
        self._request_s = options.request_ms / 1_000
        self._breaker = Breaker(options.place, self._probe, now_s)
        self._refusals = Refusals(now_s)
        self._ring_clock = RingClock(self._ask_time, self._excluded, now_s)
        self._probes = count()
        self._prepared: dict[Statement, Any] = {}
        self._direct_writer: DirectWriter | None = None
        self._detector: FailureDetector | None = None
        self._waiting: set[asyncio.Future[list[Any]]] = set()
        self._retries: set[asyncio.Task[None]] = set()
        self.scheduler = Scheduler(now_s=now_s)

    async def prepare(self) -> None:
        """Prepares the statements that every keyspace can run. Raises StoreUnavailable."""
        await self.prepare_more(statements.ALL)
        self._detector = FailureDetector(
            self._reactor, self._list_pools, self._count_waiting, self._suspects, self._now_s
        )
        self._use(self._opened())
        await self._ring_clock.vote(self._list_pools())

    async def prepare_more(self, wanted: Sequence[Statement]) -> None:
        """Prepares these statements too. Raises StoreUnavailable."""
        session = self._opened()
        texts = [statements.qualified(statement.cql, self._options.keyspace) for statement in wanted]

        def prepare_all() -> dict[Statement, Any]:
            with ThreadPoolExecutor(PREPARE_AT_ONCE) as pool:
                prepared = list(pool.map(session.prepare, texts))
            for statement, one in zip(wanted, prepared, strict=True):
                one.is_idempotent = statement.kind is not Kind.DECIDE
            return dict(zip(wanted, prepared, strict=True))

        try:
            self._prepared |= await asyncio.to_thread(prepare_all)
        except Exception as error:
            raise translate_error(error, Kind.READ, self._place) from error

    def _use(self, session: DriverSession) -> None:
        """Switches to a new session of the driver. Prepared statements outlast a driver: it prepares again those that a
        node does not know."""
        super()._use(session)
        if self._prepared:
            options, hosts = replace(self._options, datacenter=self.datacenter), (self._suspects, self._excluded)
            self._direct_writer = DirectWriter(
                session, self._reactor, self._prepared, options, *hosts, self._refusals, self._hedging
            )

    def _describe_faults(self) -> dict[str, str]:
        clocks = {host.address: text for host, text in self._ring_clock.skewed.items()}
        return self._refusals.describe() | clocks | super()._describe_faults()

    async def close(self) -> None:
        """Closes the connections. Callers that wait get StoreUnavailable. Idempotent."""
        self._direct_writer = None
        detector, self._detector = self._detector, None
        if detector is not None:
            await detector.close()
        await self._breaker.close()
        await super().close()
        for waiter in list(self._waiting):
            settle(waiter, StoreUnavailable(CLOSED))

    async def read(self, statement: Statement, values: Sequence[object], profile: str = PLAIN) -> list[Row]:
        """Returns all rows of a query that limits their number itself, or that returns few. READ_NOW gives the time on
        which most hosts agree."""
        self._admit([Write(statement, values)])
        if statement is statements.READ_NOW:
            return [(datetime.fromtimestamp(await self._ring_clock.read(self._list_pools()), UTC),)]
        make = partial(self._bound, statement, values)
        call = partial(self._call, Kind.READ, statement, make, profile, is_of_quorum=profile == PLAIN)
        return (await self._read(statement, values, profile, call)).rows

    async def _read(
        self, statement: Statement, values: Sequence[object], profile: str, call: Callable[[], Awaitable[_Answer]]
    ) -> _Answer:
        """Makes an admitted read, in its turn. One that needs more than a local quorum takes none: such reads would
        fill the window when one node hangs."""
        if profile != PLAIN:
            return await call()
        if statement in statements.SCHEDULED:
            with await self._wait_for_turn(statement, values):
                self._breaker.check()
                return await call()
        if statement not in statements.VITAL:
            return await call()
        began_s, has_failed = self._now_s(), True
        try:
            answer, has_failed = await call(), False
            return answer
        finally:
            self.scheduler.window.observe(statement, began_s, self._now_s(), has_failed=has_failed)

    async def _wait_for_turn(self, statement: Statement, values: Sequence[object]) -> Turn:
        """Waits for the turn of one of `statements.SCHEDULED`. Raises StoreUnavailable."""
        work, line = find_work(), Line.READS if statement.kind is Kind.READ else Line.DELETES
        if is_low_priority():
            line = Line.BACKGROUND
        queue, wait_s = values[statements.SCHEDULED[statement]], WAIT_S_MAX if work is None else BACKGROUND_WAIT_S_MAX
        if _IS_CLAIMED.get():
            line, wait_s = Line.CLAIMED, BACKGROUND_WAIT_S_MAX
        weigh = partial(self._weigh, statements.count_partitions(statement, values))
        try:
            return await self.scheduler.wait_for_turn(line, queue, self._now_s(), wait_s, weigh)
        except StoreBehind as error:  # That would tell the caller that its whole call had no effect.
            raise StoreUnavailable(f"Cassandra at {self._place} is behind: a request got no turn in time.") from error

    def _weigh(self, partitions: int) -> int:
        """Returns how much of the window a read takes. Each partition takes one of Cassandra's threads. But a read gets
        a quarter at most, and its queue half, or the receives would all wait behind one scan."""
        return max(1, min(partitions, int(self.scheduler.window.size) // 4))

    async def _ask_time(self, host: Any) -> float:
        statement = statements.READ_NOW
        make = partial(self._bound, statement, ())
        if host is None:
            answer = await self._call(Kind.READ, statement, make, is_of_quorum=False)
        else:
            answer = await self._once(make(), Kind.READ, PLAIN, self._request_s / 3, host=host, statement=statement)
        moment: datetime = answer.rows[0][0]
        return moment.replace(tzinfo=UTC).timestamp()

    async def pages(
        self, statement: Statement, values: Sequence[object] = (), profile: str = PLAIN
    ) -> AsyncIterator[list[Row]]:
        """Yields the rows of an unbounded query, PAGE_ROWS at a time."""
        paging_state: bytes | None = None

        def make() -> Any:
            bound = self._bound(statement, values)
            bound.fetch_size = statement.page_rows or PAGE_ROWS
            return bound

        while True:
            self._admit([Write(statement, values)])
            call = partial(self._call, Kind.READ, statement, make, profile, paging_state, tries=1)
            answer = await self._read(statement, values, profile, call)
            yield answer.rows
            if (paging_state := answer.paging_state) is None:
                return

    async def all(self, statement: Statement, values: Sequence[object] = (), profile: str = PLAIN) -> list[Row]:
        """Returns all pages of a query."""
        return [row async for page in self.pages(statement, values, profile) for row in page]

    async def write(self, writes: Sequence[Write]) -> None:
        """Writes the statements, and returns once that is durable. Several must have one partition key: they go as an
        unlogged batch, which is then atomic."""
        if writes[0].statement in statements.SCHEDULED:
            self._breaker.check()
            with await self._wait_for_turn(writes[0].statement, writes[0].values):
                await self._write(self._admit_write(writes, self._now_s()))
        else:
            await self._write(self._admit_write(writes, self._now_s()))

    def start_write(self, writes: Sequence[Write], since_s: float, done: Done) -> None:
        """Begins a `write` that already has its turn, with a direct attempt. `since_s` is when its first caller began
        to wait, by this session's clock. It either raises StoreUnavailable, or calls `done` later."""
        write = self._admit_write(writes, since_s)
        ended = partial(self._end_attempt, write, done)
        if self._direct_writer is None or not self._direct_writer.send(write, ended):
            ended(Attempt.UNSENT)

    def _admit_write(self, writes: Sequence[Write], since_s: float) -> PendingWrite:
        profile = PLAIN if statements.MESSAGES.isdisjoint(self._admit(writes)) else MESSAGES
        return PendingWrite(writes, profile, self._now_s(), since_s)

    def _end_attempt(self, write: PendingWrite, done: Done, attempt: Attempt) -> None:
        """Reports a direct attempt that has succeeded, and leaves any other write to the driver."""
        if attempt is Attempt.DONE:
            self._breaker.answered()
            if write.size <= SMALL_REQUEST_BYTES or not _is_large(write.writes):
                self._observe(write, has_failed=False)
            done(None)
            return
        self._retries.add(retry := asyncio.create_task(self._write(write, was_sent=attempt is Attempt.SENT)))
        retry.add_done_callback(self._retries.discard)
        retry.add_done_callback(lambda task: done(OutcomeUnknown(CLOSED) if task.cancelled() else task.exception()))

    async def _write(self, write: PendingWrite, *, was_sent: bool = False) -> None:
        """Writes through the driver. `was_sent`: a direct attempt may still take effect."""
        make, has_failed = partial(self._build_write, write.writes, write.host if was_sent else None), True
        is_first_over = self._now_s() - write.began_s >= self._request_s - RETRY_S_MIN
        try:
            await self._call(
                Kind.WRITE,
                write.writes[0].statement,
                make,
                write.profile,
                tries=1 if is_first_over else 2,
                began_s=write.began_s,
                since_s=write.since_s,
                was_sent=was_sent,
            )
            has_failed = False
        finally:
            if not _is_large(write.writes):
                self._observe(write, has_failed=has_failed)

    def _observe(self, write: PendingWrite, *, has_failed: bool) -> None:
        """Records the latency of a small write that has just ended."""
        now_s, route = self._now_s(), write.profile == MESSAGES and self._options.is_each
        if not has_failed:
            self._hedging.latencies_s.append(now_s - write.began_s)
        self.scheduler.window.observe(route, write.began_s, now_s, has_failed=has_failed)

    async def write_everywhere(self, write: Write) -> None:
        """Makes a write that is durable in every data centre when it returns."""
        self._admit([write])
        await self._call(
            Kind.WRITE, write.statement, partial(self._bound, write.statement, write.values), EVERYWHERE, tries=1
        )

    @property
    def may_decide_alone(self) -> bool:
        """Whether this data centre may decide about the catalogue while too few replicas are alive elsewhere."""
        return not self._options.is_each

    async def decide(self, writes: Sequence[Write], *, is_here: bool = False) -> Decision:
        """Makes a conditional write, or several in one partition that are applied all or none. On OutcomeUnknown,
        retry. `is_here`: this data centre decides alone, also about the catalogue; only where it `may_decide_alone`."""
        profile = DECIDE if statements.CATALOGUE.isdisjoint(self._admit(writes)) or is_here else CATALOGUE
        make = partial(self._joined, writes, is_idempotent=False)
        answer = await self._call(Kind.DECIDE, writes[0].statement, make, profile, tries=1)
        found = [row for row in answer.rows if len(row) > 1]
        return Decision(True, []) if answer.rows[0]["[applied]"] else Decision(False, found)

    def _admit(self, asked: Sequence[Write]) -> list[Statement]:
        """Admits a request, and returns its statements. Raises StoreUnavailable while Cassandra is silent, and when too
        many requests are outstanding, except for vital ones."""
        found = [one.statement for one in asked]
        if self._breaker.is_open and statements.EVEN_IN_SILENCE.isdisjoint(found):
            self._breaker.check()
        if self._count_waiting() >= WAITING_MAX and statements.VITAL.isdisjoint(found):
            raise StoreUnavailable(f"Cassandra at {self._place} is behind: {WAITING_MAX} requests wait for an answer.")
        if self._detector is not None and self._detector.watching is None:
            self._detector.watch()
        return found

    def _count_waiting(self) -> int:
        return len(self._waiting) + (len(self._direct_writer.attempts) if self._direct_writer is not None else 0)

    def _bound(self, statement: Statement, values: Sequence[object]) -> Any:
        self._opened()
        return self._prepared[statement].bind(values)

    def _build_write(self, writes: Sequence[Write], tried: Any) -> Any:
        query = self._joined(writes, is_idempotent=True)
        query.tried_host = tried
        if _is_large(writes):
            pools = get_pools(self._opened())
            query.may_ask = lambda host: (pool := pools.get(host)) is None or has_room(pool)
        return query

    def _joined(self, writes: Sequence[Write], *, is_idempotent: bool) -> Any:
        if len(writes) == 1:
            return self._bound(writes[0].statement, writes[0].values)
        self._opened()
        batch = BatchStatement(BatchType.UNLOGGED)
        batch.is_idempotent = is_idempotent
        for write in writes:
            batch.add(self._prepared[write.statement], write.values)
        return batch

    async def _call(
        self,
        kind: Kind,
        statement: Statement,
        make: Callable[[], Any],
        profile: str = PLAIN,
        paging_state: bytes | None = None,
        *,
        tries: int = 2,
        is_of_quorum: bool = True,
        began_s: float | None = None,
        since_s: float | None = None,
        was_sent: bool = False,
    ) -> _Answer:
        """Makes up to `tries` attempts, each as long as `_left_s` allows. `began_s` and `was_sent` describe an earlier
        direct attempt, whose time is taken from the first of two."""
        now_s = self._now_s()
        began_s = began_s or now_s
        used_s = now_s - began_s if tries > 1 else 0.0
        left_s = max(RETRY_S_MIN, min(self._left_s(began_s, since_s), self._request_s - used_s))
        for tries_left in reversed(range(tries)):
            try:
                answer = await self._once(
                    make(), kind, profile, left_s, paging_state, was_sent=was_sent, statement=statement
                )
            except CqsError as error:
                if was_sent and self._session is None:
                    raise OutcomeUnknown(f"{CLOSED} Whether the write took effect is not known.") from error
                if not isinstance(error.__cause__, _UNANSWERED):
                    raise
                left_s = self._left_s(began_s, since_s)
                if not tries_left or left_s < RETRY_S_MIN:
                    self._breaker.unanswered(began_s, self._request_s * (0.5 if self.is_half_down else 1.5))
                    raise
                was_sent = isinstance(error, OutcomeUnknown)
                continue
            if is_of_quorum:
                self._breaker.answered()
            return answer
        raise AssertionError

    def _left_s(self, began_s: float, since_s: float | None) -> float:
        since_s, share = (since_s or began_s, 2 / 3) if self.is_half_down else (began_s, 2)
        return min(self._request_s, since_s + share * self._request_s - self._now_s())

    async def _probe(self) -> None:
        """Tests whether Cassandra answers. It reads another partition each time: for some of them there may be a
        quorum."""
        values = ("probe", str(next(self._probes)))
        await self._once(
            self._bound(statements.PROBE, values), Kind.READ, PLAIN, PROBE_S_MAX, statement=statements.PROBE
        )
        self._breaker.answered()

    async def _once(
        self,
        query: Any,
        kind: Kind,
        profile: str,
        timeout_s: float,
        paging_state: bytes | None = None,
        *,
        statement: Statement,
        was_sent: bool = False,
        host: Any = None,
    ) -> _Answer:
        """Makes one attempt. `statement`: the first of the query. `host`: the only one to ask."""
        began_s = self._now_s()
        waiter: asyncio.Future[list[Any]] = self._loop.create_future()
        self._waiting.add(waiter)
        response: Any = None
        try:
            response = self._opened().execute_async(
                query, timeout=timeout_s, execution_profile=profile, paging_state=paging_state, host=host
            )
            response.add_callbacks(self._done, self._reactor.tell, (waiter,), None, (waiter,))
            if kind is Kind.DECIDE and self._detector is not None:
                self._detector.guard(waiter, response, is_local=profile == DECIDE)
            rows = await waiter
            if self._refusals.found:
                self._refusals.record_success(response.coordinator_host.address, statement)
            return _Answer(rows, response._paging_state)
        except CqsError:
            raise
        except Exception as error:
            if isinstance(error, NoHostAvailable):
                self._reconnect_soon()
            was_sent = was_sent or (response is not None and len(response.attempted_hosts) > 1)
            other = None
            if response is not None and is_refusal(error):
                refuser = response.coordinator_host
                self._refusals.record(refuser.address, statement, error)
                other = self._find_other(query, refuser) if host is None else None
            if other is None:
                raise translate_error(error, kind, self._place, was_sent=was_sent) from error
        finally:
            self._waiting.discard(waiter)
            del waiter, response  # They hold the error, and it holds this frame: a reference cycle.
        left_s = max(RETRY_S_MIN, began_s + timeout_s - self._now_s())
        return await self._once(
            query, kind, profile, left_s, paging_state, was_sent=was_sent, host=other, statement=statement
        )

    def _find_other(self, query: Any, refuser: Any) -> Any:
        """Returns the next coordinator for the query; None if there is none."""
        if self._cluster is None:
            return None
        policy, pools = self._cluster.profile_manager.default.load_balancing_policy, self._list_pools()
        return next((host for host in policy.make_query_plan(None, query) if host != refuser and pools.get(host)), None)

    def _done(self, rows: Any, waiter: asyncio.Future[list[Any]]) -> None:
        self._reactor.tell([] if rows is None else list(rows), waiter)
