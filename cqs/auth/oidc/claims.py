"""What a token says, why it may be refused, and whether a user trusts it. No error's text contains the token."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from cqs.errors import CqsError
from cqs.model.identity import Trust

_QUOTED_CHARS_MAX = 200


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims of a token. `raw` has all of them, as the issuer wrote them."""

    issuer: str
    audiences: tuple[str, ...]
    subject: str
    expires_ms: int
    raw: Mapping[str, Any]
    alias: str = ""
    """Another name by which a trust may call the issuer: "kubernetes" for the server's own cluster, or else ""."""


class TokenRefused(CqsError):
    """Raised when a token is not accepted. Its holder may be shown the text."""


class BadToken(TokenRefused):
    """Raised for a token that is malformed, not valid yet, of an unknown issuer, or not signed by its issuer."""


class TokenExpired(TokenRefused):
    """Raised for a token that its issuer did sign, but whose time is over."""


class IssuerUnreachable(TokenRefused):
    """Raised when the issuer's keys or its discovery document are needed, and can't be had. `reason` is for operators
    only, since it may name files and internal addresses."""

    def __init__(self, issuer: str, reason: str) -> None:
        super().__init__(f"CQS can't get the keys of the issuer {issuer}. The server's log says why.")
        self.issuer, self.reason = issuer, reason


def quote(value: object) -> str:
    """Formats a value that a stranger wrote for an error: short, in quotes, and without control characters."""
    text = repr(value)
    return text if len(text) <= _QUOTED_CHARS_MAX else f"{text[:_QUOTED_CHARS_MAX]}…"


def explain_distrust(trusts: Sequence[Trust], claims: Claims) -> str:
    """Returns "" if one of the trusts admits the claims. Otherwise returns a sentence that says which claim fails the
    closest trusts. It quotes the trusts, so it is only for those who may read them."""
    of_issuer = [trust for trust in trusts if trust.issuer in (claims.issuer, claims.alias)]
    if any(trust.admits(trust.issuer, claims.audiences, claims.subject) for trust in of_issuer):
        return ""
    if not trusts:
        return "The user has no trust, so it is not a role."
    if of_audience := [trust for trust in of_issuer if trust.audience in claims.audiences]:
        part, given, wanted = "subject", [claims.subject], [one for trust in of_audience for one in trust.subjects]
    elif of_issuer:
        part, given, wanted = "audience", list(claims.audiences), [trust.audience for trust in of_issuer]
    else:
        part, given, wanted = "issuer", [claims.issuer], [trust.issuer for trust in trusts]
    has, trusted = (" and ".join(map(quote, dict.fromkeys(values))) for values in (given, wanted))
    return f"The token's {part} is {has}, but the role trusts only {trusted}."
