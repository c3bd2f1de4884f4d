"""Reads the body of a page's request within its limits: no more bytes than allowed, not from a client that sends too
slowly, and only while the memory budget lasts.

bytes due │                      ______ body_s_max: the end
          │                 ____/
          │            ____/  body_rate_min bytes per second
          │___________/
          └───────────┬─────────────── seconds
                      body_grace_s
"""

import asyncio

from aiohttp import StreamReader, web

from cqs.api.errors import BadRequest, RequestEntityTooLarge, RequestShed, RequestTimeout
from cqs.api.http.exchange import find_exchange
from cqs.api.http.limits import HttpLimits
from cqs.api.http.memory_budget import MemoryBudget


class Body:
    """Reads one request's body within the limits on size, time and memory. It holds a reservation in the memory budget
    until `release`."""

    __slots__ = ("_content", "_due", "_is_shed", "_limits", "_reservation")

    def __init__(self, content: StreamReader, limits: HttpLimits, budget: MemoryBudget) -> None:
        self._content = content
        self._limits = limits
        self._reservation = budget.reserve(self._shed)
        self._is_shed = False
        self._due: asyncio.Timeout | None = None

    async def read(self) -> bytes:
        """Returns the whole body; call it once. Raises RequestEntityTooLarge, RequestTimeout, RequestShed, and
        BadRequest when the body is cut off or its chunks are malformed. aiohttp raises RuntimeError if the client
        disconnected before reading began."""
        try:
            if self._content.is_eof():
                body = self._content.read_nowait()
                self._check(len(body))
            else:
                body = await self._read_slowly()
        except TimeoutError as error:
            raise (RequestShed() if self._is_shed else RequestTimeout()) from error
        except (web.RequestPayloadError, ConnectionError, ValueError, RuntimeError) as error:
            raise BadRequest("The body is incomplete or not well-formed.") from error
        self._reservation.pin()
        return body

    def release(self) -> None:
        """Returns the body's memory to the budget. Idempotent."""
        self._reservation.release()

    async def _read_slowly(self) -> bytes:
        """Reads a body that is still arriving, under its deadlines. On failure, the content keeps the error, whose
        traceback references this frame, in a cycle. The frame therefore drops the bytes; otherwise they would stay
        until a full garbage collection."""
        start_s = asyncio.get_running_loop().time()
        body, chunk = bytearray(), b""
        try:
            while True:
                async with asyncio.timeout_at(start_s + self._limits.find_body_s_max(len(body))) as self._due:
                    chunk = await self._content.readany()
                if not chunk:
                    return bytes(body)
                body += chunk
                self._check(len(body))
        finally:
            del body, chunk

    def _check(self, size: int) -> None:
        if size > self._limits.body_bytes_max:
            raise RequestEntityTooLarge(self._limits.body_bytes_max)
        if not self._reservation.grow_to(size):
            raise RequestShed

    def _shed(self) -> None:
        """Moves the deadline to now, because another request needs the memory."""
        self._is_shed = True
        if self._due is not None and not self._due.expired():
            self._due.reschedule(0)


def open_body(request: web.BaseRequest, limits: HttpLimits) -> Body:
    """Returns the body of a request to an application mounted beside the API, on the budget of its connection; outside
    of `HttpServer`, which happens only in tests, on a budget of its own."""
    exchange = find_exchange(request)
    budget = MemoryBudget(limits.requests_bytes_max) if exchange is None else exchange.budget
    return Body(request.content, limits, budget)
