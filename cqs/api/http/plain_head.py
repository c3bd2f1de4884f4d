"""Decides whether a request is plain: the fast lane's only decision about a request head.

Plain is: POST, HTTP/1.1, to "/" or a queue's own path, no header field twice, one Host, one Content-Length of digits
within bounds, and no transfer options that need special handling. httptools parses the head; anything that it accepts
but a plain request may not contain makes the request one for the reference lane. A head that looks like the
connection's last one is read faster (`cqs.api.http.layout`).
"""

from __future__ import annotations

import re

import httptools
import msgspec

from cqs.api.http.bounds import Bounds
from cqs.api.http.layout import LENGTH, TARGET, Layout, Layouts

_TARGET, _LENGTH = re.compile(TARGET), re.compile(LENGTH)
_NEEDS_THOUGHT = frozenset(
    {b"transfer-encoding", b"content-encoding", b"upgrade", b"te", b"trailer", b"proxy-connection"}
)
_EXPECTED = frozenset({b"", b"100-continue"})


class PlainHead(msgspec.Struct, frozen=True, gc=False):
    """The head of a plain request. `fields`: values by lower-case name."""

    target: bytes
    fields: dict[bytes, bytes]
    body_length: int
    is_continue_expected: bool


class PlainHeads:
    """Reads the heads of one connection."""

    __slots__ = ("_bounds", "_layout", "_layouts")

    def __init__(self, bounds: Bounds, layouts: Layouts) -> None:
        self._bounds = bounds
        self._layouts = layouts
        self._layout: Layout | None = None

    def read(self, head: bytes) -> PlainHead | None:
        """The head, which includes its final empty line; None when the request is not plain."""
        if len(head) > self._bounds.header_bytes_max:
            return None
        layout = self._layout
        if layout is not None and (match := layout.pattern.fullmatch(head)):
            target, fields = match[1], dict(zip(layout.names, match.groups()[1:], strict=True))
        else:
            found = _parsed(head)
            if found is None or len(found.names) > self._bounds.headers_max or not _is_plain(found):
                return None
            target, fields = found.target, found.fields
            self._layout = self._layouts.of(tuple(found.names), fields)
        length = int(fields[b"content-length"])
        if length > self._bounds.body_bytes_max:
            return None
        return PlainHead(target, fields, length, bool(fields.get(b"expect")))


class _Found:
    """The parser's callbacks."""

    __slots__ = ("fields", "names", "target")

    def __init__(self) -> None:
        self.target = b""
        self.names: list[bytes] = []
        self.fields: dict[bytes, bytes] = {}

    def on_url(self, url: bytes) -> None:
        self.target += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self.names.append(name)
        self.fields[name.lower()] = value


def _parsed(head: bytes) -> _Found | None:
    """None unless it is the head of a POST of HTTP/1.1."""
    found = _Found()
    parser = httptools.HttpRequestParser(found)
    try:
        parser.feed_data(head)
        return found if parser.get_method() == b"POST" and parser.get_http_version() == "1.1" else None
    except (httptools.HttpParserError, httptools.HttpParserUpgrade):
        return None


def _is_plain(found: _Found) -> bool:
    fields = found.fields
    return (
        len(fields) == len(found.names)
        and b"host" in fields
        and _TARGET.fullmatch(found.target) is not None
        and fields.keys().isdisjoint(_NEEDS_THOUGHT)
        and fields.get(b"connection", b"keep-alive").lower() == b"keep-alive"
        and fields.get(b"expect", b"").lower() in _EXPECTED
        and _LENGTH.fullmatch(fields.get(b"content-length", b"")) is not None
    )
