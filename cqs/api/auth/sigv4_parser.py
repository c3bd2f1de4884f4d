"""Parses what a request claims about its signature (key, scope, signed headers, time), and builds the canonical
request, whose hash AWS Signature Version 4 signs.

Nothing here is trusted yet; `cqs.api.auth.sigv4` verifies it. A client repeats its claim verbatim all day, so claims
are parsed once and cached in a bounded cache.

    POST                                  method
    /111122223333/orders                  path: dots and double slashes resolved, then each segment encoded once more
    Action=ReceiveMessage&b=%20           query: decoded, encoded by RFC 3986, sorted by encoded name, then value
    host:localhost:9324                   signed headers: trimmed, inner spaces collapsed, repeats joined by a comma
    x-amz-date:20261127T120000Z
                                          (an empty line)
    host;x-amz-date                       their names
    e3b0c442…                             SHA-256 of the body

All of it is built from the raw bytes. A "+" in a query means a space, both here and where the query is parsed: two
requests with the same signature must also have the same meaning.
"""

import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache
from itertools import pairwise
from operator import itemgetter
from typing import NamedTuple
from urllib.parse import quote, unquote_to_bytes

from cqs.api.request import Head
from cqs.errors import IncompleteSignature, MissingAuthenticationToken, SignatureDoesNotMatch

Headers = Sequence[tuple[bytes, bytes]]
QUERY_MEMBERS_MAX = 1_000
AMZ = b"x-amz-"
"""Prefix of header names that must be signed if they are sent."""

_SPACE, _TAB = b" \t"
_PLAIN_PATH = re.compile(rb"(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9._~-]+)+/?")


def by_name(headers: Headers) -> Head:
    """Returns the headers' values by lower-case name; the values of a repeated name are trimmed and joined by
    commas."""
    values: dict[bytes, bytes] = {}
    for name, value in headers:
        name = name.lower()
        if name in values:
            values[name] = values[name].strip() + b"," + value.strip()
        else:
            values[name] = value
    return values


def query_pairs(query: bytes) -> list[tuple[bytes, bytes]]:
    """Returns the query's decoded names and values, in the order sent. Raises IncompleteSignature for more than
    QUERY_MEMBERS_MAX."""
    if query.count(b"&") >= QUERY_MEMBERS_MAX:
        raise IncompleteSignature(f"The query has more than {QUERY_MEMBERS_MAX} members.")
    pairs = []
    for member in query.replace(b"+", b" ").split(b"&"):
        if member:
            name, _, value = member.partition(b"=")
            pairs.append((unquote_to_bytes(name), unquote_to_bytes(value)))
    return pairs


