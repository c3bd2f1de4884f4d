"""Lets aiohttp serve one request for a page, through its documented interface alone.

    Connection ── the request's bytes ──► Exchange ──► a new protocol from a `web.Server` ──► handler
               ◄───── the response ────── (is its transport)

To aiohttp, each request is a connection of its own, which is lost once the response is written. So it never queues a
request, and keeps nothing from one to the next.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from cqs.api.errors import BadRequest, HttpError
from cqs.api.http.framing import MALFORMED
from cqs.api.http.memory_budget import MemoryBudget
from cqs.api.http.responses import SERVER
from cqs.api.request import Request

if TYPE_CHECKING:
    from aiohttp import web

_STATUS = slice(len("HTTP/1.1 "), len("HTTP/1.1 400"))


class Exchange(asyncio.Transport):
    """Acts as aiohttp's transport for one request and its response. Handlers find it as `request.transport`, which is
    None once it has ended."""

    def __init__(
        self,
        request: Request,
        budget: MemoryBudget,
        transport: asyncio.Transport,
        server: web.Server,
        on_end: Callable[[Exchange], None],
    ) -> None:
        """`request`: without its body. `on_end` is called once, soon after `end`."""
        super().__init__()
        self.request = request
        self.budget = budget
        self.is_answered = False
        """Whether a handler has begun its response."""
        self.is_kept = False
        """Whether the response allows another request on the connection."""
        self.problem: HttpError | None = None
        """Why the request is refused, in place of a handler's response."""
        self._transport = transport
        self._on_end = on_end
        self._has_ended = False
        self._context = contextvars.copy_context()
        self.protocol: asyncio.Protocol = server()
        self.protocol.connection_made(self)

    def feed(self, data: bytes | bytearray) -> None:
        """Passes bytes of the request to aiohttp."""
        if data and not self._has_ended:
            self.protocol.data_received(bytes(data))

    def begin_response(self, response: web.StreamResponse) -> None:
        """Marks the request as answered, and adds this server's headers. Call before a head is written. A request that
        offers an upgrade is the last of its connection, since what follows may be in another protocol. Clients repeat
        what they pipelined (RFC 9112, 9.3.2)."""
        self.is_answered = True
        response.headers["Server"] = SERVER
        if any(name.lower() == b"upgrade" for name, _ in self.request.headers):
            response.force_close()
            response.headers["Connection"] = "close"

    def end(self, *, is_kept: bool = False, problem: HttpError | None = None) -> None:
        """Ends the exchange, so that nothing is read or written any more. Only the first call counts."""
        if not self._has_ended:
            self._has_ended, self.is_kept = True, is_kept
            self.problem = None if self.is_answered or problem is None else problem.with_traceback(None)
            asyncio.get_running_loop().call_soon(self._report_end, context=self._context)

    def _report_end(self) -> None:
        """Tells aiohttp and the connection that the exchange has ended. aiohttp never gets a reason: it would raise it
        where an answer is being written, and the error and that frame would reference each other, and the answer, until
        a full garbage collection."""
        self.protocol.connection_lost(None)
        self._on_end(self)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self.is_answered and data[_STATUS] == b"400":  # aiohttp's parser is stricter than ours in places.
            self.end(problem=BadRequest(MALFORMED))
        elif not self.is_closing():
            self._transport.write(data)

    def close(self) -> None:
        self.end()

    def abort(self) -> None:
        if not self._has_ended:
            self._transport.abort()

    def is_closing(self) -> bool:
        return self._has_ended or self._transport.is_closing()

    def pause_reading(self) -> None:
        if not self.is_closing():
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        if not self.is_closing():
            self._transport.resume_reading()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        return self._transport.get_write_buffer_size()


def find_exchange(request: web.BaseRequest) -> Exchange | None:
    """Returns the request's exchange, or None if it has ended, or if the request did not come through `HttpServer`."""
    return request.transport if isinstance(request.transport, Exchange) else None
