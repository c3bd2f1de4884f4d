"""Chooses the active server of a pair, through PostgreSQL. The time for which a server is active is a term.

Each term has a random token, and the database refuses (fences) writes with any other. The active server serves from
memory only while it has a lease: a short time, renewed by heartbeats, in which no standby may take over.

    active server A                     database                    standby B
    ───────────────                     ────────                    ─────────
    t0: heartbeat(token a, lease L) ──► beat 7, L ◄──────────────── sees beat 7, after t0
    serves until t0 + L
    paused                                                          L + MARGIN_S later, still beat 7:
                                        token b ◄────────────────── take; it waits for A's commits in flight
    wakes: no lease, so it refuses
    heartbeat(token a): fenced; stands by

Each server times only its own intervals, so no two clocks are compared. A lease that has lapsed may be renewed: as long
as the token is unchanged, nobody else has served. A lease must outlast its own commit and that of the next renewal, so
it grows with the time that commits take.

A term also ends when the outcome of one of its writes is unknown, or when the database has restarted or failed over.
Memory may differ from the tables then. Worse, a commit that gave up waiting for the synchronous replica is visible on
the primary alone, and a read would take it for durable. The next term begins with a commit that the replica has, and so
it has all earlier ones.

A paused server does not count as alive, so the schema's version may be raised meanwhile. It therefore reads the version
before it begins a term or renews a lapsed lease, and after its heartbeat. One of the two then sees the other:

    waking server      heartbeat ──► reads the version
    raising server     raises the version ──► reads the heartbeats
"""

import asyncio
import secrets
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

import msgspec
import structlog

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.election import StandbyHealth, describe_differences, list_standbys
from cqs.store.interface import PairServer
from cqs.store.postgres import schema
from cqs.store.postgres.connection import CALL_S, Connection, Rows
from cqs.store.postgres.errors import Fenced, Locked
from cqs.store.postgres.term import Term
from cqs.store.postgres.url import Database
from cqs.util.aio import wait_for_any
from cqs.util.clock import Clock, RemoteClock
from cqs.util.disclosure import ACTIVE_IS, STANDING_BY, Refusal
from cqs.util.failures import report_failure
from cqs.util.loops import DONE, STEP_S_MAX, Loop, Sleep

LEASE_S, MARGIN_S = 4.0, 1.0
RENEW_S, POLL_S = 1.0, 0.25
ANSWER_S = 3.0
"""The deadline of a statement that waits for no replica."""
YIELD_S = 5.0
"""How long a server that has resigned leaves the next term to others."""
SKEW_MS_MAX = 2_000
"""How far this machine's clock may differ from the database's before that is reported."""
_log = structlog.get_logger("cqs.election")


class _Owner(NamedTuple):
    token: int
    server: int
    beat: int | None
    lease_ms: int | None


