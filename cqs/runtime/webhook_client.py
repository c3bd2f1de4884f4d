"""The only HTTP client of the server: posts to webhooks, within what the operator allows.

An address is checked as its socket is made, so no answer of a name server can get past the check. No redirect, proxy or
cookie is used, and a receiver gets to send only RESPONSE_BYTES_MAX for each call.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from yarl import URL

from cqs.errors import ConfigError
from cqs.service.webhooks.sender import NoAnswer
from cqs.service.webhooks.urls import describe_refusal
from cqs.util.allowed_hosts import AllowedHosts

LOOKUPS_MAX = 32
RESPONSE_BYTES_MAX = 32 << 10
IDLE_S_MAX = 2.0
"""Below the usual five seconds of receivers, so that a connection is not closed just as it is used again."""
LookUp = Callable[..., Sequence[Any]]


class WebhookClient:
    """Belongs to one event loop, and opens nothing before its first call."""

    def __init__(
        self, allowed: AllowedHosts, timeout_ms: int, ca_file: str = "", look_up: LookUp = socket.getaddrinfo
    ) -> None:
        """`ca_file` is trusted beside the system's authorities. Raises ConfigError."""
        self._allowed = allowed
        self._timeout_s = timeout_ms / 1_000
        self._tls = _load_authorities(ca_file) if ca_file else None
        self._resolver = _Resolver(look_up)
        self._session: aiohttp.ClientSession | None = None

    async def post(self, url: str, headers: Mapping[str, str], body: bytes) -> int:
        """A `cqs.service.webhooks.sender.Post`."""
        try:
            target = URL(url, encoded=True)
            if not self._allowed.allows_host(target.raw_host or ""):
                raise NoAnswer(describe_refusal(target.raw_host or ""))
            async with (
                asyncio.timeout(self._timeout_s),
                self._get_session().post(target, data=body, headers=headers, allow_redirects=False) as response,
            ):
                return response.status
        except TimeoutError as error:
            raise NoAnswer(f"The receiver did not answer within {self._timeout_s:g} s.") from error
        except aiohttp.ClientConnectorCertificateError as error:
            reason = getattr(error.certificate_error, "verify_message", "").removesuffix(".")
            raise NoAnswer(f"The receiver's certificate is not valid: {reason}. See the setting webhook_ca.") from error
        except aiohttp.ClientConnectorError as error:
            raise NoAnswer(f"No connection: {error.os_error.strerror or type(error.os_error).__name__}") from error
        except (aiohttp.ClientError, OSError, ValueError) as error:  # Their texts may quote the URL or the response.
            raise NoAnswer(f"The receiver gave no HTTP response: {type(error).__name__}.") from error

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
        await self._resolver.close()

    def _get_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector = _Connector(
                limit=0,
                ssl=self._tls or True,
                resolver=self._resolver,
                socket_factory=self._open_socket,
                keepalive_timeout=IDLE_S_MAX,
            )
            self._session = aiohttp.ClientSession(
                connector=connector,
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(),
                auto_decompress=False,
            )
        return self._session

    def _open_socket(self, found: Sequence[Any]) -> socket.socket:
        family, kind, protocol, _, (address, *_) = found
        if not self._allowed.allows_address(address):
            raise OSError(errno.EACCES, describe_refusal(f"the address {address}"))
        opened = socket.socket(family, kind, protocol)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RESPONSE_BYTES_MAX)  # for what precedes `_Limiter`
        return opened


class _Connector(aiohttp.TCPConnector):
    async def connect(self, *arguments: Any, **options: Any) -> aiohttp.connector.Connection:
        connection = await super().connect(*arguments, **options)
        if connection.transport is not None and connection.protocol is not None:
            connection.transport.set_protocol(_Limiter(connection.transport, connection.protocol))
        return connection


class _Limiter(asyncio.Protocol):
    """Aborts a connection after RESPONSE_BYTES_MAX. aiohttp limits one response, but would parse endless `100 Continue`
    or unrequested responses on the event loop."""

    def __init__(self, transport: asyncio.Transport, inner: asyncio.Protocol) -> None:
        self._transport, self._inner, self._left = transport, inner, RESPONSE_BYTES_MAX

    def data_received(self, data: bytes) -> None:
        if self._left > 0:
            self._inner.data_received(data[: self._left])
        self._left -= len(data)
        if self._left < 0:
            self._transport.abort()

    def eof_received(self) -> bool | None:
        return self._inner.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self._inner.connection_lost(exc)

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()


class _Resolver(AbstractResolver):
    """Has its own threads: a name server that hangs must not hold up the event loop's, which reach store and cache."""

    def __init__(self, look_up: LookUp) -> None:
        self._look_up = look_up
        self._threads = ThreadPoolExecutor(LOOKUPS_MAX, "cqs-resolver")

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        loop, flags = asyncio.get_running_loop(), socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
        found = await loop.run_in_executor(self._threads, self._look_up, host, port, family, socket.SOCK_STREAM)
        return [
            ResolveResult(hostname=host, host=address[0], port=port, family=own, proto=protocol, flags=flags)
            for own, _, protocol, _, address in found
        ]

    async def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)


def _load_authorities(path: str) -> ssl.SSLContext:
    context = ssl.create_default_context()
    try:
        context.load_verify_locations(path)
    except OSError as error:
        raise ConfigError(f"webhook_ca: no certificates can be read from {path}: {error.strerror}") from error
    return context
