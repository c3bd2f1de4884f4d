"""Reads tokens and public keys, and checks signatures, with joserfc.

A token's header chooses only among the keys that the caller has. Its `jku`, `x5u`, `jwk` and `x5c` are never used.
"""

import re
import warnings
from collections.abc import Sequence
from contextlib import suppress
from typing import Annotated, Any

import msgspec
from joserfc import jwk, jws
from joserfc.errors import JoseError, SecurityWarning

from cqs.auth.oidc.claims import BadToken, Claims, quote

TOKEN_CHARS_MAX = 20_000
"""AWS has the same limit."""
KEYS_MAX = 100
RSA_BITS_MIN = 2_048
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519")
_PEM = re.compile(r"-----BEGIN (?:RSA )?PUBLIC KEY-----[^-]+-----END (?:RSA )?PUBLIC KEY-----")
_MALFORMED = (JoseError, ValueError, TypeError, LookupError, AttributeError, AssertionError, RecursionError)
"""What joserfc raises for JSON of an unexpected shape."""
_REGISTRY = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
_REGISTRY.max_header_length = _REGISTRY.max_signature_length = TOKEN_CHARS_MAX  # A header may hold certificates.

type Key = jwk.RSAKey | jwk.ECKey | jwk.OKPKey
_KEY_TYPES: dict[str, type[Key]] = {"RSA": jwk.RSAKey, "EC": jwk.ECKey, "OKP": jwk.OKPKey}
_Text = Annotated[str, msgspec.Meta(min_length=1)]
_Seconds = Annotated[float, msgspec.Meta(ge=0, le=253_402_300_799)]  # until the year 9999


class _Required(msgspec.Struct):
    iss: _Text
    sub: _Text
    aud: _Text | Annotated[tuple[_Text, ...], msgspec.Meta(min_length=1)]
    exp: _Seconds
    nbf: _Seconds = 0


class _KeySet(msgspec.Struct):
    keys: list[Any]


class Token:
    """A token that is well-formed. Nothing that it says can be believed before `is_signed_by` has returned true."""

    def __init__(self, text: str) -> None:
        """Ignores white space around the token. Raises BadToken."""
        if len(text := text.strip()) > TOKEN_CHARS_MAX:
            raise BadToken(f"The token is longer than {TOKEN_CHARS_MAX:,} characters.")
        if not text:
            raise BadToken("The token is empty.")
        try:
            self._signed = jws.extract_compact(text.encode(), registry=_REGISTRY)
            header = self._signed.headers()
            _REGISTRY.check_header(header)
            raw = msgspec.json.decode(self._signed.payload, type=dict[str, Any])
            self._algorithm, self.key_id = header["alg"], header.get("kid")
        except _MALFORMED:
            raise BadToken("The token is not a signed JSON Web Token (JWT).") from None
        if self._algorithm not in ALGORITHMS:
            raise BadToken(f"The token's algorithm is {quote(self._algorithm)}. CQS accepts {', '.join(ALGORITHMS)}.")
        try:
            found = msgspec.convert(raw, _Required)
        except msgspec.ValidationError as error:
            raise BadToken(f"The token needs valid claims iss, sub, aud and exp: {error}.") from None
        audiences = (found.aud,) if isinstance(found.aud, str) else found.aud
        self.claims = Claims(found.iss, audiences, found.sub, int(found.exp * 1_000), raw)
        self.begins_ms = int(found.nbf * 1_000)

    def select(self, keys: Sequence[Key]) -> list[Key]:
        """Returns the keys that may have signed the token. A token or key without an id matches every id."""
        return [key for key in keys if not self.key_id or not key.kid or key.kid == self.key_id]

    def is_signed_by(self, key: Key) -> bool:
        """Returns whether the signature is this key's, with an algorithm that fits the key's type, curve and `alg`."""
        with warnings.catch_warnings(action="ignore", category=SecurityWarning), suppress(*_MALFORMED):
            return jws.validate_compact(self._signed, key, registry=_REGISTRY)  # It warns of the older name EdDSA.
        return False


def parse_keys(text: str) -> list[Key]:
    """Returns the public signing keys of a JSON Web Key Set, or of PEM text. Skips keys that are weak, malformed, or of
    another type or use. Raises ValueError."""
    found: list[tuple[type[Key], Any]] = [(kind, pem) for pem in _PEM.findall(text) for kind in _KEY_TYPES.values()]
    if not found:
        try:
            listed = msgspec.json.decode(text, type=_KeySet).keys
        except (msgspec.DecodeError, RecursionError) as error:
            raise ValueError(f"it holds neither a key set (JWKS) nor PEM public keys: {error}") from None
        usable = [one for one in listed if isinstance(one, dict) and one.get("use", "sig") == "sig"]
        found = [(kind, one) for one in usable if (kind := _KEY_TYPES.get(str(one.get("kty"))))]
    if len(found) > KEYS_MAX:
        raise ValueError(f"it holds more than {KEYS_MAX} keys")
    keys = []
    for kind, value in found:
        with warnings.catch_warnings(action="ignore", category=SecurityWarning), suppress(*_MALFORMED):
            key = kind.import_key(value)
            if not isinstance(key, jwk.RSAKey) or key.public_key.key_size >= RSA_BITS_MIN:
                keys.append(key)
    return keys
