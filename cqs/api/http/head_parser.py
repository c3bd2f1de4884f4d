"""Parses the head of a simple request, as SDKs send it, with one regular expression.

Simple means: POST, HTTP/1.1, to "/" or a queue's own path, printable ASCII in every line, no header field twice, one
Host, one Content-Length of digits within the limit, and no transfer options that need special handling. Any other
head is left to `cqs.api.http.framing`, valid or not. An offer to upgrade, which the JDK's client makes with every
request, is ignored (RFC 9110, 7.8).

A client sends the same field names each time. So these are checked once, and then written into a pattern of their own,
which parses a head in a single pass. Some SDKs also begin each head with the same lines, up to the signature. Such a
start is parsed only when it is new.

    POST / HTTP/1.1 ┆ Host: … ┆ Authorization: AWS4-HMAC-SHA256 …, Signature=5d67… ┆ Content-Length: 90 ┆
    └─────────────────────────────── start ─────────────────────────────────┘└────────── rest ──────────┘

With boto3 and the AWS CLI, the rest has only three values that change: the signature, the call's id and the length. The
first two have fixed sizes, and the third follows from the size of a whole request. So such a rest is compared with what
it must be, and the requests share the fields of their start.
"""

import re
import struct
from collections.abc import Callable
from functools import cache, lru_cache
from itertools import zip_longest

import msgspec

from cqs.api.http.framing import RequestHead
from cqs.api.http.limits import HttpLimits
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.invocations import parse_attempt
from cqs.api.request import FETCH_SITE, JSON_TYPE, ORIGIN, VIEW, Client, Head, Request

API_PATH = rb"/|/(?:queue|(?:queue/[a-z0-9-]{1,32}/)?[0-9]{12})/[A-Za-z0-9_.-]{1,80}"
"""The pattern of the paths at which there is no page."""
_REQUEST_LINE = rb"POST (%b) HTTP/1\.1\r\n" % API_PATH
_VALUE, _LENGTH = rb" *+([ -~]*+)(?<! )\r\n", rb" *+([0-9]{1,9}+)\r\n"
"""The patterns of what follows the colon in a field's line."""
_EMPTY_LINE = rb"\r\n"
_match_length = re.compile(_LENGTH).match
_NAME = rb"[A-Za-z0-9_-]++"
_find_names = re.compile(rb"\r\n([^:\r]*+):").findall
_SPECIAL_FIELDS = frozenset({b"transfer-encoding", b"content-encoding", b"te", b"trailer", b"proxy-connection"})
_PERSISTENT = frozenset({b"keep-alive", b"upgrade", b"upgrade, http2-settings"})
_EXPECTED = frozenset({b"", b"100-continue"})
_LAYOUTS_MAX = 128
_NAMES_BYTES_MAX, USES_BEFORE_COMPILING = 1_024, 64
"""A list of field names gets its own pattern only up to this size, and after this many uses. Compiling takes
milliseconds, which a client must not be able to cause with each request."""
_VARYING = frozenset(
    b"authorization amz-sdk-invocation-id aws-sdk-invocation-id content-length traceparent x-amzn-trace-id".split()
)
"""The fields that differ between a client's requests. A head's start ends in the first of them."""
_START_FIELDS_MIN, _START_BYTES_MAX, _STARTS_MAX = 3, 4_096, 256
_NUMBERING_BYTES_MAX, _TAILS_MAX = 64, 4_096
_HEAD_END = b"\r\n\r\n"
_BOTO_NAMES = b"Authorization", b"amz-sdk-invocation-id", b"amz-sdk-request", b"Content-Length"
_BOTO_ID_NAME = b"\r\namz-sdk-invocation-id: "
_BOTO_VALUES = struct.Struct(f"64s{len(_BOTO_ID_NAME)}s36s")
"""The signature, that name, and the call's id."""
_Match = Callable[[bytes, int, int], re.Match[bytes] | None]


