"""One pipelined connection to one Redis server: the hot path's client.

    call() ─► out buffer ─► one write per loop turn ─► Redis ─► hiredis.Reader ─► futures, in order of the calls

redis-py costs 45 to 90 µs a call, this client 5 (hiredis packs and parses in C). Replies are matched by position, so a
cancelled caller only drops its future and can't shift anybody's answer. Long silence or a protocol error closes the
connection and fails all outstanding calls, which may have taken effect. Reconnects with full jitter.

A server is silent if calls wait and no byte arrives for `timeout_s`; one that keeps answering is busy, however long a
call waits. Silence is counted in checks, not by the clock, so a stall of this process counts as one check at most.

A silent server may only be stalled, and a call that is given up is in doubt, which costs more than a short wait. So
silence is reported at once, for the failover to count from, but the calls wait for `grace_s` more:

    last byte ──── timeout_s ────► is_silent ──── grace_s ────► the connection is closed, and its calls fail
                                       └── a byte arrives: all calls get their answers
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import cast

import hiredis

from cqs.cache.redis.replies import (
    NO_AUTH,
    ConnectionLost,
    NoRoom,
    Reply,
    UnknownScript,
    explain_login,
    in_words,
    settle,
    unasked,
)
from cqs.cache.redis.script import Script
from cqs.cache.redis.sentinel import find_master
from cqs.cache.redis.url import Address
from cqs.errors import CacheUnavailable
from cqs.util.aio import with_timeout
from cqs.util.resolver import RESOLVER, connect_first

Word = bytes | str | int | float
Send = Callable[..., "asyncio.Future[Reply]"]
PENDING_MAX = 10_000
CHECKS_PER_TIMEOUT = 10
RECONNECT_MIN_S, RECONNECT_MAX_S = 0.05, 2.0


class Connection:
    """Pipelines commands over one connection to Redis, and reconnects when it is lost. `on_ready` runs after each
    connect, before any caller's command. Every failure is CacheUnavailable; a call that fails after it was written may
    have taken effect. `on_push` gets the pub/sub messages of a connection that uses RESP3 (HELLO 3)."""

    def __init__(
        self,
        address: Address,
        rng: random.Random,
        on_ready: Callable[[Send], Coroutine[object, object, None]] | None = None,
        timeout_s: float = 1.0,
        on_push: Callable[[list[bytes]], None] | None = None,
        grace_s: float = 0.0,
    ) -> None:
        self.address = self._target = address
        """The configured address. If it has Sentinels, `_target` becomes the master that they named last."""
        self._rng = rng
        self._on_ready = on_ready
        self._timeout_s = timeout_s
        self._grace_checks = round(CHECKS_PER_TIMEOUT * grace_s / timeout_s)
        self._on_push = on_push
        self._transport: asyncio.Transport | None = None
        self._is_ready = self._is_closed = self._is_watching = False
        self._reader = hiredis.Reader()
        self._out: list[bytes] = []
        self._pending: deque[asyncio.Future[Reply]] = deque()
        self._silent_checks = 0
        self._runner: asyncio.Task[None] | None = None
        self._lost, self._gained = asyncio.Event(), asyncio.Event()
        self._reason, self._is_refused = "not connected yet", False
        self.losses = 0
        """Number of connections that were lost or given up."""

    @property
    def is_connected(self) -> bool:
        return self._is_ready

    @property
    def is_closed(self) -> bool:
        return self._is_closed

    @property
    def is_silent(self) -> bool:
        """Whether the connection is kept although the server has not answered for `timeout_s`."""
        return self._is_ready and self._silent_checks >= CHECKS_PER_TIMEOUT

    @property
    def is_refused(self) -> bool:
        """Whether there is no connection although the server was reached."""
        return self._is_refused and not self._is_ready

    @property
    def reason(self) -> str:
        """Why the connection is silent or missing, or was missing last time, in words."""
        if self.is_silent:
            return f"can't be reached: no answer for {self._timeout_s:.3g} s"
        return self._reason if self._is_refused else f"can't be reached: {self._reason}"

    async def connected(self, timeout_s: float) -> bool:
        """Waits up to `timeout_s` for a connection; whether there is one. Needs no task (`cqs.util.eager`)."""
        with contextlib.suppress(TimeoutError):
            await with_timeout(timeout_s, self._gained.wait())
        return self._is_ready

    async def start(self) -> None:
        """Connects, and reconnects in the background until closed. Returns when connected or after one attempt."""
        self._loop = asyncio.get_running_loop()
        first = asyncio.Event()
        self._runner = asyncio.create_task(self._run(first), name=f"redis {self.address}")
        await first.wait()

    async def close(self) -> None:
        """Closes the connection for good, and fails outstanding calls. Idempotent."""
        self._is_closed = True
        self.give_up("closed")
        self._gained.set()  # Ends the waits in `connected`.
        if self._runner is not None:
            self._runner.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._runner
        await asyncio.sleep(0)

    def call(self, *command: Word) -> asyncio.Future[Reply]:
        """Queues a command for the next write; the future gets Redis' reply or CacheUnavailable."""
        if not self._is_ready:
            raise CacheUnavailable(f"Redis {self.address}: {self.reason}")
        return self._send(*command)

    async def run(self, script: Script, keys: Sequence[bytes], arguments: Sequence[bytes | str | int]) -> Reply:
        """Runs the script in one round trip; sends its text if Redis does not know it yet."""
        try:
            return await self.call(b"EVALSHA", script.sha, len(keys), *keys, *arguments)
        except UnknownScript:
            return await self.call(b"EVAL", script.text, len(keys), *keys, *arguments)

    def _send(self, *command: Word) -> asyncio.Future[Reply]:
        if self._transport is None:
            raise CacheUnavailable(f"Redis {self.address}: {self.reason}")
        if len(self._pending) >= PENDING_MAX:
            raise NoRoom(f"Redis {self.address} is behind: {PENDING_MAX} calls wait for an answer")
        loop = self._loop
        future: asyncio.Future[Reply] = loop.create_future()
        if not self._out:
            loop.call_soon(self._flush)
        if not self._is_watching:
            self._is_watching = True
            loop.call_later(self._timeout_s / CHECKS_PER_TIMEOUT, self._watch)
        self._out.append(hiredis.pack_command(command))  # type: ignore[arg-type]
        self._pending.append(future)
        return future

    def _flush(self) -> None:
        if self._transport is not None and self._out:
            self._transport.write(b"".join(self._out))
        self._out.clear()

    def _watch(self) -> None:
        """Checks whether the server is silent; repeats while calls wait."""
        self._is_watching = bool(self._pending) and not self._is_closed
        if not self._is_watching:
            return
        self._silent_checks += 1
        if self._silent_checks >= CHECKS_PER_TIMEOUT + (self._grace_checks if self._is_ready else 0):
            self._is_watching = False
            self.give_up(f"no answer for {self._timeout_s:.3g} s")
        else:
            self._loop.call_later(self._timeout_s / CHECKS_PER_TIMEOUT, self._watch)

    def _made(self, transport: asyncio.Transport) -> None:
        self._transport, self._silent_checks = transport, 0

    def _received(self, transport: asyncio.Transport, data: bytes) -> None:
        if transport is not self._transport:
            return
        self._silent_checks = 0
        self._reader.feed(data)
        try:
            while (reply := self._reader.gets()) is not False:
                if type(reply) is hiredis.PushNotification and self._is_published(reply):
                    continue
                if not self._pending:
                    return self.give_up(unasked(reply), is_refused=True)
                settle(self._pending.popleft(), reply, str(self.address))
        except (hiredis.ProtocolError, IndexError) as error:
            self.give_up(f"sent an invalid reply: {error}", is_refused=True)

    def _is_published(self, push: list[bytes]) -> bool:
        """Passes on pub/sub messages. Any other push confirms a subscription and is treated as its reply."""
        if push[0] != b"message" or self._on_push is None:
            return False
        self._on_push(push)
        return True

    def _closed(self, transport: asyncio.Transport, reason: str) -> None:
        if transport is self._transport:
            self.give_up(reason)

    def give_up(self, reason: str, *, is_refused: bool = False) -> None:
        """Closes the connection and opens another; outstanding calls fail. `is_refused`: the server was reached."""
        transport, self._transport = self._transport, None
        self._is_ready = False
        self._gained.clear()
        self._reason, self._is_refused = reason, is_refused
        self.losses += 1
        self._out.clear()
        self._reader = hiredis.Reader()
        outstanding, self._pending = self._pending, deque()
        for future in outstanding:
            if not future.done():
                future.set_exception(ConnectionLost(f"Redis {self.address}: {reason}"))
        if transport is not None:
            transport.abort()
        self._lost.set()

    async def _run(self, first: asyncio.Event) -> None:
        pause_s = RECONNECT_MIN_S
        while not self._is_closed:
            self._lost.clear()
            began_s = self._loop.time()
            try:
                if self.address.sentinels:
                    await self._find_master()
                addresses = () if self._target.path else await RESOLVER.resolve(self._target.host)
                async with asyncio.timeout(self._timeout_s * 3):
                    await self._connect(addresses)
                pause_s = RECONNECT_MIN_S
                first.set()
                await self._lost.wait()
            except Exception as error:  # Even a bug, for example in a greeting, must not end the retries.
                is_refused = isinstance(error, CacheUnavailable) and not isinstance(error, ConnectionLost)
                reason = in_words(error, self.address) or "timeout while connecting"
                stale = "" if is_refused else RESOLVER.explain_stale(self._target.host)
                self.give_up(f"{reason}; {stale}" if stale else reason, is_refused=is_refused)
                if self._loop.time() - began_s >= self._timeout_s / 2:
                    pause_s = RECONNECT_MIN_S  # The attempt was pause enough, and a stall may end at any moment.
            first.set()
            await asyncio.sleep(self._rng.random() * pause_s)
            pause_s = min(pause_s * 2, RECONNECT_MAX_S)

    async def _find_master(self) -> None:
        """Asks the Sentinels which server to connect to. While no Sentinel answers, the last master is tried: the
        greeting refuses it if it is one no longer."""
        try:
            self._target = await find_master(
                self.address, lambda one: Connection(one, self._rng, None, self._timeout_s)
            )
        except CacheUnavailable:
            if self._target.sentinels:
                raise

    async def _connect(self, addresses: Sequence[str]) -> None:
        loop, where = self._loop, self._target
        if where.path:
            await loop.create_unix_connection(lambda: _SocketProtocol(self), where.path)
        else:
            await connect_first(addresses, lambda: _SocketProtocol(self), where.host, where.port, where.tls)
        if where.password:
            await self._log_in()
        if where.database:
            await self._select(where.database)
        if self._on_ready is not None:
            await self._on_ready(self._send)
        self._is_ready = True
        self._gained.set()

    async def _select(self, database: int) -> None:
        try:
            await self._send(b"SELECT", database)
        except CacheUnavailable as error:
            if "in cluster mode" not in str(error):  # `health.check_fit` refuses such a server, and says what to do.
                raise

    async def _log_in(self) -> None:
        """Sends AUTH. Raises CacheUnavailable, never in the server's own words: they may repeat the password."""
        where = self.address
        try:
            reply = await self._send(b"AUTH", *([where.username] if where.username else []), where.password)
        except ConnectionLost:
            raise
        except CacheUnavailable as error:
            raise CacheUnavailable(explain_login(error)) from None
        if reply != b"OK":
            raise CacheUnavailable(NO_AUTH)


class _SocketProtocol(asyncio.Protocol):
    """One TCP or unix socket. The `Connection` outlives it, and ignores a socket that it has given up."""

    def __init__(self, link: Connection) -> None:
        self._link = link

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._link._made(self._transport)

    def data_received(self, data: bytes) -> None:
        self._link._received(self._transport, data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._link._closed(self._transport, str(exc or "connection closed by Redis"))
