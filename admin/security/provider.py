"""The OpenID Connect provider through which people sign in. Only a server that has one imports this module.

Authlib builds the requests and checks the ID token's claims, and `Issuers` checks its signature. Every address that is
called comes from the provider's discovery document.
"""

import asyncio
import hashlib
from collections.abc import Mapping
from functools import cached_property
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import aiohttp
import msgspec
import structlog
from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc.errors import JoseError

from cqs.auth.oidc.claims import IssuerUnreachable, TokenRefused
from cqs.auth.oidc.issuers import Issuers
from cqs.auth.oidc.source import BYTES_MAX, SourceFailed
from cqs.config.issuers import is_local, parse_entry
from cqs.config.settings import SignIn
from cqs.config.sign_in import read_grants
from cqs.errors import AccessDenied, ConfigError, ServiceUnavailable
from cqs.util.clock import Clock

from .session import Flow

_NAME_CLAIMS = "preferred_username", "email", "name", "sub"
_NAME_LENGTH_MAX, _TEXT_LENGTH_MAX = 100, 500
_LEEWAY_S = 30
CALL_S_MAX = 10.0
_FORM = "application/x-www-form-urlencoded"
_UNREACHED = "it can't be reached, and the server's log says why"
_log = structlog.get_logger("cqs.console")


class Person(NamedTuple):
    """Describes whom the provider has vouched for. `grant` is a key of `Provider.grants`, or "" if no group of theirs
    is mapped. `detail` is for the change log."""

    name: str
    person_id: str
    grant: str
    detail: str


