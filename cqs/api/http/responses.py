"""Serializes the API's replies as HTTP."""

from email.utils import formatdate
from http import HTTPStatus
from math import inf

from cqs.api.request import SLICE_BYTES, Reply

SERVER = "cqs"
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
TIMED_OUT = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
_PHRASES = {status.value: status.phrase for status in HTTPStatus}


class ReplyWriter:
    """Serializes replies as HTTP for all connections of a process. The Date header is recomputed once per second."""

    def __init__(self) -> None:
        self._own_fields = ""
        self._next_date_s = -inf

    def serialize(self, reply: Reply, now_s: float, length: int = 0) -> bytes:
        """Returns the head and the first slice of the body. `now_s` may be of any monotonic clock. `length` is that of
        the whole body, and is needed if the reply is larger than a slice."""
        if now_s >= self._next_date_s:
            self._own_fields = f"Server: {SERVER}\r\nDate: {formatdate(usegmt=True)}\r\n"
            self._next_date_s = now_s // 1 + 1
        status, body = reply.status, reply.body
        if status == 200 and reply.request_id and not (reply.more or length):
            return (
                f"HTTP/1.1 200 OK\r\nx-amzn-RequestId: {reply.request_id}\r\nContent-Type: {reply.content_type}\r\n"
                f"{self._own_fields}Content-Length: {len(body)}\r\n\r\n"
            ).encode() + body
        start = f"HTTP/1.1 {status} {_PHRASES[status]}\r\n".encode()
        size = "" if status == 204 else f"Content-Length: {length or len(body)}\r\n"
        end = f"{self._own_fields}{size}\r\n".encode()
        return b"".join([start, *[b"%b: %b\r\n" % field for field in reply.headers], end, body[:SLICE_BYTES]])


def announce(reply: Reply, option: bytes) -> Reply:
    """Gives the reply a Connection field of this value, and returns it."""
    reply.more += ((b"Connection", option),)
    return reply
