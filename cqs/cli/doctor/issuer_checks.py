"""Checks the OpenID Connect issuers and the trusts in them, and says why a server would refuse a token. The server's
own code decides, with throwaway keys. No finding contains the token."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from cqs.auth.encryption import KEY_BYTES, Cipher
from cqs.auth.oidc.claims import BadToken, Claims, IssuerUnreachable, TokenExpired, quote
from cqs.auth.oidc.issuers import Issuers
from cqs.auth.oidc.source import SourceFailed, read_file
from cqs.auth.sessions import Sessions, find_role, index_roles
from cqs.cli.doctor.catalog_checks import NAMED_MAX, join_names
from cqs.config import Config
from cqs.config.issuers import parse_entry
from cqs.errors import ConfigError, CqsError, WebIdentityRefused
from cqs.model.identity import Identities, Mode, User
from cqs.server.runtime import declared_users, identities
from cqs.util.clock import Clock
from cqs.util.finding import Finding, error, ok, warning
from cqs.util.plural import counted


class Presented(NamedTuple):
    """A token to check: its file, and the ARN of the role that it should get, or "" for any."""

    file: str
    role_arn: str = ""
    is_implied: bool = False
    """Whether only the environment names it. It may then be meant for AWS, so its refusal is only a warning."""


async def check_issuers(
    config: Config, stored: Identities | None, token: Presented | None, clock: Clock
) -> list[Finding]:
    """Calls each issuer, and returns the findings about them, the trusts and the token."""
    try:
        issuers = Issuers(config.security.oidc_issuers, clock, is_logged=False)
    except ConfigError:  # `check_start` has reported it.
        return [warning("token", "it was not checked", "correct oidc_issuers first")] if token else []
    await issuers.refresh()
    users = await _list_users(config, stored or Identities(version=0), clock)
    found = [*_check_keys(issuers), *_check_trusts(issuers, users)]
    if config.security.auth == Mode.OPEN and (issuers.all or (token and not token.is_implied)):
        text = 'a server with auth = "open" checks no token, and gives credentials to anyone'
        found.append(warning("auth", text, 'set auth = "signed"'))
    if token is None or (token.is_implied and config.security.auth == Mode.OPEN):
        return found
    return found + [
        _soften(one) if token.is_implied else one for one in await _check_token(issuers, users, token, clock)
    ]


async def check_provider(config: Config, clock: Clock) -> list[Finding]:
    """Calls the provider through which people sign in to the console, if there is one."""
    if not (text := config.sign_in.console_oidc_issuer):
        return []
    part = f"console_oidc_issuer {text}"
    try:
        issuers = Issuers([parse_entry(text)], clock, is_logged=False)
    except ConfigError as refused:
        return [error(part, str(refused.__cause__), "correct it")]
    await issuers.refresh()
    failures = [
        warning(part, one, "fix that; only passwords work meanwhile") for one in issuers.list_failures().values()
    ]
    return failures or [ok(part, "its discovery document and its keys can be read")]


def _soften(found: Finding) -> Finding:
    to_do = f"{found.to_do}; or ignore this, if AWS_WEB_IDENTITY_TOKEN_FILE is meant for AWS"
    return warning(found.part, found.text, to_do) if found.to_do else found


async def _list_users(config: Config, stored: Identities, clock: Clock) -> Sequence[User]:
    """Returns the users that a server has once it has applied the users file."""
    if config.security.users_file:
        with suppress(CqsError):  # `check_start` has reported it.
            await declared_users.apply(config, accounts := identities.copy_accounts(config, stored, clock))
            return (await accounts.identities()).users
    return stored.users


def _check_keys(issuers: Issuers) -> Iterator[Finding]:
    for issuer in issuers.all:
        part = f"issuer {issuer.source.entry.url}"
        if issuer.failure:
            yield warning(part, issuer.failure, "fix that; a server starts, but refuses tokens whose key it lacks")
        else:
            yield ok(part, f"it has {counted(len(issuer.keys), 'key')}, and its tokens have the iss {issuer.name}")


def _check_trusts(issuers: Issuers, users: Sequence[User]) -> Iterator[Finding]:
    names = {name for one in issuers.all for name in (one.name, one.source.entry.url)}
    if "" in names:  # Any trust may name the cluster, which has not told its name.
        return
    trusting: dict[str, set[str]] = {}
    for user in users:
        for trust in user.trusts:
            if trust.issuer not in names:
                trusting.setdefault(trust.issuer, set()).add(user.name)
    for name, roles in trusting.items():
        text = f"oidc_issuers lacks it, so the trusts in it have no effect: {join_names(roles)}"
        yield warning(f"issuer {name}", text, "add it to oidc_issuers, spelled exactly so, or change the trusts")


async def _check_token(issuers: Issuers, users: Sequence[User], token: Presented, clock: Clock) -> list[Finding]:
    part = "token"
    if re.search(r"eyJ[\w-]+\.[\w-]+\.", token.file):
        return [error(part, "a token was given in the place of its file", "give the path of a file that holds it")]
    try:
        claims = await issuers.verify(read_file(token.file))
    except SourceFailed as failure:
        return [error(part, str(failure), "name the file of the token")]
    except TokenExpired as failure:
        return [error(part, str(failure), "get a new token, and check the clocks")]
    except IssuerUnreachable as failure:
        return [error(part, f"The keys of its issuer can't be had. {failure.reason}", "fix that first")]
    except BadToken as failure:
        return [error(part, str(failure), "check that this is the right token, and that oidc_issuers has its issuer")]
    audiences, left_s = ", ".join(map(quote, claims.audiences)), max(0, claims.expires_ms - clock.now_ms()) // 1_000
    told = f"issuer {claims.issuer}, audience {audiences}, subject {quote(claims.subject)}"
    valid = ok(part, f"it is valid for {counted(left_s, 'more second')}: {told}")
    return [valid, *_check_roles(users, claims, token.role_arn, clock)]


def _check_roles(users: Sequence[User], claims: Claims, role_arn: str, clock: Clock) -> list[Finding]:
    """Returns the verdict of the named role. Without one, returns the roles that admit the token, or else why the
    first few do not."""
    roles = [user for user in users if user.trusts]
    if not (named := find_role(users, role_arn)) and (role_arn or not roles):
        known = f"the roles are {join_names({one.role_arn for one in roles})}" if roles else "no user has a trust"
        text = f"no user has the ARN {quote(role_arn)}; {known}" if role_arn else known
        return [error("role", text, "name a user with a trust, as arn:aws:iam::ACCOUNT:role/NAME")]
    refusals = {user.role_arn: _explain_refusal(user, claims, clock) for user in ([named] if named else roles)}
    if admitting := {arn for arn, reason in refusals.items() if not reason}:
        return [ok("role", f"the token gets credentials of {join_names(admitting)}")]
    to_do = "check the user with `cqs user show`, or get a token with other claims"
    return [error(f"role {arn}", reason, to_do) for arn, reason in refusals.items()][:NAMED_MAX]


def _explain_refusal(user: User, claims: Claims, clock: Clock) -> str:
    """Returns why the role refuses a valid token, or "" if it does not."""
    if not (user.is_enabled and user.trusts):
        return "The user has no trust." if user.is_enabled else "The user is disabled."
    sessions = Sessions(lambda: index_roles([user]), Cipher([os.urandom(KEY_BYTES)]), b"", clock)
    try:
        sessions.issue(user.role_arn, claims, "doctor", 0)
    except WebIdentityRefused as refusal:
        return refusal.reason
    return ""