def canonical_query(pairs: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Returns the query as it is signed: re-encoded by RFC 3986, then sorted by name, then value."""
    encoded = sorted((quote(name, safe="~"), quote(value, safe="~")) for name, value in pairs)
    return "&".join([f"{name}={value}" for name, value in encoded]).encode()


def canonical_path(path: bytes) -> bytes:
    """Returns the path as it is signed. Dots and double slashes are resolved; then each segment, already encoded by the
    client, is encoded once more."""
    if path == b"/" or _PLAIN_PATH.fullmatch(path):
        return path
    cached: list[bytes] = []
    for segment in path.split(b"/"):
        if segment == b"..":
            del cached[-1:]
        elif segment not in (b"", b"."):
            cached.append(segment)
    plain = b"/" + b"/".join(cached)
    return quote(plain + b"/" if cached and path.endswith(b"/") else plain, safe="/~").encode()


class SignedHeaders:
    """Holds the names of the headers that a client signs, and a precompiled template for its canonical requests.
    Cached, because clients keep signing the same headers."""

    __slots__ = ("_amz_count", "_pick", "_template", "names", "text")

    def __init__(self, names: tuple[bytes, ...]) -> None:
        self.names = names
        self.text = b";".join(names)
        self._pick = itemgetter(*names) if len(names) > 1 else lambda values: (values[names[0]],)
        lines = b"".join([name.replace(b"%", b"%%") + b":%b\n" for name in names])
        self._template = b"%b\n%b\n%b\n" + lines + b"\n" + self.text.replace(b"%", b"%%") + b"\n%b"
        self._amz_count = self.text.count(AMZ)

    def canonical(self, target_lines: tuple[bytes, bytes, bytes], values: Head, payload: bytes) -> bytes:
        """Returns the canonical request. `target_lines`: method, path and query, already canonical; `payload`: the hash
        of the body. Raises SignatureDoesNotMatch when a signed header is missing, or when the host or an x-amz-* header
        that was sent is not signed."""
        if b"host" not in self.names:
            raise SignatureDoesNotMatch("'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.")
        try:
            signed = self._pick(values)
        except KeyError as error:
            raise SignatureDoesNotMatch(f"The header '{error.args[0].decode()}' is signed but was not sent.") from None
        if b"\n".join(values).count(AMZ) != self._amz_count:
            self._find_unsigned(values)
        canonical: bytes = self._template % (*target_lines, *signed, payload)
        if _SPACE in canonical or _TAB in canonical:
            trimmed = [b" ".join(value.split()) for value in signed]
            canonical = self._template % (*target_lines, *trimmed, payload)
        return canonical

    def _find_unsigned(self, values: Head) -> None:
        for name in values:
            if name.startswith(AMZ) and name not in self.names:
                raise SignatureDoesNotMatch(
                    f"'{name.decode('latin-1')}' must be a 'SignedHeader' in the AWS Authorization."
                )


ALGORITHM = b"AWS4-HMAC-SHA256"
CLAIM_BYTES_MAX = 2_048
NO_V2 = "Signature Version 2 is not supported. Sign with Signature Version 4 (AWS4-HMAC-SHA256)."

_ISO_TIME = re.compile(rb"[0-9]{8}T[0-9]{6}Z")
_SIGNED_NAMES = re.compile(rb"[!#$%&'*+.^_`|~0-9a-z-]+(;[!#$%&'*+.^_`|~0-9a-z-]+)*")
_VISIBLE = re.compile(rb"[!-~]+")
_SEPARATOR = re.compile(rb" *, *| +")
_INNER_SIGNATURE = re.compile(rb"(?<=[ ,])Signature=([0-9a-f]{64})[ ,]+")
_TEMPORARY = re.compile(rb"AWS4-HMAC-SHA256 Credential=(ASIA[A-Z2-7]{16})(?=/)")
_TIME_FORMAT = "%Y%m%dT%H%M%SZ"
_MEMBERS = (
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-SignedHeaders",
    "X-Amz-Signature",
)


class Claim(NamedTuple):
    """A claim is what a request says about its key, scope and signed headers, not yet verified. `scope` is
    day/region/service/terminator as sent."""

    key_id: str
    scope: bytes
    day: bytes
    region: bytes
    service: bytes
    terminator: bytes
    signed: SignedHeaders


class Timestamp(NamedTuple):
    """Tells when a request was signed: the text that is signed, and milliseconds since the epoch."""

    text: bytes
    at_ms: int


class DatedClaim(NamedTuple):
    """Holds a claim with its time: the same for all requests that a client signs within one second."""

    claim: Claim
    time: Timestamp
    preamble: bytes
    """The part of the string to sign that precedes the digest."""
    is_same_day: bool
    """Whether the scope's day matches the time."""


def date_claim(claim: Claim, time: Timestamp) -> DatedClaim:
    """Joins a claim with its time, and builds the start of the string to sign."""
    preamble = b"\n".join((ALGORITHM, time.text, claim.scope, b""))
    return DatedClaim(claim, time, preamble, claim.day == time.text[:8])


@lru_cache(maxsize=1_024)
def parse_claim(credential: bytes, signed_text: bytes) -> Claim:
    """Parses the Credential and SignedHeaders of a signature. Raises IncompleteSignature when either is malformed."""
    parts = credential.rsplit(b"/", 4)
    if len(parts) != 5 or not all(parts) or not _VISIBLE.fullmatch(credential):
        raise IncompleteSignature(
            "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term."
        )
    signed = tuple(signed_text.split(b";"))
    if not _SIGNED_NAMES.fullmatch(signed_text) or any(a >= b for a, b in pairwise(signed)):
        raise IncompleteSignature("SignedHeaders must be lower-case names, sorted, each once, joined by semicolons.")
    key_id, day, region, service, terminator = parts
    scope = credential[len(key_id) + 1 :]
    return Claim(key_id.decode(), scope, day, region, service, terminator, SignedHeaders(signed))


def split_reordered(authorization: bytes) -> tuple[bytes, bytes]:
    """Returns the claim and the signature of an Authorization header whose signature is not its last member. Raises
    IncompleteSignature."""
    found = _INNER_SIGNATURE.search(authorization)
    if found is None or len(authorization) > CLAIM_BYTES_MAX:
        raise malformed(authorization)
    return authorization[: found.start()] + authorization[found.end() :] + b",", found[1]


@lru_cache(maxsize=1_024)
def parse_authorization(head: bytes) -> Claim:
    """Returns the claim in an Authorization header up to its signature."""
    algorithm, _, text = head.partition(b" ")
    members = {}
    for member in _SEPARATOR.split(text.lstrip(b" ")):
        name, _, value = member.partition(b"=")
        if name in members:
            raise malformed(head + b"Signature=")
        members[name] = value
    is_ended = members.pop(b"", None) is not None
    if not is_ended or algorithm != ALGORITHM or members.keys() != {b"Credential", b"SignedHeaders"}:
        raise malformed(head + b"Signature=")
    return parse_claim(members[b"Credential"], members[b"SignedHeaders"])


def parse_presigned(pairs: list[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
    """Returns the X-Amz-* members of a presigned URL. Raises IncompleteSignature when one is missing or repeated."""
    members: dict[bytes, bytes] = {}
    for name, value in pairs:
        if name.startswith(b"X-Amz-"):
            if name in members:
                raise IncompleteSignature(f"The query has {name.decode('latin-1')} more than once.")
            members[name] = value
    missing = [name for name in _MEMBERS if name.encode() not in members]
    if missing:
        raise IncompleteSignature(f"A presigned request requires {', '.join(missing)}.")
    return members


@lru_cache(maxsize=256)
def parse_timestamp(text: bytes) -> Timestamp:
    """Parses the time of a signature. Raises IncompleteSignature unless it is a time like 20261127T120000Z."""
    try:
        if not _ISO_TIME.fullmatch(text):
            raise ValueError
        at = datetime.strptime(text.decode(), _TIME_FORMAT).replace(tzinfo=UTC)
    except ValueError:
        raise IncompleteSignature("Date must be in ISO-8601 'basic format', as in 20261127T120000Z.") from None
    return Timestamp(text, int(at.timestamp()) * 1_000)


def parse_dated_claim(claim_text: bytes, values: Head) -> DatedClaim:
    """Returns the claim of an Authorization header up to its signature, at the time in X-Amz-Date, else in Date. Raises
    IncompleteSignature when it is malformed, or when the time is missing or not signed."""
    date = values.get(b"x-amz-date")
    if date is not None:
        return _parse_dated_claim(claim_text, date)
    claim = parse_authorization(claim_text)
    return date_claim(claim, _parse_date(values.get(b"date"), claim.signed.names))


@lru_cache(maxsize=1_024)
def _parse_dated_claim(claim_text: bytes, date: bytes) -> DatedClaim:
    if temporary := _TEMPORARY.match(claim_text):  # Sessions are many, so they share one parsed claim.
        shared = parse_authorization(claim_text.replace(temporary[1], b"ASIA", 1))
        claim = Claim(temporary[1].decode(), *shared[1:])
    else:
        claim = parse_authorization(claim_text)
    if b"x-amz-date" not in claim.signed.names:
        raise IncompleteSignature("The date used, 'x-amz-date', must be a 'SignedHeader'.")
    return date_claim(claim, parse_timestamp(date.strip()))


def _parse_date(text: bytes | None, signed: tuple[bytes, ...]) -> Timestamp:
    if text is None:
        raise IncompleteSignature(
            "Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header."
        )
    if b"date" not in signed:
        raise IncompleteSignature("The date used, 'date', must be a 'SignedHeader'.")
    if _ISO_TIME.fullmatch(text.strip()):
        return parse_timestamp(text.strip())
    try:
        at = parsedate_to_datetime(text.decode("ascii"))
        return parse_timestamp(format_timestamp(int(at.timestamp())).encode())
    except ValueError, OverflowError, OSError:
        raise IncompleteSignature("The 'Date' header is not a date.") from None


def format_timestamp(at_s: int) -> str:
    return datetime.fromtimestamp(at_s, UTC).strftime(_TIME_FORMAT)


def malformed(authorization: bytes) -> IncompleteSignature:
    """Returns the error for an Authorization header that is not a valid Version 4 header."""
    if authorization.startswith(b"AWS "):
        return IncompleteSignature(NO_V2)
    if not authorization.startswith(ALGORITHM + b" "):
        return IncompleteSignature("Authorization must start with 'AWS4-HMAC-SHA256'.")
    missing = [
        name for name in ("Credential", "SignedHeaders", "Signature") if f"{name}=".encode() not in authorization
    ]
    if missing:
        return IncompleteSignature(" ".join(f"Authorization header requires '{name}' parameter." for name in missing))
    return IncompleteSignature(
        "Authorization must be Credential=…, SignedHeaders=…, Signature=<64 hexadecimal digits>."
    )


def unsigned(query: bytes, values: Head, body: bytes) -> IncompleteSignature | MissingAuthenticationToken:
    """Returns the error for a request that carries no Version 4 signature."""
    form = body if b"urlencoded" in values.get(b"content-type", b"") else b""
    if b"SignatureVersion=" in query or b"SignatureVersion=" in form or b"AWSAccessKeyId=" in query:
        return IncompleteSignature(NO_V2)
    return MissingAuthenticationToken()
