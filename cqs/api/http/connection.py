"""Serves a client's HTTP connection with aiohttp, when its requests are not simple enough for `fast_path`. It enforces
the connection's deadlines and limits, and gives aiohttp one request at a time (`cqs.api.http.exchange`).

    connect ──► head awaited ──► request served ──► rest of the body dropped ──► idle ──► head awaited ──► …
                 header_s_max     body: see body.py   linger_s_max                idle_s_max
                 then 408, or     the response: as long as it
                 silence if silent  takes; unread: connections.py

A client that closes its half of the connection still gets the answers to its whole requests (RFC 9112, 9.6). But that
looks like any close, so its receives stop waiting, and their messages go back instead of being written.

There is no timer per request: a connection only records its deadline, and one sweep checks all connections.
"""

from __future__ import annotations

import asyncio
import logging
import select
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Protocol, cast

from cqs.api.errors import HttpError, RequestShed
from cqs.api.http.connections import Connections
from cqs.api.http.exchange import Exchange
from cqs.api.http.framing import ChunkedBody, HeadReader, SizedBody, frame_body
from cqs.api.http.limits import HttpLimits
from cqs.api.http.memory_budget import UNCOUNTED_BYTES, MemoryBudget
from cqs.api.http.scheme_log import TLS_START
from cqs.api.request import Request
from cqs.util.fair_semaphore import Permit

if TYPE_CHECKING:
    from aiohttp import web

_TIMED_OUT = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
FULL = (
    b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n"
    b"Retry-After: 1\r\nx-amz-retry-after: 1000\r\n\r\n"
)
IS_FORWARDED = "cqs.is_forwarded"
"""The key for `get_extra_info` that marks a connection from the other server of a pair."""
LINE_ENDS = b"\r\n"
"""The bytes that are ignored before a request (RFC 9112, 2.2)."""
PIPELINED_BYTES_MAX = 524_288
"""Reading pauses while more than this waits behind the request being served."""
_HANG_UP = getattr(select, "POLLRDHUP", select.POLLHUP)
_UNREADABLE = Request(b"GET", b"/", [])
_log = logging.getLogger("cqs.http")


class Routes(Protocol):
    """Decides what becomes of a request whose head is complete."""

    def route(self, request: Request, is_http_11: bool) -> web.Server | HttpError:
        """Returns the server for the request, or why its head is refused."""

    def build_refusal(self, error: HttpError, request: Request) -> bytes:
        """Returns a whole response, which announces the end of the connection."""


