"""Decides whether a request is simple: the fast path's only decision about a request head.

Simple means: POST, HTTP/1.1, to "/" or a queue's own path, printable ASCII in every line, no header field twice, one
Host, one Content-Length of digits within the limit, and no transfer options that need special handling. Any other
request is one for aiohttp, valid or not. An offer to upgrade, which the JDK's client makes with every request, is
ignored (RFC 9110, 7.8).

A client sends the same field names each time, so these are checked once.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache, lru_cache

import msgspec

from cqs.api.http.limits import HttpLimits

_REQUEST_LINE = rb"POST (/|/(?:queue|(?:queue/[a-z0-9-]{1,32}/)?[0-9]{12})/[A-Za-z0-9_.-]{1,80}) HTTP/1\.1\r\n"
_FIELD_LINE = rb"([^:]*+): *+([^\r]*+)(?<! )\r\n"
_NAME = re.compile(rb"[A-Za-z0-9_-]+")
_PRINTABLE = bytes(range(0x20, 0x7F))
_SPECIAL_FIELDS = frozenset({b"transfer-encoding", b"content-encoding", b"te", b"trailer", b"proxy-connection"})
_PERSISTENT = frozenset({b"keep-alive", b"upgrade", b"upgrade, http2-settings"})
_EXPECTED = frozenset({b"", b"100-continue"})
_LENGTH_DIGITS_MAX = 9
_NAME_LISTS_MAX = 128


class SimpleHead(msgspec.Struct, frozen=True, gc=False):
    """The head of a simple request. `fields`: values by lower-case name."""

    target: bytes
    fields: dict[bytes, bytes]
    body_length: int
    is_continue_expected: bool


def parse_simple_head(head: bytes, limits: HttpLimits) -> SimpleHead | None:
    """The parsed head, including its final empty line, or None when the request is not simple."""
    line_ends = head.translate(None, _PRINTABLE)
    count = len(line_ends) // 2 - 2
    if len(line_ends) % 2 or count > limits.headers_max or len(head) > limits.header_bytes_max:
        return None
    match = _compile_head(count)(head)  # It takes so many line ends that no other control character is left.
    if match is None:
        return None
    parts = match.groups()
    names = _check_names(parts[1::2])
    if names is None:
        return None
    fields = dict(zip(names, parts[2::2]))  # noqa: B905
    length = fields[b"content-length"]
    expected = fields.get(b"expect", b"").lower()
    if (
        fields.get(b"connection", b"keep-alive").lower() not in _PERSISTENT
        or expected not in _EXPECTED
        or not length.isdigit()
        or len(length) > _LENGTH_DIGITS_MAX
        or int(length) > limits.body_bytes_max
    ):
        return None
    return SimpleHead(parts[0], fields, int(length), bool(expected))


@cache
def _compile_head(count: int) -> Callable[[bytes], re.Match[bytes] | None]:
    """Matches a head with so many fields. Its groups: the target, then each field's name and value."""
    return re.compile(_REQUEST_LINE + _FIELD_LINE * count + rb"\r\n").fullmatch


@lru_cache(_NAME_LISTS_MAX)
def _check_names(written: tuple[bytes, ...]) -> tuple[bytes, ...] | None:
    """The names in lower case, or None if they are not those of a simple request."""
    names = tuple(name.lower() for name in written)
    distinct = set(names)
    is_simple = len(distinct) == len(names) and distinct >= {b"host", b"content-length"}
    return names if is_simple and distinct.isdisjoint(_SPECIAL_FIELDS) and all(map(_NAME.fullmatch, names)) else None
