"""Finds where a request ends, and refuses what is not well-formed HTTP/1.

httptools validates, but does not say at which byte a head or a chunked body ends. Both end with an empty line, so it
gets the input in pieces that stop at each one.
"""

import re
from contextlib import suppress
from types import SimpleNamespace

import httptools
import msgspec

from cqs.api.errors import BadRequest, RequestHeaderFieldsTooLarge
from cqs.api.request import Head, Headers, index_headers

_EMPTY_LINE = re.compile(rb"[^\r\n]\r\n\r\n")
_OVERLAP_BYTES = 4
"""How many bytes of a match of _EMPTY_LINE may lie in earlier input."""
_PIECE_BYTES_MAX = 1_024
_CHUNKED_HEAD = b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
MALFORMED = "Not a valid HTTP request."
CLOSE, KEEP_ALIVE = b"close", b"keep-alive"


class RequestHead(msgspec.Struct, gc=False):
    """Holds the head of a request. `HeadParser` leaves the members after `is_plain` at their defaults, and
    `HeadReader` leaves `size`, `length` and `is_plain` (`cqs.api.request.Request`)."""

    method: bytes
    target: bytes
    fields: Head
    size: int = 0
    """The number of bytes of the head."""
    length: int = 0
    """The number of bytes of the body."""
    is_continue_expected: bool = False
    is_plain: bool = False
    headers: Headers = ()
    """The fields as they came."""
    repeats_name: bool = False
    is_http_11: bool = True
    option: bytes = b""
    """The value of the response's Connection field, or b"" if it needs none."""
    raw: bytes = b""

    @property
    def path(self) -> str:
        return self.target.partition(b"?")[0].decode("utf-8", "surrogateescape")


class _Parser:
    """Wraps httptools' parser with these callbacks. They must not refer to its owner: the cycle would keep the
    input."""

    def __init__(self, **callbacks: object) -> None:
        self.parser = httptools.HttpRequestParser(SimpleNamespace(**callbacks))
        self._last = b""

    def take_piece(self, received: bytearray) -> bytes:
        """Removes the next piece from `received`, and parses it. Raises BadRequest."""
        window = self._last + received[:_PIECE_BYTES_MAX]
        if found := _EMPTY_LINE.search(window):
            window = window[: found.end()]
        piece, self._last = window[len(self._last) :], window[-_OVERLAP_BYTES:]
        del received[: len(piece)]
        try:
            with suppress(httptools.HttpParserUpgrade):
                self.parser.feed_data(piece)
        except httptools.HttpParserError as error:
            raise BadRequest(MALFORMED) from error
        return piece


class HeadReader:
    """Reads one head of any form."""

    def __init__(self, bytes_max: int) -> None:
        """`bytes_max` limits the size of the head. It only bounds what is buffered, and is not checked exactly."""
        target = bytearray()
        headers: list[tuple[bytes, bytes]] = []
        ends: list[None] = []
        self._parser = _Parser(
            on_url=target.extend,
            on_header=lambda name, value: headers.append((name, value.rstrip(b" \t"))),
            on_headers_complete=lambda: ends.append(None),
        )
        self._bytes_max = bytes_max + _PIECE_BYTES_MAX
        self._ends = ends
        self._raw, self._target, self._headers = bytearray(), target, headers

    def read(self, received: bytearray) -> RequestHead | None:
        """Removes the head's bytes from `received`. Returns the head once it is complete. Raises HttpError."""
        while received and not self._ends:
            self._raw += self._parser.take_piece(received)
            if len(self._raw) > self._bytes_max:
                raise RequestHeaderFieldsTooLarge
        if not self._ends:
            return None
        version = self._parser.parser.get_http_version()
        if len(self._ends) > 1 or version.startswith("0"):
            raise BadRequest("Only HTTP/1.1 and HTTP/1.0 are spoken here.")
        fields, is_http_11 = index_headers(self._headers), version != "1.0"
        return RequestHead(
            self._parser.parser.get_method(),
            bytes(self._target),
            fields,
            is_continue_expected=is_http_11 and fields.get(b"expect", b"").lower() == b"100-continue",
            headers=self._headers,
            repeats_name=len(fields) < len(self._headers),
            is_http_11=is_http_11,
            option=_choose_option(self._headers, is_http_11),
            raw=bytes(self._raw),
        )


def _choose_option(headers: Headers, is_http_11: bool) -> bytes:
    """Returns the value of the response's Connection field (RFC 9112, 9.3)."""
    lines = [value.lower() for name, value in headers if name.lower() in (b"connection", b"proxy-connection")]
    asked = {option.strip() for option in b",".join(lines).split(b",")}
    if is_http_11:
        return CLOSE if CLOSE in asked else b""
    return KEEP_ALIVE if KEEP_ALIVE in asked else CLOSE


class SizedBody:
    """Finds the end of a body with a Content-Length."""

    def __init__(self, length: int) -> None:
        self._left = length

    @property
    def is_complete(self) -> bool:
        return not self._left

    def take(self, received: bytearray) -> bytearray:
        """Removes the body's bytes from `received`, and returns them."""
        taken = received[: self._left]
        del received[: len(taken)]
        self._left -= len(taken)
        return taken


class ChunkedBody:
    """Finds the end of a body in chunks. It has a parser of its own, because httptools skips the body of an offer to
    upgrade."""

    def __init__(self, trailer_bytes_max: int, is_decoded: bool) -> None:
        state = SimpleNamespace(is_complete=False, trailer_bytes=None, taken=bytearray())

        def on_body(data: bytes) -> None:
            state.trailer_bytes = None
            if is_decoded:
                state.taken += data

        self._parser = _Parser(
            on_chunk_header=lambda: setattr(state, "trailer_bytes", 0),  # A chunk without data is the last.
            on_body=on_body,
            on_message_complete=lambda: setattr(state, "is_complete", True),
        )
        self._parser.parser.feed_data(_CHUNKED_HEAD)
        self._state = state
        self._trailer_bytes_max, self._is_decoded = trailer_bytes_max, is_decoded

    @property
    def is_complete(self) -> bool:
        return bool(self._state.is_complete)

    def take(self, received: bytearray) -> bytearray:
        """Removes the body's bytes from `received`, and returns them. Raises HttpError."""
        state = self._state
        taken = state.taken = bytearray()
        while received and not state.is_complete:
            piece = self._parser.take_piece(received)
            if not self._is_decoded:
                taken += piece
            if state.trailer_bytes is not None:
                state.trailer_bytes += len(piece)
                if state.trailer_bytes > self._trailer_bytes_max + _PIECE_BYTES_MAX:
                    raise RequestHeaderFieldsTooLarge
        return taken


def frame_body(head: RequestHead, trailer_bytes_max: int, *, is_decoded: bool) -> SizedBody | ChunkedBody:
    """Returns the body that follows a head which has passed `check_head`. With `is_decoded`, only the content of chunks
    is taken, and otherwise their bytes as they came."""
    if b"transfer-encoding" in head.fields:
        return ChunkedBody(trailer_bytes_max, is_decoded)
    return SizedBody(int(head.fields.get(b"content-length", b"0")))