class Provider:
    """Signs people in at one provider. Its calls raise ServiceUnavailable if the provider can't be used, and
    AccessDenied if it or its token is refused; their texts are for the person."""

    def __init__(self, settings: SignIn, home: str, clock: Clock) -> None:
        """Calls nobody. `home` is the server's own account."""
        self._entry = parse_entry(settings.console_oidc_issuer)
        self._issuer, self._client_id = self._entry.url, settings.console_oidc_client_id
        self._settings, self._clock = settings, clock
        self.name = urlsplit(self._issuer).hostname
        self.grants = {
            _digest(self._issuer, self._client_id, settings.console_oidc_claim, *grant): grant
            for grant in read_grants(settings.console_oidc_roles, home)
        }
        """The grants, the one that takes precedence first. A key changes with any setting that its grant rests on."""

    @cached_property
    def _issuers(self) -> Issuers:
        """Built at the first sign-in, so that a CA file that is gone can't stop a standby from taking over."""
        try:
            return Issuers([self._entry], self._clock)
        except ConfigError as error:
            _log.warning("issuer_failed", issuer=self._issuer, reason=str(error.__cause__))
            raise self._fail(_UNREACHED) from error

    async def build_url(self, flow: Flow) -> str:
        """Returns the provider's page at which the flow starts. The scope `groups` is asked for only where it is
        offered: some providers need it, and others refuse it."""
        document = await self._discover()
        offered = _list_texts(document.get("scopes_supported")) or ["profile", "email"]
        return prepare_grant_uri(
            self._read_endpoint(document, "authorization_endpoint"),
            self._client_id,
            "code",
            flow.redirect_uri,
            ["openid", *(scope for scope in ("profile", "email", "groups") if scope in offered)],
            flow.state,
            nonce=flow.nonce,
            code_challenge=create_s256_code_challenge(flow.verifier),
            code_challenge_method="S256",
        )

    async def identify(self, flow: Flow, answer: Mapping[str, str]) -> Person:
        """Returns the person for the provider's answer, whose state the caller has checked."""
        if "error" in answer or not answer.get("code"):
            raise self._refuse(answer)
        document = await self._discover()
        tokens = await self._redeem(document, flow, answer["code"])
        claims = await self._check(str(tokens.get("id_token", "")), flow)
        subject, path = claims["sub"], self._settings.console_oidc_claim
        is_complete = _find_claim(claims, path) is not None and any(name in claims for name in _NAME_CLAIMS[:-1])
        if not is_complete and "userinfo_endpoint" in document:
            bearer = {"Authorization": f"Bearer {tokens.get('access_token')}"}
            more = await self._call(self._read_endpoint(document, "userinfo_endpoint"), bearer)
            if more.get("sub") != subject:
                raise AccessDenied(f"{self.name} has answered with the details of somebody else.")
            groups = _find_claim(claims, path)
            claims = more | claims | {path: _find_claim(more, path) if groups is None else groups}
        groups = {group.removeprefix("/") for group in _list_texts(_find_claim(claims, path))}
        key = next((key for key, grant in self.grants.items() if grant.group in groups), "")
        name = next(text for claim in _NAME_CLAIMS for text in _list_texts(claims.get(claim)) if text)
        shown = self.grants[key].group if key else ", ".join(sorted(groups)) or "none"
        detail = f"subject {subject} of {self._issuer}; {path}: {shown[:_TEXT_LENGTH_MAX]}"
        name = "".join(filter(str.isprintable, name[:_NAME_LENGTH_MAX]))
        return Person(f"oidc:{name}", "OIDC" + _digest(self._issuer, subject), key, detail)

    async def _redeem(self, document: Mapping[str, Any], flow: Flow, code: str) -> dict[str, Any]:
        """Exchanges the code for tokens."""
        secret, methods = self._settings.console_oidc_client_secret, "token_endpoint_auth_methods_supported"
        is_basic = "client_secret_basic" in (_list_texts(document.get(methods)) or ["client_secret_basic"])
        method = ("client_secret_basic" if is_basic else "client_secret_post") if secret else "none"
        form = prepare_token_request(
            "authorization_code", redirect_uri=flow.redirect_uri, code=code, code_verifier=flow.verifier
        )
        url, headers = self._read_endpoint(document, "token_endpoint"), {"Content-Type": _FORM}
        return await self._call(*ClientAuth(self._client_id, secret, method).prepare("POST", url, headers, form))

    async def _check(self, id_token: str, flow: Flow) -> dict[str, Any]:
        """Returns the claims of the ID token, if it was issued for this client and this flow."""
        try:
            claims = dict((await self._issuers.verify(id_token)).raw)
            expected = {"client_id": self._client_id, "nonce": flow.nonce}
            CodeIDToken(claims, {}, params=expected).validate(self._clock.now_ms() // 1_000, _LEEWAY_S)
        except IssuerUnreachable as error:
            raise self._fail(_UNREACHED) from error
        except (JoseError, TokenRefused) as error:
            raise AccessDenied(f"The ID token from {self.name} was refused: {error}") from error
        return claims

    async def _discover(self) -> Mapping[str, Any]:
        try:
            return await self._issuers.discover(self._issuer)
        except TokenRefused as error:
            raise self._fail(_UNREACHED) from error

    async def _call(self, url: str, headers: Mapping[str, str], form: str | None = None) -> dict[str, Any]:
        """Posts the form, or gets the URL, and returns the JSON object of the answer. Follows no redirect."""
        source, data = self._issuers.all[0].source, bytearray()
        try:
            context = await asyncio.to_thread(source.build_context)
            async with (
                asyncio.timeout(CALL_S_MAX),
                aiohttp.ClientSession(headers={"Accept": "application/json"}, proxy=source.find_proxy(url)) as session,
                session.request(
                    "POST" if form else "GET", url, headers=headers, data=form, ssl=context, allow_redirects=False
                ) as response,
            ):
                while len(data) <= BYTES_MAX and (chunk := await response.content.readany()):
                    data += chunk
        except (aiohttp.ClientError, OSError, ValueError, SourceFailed) as error:
            # The text of a ClientResponseError has the proxy's URL, which may hold a password.
            reason = error.message if isinstance(error, aiohttp.ClientResponseError) else str(error)
            _log.warning("issuer_failed", issuer=self._issuer, reason=f"{url}: {reason or type(error).__name__}")
            raise self._fail(_UNREACHED) from error
        try:
            answer = msgspec.json.decode(data[:BYTES_MAX], type=dict[str, Any])
        except ValueError, RecursionError:
            raise self._fail(f"it has answered with status {response.status}, and without JSON") from None
        if response.status != 200 or "error" in answer:
            raise self._refuse(answer)
        return answer

    def _read_endpoint(self, document: Mapping[str, Any], name: str) -> str:
        """Returns an address of the discovery document. It must use TLS, unless the issuer is on loopback."""
        url = document.get(name)
        schemes = ("https://", "http://") if is_local(self._issuer) else "https://"
        if not isinstance(url, str) or not url.startswith(schemes) or not url.isprintable():
            raise self._fail(f"its discovery document has no usable {name}")
        return url

    def _refuse(self, answer: Mapping[str, Any]) -> AccessDenied:
        told = ": ".join(str(answer[name]) for name in ("error", "error_description") if answer.get(name))
        return AccessDenied(f"{self.name} has refused the sign-in: {told[:_TEXT_LENGTH_MAX] or 'it gave no reason'}")

    def _fail(self, reason: str) -> ServiceUnavailable:
        return ServiceUnavailable(f"You can't sign in with {self.name} now: {reason}. Passwords still work.")


def _find_claim(claims: Mapping[str, Any], path: str) -> object:
    """Returns the claim at a path such as `realm_access.roles`, or None. A name may itself contain dots."""
    if path in claims:
        return claims[path]
    nested = (
        _find_claim(value, path.removeprefix(f"{name}."))
        for name, value in claims.items()
        if path.startswith(f"{name}.") and isinstance(value, dict)
    )
    return next((found for found in nested if found is not None), None)


def _list_texts(value: object) -> list[str]:
    """Returns the strings of a list. Some providers write a list of one string as that string."""
    return [one for one in (value if isinstance(value, list) else [value]) if isinstance(one, str)]


def _digest(*parts: str) -> str:
    return hashlib.sha256(msgspec.json.encode(parts)).hexdigest()[:32].upper()
