"""Verifies AWS Signature Version 4, in a header or in a presigned URL, on the raw bytes of a request.

    Authorization: AWS4-HMAC-SHA256 Credential=<key id>/<day>/<region>/sqs/aws4_request,
                   SignedHeaders=host;x-amz-date, Signature=<64 hex>
                   └── parsed once per client and day (cached) ┘
    canonical request = method, path, query, signed headers, their names, SHA-256 of the body      → its SHA-256
    string to sign    = algorithm, time, scope, that hash         → HMAC with the day's signing key (cached)

Everything that matters must be signed: the host, the date used and every x-amz-* header sent. Otherwise a captured send
could become a purge by replacing X-Amz-Target. (content-type is optional: old SDKs leave it out.) The server always
computes the hash of the body itself. A captured request stays valid for 15 minutes: SDKs sign to the second, so two
equal sends within one second carry the same signature, and rejecting repeated signatures would reject honest clients.
Use TLS to prevent replay.
"""

import hmac
import re
from binascii import hexlify
from copy import copy
from functools import lru_cache
from hashlib import sha256
from typing import Protocol

from cqs.api.auth import sigv4_parser
from cqs.api.auth.sigv4_parser import (
    ALGORITHM,
    CLAIM_BYTES_MAX,
    Claim,
    DatedClaim,
    Headers,
    Timestamp,
    by_name,
    canonical_path,
    canonical_query,
    query_pairs,
)
from cqs.api.request import Head
from cqs.errors import IncompleteSignature, InvalidClientTokenId, RequestExpired, SignatureDoesNotMatch
from cqs.model.identity import Caller, Credential
from cqs.util.clock import Clock

SIGNATURE_LENGTH = 64
SKEW_S_MAX = 900
SKEW_MS_MAX = SKEW_S_MAX * 1_000
EXPIRES_S_MAX = 604_800
SIGNING_KEYS_MAX, SESSION_SIGNING_KEYS_MAX = 4_096, 4

_DIGEST_LENGTH, _START_BYTES_MAX = 64, 2_048
_PAYLOAD = b"x-amz-content-sha256"
_TERMINATOR = b"aws4_request"
_EXPIRES = re.compile(rb"[0-9]{1,6}")
_DUMMY = Credential(key_id="", secret=b"a secret that no client has", caller=Caller(account=""))
_hash_start = lru_cache(maxsize=1_024)(sha256)
"""Hashes a canonical request up to the hash of its body. That part holds the long session token, and is the same for a
session's calls of one action within a second. The result is shared: copy it."""


class SigningKey:
    """Holds the signing key for one day, region and service. Its `repr` does not reveal it."""

    __slots__ = ("_inner", "_outer")

    def __init__(self, secret: bytes, day: bytes, region: bytes, service: bytes) -> None:
        key = b"AWS4" + secret
        for part in (day, region, service, _TERMINATOR):
            key = hmac.digest(key, part, "sha256")
        self._inner, self._outer = (sha256(bytes(byte ^ pad for byte in key.ljust(64, b"\0"))) for pad in (0x36, 0x5C))

    def sign(self, text: bytes) -> str:
        """Returns the signature as 64 hexadecimal digits: the HMAC of RFC 2104, with the padded keys hashed already."""
        inner, outer = self._inner.copy(), self._outer.copy()
        inner.update(text)
        outer.update(inner.digest())
        return outer.hexdigest()


type _SigningKeys = dict[tuple[str, bytes], tuple[bytes, SigningKey]]
"""Signing keys with their secrets, by key id and scope."""


class Sessions(Protocol):
    """Looks up temporary credentials for the verifier."""

    def find(self, key_id: str, token: bytes, now_ms: int) -> Credential:
        """Returns the credentials. Raises InvalidClientTokenId, ExpiredToken."""


class Credentials(Protocol):
    """Looks up access keys for the verifier."""

    @property
    def sessions(self) -> Sessions: ...

    def find(self, key_id: str) -> Credential | None:
        """Returns the key, or None when it is unknown or disabled."""


