"""The connections of one event loop to a server, or to several nodes of it. No call is repeated here."""

import asyncio
import errno
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Any

from cqs.client.asynchronous import Connection
from cqs.client.wire import build_failure
from spark_jobs.replay.protocol import Access, Codec, Dropped

TIMEOUT_S = 60.0
"""How long a call waits for its response. That covers the longest long poll, and a server under overload."""
CONNECT_S_MAX = AVOID_S = 10.0
"""After a node has failed, the others get its calls for AVOID_S."""
HANDSHAKES_MAX = 2
"""The most concurrent TLS handshakes with one node. More would slow it down, and each slow answer would cause still
more."""
SMALL_BYTES, LARGE_READS_MAX, RESPONSE_BYTES_MAX = 65_536, 8, 32 << 20
"""Only this many responses are read beyond SMALL_BYTES at a time: a thousand receives may get ten MiB each."""


@dataclass(slots=True)
class _Node:
    codec: Codec
    idle: list[Connection] = field(default_factory=list)
    avoided_until_s: float = 0.0
    handshakes: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(HANDSHAKES_MAX))

    def take_idle(self) -> Connection | None:
        while self.idle:
            connection = self.idle.pop()
            if connection.is_fresh:
                return connection
            connection.close()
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
        loop, is_kept = asyncio.get_running_loop(), False
        node, connection = await self._connect(loop)
        try:
            connection.write(node.codec.encode(action, request))
            if not is_read:
                raise Dropped("response dropped")
            response = await connection.read(self._timeout_s, SMALL_BYTES)
            if not response.is_complete:
                async with self._large_reads:
                    await connection.read(self._timeout_s, RESPONSE_BYTES_MAX)
            if not response.is_complete:
                raise OSError(errno.EPROTO, "its response does not end")
            is_kept = response.keeps_alive
        except OSError as error:
            node.avoided_until_s = loop.time() + AVOID_S
            raise build_failure(node.codec.settings, error, was_sent=True) from error
        finally:
            if is_kept:
                node.idle.append(connection)
            else:
                connection.close()
        node.avoided_until_s = loop.time() + AVOID_S if response.status in (502, 504) or response.is_standby else 0.0
        return node.codec.decode(action, response, texts)

    async def close(self) -> None:
        """Closes the idle connections."""
        for node in self._nodes:
            while node.idle:
                node.idle.pop().close()
        await asyncio.sleep(0)

    async def _connect(self, loop: asyncio.AbstractEventLoop) -> tuple[_Node, Connection]:
        now_s = loop.time()
        for _ in range(len(self._nodes) + 1):
            self._nodes.rotate(-1)
            if (node := self._nodes[-1]).avoided_until_s <= now_s:
                break
        if idle := node.take_idle():
            return node, idle
        settings = node.codec.settings
        try:
            async with (
                asyncio.timeout(min(self._timeout_s, CONNECT_S_MAX)),
                node.handshakes if settings.tls else nullcontext(),
            ):
                if idle := node.take_idle():
                    return node, idle
                _, connection = await loop.create_connection(Connection, settings.host, settings.port, ssl=settings.tls)
            if connection.is_closing:
                raise ConnectionResetError("it closed the connection")
        except OSError as error:
            node.avoided_until_s = loop.time() + AVOID_S
            if any(other.avoided_until_s <= now_s for other in self._nodes) and not isinstance(error, TimeoutError):
                return await self._connect(loop)
            raise build_failure(settings, error, was_sent=False) from error
        return node, connection
