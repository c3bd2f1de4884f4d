"""Chooses the active server. Writes are fenced by the database, and everything served from memory by a lease.

    active server A                     database                    standby B
    ───────────────                     ────────                    ─────────
    t0: heartbeat(token a) ───────────► beat 7 ◄─────────────────── sees beat 7, after t0
    serves until t0 + LEASE_S
    paused                                                          TAKEOVER_S later, still beat 7:
                                        token b ◄────────────────── take; it waits for A's commits in flight
    wakes: no lease, so it refuses
    heartbeat(token a): fenced; stands by

Each server times only its own intervals, so no two clocks are compared. A lease that has lapsed may be renewed: as long
as the token is unchanged, nobody else has served.

A term also ends when the outcome of one of its writes is unknown, or when the database has restarted or failed over.
Memory may differ from the tables then. Worse, a commit that gave up waiting for the synchronous standby is visible on
the primary alone, and a read would take it for durable. The next term begins with a commit that the standby has, and so
it has all earlier ones.
"""

from __future__ import annotations

import asyncio
import secrets
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

import msgspec
import structlog

from cqs.clock import Clock
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.election import STANDING_BY, describe_differences
from cqs.store.interface import PairServer
from cqs.store.postgres import schema
from cqs.store.postgres.connection import Connection, Rows
from cqs.store.postgres.errors import Fenced, Locked
from cqs.store.postgres.url import Database
from cqs.util.aio import with_timeout

RENEW_S, LEASE_S, TAKEOVER_S, POLL_S = 1.0, 4.0, 5.0, 0.25
ANSWER_S = 3.0
PROBE_S = 15.0
SKEW_MS_MAX = 2_000
_log = structlog.get_logger("cqs.election")


class Term:
    """`reason` says why it is over; "" = it is not."""

    def __init__(self, token: int) -> None:
        self.token = token
        self.reason = ""
        self.ended = asyncio.Event()

    def end(self, reason: str) -> None:
        self.reason = self.reason or reason
        self.ended.set()

    def check(self) -> None:
        """Raises StoreUnavailable if it is over."""
        if self.reason:
            raise StoreUnavailable(f"This server is no longer active. {self.reason}")


class _Owner(NamedTuple):
    token: int
    server: int
    beat: int | None


