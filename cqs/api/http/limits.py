"""Limits on a client's sizes, times and connections, and the checks that reject a request by its head alone.

The HTTP parser rejects most requests that two servers could interpret differently; `check_head` rejects the rest,
before any byte of the body is read.
"""

import re
from collections import Counter
from dataclasses import dataclass
from functools import cached_property

from cqs.api.errors import (
    BadRequest,
    MethodNotAllowed,
    RequestEntityTooLarge,
    RequestHeaderFieldsTooLarge,
    UnsupportedContentEncoding,
)
from cqs.api.http.framing import MALFORMED, RequestHead
from cqs.api.protocol import other_services
from cqs.api.request import Head, Request
from cqs.model.limits import MESSAGE_SIZE_MAX

_ESCAPED_MAX = 7
"""Bytes of JSON that one byte of a message may take. It takes six as `\\u0001`, and the import of a topic's envelope
escapes that backslash again."""
_ENVELOPE_MAX = 65_536


@dataclass(frozen=True)
class HttpLimits:
    """Holds the limits on requests, responses and connections. Times are in seconds, sizes in bytes."""

    body_bytes_max: int = _ESCAPED_MAX * MESSAGE_SIZE_MAX + _ENVELOPE_MAX
    headers_max: int = 64
    header_bytes_max: int = 16_384
    """The size of the request target and all header fields together."""
    header_s_max: float = 10.0
    """The time from connecting, or from the first byte of a later request, until its headers are complete."""
    body_s_max: float = 60.0
    body_grace_s: float = 10.0
    """After this, a body must have arrived at `body_rate_min` bytes per second."""
    body_rate_min: int = 1_000
    idle_s_max: float = 75.0
    """The time between two requests of a connection."""
    linger_s_max: float = 2.0
    """How long the server keeps reading from a refused client, so that the client can read the refusal."""
    half_closed_s_max: float = 10.0
    """How long a connection waits for its answer after the client has closed its half. Most such clients are gone."""
    requests_bytes_max: int = 256_000_000
    """The memory for all requests being received or served, over all connections (`cqs.api.http.memory_budget`)."""
    responses_bytes_max: int = 256_000_000
    """The memory for all answers that clients have not read, over all connections (`cqs.api.http.connections`)."""
    unread_s_max: float = 60.0
    """How long a client may go without reading any of its answer."""
    connections_max: int = 10_000
    connections_per_address_max: int = 10_000
    files_max: int = 1 << 30
    """The file descriptors for the connections of clients and those to other servers together."""

    @cached_property
    def shortest_s(self) -> float:
        """The least time that a connection is allowed in any state."""
        bodies_s = self.find_body_s_max(0)
        return min(self.header_s_max, bodies_s, self.idle_s_max, self.linger_s_max, self.half_closed_s_max)

    def find_body_s_max(self, size: int) -> float:
        """Returns how long a body may have taken when `size` bytes of it have arrived."""
        return min(max(self.body_grace_s, size / self.body_rate_min), self.body_s_max)


DEFAULT_LIMITS = HttpLimits()


_METHODS = frozenset({b"GET", b"POST", b"OPTIONS"})
_ONCE = frozenset(
    b"host content-length transfer-encoding content-type x-amz-target authorization content-location content-range "
    b"etag max-forwards server user-agent".split()
)
_TARGET = re.compile(rb"/|[A-Za-z]+://(?:[^/?#]*@)?(?:\[[0-9A-Fa-f:.]+]|[^][/?#:@]+)(?::[0-9]*)?(?:[/?#]|\Z)")
"""The start of a path, or of a URL with a host (RFC 9112, 3.2)."""
_ENCODED = re.compile(rb"gzip|deflate|compress|br|zstd|aws-chunked", re.IGNORECASE)
"""Content codings that change the body. Others are ignored: some clients name their character set there."""
_LENGTH_DIGITS_MAX = 18


def check_head(head: RequestHead, limits: HttpLimits, *, is_page: bool) -> None:
    """Raises HttpError if the request is refused. A page may be asked for with any method."""
    if is_page and other_services.find_service(Request(head.method, head.target, head.headers), head.fields) == "S3":
        raise BadRequest(other_services.explain("S3"))  # A bucket may be named `health` or `metrics`.
    size = len(head.target) + sum(len(name) + len(value) + 4 for name, value in head.headers)
    if len(head.headers) > limits.headers_max or size > limits.header_bytes_max:
        raise RequestHeaderFieldsTooLarge
    if not is_page and head.method not in _METHODS:
        raise MethodNotAllowed
    if head.repeats_name:
        for name, count in Counter(name.lower() for name, _ in head.headers).items():
            if count > 1 and name in _ONCE:
                raise BadRequest(f"The header field {name.decode()} is given more than once.")
    _check_fields(head.fields, head.is_http_11, limits)
    if not (_TARGET.match(head.target) or (head.method, head.target) == (b"OPTIONS", b"*")):
        raise BadRequest(MALFORMED)


def _check_fields(head: Head, is_http_11: bool, limits: HttpLimits) -> None:
    if is_http_11 and b"host" not in head:
        raise BadRequest("The header field host is missing.")
    coding = head.get(b"transfer-encoding")
    if coding is not None and (not is_http_11 or coding.strip().lower() != b"chunked" or b"content-length" in head):
        raise BadRequest(
            "The length of the body is not clear. Send either Content-Length or, with HTTP/1.1, "
            "Transfer-Encoding: chunked."
        )
    if _ENCODED.search(head.get(b"content-encoding", b"")):
        raise UnsupportedContentEncoding
    length = head.get(b"content-length")
    if length is not None and not (length.isdigit() and len(length) <= _LENGTH_DIGITS_MAX):
        raise BadRequest("Content-Length is not a number.")
    if length is not None and int(length) > limits.body_bytes_max:
        raise RequestEntityTooLarge(limits.body_bytes_max)
