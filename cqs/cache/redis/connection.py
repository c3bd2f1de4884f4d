"""One pipelined connection to one Redis server.

    call() ─► out buffer ─► one write per loop turn ─► Redis ─► one parser ─► futures, in order of the calls

It batches calls over redis-py's `Connection`, since the plain `Redis` client takes a connection for each call in flight
and costs several times the CPU. Replies are matched by position, so a cancelled caller only drops its future and can't
shift anybody's answer. Long silence or a protocol error closes the connection and fails all outstanding calls, which
may have taken effect. Reconnects with full jitter.

A server is silent if calls wait and no byte arrives for `timeout_s`; one that keeps answering is busy, however long a
call waits. Silence is counted in checks, not by the clock, so a stall of this process counts as one check at most.

A silent server may only be stalled, and a call that is given up is in doubt, which costs more than a short wait. So
silence is reported at once, for the failover to count from, but the calls wait for `grace_s` more:

    last byte ──── timeout_s ────► is_silent ──── grace_s ────► the connection is closed, and its calls fail
                                       └── a byte arrives: all calls get their answers

A server is behind if it is slow twice in a row. A single stall does not count, since all may be well when it ends:

    call ──── SLOW_S or more ────► answer ── less than CALM_S ──► call ── SLOW_S ──► is_behind, until its answer
"""

import asyncio
import contextlib
import math
import random
from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from time import monotonic
from typing import Any

import hiredis
from redis.exceptions import InvalidResponse, RedisError

from cqs.cache.redis.driver import INCOMPLETE, Driver, build_pool
from cqs.cache.redis.replies import (
    UNREACHABLE,
    ConnectionLost,
    NoRoom,
    Reply,
    Unusable,
    describe,
    find_causes,
    in_words,
    translate,
    unasked,
)
from cqs.cache.redis.sentinel import find_master
from cqs.cache.redis.slowness import SLOW_S
from cqs.cache.redis.url import Address
from cqs.errors import CacheUnavailable
from cqs.util.failures import record_failure, report_progress, report_success
from cqs.util.loops import DONE, Loop, Sleep
from cqs.util.resolver import FIRST_S, RESOLVER
from cqs.util.retry import Backoff

