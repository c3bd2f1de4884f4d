"""The client for asyncio. It adds connections and waiting to the methods in `Actions`, and combines concurrent calls
into batch requests."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Sequence
from typing import Any, Self, Unpack, cast

from cqs.client.actions import Actions
from cqs.client.batching import Backlog, BatchAction, Entry
from cqs.client.options import Options, Settings
from cqs.client.wire import IDLE_S_MAX, Response, build_failure, is_closed


class AsyncClient(Actions):
    """Calls one server, pair or cluster, from one event loop at a time; close it before that loop ends. Each call
    under way has its own connection. A cancelled call that was waiting for its batch is not made; otherwise it may have
    had its effect.

    `endpoint` is one URL or several, and defaults to the environment's. Concurrent calls are sent in batches, and each
    has its own result. `Client` has the details.
    """

    def __init__(self, endpoint: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        """Checks the options, without connecting. Raises ConfigError for an option that can't be used."""
        super().__init__(Settings(endpoint, options))
        self.endpoint = self._settings.join_endpoints()
        self._idle: dict[str, list[Connection]] = {}
        self._refreshing: asyncio.Task[None] | None = None
        self._renewals: set[asyncio.Task[object]] = set()
        self._backlogs: dict[tuple[BatchAction[Any], str], Backlog] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Finishes the batched calls that somebody waits for, and closes the connections. A connection that is in use
        is closed when its call ends. A later call connects again."""
        try:
            while self._tasks:
                await asyncio.wait(self._tasks)
        finally:
            for task in (self._refreshing, *self._renewals):
                if task is not None and not task.get_loop().is_closed():
                    task.cancel()
            self._disconnect()
        await asyncio.sleep(0)  # Transports close their sockets in the loop's next turn.

    async def _sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def _limit_time[T](self, deadline_s: float, call: Callable[[], Awaitable[T]]) -> T:
        async with asyncio.timeout(deadline_s - time.monotonic()):
            return await call()

    def _start_refresh(self) -> None:
        loop, last = asyncio.get_running_loop(), self._refreshing
        if last is None or last.done() or last.get_loop() is not loop:
            self._refreshing = loop.create_task(self._refresh())

    def _spawn(self, call: Callable[[], Coroutine[Any, Any, object]]) -> None:
        self._renewals.add(task := asyncio.create_task(call()))
        task.add_done_callback(self._renewals.discard)

    def _disconnect(self, kept: Collection[str] = ()) -> None:
        for endpoint in self._idle.keys() - kept:
            for connection in self._idle.pop(endpoint):
                connection.close()

    async def _exchange(self, route: Settings, request: bytes, timeout_s: float) -> Response:
        idle = self._idle.setdefault(route.endpoint, [])
        connection = await self._connect(route, idle)
        try:
            connection.write(request)
            response = await self._failover.watch(route, timeout_s, connection.read)
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError):
                raise build_failure(route, error, was_sent=True) from error
            raise
        if response.keeps_alive and idle is self._idle.get(route.endpoint):
            idle.append(connection)
        else:
            connection.close()
        return response

    async def _connect(self, route: Settings, idle: list[Connection]) -> Connection:
        while idle:
            connection = idle.pop()
            if connection.is_usable:
                return connection
            connection.close()
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(route.connect_s):
                _, connection = await loop.create_connection(Connection, route.host, route.port, ssl=route.tls)
        except OSError as error:
            raise build_failure(route, error, was_sent=False) from error
        return connection

    async def _gather[T](self, action: BatchAction[T], queue_url: str, members: bytes, *, may_repeat: bool) -> T:
        loop, key = asyncio.get_running_loop(), (action, queue_url)
        backlog = self._backlogs.get(key)
        if backlog is None:
            backlog = self._backlogs[key] = Backlog(action, queue_url)
        outcome: asyncio.Future[T] = loop.create_future()
        backlog.waiting.append(Entry(members, may_repeat, outcome))
        if backlog.needs_call:
            backlog.calls += 1
            task = loop.create_task(self._drain(backlog))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        return await outcome

    async def _drain(self, backlog: Backlog) -> None:
        """Sends batches until the backlog is empty. It runs as a task of its own, so that no caller's cancellation
        reaches the call."""
        try:
            while batch := backlog.take():
                await self._deliver(backlog, batch)
        finally:
            backlog.calls -= 1
            if not backlog.calls:
                del self._backlogs[backlog.action, backlog.queue_url]
                for entry in backlog.waiting:  # Only if this task was cancelled, as when the loop shuts down.
                    cast("asyncio.Future[object]", entry.outcome).cancel()


class Connection(asyncio.Protocol):
    """Carries one call at a time. The replay of `spark_jobs` uses it too."""

    _transport: asyncio.Transport
    _response: Response

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._woken: asyncio.Future[type[TimeoutError] | None] = self._loop.create_future()
        self._is_answered = True
        self._error: OSError | None = None
        self._room = 0
        """The bytes that may still arrive before reading pauses; negative while it does."""
        self._used_s = 0.0
        self._fd = -1

    @property
    def is_closing(self) -> bool:
        return self._transport.is_closing()

    @property
    def is_fresh(self) -> bool:
        """Whether this idle connection can carry another call, as far as the loop knows."""
        return not self._transport.is_closing() and self._loop.time() - self._used_s < IDLE_S_MAX

    @property
    def is_usable(self) -> bool:
        """Whether it is fresh, and of this loop. Asks the socket too, as a busy loop may not have noticed yet that the
        server has closed it."""
        return self._loop is asyncio.get_running_loop() and self.is_fresh and not is_closed(self._fd)

    def write(self, request: bytes) -> None:
        """Sends a request. Raises OSError."""
        if self._transport.is_closing():
            raise ConnectionResetError
        self._response, self._is_answered = Response(), False
        self._transport.write(request)

    async def read(self, timeout_s: float, size_max: int = sys.maxsize) -> Response:
        """Waits for the whole response, or pauses after about `size_max` more bytes and returns an incomplete one.
        Raises OSError. May be called again after a pause or a timeout."""
        if not self._is_answered:
            if self._room < 0 and not self._transport.is_closing():
                self._transport.resume_reading()
            self._room, self._woken = size_max, self._loop.create_future()
            timer = self._loop.call_later(timeout_s, self._wake, TimeoutError)
            try:
                if timeout := await self._woken:
                    raise timeout
            finally:
                timer.cancel()
        if self._error is not None:
            raise self._error
        self._used_s = self._loop.time()
        return self._response

    def close(self) -> None:
        if not self._loop.is_closed():
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._fd = transport.get_extra_info("socket").fileno()

    def data_received(self, data: bytes) -> None:
        if self._is_answered:
            self.close()
            return
        try:
            self._response.feed(data)
        except OSError as error:
            self._error = error
        if self._error is not None or self._response.is_complete:
            self._is_answered = True
        else:
            self._room -= len(data)
            if self._room >= 0:
                return
            self._transport.pause_reading()
        self._wake()

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._is_answered:
            if isinstance(exc, OSError):
                self._error, self._is_answered = exc, True
                self._wake()
            else:
                self.data_received(b"")

    def _wake(self, timeout: type[TimeoutError] | None = None) -> None:
        if not self._woken.done():
            self._woken.set_result(timeout)