class PostgresElection:
    """An `Election`."""

    def __init__(self, database: Database, clock: Clock) -> None:
        self._database, self._clock = database, clock
        self._connection = Connection(database)
        self._id = _draw()
        self._me = PairServer(name="")
        self._owner, self._seen_s = _Owner(0, 0, None), 0.0
        self._started: datetime | None = None
        self._renewed = 0.0, 0
        """When the last renewal was sent, by both clocks: the monotonic one stands still in a suspended machine."""
        self._problem = self._skew = ""
        self._probe_failure, self._probe_s = "", clock.monotonic_s() + PROBE_S
        self._failure = ""
        """Why the last term did not begin to serve, until any other has begun."""
        self._is_open = False
        self.term = Term(0)
        self.term.end("It has not been active yet.")
        self.servers: list[PairServer] = []
        self.takeovers = 0

    @property
    def trouble(self) -> str:
        others = (f"Server {one.name}: {one.trouble}" for one in self.servers if one.trouble and not one.is_me)
        return " ".join(filter(None, (self._skew, describe_differences(self.servers), *others)))

    @property
    def is_store_reached(self) -> bool:
        return not self._problem

    @property
    def refusal(self) -> str:
        if not self.term.reason:
            return "" if self._is_leased else f"This server could not renew its term in time. {self._problem}".rstrip()
        if problem := self._problem or self._probe_failure or self._failure:
            return f"This server stands by, and can't take over. {problem}"
        active = next((one.name for one in self.servers if one.is_active and not one.is_me), "")
        return f"{STANDING_BY} {f'The active server is {active}' if active else 'No server is active yet'}."

    @property
    def _is_leased(self) -> bool:
        at_s, at_ms = self._renewed
        return self._clock.monotonic_s() - at_s < LEASE_S and self._clock.now_ms() - at_ms < LEASE_S * 1_000

    async def open(self, me: PairServer) -> None:
        self._me = me
        try:
            await schema.create_or_check(self._connection, self._database.schema)
            await self._send_heartbeat(None)
            self._is_open = True
            await self._send_heartbeat(None)  # After its own commit: of two that start at once, one sees the other.
        except OutcomeUnknown as error:
            raise StoreUnavailable(str(error)) from error

    async def try_win(self) -> bool:
        try:
            await self._send_heartbeat(None)
            is_free = self._owner.server in (0, self._id) or self._clock.monotonic_s() - self._seen_s >= TAKEOVER_S
            is_won = await self._probe() and is_free and await self._take()
        except (StoreUnavailable, OutcomeUnknown) as error:
            self._note(str(error))
            return False
        self._note("")
        return is_won

    async def _probe(self) -> bool:
        """A term needs new connections. The open one would outlive a changed password or a lost right."""
        if self._clock.monotonic_s() >= self._probe_s:
            connection, failure = Connection(self._database), ""
            try:
                await schema.has_tables(connection, self._database.schema)
            except StoreUnavailable as error:
                failure = str(error)
            finally:
                await connection.close()
            self._probe_failure = failure
            self._probe_s = self._clock.monotonic_s() + (RENEW_S if failure else PROBE_S)
        return not self._probe_failure

    async def _take(self) -> bool:
        term, sent, owner = Term(_draw()), self._read_clocks(), self._owner
        try:
            ((is_taken,),) = await self._call("take", self._id, term.token, owner.token, owner.beat)
        except Locked:
            await self._call("end_abandoned")
            raise
        if is_taken:
            await self._send_heartbeat(term.token)
            self.term, self._renewed, self._failure = term, sent, ""
        return bool(is_taken)

    async def win(self) -> None:
        while not await self.try_win():  # noqa: ASYNC110 (nothing announces a death)
            await asyncio.sleep(POLL_S)

    async def hold(self) -> None:
        term, started = self.term, self._started
        while not term.reason:
            with suppress(TimeoutError):
                await with_timeout(POLL_S if self._problem else RENEW_S, term.ended.wait())
            if not term.reason:
                await self._renew(term, started)
        _log.warning("no_longer_active", reason=term.reason)

    async def _renew(self, term: Term, started: datetime | None) -> None:
        sent = self._read_clocks()
        try:
            await self._send_heartbeat(term.token)
        except Fenced:
            term.end("Another server has taken over.")
        except (StoreUnavailable, OutcomeUnknown) as error:
            self._note(str(error))
            if not self._is_leased:
                term.end(str(error))
        else:
            self._note("")
            if self._started == started:
                self._renewed = sent
            else:
                term.end("The database has restarted or failed over.")

    async def resign(self, failure: str = "") -> None:
        self._failure = failure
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

    async def _send_heartbeat(self, token: int | None) -> None:
        before_ms, failure = self._clock.now_ms(), "" if token else self._probe_failure or self._failure
        me = msgspec.structs.replace(self._me, trouble=failure or self._skew, is_fit=not failure)
        rows = await self._call("heartbeat", self._id, me.name, msgspec.json.encode(me).decode(), token)
        *_, token_now, holder, beat, self.takeovers, self._started, now = rows[0]
        if (owner := _Owner(token_now, holder, beat)) != self._owner:
            self._owner, self._seen_s = owner, self._clock.monotonic_s()
        if holder not in (0, self._id):
            self._failure = ""
        self.servers = [decode_server(text, is_active=id_ == holder, is_me=id_ == self._id) for text, id_, *_ in rows]
        there_ms = now.timestamp() * 1_000
        off_ms = max(before_ms - there_ms, there_ms - self._clock.now_ms())
        self._skew = (
            f"The clock of {me.name} is {off_ms / 1_000:.0f} s off the database's, so a takeover shifts timeouts and "
            "delays. Synchronize the clocks (chrony or ntpd)."
            if off_ms > SKEW_MS_MAX
            else ""
        )

    async def _call(self, function: str, *values: object) -> Rows:
        return await self._connection.call(function, *values, is_write=True, timeout_s=ANSWER_S)

    def _read_clocks(self) -> tuple[float, int]:
        return self._clock.monotonic_s(), self._clock.now_ms()

    def _note(self, problem: str) -> None:
        if problem and problem != self._problem:
            _log.warning("database_failed", reason=problem)
        elif self._problem and not problem:
            _log.info("database_reached", host=str(self._connection.host))
        self._problem = problem


def decode_server(text: str, *, is_active: bool, is_me: bool = False) -> PairServer:
    return msgspec.structs.replace(msgspec.json.decode(text, type=PairServer), is_active=is_active, is_me=is_me)


def _draw() -> int:
    return 1 + secrets.randbits(62)