class HeadParser:
    """Parses the heads of one client's simple requests, and remembers the order of their field names and the last
    start."""

    __slots__ = ("_is_secure", "_layout", "_limits", "_numbering", "_peer", "_shared_bytes_max", "_start")

    def __init__(self, limits: HttpLimits, peer: str, *, is_secure: bool) -> None:
        self._limits, self._peer, self._is_secure = limits, peer, is_secure
        self._shared_bytes_max = min(limits.header_bytes_max, limits.body_bytes_max, UNCOUNTED_BYTES)
        self._layout = _NO_LAYOUT
        self._start: _Start | None = None
        self._numbering = b""
        """The last value of amz-sdk-request."""

    def parse(self, raw: bytes, client: Client) -> Request | RequestHead | None:
        """Returns the request if these bytes are exactly one, and its body is small. Otherwise it returns the head that
        they begin with. None: that is incomplete, or its request is not simple."""
        start = self._start
        if (start is None or not raw.startswith(start.raw)) and (separator := self._layout.separator):
            size = raw.find(separator, 0, _START_BYTES_MAX) + len(separator)
            start = self._start = _parse_start(self._layout, raw[:size], self._numbering)
        if start is not None and start.tail_at and (size := len(raw)) <= self._shared_bytes_max:
            tail, body_at = _build_tail(self._numbering, start.tail_at, size)
            if body_at and raw.startswith(tail, start.tail_at):
                signature, name, call_id = _BOTO_VALUES.unpack_from(raw, start.size)
                if name == _BOTO_ID_NAME and signature.isalnum() and call_id.replace(b"-", b"").isalnum():
                    return Request(
                        b"POST", start.target, (), raw[body_at:], self._peer, client, start.fields, self._is_secure,
                        start.is_plain, signature, call_id, start.is_json,
                    )  # fmt: skip
        return self._parse_fields(raw, client)

    def _parse_fields(self, raw: bytes, client: Client) -> Request | RequestHead | None:
        layout, start = self._layout, self._start
        if start is not None and (match := layout.match_rest(raw, start.size, self._limits.header_bytes_max)):
            target, fields, values, size = start.target, start.fields.copy(), match.groups(), match.end()
            fields[layout.divided] += values[0]
            places = layout.rest_places
        elif match := layout.match(raw, 0, self._limits.header_bytes_max) or self._match_any(raw):
            layout, values, size = self._layout, match.groups(), match.end()
            target, fields, places = values[0], layout.blank.copy(), layout.places
        else:
            return None
        for place, name in places:
            fields[name] = values[place]
        if layout.is_boto and self._numbering != (numbering := fields[b"amz-sdk-request"]):
            self._numbering, self._start = numbering if len(numbering) <= _NUMBERING_BYTES_MAX else b"", None
        if layout.has_options and not _has_simple_options(fields):
            return None
        length = int(fields[b"content-length"])
        if length > self._limits.body_bytes_max:
            return None
        if len(raw) - size == length <= UNCOUNTED_BYTES:
            return Request(
                b"POST", target, (), raw[size:], self._peer, client, fields, self._is_secure, layout.is_plain
            )
        return RequestHead(b"POST", target, fields, size, length, bool(fields.get(b"expect")), layout.is_plain)

    def _match_any(self, raw: bytes) -> re.Match[bytes] | None:
        end = raw.find(_HEAD_END, 0, self._limits.header_bytes_max)
        written = tuple(_find_names(raw, 0, end)) if end > 0 else ()
        layout = _find_layout(written) if len(written) <= self._limits.headers_max else None
        if layout is None:
            return None
        self._layout, self._start = layout, None
        layout.count_use()
        match = _compile_any(len(written))(raw, 0, end + len(_HEAD_END))
        length_group = layout.names.index(b"content-length") + 2
        return match if match and _match_length(raw, match.start(length_group)) else None


def _has_simple_options(fields: Head) -> bool:
    is_persistent = fields.get(b"connection", b"keep-alive").lower() in _PERSISTENT
    return is_persistent and fields.get(b"expect", b"").lower() in _EXPECTED


