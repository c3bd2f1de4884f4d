"""Decides whether a request is simple: the fast path's only decision about a request head.

Simple means: POST, HTTP/1.1, to "/" or a queue's own path, no header field twice, one Host, one Content-Length of
digits within the limit, and no transfer options that need special handling. httptools parses the head; anything that it
accepts but a simple request may not contain makes the request one for aiohttp. An offer to upgrade, which the JDK's
client makes with every request, is ignored (RFC 9110, 7.8).
"""

from __future__ import annotations

import re

import httptools
import msgspec

from cqs.api.http.limits import HttpLimits

_TARGET = re.compile(rb"/(?:queue|(?:queue/[a-z0-9-]{1,32}/)?[0-9]{12})/[A-Za-z0-9_.-]{1,80}")
_SPECIAL_FIELDS = frozenset({b"transfer-encoding", b"content-encoding", b"te", b"trailer", b"proxy-connection"})
_PERSISTENT = frozenset({b"keep-alive", b"upgrade", b"upgrade, http2-settings"})
_EXPECTED = frozenset({b"", b"100-continue"})
_LENGTH_DIGITS_MAX = 9


class SimpleHead(msgspec.Struct, frozen=True, gc=False):
    """The head of a simple request. `fields`: values by lower-case name."""

    target: bytes
    fields: dict[bytes, bytes]
    body_length: int
    is_continue_expected: bool


def parse_simple_head(head: bytes, limits: HttpLimits) -> SimpleHead | None:
    """The parsed head, including its final empty line, or None when the request is not simple."""
    found = _Found()
    parser = httptools.HttpRequestParser(found)
    try:
        parser.feed_data(head)
    except httptools.HttpParserUpgrade:
        pass
    except httptools.HttpParserError:
        return None
    if parser.get_method() != b"POST" or parser.get_http_version() != "1.1":
        return None
    fields = found.fields
    length = fields.get(b"content-length", b"")
    expected = fields.get(b"expect", b"").lower()
    if (
        len(fields) != found.count
        or found.count > limits.headers_max
        or len(head) > limits.header_bytes_max
        or b"host" not in fields
        or (found.target != b"/" and not _TARGET.fullmatch(found.target))
        or not fields.keys().isdisjoint(_SPECIAL_FIELDS)
        or fields.get(b"connection", b"keep-alive").lower() not in _PERSISTENT
        or expected not in _EXPECTED
        or not length.isdigit()
        or len(length) > _LENGTH_DIGITS_MAX
        or int(length) > limits.body_bytes_max
    ):
        return None
    return SimpleHead(found.target, fields, int(length), bool(expected))


class _Found:
    """The parser's callbacks."""

    __slots__ = ("count", "fields", "target")

    def __init__(self) -> None:
        self.target = b""
        self.count = 0
        self.fields: dict[bytes, bytes] = {}

    def on_url(self, url: bytes) -> None:
        self.target += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self.count += 1
        self.fields[name.lower()] = value