class Connection(asyncio.Protocol):
    """Splits one client's input into requests, and has aiohttp serve them one at a time. Its requests wait until
    `begin` is called."""

    _transport: asyncio.Transport
    _has_hung_up: Callable[[], object]
    _routes: Routes

    def __init__(self, connections: Connections, limits: HttpLimits, budget: MemoryBudget) -> None:
        self._has_routes = False
        self._connections = connections
        self._limits = limits
        self._budget = budget
        self._loop = asyncio.get_running_loop()
        self._received = bytearray()
        """What has arrived and is not parsed yet."""
        self._pipelined = budget.reserve(self.abort)
        self._head: HeadReader | None = None
        self._body: SizedBody | ChunkedBody | None = None
        """The body that is arriving, or None once its last byte is here."""
        self._exchange: Exchange | None = None
        self._permit: Permit | None = None
        self._gone: Callable[[], None] | None = None
        self._due_s = self._loop.time() + limits.header_s_max
        """When the connection is closed, unless a request is being served to a client that is there."""
        self._has_served = self._is_full = self._is_over = self._is_stopping = self._is_lost = False
        self._is_half_closed = False
        self.address = ""
        self.is_secure = self.is_forwarded = False
        self.is_shed = False
        """Whether the request was refused for lack of memory, and all its bytes but the head were dropped."""

    def begin(self, routes: Routes) -> None:
        """Serves requests from now on, first those that have waited. The time for a head starts anew."""
        self._routes, self._has_routes = routes, True
        if self._received:
            self._resume()

    @property
    def _is_held(self) -> bool:
        """Returns whether no request may begin: there are no routes yet, or the client has not read the last
        response."""
        return self._is_full or not self._has_routes

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._has_hung_up = watch_hang_up(transport)
        peer = transport.get_extra_info("peername")
        self.address = peer[0] if isinstance(peer, tuple) else ""
        self.is_secure = transport.get_extra_info("sslcontext") is not None
        self.is_forwarded = bool(transport.get_extra_info(IS_FORWARDED))
        if not self._connections.admit(self):
            self._transport.write(FULL)
            self._close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._connections.leave(self)
        self._ignore_input()
        if self._exchange is not None:
            self._exchange.end()
        if self._gone is not None:
            self._gone()

    def data_received(self, data: bytes) -> None:
        if not self._is_over:
            self._received += data
            self._advance()

    def eof_received(self) -> bool:
        self._is_half_closed = True
        self._due_s = self._loop.time() + self._limits.half_closed_s_max
        if self._gone is not None:
            self._gone()
        self._close_if_drained()
        return True

    def pause_writing(self) -> None:
        self._is_full = True
        self._connections.unread.enter(self, self._loop.time())
        if self._exchange is not None:
            self._exchange.protocol.pause_writing()

    def resume_writing(self) -> None:
        self._is_full = False
        self._connections.unread.leave(self)
        if self._exchange is not None:
            self._exchange.protocol.resume_writing()
        else:
            self._resume()

    def is_client_there(self) -> bool:
        return not self._is_half_closed and self._is_open() and not self._has_hung_up()

    def _is_open(self) -> bool:
        return not self._is_lost and not self._transport.is_closing()

    def when_gone(self, call: Callable[[], None] | None) -> None:
        self._gone = call
        if call is not None and (self._is_lost or self._is_half_closed):
            call()

    def end_forwarded_wait(self) -> None:
        if self.is_forwarded and self._gone is not None:
            self._gone()

    @property
    def is_busy(self) -> bool:
        return self._exchange is not None

    def hold(self, permit: Permit) -> None:
        if self._exchange is None:
            permit.resize(0)
        else:
            self._permit = permit

    def unread(self) -> int:
        held = 0 if self._permit is None else self._permit.size
        return 0 if self._is_lost else held + self._transport.get_write_buffer_size()

    def sweep(self, now_s: float) -> None:
        is_limited = self._exchange is None or (self._is_half_closed and not self._exchange.is_answered)
        if is_limited and not self._is_held and now_s > self._due_s and self._is_open():
            if self._head is not None:
                self._transport.write(_TIMED_OUT)
            self._close()

    def stop(self) -> None:
        """Closes the connection for a stopping server, after the response if a request is being served."""
        self._is_stopping = True
        if self._exchange is None:
            self._close()

    def abort(self) -> None:
        self._ignore_input()
        self._transport.abort()

    def _advance(self) -> None:
        """Parses what it can: nothing behind a request that is being served, or whose response is unread."""
        if self._body is not None:
            self._read_body(self._body)
        if self._received and self._body is None and self._exchange is None and not self._is_held:
            self._read_head()
        self._reserve_pipelined()

    def _read_head(self) -> None:
        if self._head is None:
            if self._received[0] in LINE_ENDS:
                self._received = self._received.lstrip(LINE_ENDS)
            if not self._received:
                return
            if self._received.startswith(TLS_START) and not (self.is_secure or self._has_served):
                self._connections.scheme_log.log(self.address, is_port_secure=False)
            self._head = HeadReader(self._limits.header_bytes_max)
            if self._has_served:
                self._due_s = self._loop.time() + self._limits.header_s_max
        head = self._head
        try:
            if not head.read(self._received):
                return
        except HttpError as error:
            self._refuse(error, _UNREADABLE)
            return
        self._head, self._has_served = None, True
        request = Request(
            head.method, bytes(head.target), head.headers, b"", self.address, self, is_secure=self.is_secure
        )
        server = RequestShed() if self.is_shed else self._routes.route(request, head.version != "1.0")
        if isinstance(server, HttpError):
            self._refuse(server, request)
            return
        body = frame_body(head.headers, self._limits.header_bytes_max)
        try:
            start = body.take(self._received)
        except HttpError as error:
            self._refuse(error, request)
            return
        self._body = None if body.is_complete else body
        self._exchange = Exchange(request, self._budget, self._transport, server, self._finish)
        self._exchange.feed(bytes(head.raw) + start)

    def _read_body(self, body: SizedBody | ChunkedBody) -> None:
        """Passes on what has arrived of the body; drops it if the request has been answered."""
        try:
            data = body.take(self._received)
        except HttpError as error:
            self._ignore_input()
            if self._exchange is not None:
                self._exchange.end(problem=error)
            return
        if self._exchange is not None:
            self._exchange.feed(data)
        if body.is_complete:
            self._body = None
            self._due_s = self._loop.time() + self._limits.idle_s_max

    def _reserve_pipelined(self) -> None:
        """Counts the bytes that wait behind a request towards the memory budget. If they are shed, the connection is
        aborted."""
        size = len(self._received)
        if size <= UNCOUNTED_BYTES:
            self._pipelined.release()
        elif not self._pipelined.grow_to(size):
            self.abort()
        elif size > PIPELINED_BYTES_MAX:
            self._transport.pause_reading()

    def _finish(self, exchange: Exchange) -> None:
        self._exchange = None
        if self._permit is not None:
            self._permit.resize(0)
        if self._is_stopping or not self._is_open():
            self._close()
        elif exchange.problem is not None:
            self._refuse(exchange.problem, exchange.request)
        elif exchange.is_kept and not self._is_over:
            self._resume()
        elif self._body is not None:
            self._linger()
        else:
            self._close()

    def _resume(self) -> None:
        """Goes on to the next request."""
        if self._is_stopping:
            self._loop.call_soon(self._close)  # asyncio can't close from within `resume_writing`.
        if self._is_over or not self._is_open():
            return
        limits = self._limits
        wait_s = limits.idle_s_max if self._has_served else limits.header_s_max
        self._due_s = self._loop.time() + (wait_s if self._body is None else limits.linger_s_max)
        self._transport.resume_reading()
        self._advance()
        if self._is_half_closed:
            self._loop.call_soon(self._close_if_drained)

    def _close_if_drained(self) -> None:
        """Closes the connection after the end of its input, if no whole request is left to answer."""
        if self._exchange is None:
            if not (self._is_held and self._received):
                self._close()
        elif self._body is not None and not self._exchange.is_answered:
            self._exchange.end()

    def _refuse(self, error: HttpError, request: Request) -> None:
        """Ends the connection: it is unknown where the next request would begin. Logged at debug level: scanners send
        plenty of bad requests."""
        _log.debug("bad request from %s: %s", self.address, type(error).__name__)
        self._transport.write(self._routes.build_refusal(error, request))
        self._linger()

    def _linger(self) -> None:
        """Closes in stages, as a close with unread input could destroy the response on its way (RFC 9112, 9.6)."""
        self._ignore_input()
        self._due_s = self._loop.time() + self._limits.linger_s_max
        if self._is_half_closed:
            self._close()
        elif self._is_open():
            self._transport.resume_reading()
            if self._transport.can_write_eof():
                with suppress(OSError):
                    self._transport.write_eof()

    def _close(self) -> None:
        self._ignore_input()
        self._is_stopping = True
        close_if_written(self._transport)

    def _ignore_input(self) -> None:
        self._is_over = True
        self._head = None
        self._received.clear()
        self._pipelined.release()


