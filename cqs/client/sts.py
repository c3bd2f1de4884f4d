"""Keeps the temporary credentials of a client's role current, with STS's AssumeRoleWithWebIdentity at the server that
the client calls. Both clients supply the I/O.

    first call ──► is the server open? ── yes ──► calls stay unsigned, and the token stays here
                   └─ no ──► credentials ── half of their life ──► renewed in the background ──► … ──► their end
                                                                   (if that fails, every RETRY_S)      calls wait

The server's `Date` measures their life and corrects the signatures' time, so this machine's clock may be wrong.
"""

import copy
import math
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from time import monotonic
from typing import Any, Protocol
from xml.etree import ElementTree

from cqs.client import optional, sns
from cqs.client.errors import CallFailed
from cqs.client.options import Settings
from cqs.client.role import AssumedRole
from cqs.client.signer import Keys
from cqs.client.wire import TIMEOUT_S, Response, build_refusal, build_request, decode_result

RETRY_S = 10.0
_MARGIN_S, _POLL_S = 5.0, 0.02
_TOKEN_BYTES_MAX = 20_000
_ACTION = "AssumeRoleWithWebIdentity"
_STALE = ("ExpiredToken", "ExpiredTokenException", "InvalidClientTokenId", "MissingAuthenticationToken")
_WHY = "the server's log says why (access_refused)"
_CLOSE = "Connection: close\r\n"
"""A renewal may outlast the client's `close`."""


class Caller(Protocol):
    """The I/O that a renewal needs, as `cqs.client.caller` describes it."""

    async def _exchange(self, route: Settings, request: bytes, timeout_s: float) -> Response: ...

    async def _sleep(self, seconds: float) -> None: ...

    def _spawn(self, call: Callable[[], Coroutine[Any, Any, object]]) -> None: ...


async def attempt_as[T](
    caller: Caller, role: AssumedRole, attempt: Callable[[Settings], Awaitable[T]], route: Settings
) -> T:
    """Makes the attempt with current credentials. If the server refuses those, and so has done nothing, it makes one
    more with new ones. Raises CallFailed, which is never in doubt because of a renewal."""
    await _ensure(caller, role, route)
    keys = role.keys
    try:
        return await attempt(route)
    except CallFailed as error:
        if error.code not in _STALE:
            raise
    if role.keys is keys:
        role.is_needed, role.end_s = True, -math.inf
    await _ensure(caller, role, route)
    return await attempt(route)


async def _ensure(caller: Caller, role: AssumedRole, route: Settings) -> None:
    """Returns when there are credentials that have not ended. Calls that wait together share one renewal, and its
    failure."""
    if role.renew_s <= monotonic() < role.end_s:
        role.renew_s = monotonic() + RETRY_S
        caller._spawn(lambda: _renew(caller, role, route))
    known = role.failure
    while role.end_s <= monotonic():
        if role.failure is not None and role.failure is not known:
            raise copy.copy(role.failure)
        if not await _renew(caller, role, route):
            await caller._sleep(_POLL_S)


async def _renew(caller: Caller, role: AssumedRole, route: Settings) -> bool:
    """Returns false if another renewal is under way. A failure goes to `role.failure`, and leaves the credentials."""
    if not role.claim():
        return False
    try:
        role.is_needed = role.is_needed or not await _is_open(caller, route)
        if role.is_needed:
            _adopt(role, route, await caller._exchange(route, _build_request(role, route), TIMEOUT_S))
        else:
            role.renew_s = role.end_s = math.inf
        role.failure = None
    except CallFailed as error:
        if error.status:
            error.args = (f"the role {role.arn} can't be assumed: {error}",)
        error.is_in_doubt, role.failure = False, error
    finally:
        role.release()
    return True


async def _is_open(caller: Caller, route: Settings) -> bool:
    request = build_request(route, "ListQueues", b'{"MaxResults":1}', _CLOSE + optional.HEADER)
    try:
        decode_result(route, await caller._exchange(route, request, TIMEOUT_S), object)
    except CallFailed as error:
        if error.status != 403:
            raise
        return False
    return True


def _build_request(role: AssumedRole, route: Settings) -> bytes:
    """Reads the token anew, since its issuer replaces the file. Raises CallFailed."""
    try:
        with open(role.token_file, "rb") as file:
            content = file.read(_TOKEN_BYTES_MAX + 1)
        problem = "" if content.strip() and len(content) <= _TOKEN_BYTES_MAX else "it is empty, or too long for a token"
    except OSError as error:
        problem = error.strerror or str(error)
    if problem:
        raise CallFailed(f"AWS_WEB_IDENTITY_TOKEN_FILE: {role.token_file} can't be used: {problem}", status=403)
    members = {"RoleArn": role.arn, "RoleSessionName": role.session_name, "WebIdentityToken": content.strip()}
    unsigned = copy.copy(route)
    unsigned.role = None
    return sns.build_request(unsigned, sns.encode_members(_ACTION, {"Version": "2011-06-15", **members}), _CLOSE)


def _adopt(role: AssumedRole, route: Settings, response: Response) -> None:
    """Takes the credentials from a response. Raises CallFailed if it has none."""
    with suppress(ElementTree.ParseError, ValueError, LookupError, TypeError):
        root = ElementTree.fromstring(response.body)
        if code := root.findtext("{*}Error/{*}Code"):
            refusal = build_refusal(route, root.findtext("{*}Error/{*}Message") or code, code, response)
            refusal.is_transient |= code == "IDPCommunicationError"
            raise refusal.hinted(_WHY) if code in ("AccessDenied", "InvalidIdentityToken") else refusal
        found = {one.tag.rpartition("}")[2]: one.text or "" for one in root.iterfind("*/{*}Credentials/*")}
        keys, now = Keys(found["AccessKeyId"], found["SecretAccessKey"], found["SessionToken"]), datetime.now(UTC)
        issued = parsedate_to_datetime(response.date.decode()) if response.date else now
        life_s = (datetime.fromisoformat(found["Expiration"]) - issued).total_seconds()
        if life_s > 0:
            role.keys, role.skew = keys, issued - now
            role.renew_s, role.end_s = monotonic() + life_s / 2, monotonic() + max(life_s - _MARGIN_S, life_s / 2)
            return
    raise CallFailed(f"{route.endpoint} gave no credentials (status {response.status})", status=response.status)
