"""A pool of HTTP connections to the other server of a pair, over which this server forwards its clients' requests."""

import asyncio
import os
import socket
from collections import deque
from contextlib import suppress

import httptools

from cqs.api.forwarding import handshake
from cqs.api.forwarding.handshake import Opened, Origin, Purpose
from cqs.api.request import SLICE_BYTES, STANDBY, Request, index_headers
from cqs.store.interface import PairServer
from cqs.util.clock import Clock

HANDSHAKES_MAX, IDLE_MAX = 8, 256
STALLED_S_MAX = 60.0
"""How long a response that has begun may pause."""
_KEEPALIVE = {"TCP_KEEPIDLE": 2, "TCP_KEEPALIVE": 2, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": 5_000}
"""Socket options that end a connection to a silent machine after five seconds. Each system has only some of these
options."""
_OF_ONE_HOP = frozenset({b"connection", b"keep-alive", b"transfer-encoding", b"content-length", b"date", b"server"})


class Upstream:
    """Sends requests to another server over one connection, and reads their responses. Coroutines raise OSError; a
    request may have had its effect then. The `on_` methods are httptools' callbacks."""

    def __init__(self, opened: Opened, origin: Origin) -> None:
        self._reader, self._writer, _ = opened
        self._parser: httptools.HttpResponseParser | None = None
        self._parts: list[bytes] = []
        self._is_complete = self.is_reusable = False
        self.origin = origin
        self.idle_since_s = 0.0
        self.status = 0
        """The response's HTTP status, or 0 until its head has arrived."""
        self.headers: list[tuple[bytes, bytes]] = []
        """The response's headers that are passed on to the client."""
        self.length: int | None = None

    @property
    def is_open(self) -> bool:
        return not (self._reader.at_eof() or self._writer.is_closing())

    @property
    def is_refusal(self) -> bool:
        """Returns whether the response says that the server has done nothing, since it is not active."""
        return self.status == 503 and STANDBY in self.headers

    async def ask(self, request: Request) -> None:
        """Sends the request, and returns when the head of the response has arrived."""
        self.status, self.headers, self.length, self._parts = 0, [], None, []
        self._is_complete = self.is_reusable = False
        self._parser = httptools.HttpResponseParser(self)
        self._writer.write(_serialize(request))
        while not self.status:
            await self._receive()
        self._is_complete |= request.method == b"HEAD"

    async def read(self) -> bytes:
        """Returns the next part of the body; b"" means that it has ended."""
        while not (self._parts or self._is_complete):
            await asyncio.wait_for(self._receive(), STALLED_S_MAX)
        parts, self._parts = self._parts, []
        return b"".join(parts)

    def abort(self) -> None:
        """Closes the connection at once. Idempotent."""
        self.is_reusable, self._parser = False, None
        self._writer.transport.abort()

    async def _receive(self) -> None:
        data = await self._reader.read(SLICE_BYTES)
        if not data or self._parser is None:
            raise ConnectionResetError("the connection was closed")
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            raise OSError("the response is malformed") from error

    def on_header(self, name: bytes, value: bytes) -> None:
        if (lower := name.lower()) not in _OF_ONE_HOP:
            self.headers.append((name, value))
        elif lower == b"content-length":
            self.length = int(value)

    def on_headers_complete(self) -> None:
        assert self._parser is not None
        if (status := self._parser.get_status_code()) != 100:
            self.status = status

    def on_body(self, part: bytes) -> None:
        self._parts.append(part)

    def on_message_complete(self) -> None:
        if self.status and self._parser is not None:
            self._is_complete, self.is_reusable = True, self._parser.should_keep_alive()


def _serialize(request: Request) -> bytes:
    """Returns the request's bytes, with the headers as they came, since any may be signed. The Connection header is
    left out unless it may be signed."""
    names = request.complete_head() or index_headers(request.headers)
    headers, body = request.headers or list(names.items()), request.body
    if b"connection" in names and b"connection" not in names.get(b"authorization", b"") + request.target:
        headers = [one for one in headers if one[0].lower() != b"connection"]
    if b"transfer-encoding" in names:
        body = (b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n"
    start = b"%b %b HTTP/1.%d\r\n" % (request.method, request.target, b"host" in names)
    return b"".join([start, *[b"%b: %b\r\n" % header for header in headers], b"\r\n", body])


class Link:
    """Pools the connections to one other server, and knows whether that server is reachable and serves. Belongs to one
    event loop."""

    def __init__(self, server: PairServer, clock: Clock, is_secure: bool, idle_s_max: float) -> None:
        """`is_secure` means that this server has TLS, and so connects only with TLS. `idle_s_max` must be shorter than
        the other server's keep-alive: a request sent just as its connection closes would have an unknown outcome."""
        self.server, self._clock = server, clock
        self._urls = [url for url in server.addresses if url.startswith("https:") or not is_secure]
        self._idle_s_max = idle_s_max
        self._idle: dict[Origin, deque[Upstream]] = {}
        self._idle_count = 0
        self._busy: set[Upstream] = set()
        self._connecting = asyncio.Semaphore(HANDSHAKES_MAX)
        self.is_serving = False
        """Whether the other server serves calls, as it last said."""
        self.problem = ""
        """Why the other server can't be reached; "" if it can, or has not been tried."""
        self.failed_s = 0.0
        """When `problem` began, by the monotonic clock."""

    @property
    def has_address(self) -> bool:
        """Returns whether there is a URL to try. Settings or versions may rule out any connection."""
        return bool(self._urls)

    @property
    def connection_count(self) -> int:
        return len(self._busy) + self._idle_count

    async def probe(self, purpose: Purpose = Purpose.PROBE) -> None:
        """Finds an address that leads to the server, and whether it serves. Also closes what has been idle too long."""
        self._close_idle(self._clock.monotonic_s() - self._idle_s_max)
        problems: dict[str, str] = {}
        for urls in (self._urls[:1], self._urls[1:]):
            if await self._probe_any(urls, purpose, problems):
                self.problem = ""
                return
            self.is_serving = False
        lack = "it has no TLS" if self.server.addresses else "it has hold_timeout = 0"
        self.failed_s = self.failed_s if self.problem else self._clock.monotonic_s()
        self.problem = "; ".join(f"{url}: {problems[url]}" for url in self._urls) or lack

    async def _probe_any(self, urls: list[str], purpose: Purpose, problems: dict[str, str]) -> bool:
        """Tries the URLs concurrently, and returns whether one answered. That URL is preferred from now on. Adds the
        failures to `problems`."""

        async def try_url(url: str) -> bool:
            try:
                _, writer, self.is_serving = await handshake.connect(url, self.server.peer_key, purpose, Origin())
            except OSError as error:
                problems[url] = _explain(error)
                return False
            writer.close()
            self._urls.sort(key=url.__ne__)
            return True

        attempts = [asyncio.create_task(try_url(url)) for url in urls]
        try:
            for attempt in asyncio.as_completed(attempts):
                if await attempt:
                    return True
            return False
        finally:
            for task in attempts:
                task.cancel()

    async def acquire(self, origin: Origin) -> Upstream | None:
        """Returns a connection for one exchange, to be released; None if there is none now. A burst of calls opens few
        at a time, and mostly takes those that others have released: thousands of handshakes at once would all time
        out."""
        upstream = self._take_idle(origin)
        if upstream is None:
            async with self._connecting:
                if self.is_serving:
                    upstream = self._take_idle(origin) or await self._connect(origin)
        if upstream is not None:
            self._busy.add(upstream)
        return upstream

    def _take_idle(self, origin: Origin) -> Upstream | None:
        idle, oldest_s = self._idle.get(origin), self._clock.monotonic_s() - self._idle_s_max
        while idle:
            upstream, self._idle_count = idle.pop(), self._idle_count - 1
            if upstream.is_open and upstream.idle_since_s > oldest_s:
                return upstream
            upstream.abort()
        return None

    async def _connect(self, origin: Origin) -> Upstream | None:
        """Opens a connection, or returns None if the server can't be reached or does not serve. Whether a server that
        is slow to answer still serves is left to the probes."""
        try:
            opened = await asyncio.ensure_future(
                handshake.connect(self._urls[0], self.server.peer_key, Purpose.FORWARD, origin)
            )
        except OSError as error:
            self.is_serving &= isinstance(error, TimeoutError)
            return None
        if opened.is_serving:
            _enable_keepalive(opened.writer)
            return Upstream(opened, origin)
        opened.writer.transport.abort()
        self.is_serving = False
        return None

    def release(self, upstream: Upstream) -> None:
        """Returns a connection to the pool, or closes it if it can't be kept."""
        self._busy.discard(upstream)
        if upstream.is_reusable and self._idle_s_max and self._idle_count < IDLE_MAX:
            self._idle_count += 1
            upstream.idle_since_s = self._clock.monotonic_s()
            self._idle.setdefault(upstream.origin, deque()).append(upstream)
        else:
            upstream.abort()

    def abort_unanswered(self) -> None:
        for upstream in self._busy:
            if not upstream.status:
                upstream.abort()

    def close(self) -> None:
        """Closes the idle connections and those that still await a response. Responses that have begun are still
        read."""
        self.is_serving, self._idle_s_max = False, 0
        self.abort_unanswered()
        self._close_idle(float("inf"))

    def _close_idle(self, oldest_s: float) -> None:
        for origin, idle in list(self._idle.items()):
            while idle and idle[0].idle_since_s <= oldest_s:
                idle.popleft().abort()
                self._idle_count -= 1
            if not idle:
                del self._idle[origin]


def _enable_keepalive(writer: asyncio.StreamWriter) -> None:
    """Has the kernel end the connection when the other machine falls silent. Unlike a timeout, that tells a partition
    from a long poll or a busy server."""
    if not writer.is_closing():
        connection = writer.get_extra_info("socket")
        with suppress(OSError):  # It has just been reset, which its first read will show.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for name, value in _KEEPALIVE.items():
                if hasattr(socket, name):
                    connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def _explain(error: OSError) -> str:
    if isinstance(error, TimeoutError):
        return "no answer in time"
    return os.strerror(error.errno).lower() if isinstance(error, ConnectionError) and error.errno else str(error)
