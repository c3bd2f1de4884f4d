"""Checks and combines the trusts of a user.

Trusts are changed and compared subject by subject. In the form that is stored, each pair of an issuer and an audience
has one trust, and everything is sorted.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby

from cqs.errors import IdentityError
from cqs.model.identity import Trust

KUBERNETES = "kubernetes"
"""Stands for the issuer of the cluster in which the server runs, in a trust as in the setting `oidc_issuers`."""
TRUSTS_MAX, SUBJECTS_MAX = 10, 50
"""The most trusts of one user, and the most subjects in all of them."""
LENGTH_MAX = 255
"""The most characters of an issuer, audience or subject. It is OpenID Connect's limit for a subject."""
_ISSUER = re.compile(r"https?://[^\s/?#@*]+(/[^\s?#*]*)?")


def build_trust(issuer: str, audience: str, subjects: Sequence[str]) -> Trust:
    """Returns a checked trust. Raises IdentityError."""
    _check_text("issuer", issuer)
    if issuer != KUBERNETES and not _ISSUER.fullmatch(issuer):
        raise IdentityError(
            f"{issuer!r} is not an issuer: write the URL that its tokens have as `iss`, such as "
            f"https://token.actions.githubusercontent.com, or {KUBERNETES}."
        )
    _check_text("audience", audience)
    if "*" in audience:
        raise IdentityError(f"The audience {audience!r} can't be a pattern: write what the tokens have as `aud`.")
    if not 1 <= len(subjects) <= SUBJECTS_MAX:
        raise IdentityError(f"A trust needs 1 to {SUBJECTS_MAX} subjects. To trust every subject, write *.")
    for subject in subjects:
        _check_text("subject", subject)
        if subject != "*" and "*" in subject and not any(map(str.isalnum, subject)):
            raise IdentityError(f"The subject {subject!r} names nobody in particular. To trust every subject, write *.")
    return Trust(issuer=issuer, audience=audience, subjects=tuple(subjects))


def check_count(trusts: Sequence[Trust]) -> None:
    """Raises IdentityError if these are too many trusts or subjects for one user."""
    if len(trusts) > TRUSTS_MAX or sum(len(one.subjects) for one in trusts) > SUBJECTS_MAX:
        raise IdentityError(
            f"A user can have at most {TRUSTS_MAX} trusts, with {SUBJECTS_MAX} subjects in all: remove some, or use a "
            "pattern such as system:serviceaccount:shop:*."
        )


def check_slash(issuer: str, known: Collection[str]) -> None:
    """Raises IdentityError if the issuer differs from a `known` one only by a final slash. Some issuers do end in one,
    and tokens are compared exactly."""
    if issuer not in known and (meant := [one for one in known if one.rstrip("/") == issuer.rstrip("/")]):
        raise IdentityError(
            f"The issuer {issuer} differs from that of the setting oidc_issuers by a final slash: write {meant[0]}"
        )


def unite(*parts: Iterable[Trust]) -> tuple[Trust, ...]:
    """Returns the subjects that any part has, in the stored form."""
    return _group(_split(one for part in parts for one in part))


def subtract(trusts: Iterable[Trust], others: Iterable[Trust]) -> tuple[Trust, ...]:
    """Returns the subjects that only `trusts` has, in the stored form. Patterns are compared as text."""
    return _group(_split(trusts) - _split(others))


def intersect(first: Iterable[Trust], *others: Iterable[Trust]) -> tuple[Trust, ...]:
    """Returns the subjects that all have, in the stored form."""
    return _group(_split(first).intersection(*map(_split, others)))


def describe_trust(trust: Trust) -> str:
    """Returns the trust in words."""
    return f"{', '.join(trust.subjects)} of {trust.issuer} for {trust.audience}"


def list_variables(role_arn: str, endpoint: str, region: str) -> dict[str, str]:
    """Returns the environment with which AWS's SDKs act as the role. The path of the token is an example."""
    return {
        "AWS_ROLE_ARN": role_arn,
        "AWS_WEB_IDENTITY_TOKEN_FILE": "/var/run/secrets/cqs/token",
        **{f"AWS_ENDPOINT_URL_{service}": endpoint for service in ("STS", "SQS", "SNS")},
        **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), region),
    }


def _check_text(what: str, text: str) -> None:
    if not text.strip():
        raise IdentityError(f"The {what} of a trust can't be blank.")
    if len(text) > LENGTH_MAX:
        raise IdentityError(f"The {what} of a trust can have at most {LENGTH_MAX} characters.")
    if text != text.strip() or not text.isprintable():
        raise IdentityError(f"The {what} {text!r} has a space at one end, or a character that can't be printed.")


def _split(trusts: Iterable[Trust]) -> set[tuple[str, str, str]]:
    return {(one.issuer, one.audience, subject) for one in trusts for subject in one.subjects}


def _group(triples: set[tuple[str, str, str]]) -> tuple[Trust, ...]:
    return tuple(
        Trust(issuer=issuer, audience=audience, subjects=tuple(one[2] for one in group))
        for (issuer, audience), group in groupby(sorted(triples), lambda one: one[:2])
    )
