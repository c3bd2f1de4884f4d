"""Sets up redis-py's connections. It adds what that driver lacks: our own name resolution and TLS context, errors that
never show a password, and ways to write and read without a task, and to close without writing any more.

They send nothing but AUTH by themselves, so they need no further permission. They never repeat a command.
"""

import asyncio
import ssl
from collections.abc import Callable, Sequence
from typing import Any

import hiredis
from redis.asyncio import Connection, ConnectionPool, SSLConnection, UnixDomainSocketConnection
from redis.asyncio.connection import AbstractConnection, DefaultParser
from redis.exceptions import AuthenticationError, InvalidResponse, RedisError

from cqs.cache.redis.replies import Unusable, explain_login, find_os_error, is_reply
from cqs.cache.redis.url import Address
from cqs.util.resolver import RESOLVER

INCOMPLETE = object()
"""What `Driver.replies` gives while the next reply has not arrived whole."""


class Driver(AbstractConnection):
    """Extends each kind of redis-py's connections."""

    transport: asyncio.Transport
    """Writes without waiting, and never reconnects. It is set by `connect`."""
    replies: hiredis.Reader
    """Parses the bytes that it is fed into replies, error replies and pushes. It is set by `connect`."""

    async def connect(self) -> None:
        """Connects and logs in. Raises RedisError, or CacheUnavailable if the login is refused: the server's own words
        may repeat the password."""
        # Without these, no version of redis-py sends CLIENT SETINFO. They differ in their arguments for that.
        self.driver_info = self.lib_name = self.lib_version = None
        try:
            await super().connect()  # type: ignore[no-untyped-call]
        except RedisError as error:
            # redis-py 8.1 wraps the error of a login on a unix socket.
            cause = error.__cause__ if isinstance(error.__cause__, RedisError) else error
            if is_reply(cause) or isinstance(cause, AuthenticationError | InvalidResponse):
                words = explain_login(cause)
                raise Unusable(words, words) from None
            raise
        self.transport = self._writer.transport  # type: ignore[union-attr,assignment]
        self.replies = hiredis.Reader(InvalidResponse, _Parser.parse_error, notEnoughData=INCOMPLETE)

    def listen(self, on_data: Callable[[bytes], None], on_end: Callable[[Exception | None], None]) -> None:
        """Takes the socket over from redis-py's stream. Calls `on_data` with bytes as they arrive, and `on_end` when
        the connection ends, perhaps twice."""
        stream: Any = self._reader
        self.transport.set_protocol(_Listener(on_data, on_end))
        if stream._buffer:  # A server that refuses us says so unasked.
            on_data(bytes(stream._buffer))
        if self.transport.is_closing() or stream._eof:
            on_end(stream.exception())

    def abort(self) -> None:
        """Drops what is not written yet. After `disconnect` alone, a stalled server would still get all of it, and run
        it among the commands of the next connection. redis-py has no public way to do this."""
        if writer := getattr(self, "_writer", None):
            writer.transport.abort()


class _Listener(asyncio.Protocol):
    """A protocol that consists of two callbacks."""

    def __init__(self, on_data: Callable[[bytes], None], on_end: Callable[[Exception | None], None]) -> None:
        vars(self).update(data_received=on_data, connection_lost=on_end)


class _Parser(DefaultParser):  # type: ignore[misc,valid-type]
    """Extends redis-py's parser for hiredis, to keep the code of an error reply also where redis-py is older than 8."""

    @classmethod
    def parse_error(cls, response: str) -> RedisError:
        error: RedisError = super().parse_error(response)
        error.status_code = response.partition(" ")[0]
        return error


class _UnixDriver(Driver, UnixDomainSocketConnection):
    """A connection to a unix socket."""


class _TcpDriver(Driver, Connection):
    """A connection to the first of a host's addresses that accepts it."""

    def __init__(self, *, addresses: Sequence[str], **options: Any) -> None:
        super().__init__(**options)
        self._addresses = addresses

    async def connect(self) -> None:
        for address in self._addresses:
            self.host = address
            try:
                return await super().connect()
            except RedisError as error:
                if address == self._addresses[-1] or isinstance(find_os_error(error), ssl.SSLError):
                    raise


class _TlsDriver(_TcpDriver, SSLConnection):
    """A connection whose certificate must be for `host`, whichever address is used."""

    def __init__(self, *, tls: ssl.SSLContext, **options: Any) -> None:
        super().__init__(**options)
        self.ssl_context.context = named = _NamedContext(ssl.PROTOCOL_TLS_CLIENT)
        named.context, named.host = tls, self.host


class _NamedContext(ssl.SSLContext):
    """Acts as `context` for an event loop, but asks for `host` in place of the address that it connects to."""

    context: ssl.SSLContext
    host: str

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: Any, **__: Any) -> ssl.SSLObject:
        return self.context.wrap_bio(incoming, outgoing, server_hostname=self.host)


async def build_pool(address: Address, timeout_s: float | None = None) -> ConnectionPool:
    """Looks up the server's host, and returns a pool that makes `Driver`s for it. `timeout_s` limits each connect, read
    and write. Raises Unresolved."""
    place: dict[str, Any] = {"connection_class": _UnixDriver, "path": address.path}
    if not address.path:
        place = {"host": address.host, "port": address.port, "addresses": await RESOLVER.resolve(address.host)}
        place |= (
            {"connection_class": _TlsDriver, "tls": address.tls} if address.tls else {"connection_class": _TcpDriver}
        )
    if address.password:
        place |= {"username": address.username, "password": address.password}
    return ConnectionPool(
        **place,
        protocol=2,
        parser_class=_Parser,
        socket_timeout=timeout_s,
        socket_connect_timeout=timeout_s,
    )
