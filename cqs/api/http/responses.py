"""Serializes the API's replies as HTTP."""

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
