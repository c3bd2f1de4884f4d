"""The connections of one event loop to a server, or to several nodes of it. No call is repeated here."""

from __future__ import annotations

import asyncio
import errno
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Any, cast

from cqs.client.wire import IDLE_S_MAX, Response, build_failure
from spark_jobs.replay.protocol import Access, Codec, Dropped

TIMEOUT_S = 60.0
"""How long a call waits for its response. That covers the longest long poll, and a server under overload."""
CONNECT_S_MAX = AVOID_S = 10.0
"""After a node has failed, the others get its calls for AVOID_S."""
HANDSHAKES_MAX = 2
"""The most concurrent TLS handshakes with one node. More would slow it down, and each slow answer would cause still
more."""
SMALL_BYTES, LARGE_READS_MAX, RESPONSE_BYTES_MAX = 65_536, 8, 32 << 20
"""Only so many responses are read beyond SMALL_BYTES at a time: a thousand receives may get ten MiB each."""


class _Connection(asyncio.Protocol):
    """Reads one response at a time."""

    def __init__(self) -> None:
        self._response: Response | None = None
        self._size = self._size_max = 0
        self.used_s = 0.0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport, self._loop = cast(asyncio.Transport, transport), asyncio.get_running_loop()

    async def read(self, response: Response, size_max: int, timeout_s: float) -> None:
        """Reads until the response is complete, or pauses after about `size_max` bytes. Raises OSError."""
        if self.transport.is_closing():
            raise ConnectionResetError("it closed the connection")
        self._response, self._size, self._size_max, self._done = response, 0, size_max, self._loop.create_future()
        timer = self._loop.call_later(timeout_s, self._finish, TimeoutError)
        try:
            if error := await self._done:
                raise error
        finally:
            timer.cancel()
            self._response, self.used_s = None, self._loop.time()

    def data_received(self, data: bytes) -> None:
        if self._response is None:
            self.transport.abort()
            return
        self._size += len(data)
        try:
            self._response.feed(data)
        except OSError as error:
            self._finish(error)
        else:
            if self._response.is_complete:
                self._finish()
            elif self._size > self._size_max:
                self.transport.pause_reading()
                self._finish()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._response is not None:
            self._finish(exc) if isinstance(exc, OSError) else self.data_received(b"")

    def _finish(self, error: OSError | type[OSError] | None = None) -> None:
        self._response = None
        if not self._done.done():
            self._done.set_result(error)


@dataclass(slots=True)
class _Node:
    codec: Codec
    idle: list[_Connection] = field(default_factory=list)
    avoided_until_s: float = 0.0
    handshakes: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(HANDSHAKES_MAX))

    def take_idle(self, now_s: float) -> _Connection | None:
        while self.idle:
            connection = self.idle.pop()
            if not connection.transport.is_closing() and now_s - connection.used_s < IDLE_S_MAX:
                return connection
            connection.transport.abort()
        return None


class Connections:
    """Gives calls to the endpoints in turn, and opens a connection for each call that finds none idle."""

    def __init__(self, endpoints: Sequence[str], access: Access, timeout_s: float = TIMEOUT_S) -> None:
        """Prepares a pool for each endpoint, without connecting. Raises EndpointFailed for an endpoint or a variable
        that can't be used."""
        self._nodes = deque(_Node(Codec(endpoint, access)) for endpoint in endpoints)
        self._timeout_s = timeout_s
        self._large_reads = asyncio.Semaphore(LARGE_READS_MAX)

    async def call(self, action: str, request: Mapping[str, Any], *texts: str, is_read: bool = True) -> dict[str, Any]:
        """Calls the action once and returns its response, in which the members that `texts` names must be strings.
        Raises CallFailed, whose cause is the OSError if there was no response. Without `is_read`, it disconnects after
        the request and raises Dropped."""
        loop, response = asyncio.get_running_loop(), Response()
        node, connection = await self._connect(loop)
        try:
            connection.transport.write(node.codec.encode(action, request))
            if not is_read:
                raise Dropped("response dropped")
            await connection.read(response, SMALL_BYTES, self._timeout_s)
            if not response.is_complete:
                async with self._large_reads:
                    if not connection.transport.is_closing():
                        connection.transport.resume_reading()
                    await connection.read(response, RESPONSE_BYTES_MAX, self._timeout_s)
            if not response.is_complete:
                raise OSError(errno.EPROTO, "its response does not end")
        except OSError as error:
            node.avoided_until_s = loop.time() + AVOID_S
            raise build_failure(node.codec.settings, error, was_sent=True) from error
        finally:
            if response.is_complete and response.keeps_alive:
                node.idle.append(connection)
            else:
                connection.transport.abort()
        node.avoided_until_s = loop.time() + AVOID_S if response.status in (502, 504) or response.is_standby else 0.0
        return node.codec.decode(action, response, texts)

    async def close(self) -> None:
        """Closes the idle connections."""
        for node in self._nodes:
            while node.idle:
                node.idle.pop().transport.abort()
        await asyncio.sleep(0)

    async def _connect(self, loop: asyncio.AbstractEventLoop) -> tuple[_Node, _Connection]:
        now_s = loop.time()
        for _ in range(len(self._nodes) + 1):
            self._nodes.rotate(-1)
            if (node := self._nodes[-1]).avoided_until_s <= now_s:
                break
        if idle := node.take_idle(now_s):
            return node, idle
        settings = node.codec.settings
        try:
            async with (
                asyncio.timeout(min(self._timeout_s, CONNECT_S_MAX)),
                node.handshakes if settings.tls else nullcontext(),
            ):
                if idle := node.take_idle(loop.time()):
                    return node, idle
                _, connection = await loop.create_connection(
                    _Connection, settings.host, settings.port, ssl=settings.tls
                )
            if connection.transport.is_closing():
                raise ConnectionResetError("it closed the connection")
        except OSError as error:
            node.avoided_until_s = loop.time() + AVOID_S
            if any(other.avoided_until_s <= now_s for other in self._nodes) and not isinstance(error, TimeoutError):
                return await self._connect(loop)
            raise build_failure(settings, error, was_sent=False) from error
        return node, connection