class PostgresElection:
    """Implements `Election` by heartbeats and a fencing token in PostgreSQL. `clock` is the machine's."""

    def __init__(self, database: Database, clock: Clock, lease_s: float = LEASE_S) -> None:
        self._database, self._clock, self._lease_s = database, clock, lease_s
        self._is_lost = asyncio.Event()
        self._connection = Connection(database, on_lost=lambda _: self._is_lost.set())
        self._id = _generate_id()
        self._me = PairServer(name="")
        self._owner = _Owner(0, 0, None, None)
        self._started: datetime | None = None
        self._leased_until = 0.0, 0
        """When the lease ends, by the monotonic clock (s) and by the wall clock (ms). Both are needed, since the
        monotonic clock stands still in a suspended machine."""
        self._commit_s, self._commit_s_max = 0.0, CALL_S * max(1, lease_s / LEASE_S)
        self._yielding_until_s = 0.0
        self._problem = self._skew = ""
        self._failure = ""
        """Why the last term did not begin to serve, until any other has begun."""
        self._is_open = False
        self.clock = RemoteClock()
        """The database's clock, by which all servers stamp and time messages, so that a takeover shifts nothing."""
        self.term = Term(0)
        self.term.end("It has not been active yet.")
        self.hand_over_requested = asyncio.Event()
        self.health = StandbyHealth()
        self.is_leaving = self.is_idle = self.is_wanted = False
        self.servers: list[PairServer] = []
        self.renewed_s = self._looked_s = self._seen_s = 0.0
        self.takeovers = 0
        self.is_replicated = False

    @property
    def trouble(self) -> str:
        others = (f"Server {one.name}: {one.trouble}" for one in self.servers if one.trouble and not one.is_me)
        own = self._skew, self._connection.trouble, describe_differences(self.servers)
        return " ".join(filter(None, (*own, *others)))

    @property
    def is_store_reached(self) -> bool:
        return not self._problem

    @property
    def refusal(self) -> str:
        if lapse := self._explain_lapse(self.term):
            return lapse
        problem = self._problem or self.term.failure or ("A connection was lost." if self._is_lost.is_set() else "")
        return problem and f"{Refusal.NO_DATABASE} {problem}"

    def watch_term(self) -> Callable[[], str]:
        return partial(self._explain_lapse, self.term)

    def _explain_lapse(self, term: Term) -> str:
        if not term.reason:
            return "" if self._is_leased else f"{Refusal.TERM_LAPSED} {self._problem}".rstrip()
        if term is not self.term:
            return "This call was made in a term that has ended."
        if problem := self._problem or self.health.failure or self._failure:
            return f"{Refusal.UNFIT_STANDBY} {problem}"
        active = next((one.name for one in self.servers if one.is_active and not one.is_me), "")
        return f"{STANDING_BY} {ACTIVE_IS} {active}." if active else Refusal.NONE_ACTIVE.value

    @property
    def _is_leased(self) -> bool:
        until_s, until_ms = self._leased_until
        return self._clock.monotonic_s() < until_s and self._clock.now_ms() < until_ms

    async def open(self, me: PairServer) -> None:
        self._me = me
        try:
            if reason := await schema.prepare(self._connection, self._database.schema):
                hint = f"The server works, but {schema.NOT_MIGRATED}. To mend that, {schema.HOW_TO_MIGRATE}."
                _log.warning("schema_not_migrated", reason=reason, hint=hint)
            await self._send_heartbeat()
            self._is_open = True
            await self._send_heartbeat()  # After its own commit: of two that start at once, one sees the other.
        except OutcomeUnknown as error:
            raise StoreUnavailable(str(error)) from error

    async def try_win(self) -> bool:
        try:
            await self._send_heartbeat()
            if self._problem:  # A rehearsal says nothing of this server if it failed along with the database.
                self.health = self.health._replace(failure="")
            is_won = self._is_free() and self._is_candidate() and await self._take()
        except (StoreUnavailable, OutcomeUnknown) as error:
            self._note(str(error))
            return False
        self._note("")
        return is_won

    def _is_free(self) -> bool:
        waited_s = self._clock.monotonic_s() - self._seen_s
        return self._owner.server in (0, self._id) or waited_s >= (self._owner.lease_ms or 0) / 1_000 + MARGIN_S

    def _is_candidate(self) -> bool:
        is_yielding = self._clock.monotonic_s() < self._yielding_until_s and list_standbys(self.servers)
        return not (self.is_leaving or self.health.failure or is_yielding)

    async def _take(self) -> bool:
        await schema.check_version(self._connection, self._database.schema)
        term, owner, lease_ms = Term(_generate_id(), self._commit_s_max), self._owner, self._choose_lease_ms()
        until = self._find_end(lease_ms)
        try:
            ((is_taken,),) = await self._commit("take", self._id, term.token, owner.token, owner.beat, lease_ms)
        except Locked:
            await self._call("end_abandoned")
            raise
        if is_taken:
            self.health, self._failure = StandbyHealth(is_proved=True), ""
            await self._send_heartbeat()
            self.term, self._leased_until, self.health = term, until, StandbyHealth()
            self.hand_over_requested.clear()
        return bool(is_taken)

    async def win(self) -> None:
        effect, step_s_max = "This server can't take over.", STEP_S_MAX + self._commit_s_max
        await Loop("election", effect, self._campaign, POLL_S, first_s=0, step_s_max=step_s_max).run()

    async def _campaign(self) -> Sleep | None:
        try:
            return DONE if await self.try_win() else None
        except Exception:  # It may have taken a term, and must not keep others from it by taking one again and again.
            await self.resign("Its election met an unexpected error.")
            raise

    async def hold(self) -> None:
        term, step_s_max = self.term, STEP_S_MAX + self._commit_s_max
        step = partial(self._renew_when_due, term, self._started)
        await Loop("term renewal", "This server does not stay active.", step, 0, step_s_max=step_s_max).run()
        _log.warning("no_longer_active", reason=term.reason)

    async def _renew_when_due(self, term: Term, started: datetime | None) -> Sleep | None:
        """An unexpected error ends the term at once. It counts across terms, so that a series of them is reported."""
        try:
            if self._problem:
                await wait_for_any(term.ended, wait_s=POLL_S)
            else:
                pause_s = min(RENEW_S, self._lease_s / 4) - self._commit_s
                await wait_for_any(term.ended, self._is_lost, wait_s=max(0, pause_s))
            if not term.reason:
                await self._renew(term, started)
        except Exception as error:
            term.end(f"It could not renew its term: {report_failure(error, 'terms')}.")
        return DONE if term.reason else None

    async def _renew(self, term: Term, started: datetime | None) -> None:
        lease_ms = self._choose_lease_ms()
        until = self._find_end(lease_ms)
        self._leased_until = min(self._leased_until, until)  # A shorter lease may be stored without an answer.
        try:
            await self._send_heartbeat(term.token, lease_ms)
            if not self._is_leased:
                await schema.check_version(self._connection, self._database.schema)
        except Fenced:
            term.end("Another server has taken over.")
        except (StoreUnavailable, OutcomeUnknown) as error:
            self._note(str(error))
            if not self._is_leased:
                term.end(str(error))
        else:
            if self._started != started:
                term.end("The database has restarted or failed over.")
            elif self._is_another_fitter(term):
                term.end(f"It steps down, since it can't use the database. {term.failure}")
                self.hand_over_requested.set()
            self._leased_until = until
            self._note("")

    def _is_another_fitter(self, term: Term) -> bool:
        """Returns whether this server's store fails while a standby could take over. A standby's rehearsal from before
        the failure does not count, since the cause may affect all servers."""
        term.failed_ms = (term.failed_ms or self.clock.now_ms()) if term.failure else 0
        since = [one for one in self.servers if one.rehearsed_ms >= term.failed_ms]
        return bool(term.failure and list_standbys(since))

    def _choose_lease_ms(self) -> int:
        return round((self._lease_s + (2 * self._commit_s if self._commit_s > self._lease_s / 8 else 0)) * 1_000)

    def _find_end(self, lease_ms: int) -> tuple[float, int]:
        return self._clock.monotonic_s() + lease_ms / 1_000, self._clock.now_ms() + lease_ms

    async def resign(self, failure: str = "") -> None:
        self._failure = failure
        if failure or self.hand_over_requested.is_set():
            self._yielding_until_s = self._clock.monotonic_s() + YIELD_S
            self.hand_over_requested.clear()
        self.term.end("It has handed over.")
        await self._release(is_leaving=False)

    async def _release(self, *, is_leaving: bool) -> None:
        if self._is_open and not self._problem:
            with suppress(StoreUnavailable, OutcomeUnknown):
                await self._call("resign", self._id, is_leaving)

    async def close(self) -> None:
        self.term.end("It has stopped.")
        await self._release(is_leaving=True)
        self._is_open = False
        await self._connection.close()

    async def _send_heartbeat(self, token: int | None = None, lease_ms: int | None = None) -> None:
        me, asked_s, asked_ms = self._describe_me(), self._clock.monotonic_s(), self.clock.now_ms()
        send = self._call if token is None else self._commit
        rows = await send("heartbeat", self._id, me.name, msgspec.json.encode(me).decode(), token, lease_ms)
        self._is_lost.clear()
        _, _, *owner, self.takeovers, self._started, now, self.is_replicated = rows[0]
        self._follow_clock(round(now.timestamp() * 1_000), asked_ms)
        if _Owner(*owner) != self._owner:
            self.renewed_s = self._looked_s if _Owner(*owner).token == self._owner.token else 0.0
            self._owner, self._seen_s = _Owner(*owner), self._clock.monotonic_s()
        holder, self._looked_s = self._owner.server, asked_s
        if holder not in (0, self._id):
            self._failure, self._yielding_until_s = "", 0.0
        self.servers = [decode_server(text, is_active=id_ == holder, is_me=id_ == self._id) for text, id_, *_ in rows]

    def _describe_me(self) -> PairServer:
        health, failure = self.health, self.term.failure
        if self.term.reason:
            failure = health.failure or self._failure
        is_fit = not (failure or self.is_leaving) and (health.is_proved or not self.term.reason)
        trouble = failure or health.trouble or self._skew
        return msgspec.structs.replace(
            self._me,
            trouble=trouble,
            is_fit=is_fit,
            rehearsed_ms=health.began_ms,
            is_idle=self.is_idle,
            is_wanted=self.is_wanted,
        )

    def _follow_clock(self, read_ms: int, asked_ms: int) -> None:
        self.clock.adjust(read_ms, asked_ms, self.clock.now_ms())
        off_ms = abs(self.clock.now_ms() - self._clock.now_ms())
        self._skew = (
            f"The clock of {self._me.name} is {off_ms / 1_000:.0f} s off the database's, by which messages and "
            "signatures go. Synchronize the clocks (chrony or ntpd)."
            if off_ms > SKEW_MS_MAX
            else ""
        )

    async def _call(self, function: str, *values: object) -> Rows:
        return await self._connection.call(function, *values, is_write=True, timeout_s=ANSWER_S)

    async def _commit(self, function: str, *values: object) -> Rows:
        """Runs and times a statement that waits for the replicas. One slow commit lengthens the next few leases."""
        began_s = self._clock.monotonic_s()
        rows = await self._connection.call(function, *values, is_write=True, timeout_s=self._commit_s_max)
        self._commit_s = min(max(self._clock.monotonic_s() - began_s, self._commit_s / 2), self._commit_s_max)
        return rows

    def _note(self, problem: str) -> None:
        if problem and problem != self._problem:
            _log.warning("database_failed", reason=problem)
        elif self._problem and not problem:
            _log.info("database_reached", host=str(self._connection.host))
        self._problem = problem


def decode_server(text: str, *, is_active: bool, is_me: bool = False) -> PairServer:
    return msgspec.structs.replace(msgspec.json.decode(text, type=PairServer), is_active=is_active, is_me=is_me)


def _generate_id() -> int:
    return 1 + secrets.randbits(62)
