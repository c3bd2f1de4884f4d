"""Serves a client's HTTP connection, one request at a time, within the connection's deadlines and limits.

    IDLE ─► HEAD ─┬─► BODY ─► CALL: the dispatcher ──► answer ──┬─► WAITING, while the response is unread ─► IDLE
                  ├─► PAGE: aiohttp (`cqs.api.http.exchange`) ──┤
                  └─► refused ─► LINGERING ─► CLOSING ◄─────────┘

A client that closes its half of the connection still gets the answers to its whole requests (RFC 9112, 9.6). The
server can't tell that from a full close, so it ends the client's long polls, and returns their messages to the queue.
No request is cancelled because its client has disconnected.

There is no timer per request: a connection only records when its state began, and one sweep checks all connections.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, suppress
from enum import Enum, auto
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Protocol, cast

from cqs.api.errors import HttpError, RequestShed, RequestTimeout
from cqs.api.forwarding.handshake import PREFACE, Greeter, Host
from cqs.api.http.call_body import CallBody
from cqs.api.http.connections import FULL, IS_FORWARDED, Connections
from cqs.api.http.exchange import Exchange
from cqs.api.http.framing import CLOSE, ChunkedBody, HeadReader, RequestHead, SizedBody, frame_body
from cqs.api.http.head_parser import HeadParser
from cqs.api.http.limits import HttpLimits, check_head
from cqs.api.http.memory_budget import UNCOUNTED_BYTES, MemoryBudget, Reservation
from cqs.api.http.paths import may_be_page, refuse_disabled
from cqs.api.http.probes import answer_early
from cqs.api.http.responses import CONTINUE, TIMED_OUT, ReplyWriter, announce
from cqs.api.http.scheme_log import TLS_START
from cqs.api.http.site import Site
from cqs.api.http.transports import close_if_written, watch_hang_up
from cqs.api.request import SLICE_BYTES, Reply, Request
from cqs.util.aio import run_eagerly
from cqs.util.fair_semaphore import Permit

if TYPE_CHECKING:
    from cqs.api.http.router import Router

PIPELINED_BYTES_MAX = 524_288
"""Reading pauses while more than this waits behind the request being served."""
_LINE_ENDS = b"\r\n"
"""The bytes that are ignored before a request (RFC 9112, 2.2)."""
_NO_HEAD = RequestHead(b"GET", b"/", {})
_log = logging.getLogger("cqs.http")


class Server(Protocol):
    """Holds what the connections of a process share (`cqs.api.http.server`)."""

    site: Site
    limits: HttpLimits
    host: Host | None
    connections: Connections
    budget: MemoryBudget
    writer: ReplyWriter
    router: Router | None
    is_stopping: bool

    def begin_loading(self) -> asyncio.Task[None]:
        """Returns the task that loads the router. When it ends, every connection is resumed."""


class _State(Enum):
    IDLE = auto()
    """No byte of the next request has arrived."""
    HEAD = auto()
    LOADING = auto()
    """The head is complete. Only the router, which is being loaded, knows whether it asks for a page."""
    BODY = auto()
    CALL = auto()
    PAGE = auto()
    WAITING = auto()
    """The next request waits for the event loop's next iteration, and until the client has read the last response."""
    DROPPING = auto()
    """The rest of a body is arriving, although its page has been answered."""
    LINGERING = auto()
    CLOSING = auto()


_IDLE, _CALL = _State.IDLE, _State.CALL
"""Every call passes these states, and a global is read faster than a member of an enumeration."""