def watch_hang_up(transport: asyncio.BaseTransport) -> Callable[[], object]:
    """Returns a function that asks the kernel whether the peer has closed. Call that only while the transport is open.
    The event loop tells too late:

        client                  server                                  without asking
        ──────                  ──────                                  ──────────────
        sends a receive         is stalled
        gives up, and closes    reads the receive                       hides messages; the write succeeds
                                reads the end, an iteration later
    """
    poller, connection = select.poll(), transport.get_extra_info("socket")
    if connection is not None and not transport.is_closing():
        poller.register(connection.fileno(), _HANG_UP)
    return partial(poller.poll, 0)


def close_if_written(transport: asyncio.Transport) -> None:
    """Closes the transport if all its output is written. If bytes are still buffered, pauses the protocol instead,
    which calls this again when it is resumed. Until then the limits for unread responses apply; uvloop could not abort
    a transport that is closing."""
    if transport.is_closing():
        return
    if transport.get_write_buffer_size():
        transport.set_write_buffer_limits(0)
    else:
        transport.close()


async def report_undelivered(undelivered: Callable[[], Awaitable[None]]) -> None:
    """Reports that an answer was not delivered; logs a failure of doing so."""
    try:
        await undelivered()
    except Exception as error:
        _log.warning("the messages of an undelivered response could not be released: %s", error)
