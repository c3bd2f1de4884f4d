"""Serializes the API's replies as HTTP."""

from email.utils import formatdate
from http import HTTPStatus

from cqs.api.request import SLICE_BYTES, Reply

SERVER = "cqs"
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
TIMED_OUT = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
_PHRASES = {status.value: status.phrase for status in HTTPStatus}


class ReplyWriter:
    """Serializes replies as HTTP for all connections of a process. They have the same Date until `forget_date`."""

    def __init__(self) -> None:
        self.forget_date()

    def forget_date(self) -> None:
        """Has the next reply read the clock. Call it about once a second."""
        self._own_fields = b""
        self._result_forms: dict[str, bytes] = {}
        """The answer to a successful call by content type, with gaps for the id, the length and the body."""

    def serialize(self, reply: Reply, length: int = 0) -> bytes:
        """Returns the head and the first slice of the body. `length` is that of the whole body, and is needed if the
        reply is larger than a slice."""
        if reply.status != 200 or reply.more or length or not reply.request_id:
            return self._write_head(reply, b"%d" % (length or len(reply.body))) + reply.body[:SLICE_BYTES]
        if (form := self._result_forms.get(reply.content_type)) is None:
            form = self._write_head(Reply(200, b"", reply.content_type, "%b"), b"%d") + b"%b"
            self._result_forms[reply.content_type] = form
        return form % (reply.request_id.encode(), len(reply.body), reply.body)

    def _write_head(self, reply: Reply, length: bytes) -> bytes:
        self._own_fields = self._own_fields or f"Server: {SERVER}\r\nDate: {formatdate(usegmt=True)}\r\n".encode()
        start = f"HTTP/1.1 {reply.status} {_PHRASES[reply.status]}\r\n".encode()
        fields = reply.headers if reply.status == 204 else [*reply.headers, (b"Content-Length", length)]
        return b"".join([start, *[b"%b: %b\r\n" % field for field in fields], self._own_fields, b"\r\n"])


def announce(reply: Reply, option: bytes) -> Reply:
    """Gives the reply a Connection field of this value, and returns it."""
    reply.more += ((b"Connection", option),)
    return reply
