"""Serializes the API's replies as HTTP. All responses of one event-loop iteration are written together at its end.

    turn   read a ─ answer ─┐  read b ─ answer ─┐  read c ─ answer ─┐
                            └──────── put ──────┴───────────────────┴─► write a, b, c

A client process with many connections is woken once for all of them. Waking a process costs the kernel more than the
write itself: a third of a small call, measured. A single reply waits only for the end of its iteration.
"""

import asyncio
from collections.abc import Callable
from email.utils import formatdate
from http import HTTPStatus
from math import inf

from msgspec.structs import replace

from cqs.api.request import SLICE_BYTES, Reply

SERVER = "cqs"
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
TIMED_OUT = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
_STATUS_LINES = {status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n".encode() for status in HTTPStatus}
_END = f"Server: {SERVER}\r\nContent-Length: %d\r\nDate: %b\r\n\r\n%b".encode()
_ANY = b"%b%b" + _END
_NO_CONTENT = _STATUS_LINES[204] + f"%bServer: {SERVER}\r\nDate: %b\r\n\r\n".encode()
_RESULT = _STATUS_LINES[200] + b"%b: %b\r\n%b: %b\r\n" + _END
"""The form of nearly every response. Its two fields are the request's id and the content type."""


class ReplyWriter:
    """Serializes replies as HTTP for all connections of a process. The Date header is recomputed once per second."""

    def __init__(self) -> None:
        self._date = b""
        self._next_date_s = -inf

    def serialize(self, reply: Reply, now_s: float, length: int = 0) -> bytes:
        """Returns the head and the first slice of the body. `now_s` may be of any monotonic clock. `length` is that of
        the whole body, and is needed if part of it is still to come from another server."""
        if now_s >= self._next_date_s:
            self._date, self._next_date_s = formatdate(usegmt=True).encode(), now_s // 1 + 1
        headers, body = reply.headers, reply.body
        length = length or len(body)
        if length > SLICE_BYTES:
            body = body[:SLICE_BYTES]
        if reply.status == 200 and len(headers) == 2:
            (first, first_value), (second, second_value) = headers
            return _RESULT % (first, first_value, second, second_value, length, self._date, body)
        fields = b"".join([b"%b: %b\r\n" % field for field in headers])
        if reply.status == 204:
            return _NO_CONTENT % (fields, self._date)
        return _ANY % (_STATUS_LINES[reply.status], fields, length, self._date, body)


def announce(reply: Reply, option: bytes) -> Reply:
    """Returns the reply with a Connection field of this value."""
    return replace(reply, headers=[*reply.headers, (b"Connection", option)])


REPLIES_MAX = 32
"""Maximum number of replies written together: the first of them waits for the others."""


class Outbox:
    """Collects the replies of one iteration of the event loop, and writes them together. Belongs to one event loop.
    Preserves the order."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._replies: list[tuple[Callable[[Reply], None], Reply]] = []

    def put(self, write: Callable[[Reply], None], reply: Reply) -> None:
        """Calls `write(reply)` soon."""
        replies = self._replies
        if not replies:
            self._loop.call_soon(self._flush)
        replies.append((write, reply))
        if len(replies) >= REPLIES_MAX:
            self._flush()

    def _flush(self) -> None:
        replies, self._replies = self._replies, []
        for write, reply in replies:
            write(reply)