class Verifier:
    """Determines who signed a request. Belongs to one event loop; performs no I/O."""

    def __init__(
        self,
        credentials: Credentials,
        clock: Clock,
        *,
        region: str | None = None,
        service: str = "sqs",
        is_verbose: bool = False,
    ) -> None:
        """Without a `region`, any region is accepted. `is_verbose` includes what should have been signed in the error
        text, as AWS does."""
        self._credentials = credentials
        self._clock = clock
        self._region = None if region is None else region.encode()
        self._service = service.encode()
        self._is_verbose = is_verbose
        self._keys: _SigningKeys = {}

    def copy_for(self, service: str) -> Verifier:
        """Returns a copy of this verifier for requests that are signed for another service."""
        other = copy(self)
        other._service, other._keys = service.encode(), {}
        return other

    def verify(
        self,
        method: bytes,
        target: bytes,
        headers: Headers,
        body: bytes,
        host: bytes | None = None,
        head: Head | None = None,
    ) -> Credential:
        """Returns the credential that signed this request. `target` is the raw request target; `host` replaces the Host
        header where a trusted proxy reports which host was signed; `head` holds the headers by lower-case name, if none
        is repeated.

        Raises MissingAuthenticationToken (unsigned), IncompleteSignature (malformed, or Version 2), RequestExpired (a
        presigned URL), InvalidClientTokenId (unknown or disabled key, wrong session token), ExpiredToken,
        SignatureDoesNotMatch (all else, such as a wrong clock)."""
        values = by_name(headers) if head is None else head
        if host is not None:
            values = {**values, b"host": host}
        path, _, query = (target, b"", b"") if target == b"/" else target.partition(b"?")
        authorization = values.get(b"authorization")
        if authorization is None:
            if b"X-Amz-" not in query:
                raise sigv4_parser.unsigned(query, values, body)
            return self._verify_presigned(method, path, query, values, body)
        if query and b"X-Amz-Signature=" in query:
            raise IncompleteSignature("The request is signed twice, by a header and by the query.")
        claim_text, _, signature = authorization.rpartition(b"Signature=")
        if len(signature) != SIGNATURE_LENGTH or len(claim_text) > CLAIM_BYTES_MAX:
            claim_text, signature = sigv4_parser.split_reordered(authorization)
        dated = sigv4_parser.parse_dated_claim(claim_text, values)
        now_ms = self._clock.now_ms()
        if not -SKEW_MS_MAX <= now_ms - dated.time.at_ms <= SKEW_MS_MAX:
            raise _skew_error(dated.time, now_ms)
        token = values.get(b"x-amz-security-token")
        query_line = canonical_query(query_pairs(query)) if query else b""
        target_lines = (method, path if path == b"/" else canonical_path(path), query_line)
        return self._check_signature(dated, signature, token, target_lines, values, body, now_ms)

    def present(self, key_id: str) -> Credential:
        """Returns the key as of now. Raises InvalidClientTokenId when it is unknown or disabled, ServiceUnavailable."""
        credential = self._credentials.find(key_id)
        if credential is None:
            raise InvalidClientTokenId
        return credential

    def _verify_presigned(self, method: bytes, path: bytes, query: bytes, values: Head, body: bytes) -> Credential:
        pairs = query_pairs(query)
        members = sigv4_parser.parse_presigned(pairs)
        if members[b"X-Amz-Algorithm"] != ALGORITHM:
            raise IncompleteSignature("X-Amz-Algorithm must be AWS4-HMAC-SHA256.")
        signature, expires = members[b"X-Amz-Signature"], members.get(b"X-Amz-Expires", b"%d" % SKEW_S_MAX)
        if len(signature) != SIGNATURE_LENGTH:
            raise IncompleteSignature("X-Amz-Signature must be 64 lower-case hexadecimal digits.")
        if not _EXPIRES.fullmatch(expires) or not 1 <= int(expires) <= EXPIRES_S_MAX:
            raise IncompleteSignature(f"X-Amz-Expires must be a number of seconds between 1 and {EXPIRES_S_MAX}.")
        if len(members[b"X-Amz-Credential"]) + len(members[b"X-Amz-SignedHeaders"]) > CLAIM_BYTES_MAX:
            raise IncompleteSignature("X-Amz-Credential and X-Amz-SignedHeaders are too long.")
        claim = sigv4_parser.parse_claim(members[b"X-Amz-Credential"], members[b"X-Amz-SignedHeaders"])
        time = sigv4_parser.parse_timestamp(members[b"X-Amz-Date"])
        now_ms = self._clock.now_ms()
        if now_ms < time.at_ms - SKEW_MS_MAX:
            raise _skew_error(time, now_ms)
        if now_ms > time.at_ms + int(expires) * 1_000:
            raise RequestExpired("Request has expired.").hinted("X-Amz-Date plus X-Amz-Expires lies in the past.")
        token = members.get(b"X-Amz-Security-Token", values.get(b"x-amz-security-token"))
        unsigned_query = canonical_query(pair for pair in pairs if pair[0] != b"X-Amz-Signature")
        target_lines = (method, canonical_path(path), unsigned_query)
        dated = sigv4_parser.date_claim(claim, time)
        return self._check_signature(dated, signature, token, target_lines, values, body, now_ms)

    def _check_signature(
        self,
        dated: DatedClaim,
        signature: bytes,
        token: bytes | None,
        target_lines: tuple[bytes, bytes, bytes],
        values: Head,
        body: bytes,
        now_ms: int,
    ) -> Credential:
        claim, time, preamble, is_same_day = dated
        if (declared := values.get(_PAYLOAD)) and (
            declared == b"UNSIGNED-PAYLOAD" or declared.startswith(b"STREAMING-")
        ):
            raise SignatureDoesNotMatch("The body must be signed: x-amz-content-sha256 must be its SHA-256.")
        canonical = claim.signed.canonical(target_lines, values, hexlify(sha256(body).digest()))
        if token is None:
            to_sign = preamble + hexlify(sha256(canonical).digest())
            credential, keys = self._credentials.find(claim.key_id), self._keys
        else:
            credential = self._credentials.sessions.find(claim.key_id, token, now_ms)
            keys, start = credential.signing_keys[self._service], canonical[:-_DIGEST_LENGTH]
            hashed = _hash_start(start).copy() if len(start) <= _START_BYTES_MAX else sha256(start)
            hashed.update(canonical[-_DIGEST_LENGTH:])
            to_sign = preamble + hexlify(hashed.digest())
        if not is_same_day:
            raise self._wrong_scope(claim, time)
        signer = credential or _DUMMY
        secret, key = keys.get((signer.key_id, claim.scope), (None, None))
        if key is None or secret is not signer.secret:
            key = self._derive_key(signer, claim, time, keys)
        is_equal = hmac.compare_digest(key.sign(to_sign).encode(), signature)
        if credential is None:
            raise InvalidClientTokenId
        if not is_equal:
            raise self._mismatch(canonical, to_sign)
        return credential

    def _wrong_scope(self, claim: Claim, time: Timestamp) -> SignatureDoesNotMatch:
        if claim.day != time.text[:8]:
            return SignatureDoesNotMatch(
                "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: "
                f"'{claim.day.decode()}' != '{time.text[:8].decode()}', from '{time.text.decode()}'."
            )
        if self._region is not None and claim.region != self._region:
            hint = f"This server's region is '{self._region.decode()}'."
            return SignatureDoesNotMatch("Credential should be scoped to a valid region.").hinted(hint)
        if claim.service != self._service:
            return SignatureDoesNotMatch(f"Credential should be scoped to correct service: '{self._service.decode()}'.")
        return SignatureDoesNotMatch("Credential should be scoped with a valid terminator: 'aws4_request'.")

    def _derive_key(self, credential: Credential, claim: Claim, time: Timestamp, keys: _SigningKeys) -> SigningKey:
        """Returns the signing key for the claim's scope, and caches it with its secret, so that a scope is checked once
        for each secret. Raises SignatureDoesNotMatch when the scope is not one of this server."""
        name = (credential.key_id, claim.scope)
        is_any_region = self._region is None or claim.region == self._region
        if not (claim.service == self._service and claim.terminator == _TERMINATOR and is_any_region):
            raise self._wrong_scope(claim, time)
        key = SigningKey(credential.secret, claim.day, claim.region, self._service)
        keys.pop(name, None)
        if len(keys) >= (SIGNING_KEYS_MAX if keys is self._keys else SESSION_SIGNING_KEYS_MAX):
            del keys[next(iter(keys))]
        keys[name] = (credential.secret, key)
        return key

    def _mismatch(self, canonical: bytes, to_sign: bytes) -> SignatureDoesNotMatch:
        error = SignatureDoesNotMatch()
        if not self._is_verbose:
            return error
        return SignatureDoesNotMatch(
            f"{error}\n\nThe Canonical String for this request should have been\n'{canonical.decode('latin-1')}'\n\n"
            f"The String-to-Sign should have been\n'{to_sign.decode('latin-1')}'\n"
        )


def _skew_error(time: Timestamp, now_ms: int) -> SignatureDoesNotMatch:
    """Returns the error for a time too far from this server's, as in SQS: for RequestExpired, Go's SDK corrects no
    clock."""
    signed, now_s = time.text.decode(), now_ms // 1_000
    if now_ms > time.at_ms:
        limit = (
            f"{sigv4_parser.format_timestamp(now_s - SKEW_S_MAX)} ({sigv4_parser.format_timestamp(now_s)} - 15 min.)"
        )
        return SignatureDoesNotMatch(f"Signature expired: {signed} is now earlier than {limit}")
    limit = f"{sigv4_parser.format_timestamp(now_s + SKEW_S_MAX)} ({sigv4_parser.format_timestamp(now_s)} + 15 min.)"
    return SignatureDoesNotMatch(f"Signature not yet current: {signed} is still later than {limit}")
