"""Parses the head of a simple request, as SDKs send it, with one regular expression.

Simple means: POST, HTTP/1.1, to "/" or a queue's own path, printable ASCII in every line, no header field twice, one
Host, one Content-Length of digits within the limit, and no transfer options that need special handling. Any other
head is left to `cqs.api.http.framing`, valid or not. An offer to upgrade, which the JDK's client makes with every
request, is ignored (RFC 9110, 7.8).

A client sends the same field names each time. So these are checked once, and then written into a pattern of their own,
which parses a head in a single pass. Some SDKs also begin each head with the same lines, up to the signature. Such a
start is parsed only when it is new.
"""

import re
from collections.abc import Callable, Sequence
from functools import cache, lru_cache
from itertools import zip_longest

import msgspec

from cqs.api.http.framing import RequestHead
from cqs.api.http.limits import HttpLimits

API_PATH = rb"/|/(?:queue|(?:queue/[a-z0-9-]{1,32}/)?[0-9]{12})/[A-Za-z0-9_.-]{1,80}"
"""The pattern of the paths at which there is no page."""
_REQUEST_LINE = rb"POST (%b) HTTP/1\.1\r\n" % API_PATH
_FIELD_LINE = rb"%b: *+([ -~]*+)(?<! )\r\n"
_EMPTY_LINE = rb"\r\n"
_NAME = rb"[A-Za-z0-9_-]++"
_find_names = re.compile(rb"\r\n([^:\r]*+):").findall
_SPECIAL_FIELDS = frozenset({b"transfer-encoding", b"content-encoding", b"te", b"trailer", b"proxy-connection"})
_PERSISTENT = frozenset({b"keep-alive", b"upgrade", b"upgrade, http2-settings"})
_EXPECTED = frozenset({b"", b"100-continue"})
_LENGTH_DIGITS_MAX = 9
_LAYOUTS_MAX = 128
_NAMES_BYTES_MAX, USES_BEFORE_COMPILING = 1_024, 64
"""A list of field names gets its own pattern only up to this size, and after this many uses. Compiling takes
milliseconds, which a client must not be able to cause with each request."""
_VARYING = frozenset(
    b"authorization amz-sdk-invocation-id aws-sdk-invocation-id content-length traceparent x-amzn-trace-id".split()
)
"""The fields that differ between a client's requests. A head's start is all before the first of them."""
_START_FIELDS_MIN, _START_BYTES_MAX, _STARTS_MAX = 3, 4_096, 256
_HEAD_END = b"\r\n\r\n"
_Match = Callable[[bytes, int, int], re.Match[bytes] | None]


class HeadParser:
    """Parses the heads of one connection's simple requests, and remembers the order of their field names and the
    last start."""

    __slots__ = ("_layout", "_limits", "_start")

    def __init__(self, limits: HttpLimits) -> None:
        self._limits = limits
        self._layout = _NO_LAYOUT
        self._start: _Start | None = None

    def parse(self, raw: bytes) -> RequestHead | None:
        """Returns the head that these bytes begin with. None: it is incomplete, or its request is not simple."""
        layout, start, size_max = self._layout, self._start, self._limits.header_bytes_max
        if layout.separator and not (start and raw.startswith(start.raw)):
            start = self._start = _parse_start(layout, raw[: raw.find(layout.separator, 0, _START_BYTES_MAX) + 2])
        if start and (match := layout.match_rest(raw, len(start.raw), size_max)):
            target, fields, groups = start.target, start.fields.copy(), layout.rest_groups
        elif match := layout.match(raw, 0, size_max) or self._match_any(raw):
            layout = self._layout
            target, fields, groups = match[1], layout.blank.copy(), layout.groups
        else:
            return None
        for group, name in groups:
            fields[name] = match[group]
        is_continue_expected = False
        if layout.has_options:
            expected = fields.get(b"expect", b"").lower()
            if expected not in _EXPECTED or fields.get(b"connection", b"keep-alive").lower() not in _PERSISTENT:
                return None
            is_continue_expected = bool(expected)
        digits = fields[b"content-length"]
        if digits.isdigit() and len(digits) <= _LENGTH_DIGITS_MAX:
            length = int(digits)
            if length <= self._limits.body_bytes_max:
                return RequestHead(b"POST", target, fields, match.end(), length, is_continue_expected)
        return None

    def _match_any(self, raw: bytes) -> re.Match[bytes] | None:
        end = raw.find(_HEAD_END, 0, self._limits.header_bytes_max)
        written = tuple(_find_names(raw, 0, end)) if end > 0 else ()
        layout = _find_layout(written) if len(written) <= self._limits.headers_max else None
        if layout is None:
            return None
        self._layout, self._start = layout, None
        layout.count_use()
        return _compile_any(len(written))(raw, 0, end + len(_HEAD_END))


class _Layout:
    """Holds the field names of a simple request, in their order. The patterns fail for all heads until they are
    compiled. Then either `match` parses a whole head, or `separator` marks the end of its start, and the two parts have
    a pattern each."""

    __slots__ = (
        "_uses", "_written", "blank", "groups", "has_options", "match", "match_rest", "match_start", "names",
        "rest_groups", "separator",
    )  # fmt: skip

    def __init__(self, written: tuple[bytes, ...]) -> None:
        self._written, self._uses = written, 0
        self.names = tuple(name.lower() for name in written)
        self.has_options = b"expect" in self.names or b"connection" in self.names
        self.match = self.match_start = self.match_rest = _match_nothing
        self.blank = dict.fromkeys(self.names, b"")
        self.groups = self.rest_groups = tuple(enumerate(self.names, 2))
        """The number of each field's group in the pattern, with the field's name."""
        self.separator = b""

    def count_use(self) -> None:
        self._uses += 1
        if self._uses == USES_BEFORE_COMPILING and sum(map(len, self._written)) <= _NAMES_BYTES_MAX:
            self._compile()

    def _compile(self) -> None:
        at = next(index for index, name in enumerate(self.names) if name in _VARYING)
        if at < _START_FIELDS_MIN:
            self.match = _compile(_REQUEST_LINE, self._written, _EMPTY_LINE)
        else:
            self.match_start = _compile(_REQUEST_LINE, self._written[:at], rb"\Z")
            self.match_rest = _compile(b"", self._written[at:], _EMPTY_LINE)
            self.rest_groups, self.separator = tuple(enumerate(self.names[at:], 1)), b"\r\n%b:" % self._written[at]


class _Start(msgspec.Struct, frozen=True, gc=False):
    """Holds the start of a head. The later fields are among `fields`, with empty values."""

    target: bytes
    fields: dict[bytes, bytes]
    raw: bytes


@lru_cache(_STARTS_MAX)
def _parse_start(layout: _Layout, raw: bytes) -> _Start | None:
    match = layout.match_start(raw, 0, len(raw))
    if match is None:
        return None
    parts = match.groups()
    return _Start(parts[0], dict(zip_longest(layout.names, parts[1:], fillvalue=b"")), raw)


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


def _compile(before: bytes, names: Sequence[bytes], after: bytes) -> _Match:
    """Matches fields whose names match these patterns, between two other patterns. Each field's value is a group."""
    return re.compile(before + b"".join(_FIELD_LINE % name for name in names) + after).match


@cache
def _compile_any(count: int) -> _Match:
    return _compile(_REQUEST_LINE, [_NAME] * count, _EMPTY_LINE)