class _Layout:
    """Holds the field names of a simple request, in their order. The patterns fail for all heads until they are
    compiled. Then either `match` parses a whole head, or `separator` marks the end of its start, and the two parts have
    a pattern each. They share the field `divided`."""

    __slots__ = (
        "_uses", "_written", "blank", "divided", "has_options", "is_boto", "is_plain", "match", "match_rest",
        "match_start", "names", "places", "rest_places", "separator",
    )  # fmt: skip

    def __init__(self, written: tuple[bytes, ...]) -> None:
        self._written, self._uses = written, 0
        self.names = tuple(name.lower() for name in written)
        self.has_options = b"expect" in self.names or b"connection" in self.names
        self.is_plain = {ORIGIN, FETCH_SITE, VIEW}.isdisjoint(self.names)
        self.match = self.match_start = self.match_rest = _match_nothing
        self.blank = dict.fromkeys(self.names, b"")
        self.places = self.rest_places = tuple(enumerate(self.names, 1))
        """The place of each field's value among the groups of a match, with the field's name."""
        self.separator = self.divided = b""
        self.is_boto = False
        """Whether the rest has the fields of boto3's, and no other field needs a check."""

    def count_use(self) -> None:
        self._uses += 1
        if self._uses == USES_BEFORE_COMPILING and sum(map(len, self._written)) <= _NAMES_BYTES_MAX:
            self._compile()

    def _compile(self) -> None:
        at = next(index for index, name in enumerate(self.names) if name in _VARYING)
        values = [_LENGTH if name == b"content-length" else _VALUE for name in self.names]
        lines = [b"%b:%b" % pair for pair in zip(self._written, values, strict=True)]
        if at < _START_FIELDS_MIN:
            self.match = _compile(_REQUEST_LINE, *lines, _EMPTY_LINE)
            return
        self.divided, self.rest_places = self.names[at], tuple(enumerate(self.names[at + 1 :], 1))
        self.is_boto = self._written[at:] == _BOTO_NAMES and not self.has_options
        self.separator = b"\r\n%b:" % self._written[at]
        if self.divided == b"authorization":
            self.separator, values[at] = b"Signature=", rb"([!-~]*+)\r\n"
        self.match_start = _compile(_REQUEST_LINE, *lines[:at], self._written[at], rb": *+([ -~]*+)\Z")
        self.match_rest = _compile(values[at], *lines[at + 1 :], _EMPTY_LINE)


class _Start(msgspec.Struct, frozen=True, gc=False):
    """Holds the start of a head. `fields` has all fields, with as much of their values as is in the start."""

    target: bytes
    fields: dict[bytes, bytes]
    raw: bytes
    size: int
    is_plain: bool
    is_json: bool
    tail_at: int
    """Where the call's id ends if the rest is that of a first attempt of boto3, and otherwise 0."""


@lru_cache(_STARTS_MAX)
def _parse_start(layout: _Layout, raw: bytes, numbering: bytes) -> _Start | None:
    match = layout.match_start(raw, 0, len(raw))
    if match is None:
        return None
    target, *values = match.groups()
    fields, tail_at = dict(zip_longest(layout.names, values, fillvalue=b"")), 0
    if layout.is_boto and numbering and parse_attempt(numbering, fields.get(b"user-agent")) == (b"", 1):
        fields[b"amz-sdk-request"], tail_at = numbering, len(raw) + _BOTO_VALUES.size
    is_json = target == b"/" and fields.get(b"content-type") == JSON_TYPE
    return _Start(target, fields, raw, len(raw), layout.is_plain, is_json, tail_at)


@lru_cache(_TAILS_MAX)
def _build_tail(numbering: bytes, tail_at: int, size: int) -> tuple[bytes, int]:
    """Returns the lines that follow the call's id in a request of boto3 that has `size` bytes, and where its body
    begins. That is 0 if no length gives that size."""
    lines = b"\r\namz-sdk-request: %b\r\nContent-Length: " % numbering
    left = size - tail_at - len(lines) - len(_HEAD_END)
    for length in range(max(0, left - len(str(size))), left):
        if length + len(str(length)) == left:
            return b"%b%d%b" % (lines, length, _HEAD_END), size - length
    return b"", 0


_match_nothing: _Match = re.compile(rb"(?!)").match
_NO_LAYOUT = _Layout(())


@lru_cache(_LAYOUTS_MAX)
def _find_layout(written: tuple[bytes, ...]) -> _Layout | None:
    """Returns the shared layout of these field names, or None if these are not the names of a simple request."""
    layout = _Layout(written)
    distinct = set(layout.names)
    is_simple = len(distinct) == len(written) and distinct >= {b"host", b"content-length"}
    is_valid = all(re.fullmatch(_NAME, name) for name in written)
    return layout if is_simple and is_valid and distinct.isdisjoint(_SPECIAL_FIELDS) else None


def _compile(*patterns: bytes) -> _Match:
    return re.compile(b"".join(patterns)).match


@cache
def _compile_any(count: int) -> _Match:
    return _compile(_REQUEST_LINE, b"%b:%b" % (_NAME, _VALUE) * count, _EMPTY_LINE)