Word = bytes | str | int | float
Send = Callable[..., "asyncio.Future[Reply]"]
PENDING_MAX = 10_000
CHECKS_PER_TIMEOUT = 10
CALM_S = 1.0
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
        self._driver: Driver | None = None
        self.is_connected = self.is_closed = self._is_watching = False
        self._out: list[bytes] = []
        self._pending: deque[tuple[asyncio.Future[Reply], float]] = deque()
        """The calls that wait for an answer, each with the time at which it was made."""
        self._slow_s = -math.inf
        """When the last answer came that had taken SLOW_S or more."""
        self._silent_checks = 0
        self._runner: asyncio.Task[None] | None = None
        self._backoff = Backoff(RECONNECT_MIN_S, RECONNECT_MAX_S)
        self._lost, self._gained, self._tried = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._reason, self._is_refused = "not connected yet", False
        self._causes: set[str] = set()
        """The known causes for which the server has refused the last attempt to connect."""
        self.losses = 0
        """Number of connections that were lost or given up."""

    @property
    def is_silent(self) -> bool:
        """Whether the connection is kept although the server has not answered for `timeout_s`."""
        return self.is_connected and self._silent_checks >= CHECKS_PER_TIMEOUT

    @property
    def is_behind(self) -> bool:
        """Whether the oldest call has waited for SLOW_S, although it was made soon after another slow answer."""
        if not self._pending:
            return False
        called_s = self._pending[0][1]
        return called_s - self._slow_s < CALM_S and monotonic() - called_s >= SLOW_S

    @property
    def is_refused(self) -> bool:
        """Whether there is no connection although the server was reached."""
        return self._is_refused and not self.is_connected

    @property
    def reason(self) -> str:
        """Why the connection is silent or missing, or was missing last time, in words."""
        if self.is_silent:
            return f"{UNREACHABLE}: no answer for {self._timeout_s:.3g} s"
        return self._reason if self._is_refused else f"{UNREACHABLE}: {self._reason}"

    def build_error(self) -> Unusable:
        """Returns the error for a call that finds no connection."""
        return Unusable(f"Redis {self.address}: {self.reason}", *(self._causes if self._is_refused else [UNREACHABLE]))

    async def connected(self, timeout_s: float) -> bool:
        """Waits up to `timeout_s` for a connection; whether there is one."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._gained.wait(), timeout_s)
        return self.is_connected

    async def start(self) -> None:
        """Connects, and reconnects in the background until closed. Returns when connected or after one attempt."""
        self._loop = asyncio.get_running_loop()
        effect = "A connection to Redis is not renewed."
        self._runner = Loop("redis connection", effect, self._run, 0, subject=str(self.address)).start()
        await self._tried.wait()

    async def close(self) -> None:
        """Closes the connection for good, and fails outstanding calls. Idempotent."""
        self.is_closed = True
        self.give_up("closed")
        self._gained.set()  # Ends the waits in `connected`.
        if self._runner is not None:
            self._runner.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._runner
        await asyncio.sleep(0)

    def call(self, *command: Word, is_greeting: bool = False) -> asyncio.Future[Reply]:
        """Queues a command for the next write; the future gets Redis' reply or CacheUnavailable. Only a greeting may
        use a connection that is not ready yet."""
        if not self.is_connected and (self._driver is None or not is_greeting):
            raise self.build_error()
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
        self._pending.append((future, monotonic()))
        return future

    def _watch(self) -> None:
        """Checks whether the server is silent; repeats while calls wait."""
        self._is_watching = bool(self._pending) and not self.is_closed
        if not self._is_watching:
            return
        self._silent_checks += 1
        if self._silent_checks >= CHECKS_PER_TIMEOUT + (self._grace_checks if self.is_connected else 0):
            self._is_watching = False
            self.give_up(f"no answer for {self._timeout_s:.3g} s")
        else:
            self._loop.call_later(self._timeout_s / CHECKS_PER_TIMEOUT, self._watch)

    def _flush(self) -> None:
        """Writes the queued commands. A connection that is closing drops them, and its end fails their calls."""
        if self._driver is not None and self._out:
            if not self._driver.transport.is_closing():
                self._driver.transport.write(b"".join(self._out))
            self._out.clear()

    def _listen(self, driver: Driver) -> None:
        if driver is self._driver:
            driver.listen(partial(self._receive, driver), partial(self._end, driver))

    def _receive(self, driver: Driver, data: bytes) -> None:
        """Answers the calls whose replies these bytes complete."""
        if driver is self._driver:
            self._silent_checks, now_s = 0, monotonic()
            try:
                driver.replies.feed(data)
                while driver is self._driver and (reply := driver.replies.gets()) is not INCOMPLETE:
                    self._answer(reply, now_s)
            except Exception as error:
                self._end(driver, error)

    def _end(self, driver: Driver, error: Exception | None) -> None:
        if driver is self._driver:
            reason = describe(error) if error else "Connection closed by server"
            self.give_up(reason, is_refused=isinstance(error, InvalidResponse))

    def _answer(self, reply: Any, now_s: float) -> None:
        """Gives a reply to its caller, unless that has dropped its future."""
        if type(reply) is hiredis.PushNotification and self._is_published(reply):
            return
        if not self._pending:
            self.give_up(unasked(reply), is_refused=True)
            return
        future, called_s = self._pending.popleft()
        if now_s - called_s >= SLOW_S:
            self._slow_s = now_s
        if not future.done():
            if isinstance(reply, RedisError):
                future.set_exception(translate(reply, self.address))
            else:
                future.set_result(reply)

    def _is_published(self, push: list[bytes]) -> bool:
        """Passes on pub/sub messages. Any other push confirms a subscription and is treated as its reply."""
        if push[0] != b"message" or self._on_push is None:
            return False
        self._on_push(push)
        return True

    def give_up(self, reason: str, *, is_refused: bool = False) -> None:
        """Closes the connection and opens another; outstanding calls fail. `is_refused`: the server was reached."""
        driver, self._driver = self._driver, None
        self.is_connected = False
        self._gained.clear()
        self._reason, self._is_refused = reason, is_refused
        self.losses += 1
        self._out.clear()
        outstanding, self._pending = self._pending, deque()
        for future, _ in outstanding:
            if not future.done():
                future.set_exception(ConnectionLost(f"Redis {self.address}: {reason}"))
        if driver is not None:
            driver.abort()
        self._lost.set()

    async def _run(self) -> Sleep:
        """Tries to connect, and waits until that connection is lost."""
        if self.is_closed:
            return DONE
        driver: Driver | None = None
        began_s = self._loop.time()
        report_progress(FIRST_S)  # DNS may take this long.
        try:
            if self.address.sentinels:
                await self._find_master()
            driver = (await build_pool(self._target)).make_connection()  # type: ignore[no-untyped-call]
            async with asyncio.timeout(self._timeout_s * 3):
                await self._connect(driver)
            self._backoff.reset()
            self._tried.set()
            report_success()
            report_progress(math.inf)
            await self._lost.wait()
        except Exception as error:  # Even a bug, for example in a greeting, must close the connection.
            self._tried.set()
            is_refused = isinstance(error, CacheUnavailable) and not isinstance(error, ConnectionLost)
            reason = in_words(error, self.address) or "timeout while connecting"
            self._causes = find_causes(error, self.address) if is_refused else set()
            stale = "" if is_refused else RESOLVER.explain_stale(self._target.host)
            self.give_up(f"{reason}; {stale}" if stale else reason, is_refused=is_refused)
            if not isinstance(error, CacheUnavailable | RedisError | OSError):
                record_failure(ConnectionLost(f"Redis {self.address}: {reason}"))  # So it joins that server's trouble.
            if self._loop.time() - began_s >= self._timeout_s / 2:
                self._backoff.reset()  # The attempt was pause enough, and a stall may end at any moment.
        finally:
            report_progress()
            if driver is not None:
                await driver.disconnect(nowait=True)
        return Sleep(self._rng.random() * self._backoff.take_s())

    async def _find_master(self) -> None:
        """Asks the Sentinels which server to connect to. While no Sentinel answers, the last master is tried: the
        greeting refuses it if it is one no longer."""
        try:
            self._target = await find_master(self.address, self._timeout_s)
        except CacheUnavailable:
            if self._target.sentinels:
                raise

    async def _connect(self, driver: Driver) -> None:
        await driver.connect()
        self._lost.clear()
        self._driver, self._silent_checks = driver, 0
        self._loop.call_soon(self._listen, driver)  # A refusal that has arrived then answers the first command.
        if self._target.database:
            await self._select(self._target.database)
        if self._on_ready is not None:
            await self._on_ready(partial(self.call, is_greeting=True))
        if self._driver is None:  # It was lost after the greeting's last reply.
            raise ConnectionLost(self._reason)
        self.is_connected = True
        self._gained.set()

    async def _select(self, database: int) -> None:
        try:
            await self.call(b"SELECT", database, is_greeting=True)
        except CacheUnavailable as error:
            if "in cluster mode" not in str(error):  # `health.check_fit` refuses such a server, and says what to do.
                raise