class Connection(asyncio.Protocol):
    """Splits one client's input into requests. It has the dispatcher serve the calls of the API, and aiohttp the pages.
    It is the `cqs.api.request.Client` of its requests."""

    _transport: asyncio.Transport
    _has_hung_up: Callable[[], object]
    _parser: HeadParser

    def __init__(self, server: Server) -> None:
        self._server = server
        self._loop = asyncio.get_running_loop()
        self._state, self._since_s = _State.IDLE, self._loop.time()
        self._received = bytearray()
        """What has arrived and is not parsed yet."""
        self._pipelined: Reservation | None = None
        self._reader: HeadReader | None = None
        self._head = _NO_HEAD
        self._call_body: CallBody | None = None
        self._page_body: SizedBody | ChunkedBody | None = None
        """The body of a page, until its last byte is here."""
        self._exchange: Exchange | None = None
        self._permit: Permit | None = None
        self._drained: asyncio.Future[None] | None = None
        self._gone: Callable[[], None] | None = None
        self._has_served = self._is_full = self._is_half_closed = self._is_last = self._is_lost = False
        self.run: asyncio.Task[None] | None = None
        """The task that serves the current call."""
        self.address = ""
        self.is_secure = self.is_forwarded = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._has_hung_up = watch_hang_up(transport)
        peer = transport.get_extra_info("peername")
        self.address = peer[0] if isinstance(peer, tuple) else ""
        self.is_secure = transport.get_extra_info("sslcontext") is not None
        self.is_forwarded = bool(transport.get_extra_info(IS_FORWARDED))
        self._parser = HeadParser(self._server.limits, self.address, is_secure=self.is_secure)
        if self._server.is_stopping or not self._server.connections.admit(self):
            self._transport.write(FULL)
            self._close()

    def data_received(self, data: bytes) -> None:
        """Serves the call that these bytes complete. A usual head, and a small body, need no buffer if each arrives in
        one piece."""
        parsed = self._parser.parse(data, self) if self._state is _IDLE else None
        if not isinstance(parsed, Request):
            if parsed is not None:
                self._state, self._head, self._since_s = _State.BODY, parsed, self._loop.time()
                if not ((data := data[parsed.size :]) or parsed.is_continue_expected):
                    return
            is_body_next = self._state is _State.BODY and self._call_body is None
            body = data if is_body_next and len(data) == self._head.length <= UNCOUNTED_BYTES else self._collect(data)
            if body is None:
                return
            parsed = self._build_request(body)
        self._state = _CALL
        self._server.site.dispatcher.submit(parsed)

    def answer(self, reply: Reply) -> None:
        """Writes the reply to the current call, or reports it as undelivered if the client is gone. The next request is
        served in a later iteration of the event loop."""
        server, transport = self._server, self._transport
        if server.site.is_shedding() if reply.status != 503 else server.site.cannot_serve(reply):
            self._announce(reply, CLOSE)
        elif self._head.option:
            self._announce(reply, self._head.option)
        is_open = not (self._is_lost or transport.is_closing())
        if reply.undelivered is not None and is_open and (self._is_half_closed or self._has_hung_up()):
            self.abort()
            is_open = False
        if len(reply.body) > SLICE_BYTES:
            self.run = run_eagerly(self._answer_in_slices(reply), self._loop)
            return
        if is_open:
            transport.write(server.writer.serialize(reply))
        if reply.undelivered is not None and (not is_open or transport.is_closing()):
            run_eagerly(_report_undelivered(reply.undelivered), self._loop)
        if self._received or self._call_body or self._is_last or self._is_full or self._is_half_closed:
            self._finish()
        else:
            self._state, self._head, self._has_served = _IDLE, _NO_HEAD, True
            self._since_s = inf  # The next sweep notes the time.

    def _announce(self, reply: Reply, option: bytes) -> None:
        announce(reply, option)
        self._is_last |= option == CLOSE

    async def _answer_in_slices(self, reply: Reply) -> None:
        try:
            async with aclosing(reply.slice()) as slices:
                await self._write_slices(reply, slices)
        except OSError:
            self.abort()
        finally:
            if reply.rest is not None:
                reply.rest.close()
            if reply.undelivered is not None and not self._is_open():
                run_eagerly(_report_undelivered(reply.undelivered), self._loop)
            self._finish()

    async def _write_slices(self, reply: Reply, slices: AsyncIterator[bytes]) -> None:
        """Writes a large reply as fast as the client reads it. Returns when the transport has the last slice, or the
        client is gone."""
        start = self._server.writer.serialize(reply, reply.length)
        async for part in slices:
            if self._is_full and self._is_open():
                self._drained = self._loop.create_future()
                await self._drained
            if not self._is_open():
                return
            self._transport.write(start or part)
            start = b""

    def _collect(self, data: bytes) -> bytes | None:
        """Buffers the bytes, and parses as many as the state allows. Returns the body of a call that is complete."""
        if self._state in (_State.LINGERING, _State.CLOSING):
            return None
        self._received += data
        body = None
        try:
            if self._page_body is not None:
                self._pass_page_body(self._page_body)
            if self._state in (_State.IDLE, _State.HEAD):
                self._read_head()
            if self._state is _State.LOADING:
                self._route()
            if self._state is _State.BODY:
                body = self._read_call_body()
        except HttpError as error:
            self._refuse(error)
        self._reserve_pipelined()
        return body

    def _read_head(self) -> None:
        """Reads a head of any form, or the greeting of the other server of a pair. Raises HttpError."""
        received, server = self._received, self._server
        if self._state is _State.IDLE:
            if received and received[0] in _LINE_ENDS:
                received[:] = received.lstrip(_LINE_ENDS)
            if not received:
                return
            self._state = _State.HEAD
            if self._has_served:
                self._since_s = self._loop.time()
            elif received.startswith(TLS_START) and not self.is_secure:
                server.connections.scheme_log.log(self.address, is_port_secure=False)
        if self._reader is None:
            if server.host is not None and not self._has_served and PREFACE.startswith(received[: len(PREFACE)]):
                if len(received) >= len(PREFACE):
                    self._greet(server.host)
                return
            self._reader = HeadReader(server.limits.header_bytes_max)
        if (head := self._reader.read(received)) is not None:
            self._state, self._head, self._reader = _State.LOADING, head, None

    def _greet(self, host: Host) -> None:
        """Leaves the transport to the handshake of a pair, after which a new connection serves it."""
        connections = self._server.connections
        connections.leave(self)
        greeter = Greeter(host, connections, partial(Connection, self._server))
        self._transport.set_protocol(greeter)
        greeter.connection_made(self._transport)
        greeter.data_received(bytes(self._received))
        self._ignore_input(_State.CLOSING)

    def _route(self) -> None:
        """Decides whether the head begins a call or asks for a page, unless that has to wait. Raises HttpError."""
        head, server, pages = self._head, self._server, None
        if may_be_page(head):
            if server.router is None:
                self._do_without_router()
                return
            pages = server.router.find_server(head)
        check_head(head, server.limits, is_page=pages is not None)
        self._since_s = self._loop.time()
        if pages is None:
            self._state = _State.BODY
            return
        body = frame_body(head, server.limits.header_bytes_max, is_decoded=False)
        start = head.raw + body.take(self._received)
        self._state, self._page_body = _State.PAGE, None if body.is_complete else body
        self._exchange = Exchange(self._build_request(b""), server.budget, self._transport, pages, self._end_page)
        self._exchange.feed(start)

    def _do_without_router(self) -> None:
        """Answers a plain probe, or else has the router loaded, which resumes the connection."""
        server = self._server
        if not self._received and (response := answer_early(server.site, self._head, server.limits)):
            self._transport.write(response)
            self._close()
        elif server.begin_loading().done():
            self._close()

    def _read_call_body(self) -> bytes | None:
        """Returns the body if it is complete, and for the dispatcher. A call that offers an upgrade is the last of its
        connection if bytes follow it, since those may be in another protocol. Clients repeat what they pipelined (RFC
        9112, 9.3.2). Raises HttpError."""
        head, server = self._head, self._server
        if self._call_body is None:
            self._call_body = CallBody(head, server.limits, server.budget.reserve(self._shed))
            if head.is_continue_expected and not self._received:
                self._transport.write(CONTINUE)
        if (body := self._call_body.read(self._received)) is None:
            return None
        self._state = _State.CALL
        if self._received and b"upgrade" in head.fields:
            head.option = CLOSE
        if (refusal := refuse_disabled(server.site, head, body)) is None:
            return body
        self.answer(refusal)
        return None

    def _pass_page_body(self, body: SizedBody | ChunkedBody) -> None:
        """Passes what has arrived of the body to aiohttp, or drops it if the page has been answered."""
        try:
            data = body.take(self._received)
        except HttpError as error:
            self._is_last = True
            self._received.clear()
            if self._exchange is None:
                self._linger()
            else:
                self._exchange.end(problem=error)
            return
        if self._exchange is not None:
            self._exchange.feed(data)
        if body.is_complete:
            self._page_body = None
            if self._state is _State.DROPPING:
                self._state, self._since_s = _State.IDLE, self._loop.time()

    def _reserve_pipelined(self) -> None:
        """Counts the bytes that wait behind a request towards the memory budget. If they are shed, the connection is
        aborted."""
        size = len(self._received)
        if size > UNCOUNTED_BYTES:
            self._pipelined = self._pipelined or self._server.budget.reserve(self.abort)
            if not self._pipelined.grow_to(size):
                self.abort()
            elif size > PIPELINED_BYTES_MAX:
                self._transport.pause_reading()
        elif self._pipelined is not None:
            self._pipelined.release()
            self._pipelined = None

    def _end_page(self, exchange: Exchange) -> None:
        self._state, self._exchange = _State.WAITING, None
        self._is_last |= not exchange.is_kept
        if exchange.problem is not None:
            self._refuse(exchange.problem)
        elif self._is_last and self._page_body is not None:
            self._linger()
        else:
            self._finish()

    def _finish(self) -> None:
        """Frees what an answered request holds, and goes on to the next request or closes."""
        self._state, self._since_s, self._head, self._has_served = _State.WAITING, self._loop.time(), _NO_HEAD, True
        self._release()
        if self._is_last:
            self._close()
        else:
            self._loop.call_soon(self.resume)

    def _release(self) -> None:
        if self._call_body is not None:
            self._call_body.release()
        if self._permit is not None:
            self._permit.resize(0)
        self._call_body = self._permit = None

    def resume(self) -> None:
        """Goes on with a request that has waited for its turn or for the router, if there is one."""
        if self._state not in (_State.WAITING, _State.LOADING) or not self._is_open():
            return
        if self._state is _State.WAITING:
            if self._is_full:
                return
            self._state = _State.IDLE if self._page_body is None else _State.DROPPING
        if self._pipelined is not None:  # Bytes that become a body must not count twice.
            self._pipelined.release()
        self._transport.resume_reading()
        self.data_received(b"")
        if self._is_half_closed:
            self._close_if_drained()

    def eof_received(self) -> bool:
        self._is_half_closed, self._since_s = True, self._loop.time()
        if self._gone is not None:
            self._gone()
        self._close_if_drained()
        return True

    def _close_if_drained(self) -> None:
        """Closes the connection after the end of its input, if no whole request is left to answer."""
        if self._exchange is not None:
            if self._page_body is not None and not self._exchange.is_answered:
                self._exchange.end()
        elif self._state not in (_State.LOADING, _State.CALL, _State.WAITING):
            self._close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._server.connections.leave(self)
        self._ignore_input(_State.CLOSING)
        self._wake_writer()
        if self._exchange is not None:
            self._exchange.end()
        if self._gone is not None:
            self._gone()

    def pause_writing(self) -> None:
        self._is_full = True
        self._server.connections.unread.enter(self, self._loop.time())
        if self._exchange is not None:
            self._exchange.protocol.pause_writing()
        elif self._state in (_State.IDLE, _State.DROPPING):
            self._state = _State.WAITING

    def resume_writing(self) -> None:
        self._is_full, self._since_s = False, self._loop.time()
        self._server.connections.unread.leave(self)
        self._wake_writer()
        if self._exchange is not None:
            self._exchange.protocol.resume_writing()
        else:  # asyncio can't close from within this method.
            self._loop.call_soon(self._close if self._state is _State.CLOSING else self.resume)

    def _wake_writer(self) -> None:
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)

    def is_client_there(self) -> bool:
        return not (self._is_lost or self._is_half_closed or self._transport.is_closing() or self._has_hung_up())

    def _is_open(self) -> bool:
        return not (self._is_lost or self._transport.is_closing())

    def when_gone(self, call: Callable[[], None] | None) -> None:
        self._gone = call
        if call is not None and (self._is_lost or self._is_half_closed):
            call()

    def end_forwarded_wait(self) -> None:
        if self.is_forwarded and self._gone is not None:
            self._gone()

    def hold(self, permit: Permit) -> None:
        self._permit = permit

    def unread(self) -> int:
        held = 0 if self._permit is None else self._permit.size
        return 0 if self._is_lost else held + self._transport.get_write_buffer_size()

    @property
    def is_busy(self) -> bool:
        """Returns whether a call or a page is being served."""
        return self._state in (_State.CALL, _State.PAGE)

    @property
    def is_serving_page(self) -> bool:
        return self._state is _State.PAGE

    def sweep(self, now_s: float) -> None:
        """Ends the connection if its state has lasted too long. A client that has a response to read is left to
        `cqs.api.http.connections`."""
        self._since_s = min(self._since_s, now_s)
        lasted_s = now_s - self._since_s
        if lasted_s <= self._server.limits.shortest_s:
            return
        if self._is_full or lasted_s <= self._find_time_allowed_s() or not self._is_open():
            return
        if self._state is _State.BODY:
            self._refuse(RequestTimeout())
            return
        if self._state is _State.HEAD:
            self._transport.write(TIMED_OUT)
        self._close()

    def _find_time_allowed_s(self) -> float:
        limits = self._server.limits
        match self._state:
            case _State.IDLE if self._has_served:
                return limits.idle_s_max
            case _State.IDLE | _State.HEAD:
                return limits.header_s_max
            case _State.BODY:
                return limits.find_body_s_max(self._call_body.size if self._call_body else 0)
            case _State.CALL | _State.PAGE if self._is_half_closed:
                return inf if self._exchange and self._exchange.is_answered else limits.half_closed_s_max
            case _State.DROPPING | _State.LINGERING:
                return limits.linger_s_max
        return inf

    def stop(self, *, is_patient: bool = False) -> None:
        """Closes the connection for a stopping server, after the response if a head is complete. With `is_patient`, it
        also waits for a head that has begun, and for a connection's first request."""
        self._is_last = True
        is_head_awaited = self._state is _State.HEAD or (self._state is _State.IDLE and not self._has_served)
        if not (self.is_busy or self._state in (_State.LOADING, _State.BODY) or (is_patient and is_head_awaited)):
            self._close()

    def cancel(self) -> None:
        """Cancels the call, and aborts the connection."""
        if self._state is _State.CALL and self.run is not None:
            self.run.cancel()
        self.abort()

    def abort(self) -> None:
        self._ignore_input(_State.CLOSING)
        if not self._is_lost:
            self._transport.abort()

    def _build_request(self, body: bytes) -> Request:
        head = self._head
        fields = None if head.repeats_name else head.fields
        return Request(
            head.method, head.target, head.headers, body, self.address, self, fields, self.is_secure, head.is_plain
        )

    def _shed(self) -> None:
        self._refuse(RequestShed())

    def _refuse(self, error: HttpError) -> None:
        """Ends the connection: it is unknown where the next request would begin. Logged at debug level: scanners send
        plenty of bad requests."""
        if self._is_open():
            _log.debug("bad request from %s: %s", self.address, type(error).__name__)
            reply = self._server.site.dispatcher.reject(error, self._build_request(b""))
            if self._head.method == b"HEAD":
                reply.body = b""
            self._transport.write(self._server.writer.serialize(announce(reply, CLOSE)))
        self._linger()

    def _linger(self) -> None:
        """Closes in stages, as a close with unread input could destroy the response on its way (RFC 9112, 9.6)."""
        if self._is_half_closed or self._server.is_stopping or not self._is_open():
            self._close()
            return
        self._ignore_input(_State.LINGERING)
        self._since_s = self._loop.time()
        self._transport.resume_reading()
        if self._transport.can_write_eof():
            with suppress(OSError):
                self._transport.write_eof()

    def _close(self) -> None:
        self._ignore_input(_State.CLOSING)
        if self._is_open():
            close_if_written(self._transport)

    def _ignore_input(self, state: _State) -> None:
        """Drops all input, and enters the state. A request that is being served keeps its state and its memory."""
        self._is_last, self._reader, self._page_body = True, None, None
        self._received.clear()
        self._reserve_pipelined()
        if not self.is_busy:
            self._state = state
            self._release()


async def _report_undelivered(undelivered: Callable[[], Awaitable[None]]) -> None:
    """Reports that an answer was not delivered; logs a failure of doing so."""
    try:
        await undelivered()
    except Exception as error:
        _log.warning("the messages of an undelivered response could not be released: %s", error)
