"""The interface that decides who is calling and what they may do, and its implementation for open mode, which allows
anyone anything.

Open mode does not check credentials: an access key ID of twelve digits names the account; any other ID selects the
default account. The modes that check signatures and policies are other implementations of `Access`; dispatch does not
know which one it uses.
"""

import re
from base64 import b32encode
from functools import lru_cache
from hashlib import sha256
from typing import NamedTuple, Protocol

from cqs.api.request import Head, Request
from cqs.auth.oidc.issuers import Issuers
from cqs.auth.sessions import Sessions
from cqs.model.identity import DEFAULT_ACCOUNT, Caller, Mode
from cqs.model.queue import Queue

CALLERS_CACHED_MAX = 1_000
_KEY = re.compile(rb"Credential=([^/,\s]{1,128})/|[?&](?:X-Amz-Credential|AWSAccessKeyId)=([^/&%]{1,128})")
_KEY_NAMES = (b"Credential=", b"AWSAccessKeyId=")
"""Every match of _KEY contains one of these, and they are much faster to search for."""
_FORM, _EQUALS = b"application/x-www-form-urlencoded", ord("=")
_ACCOUNT = re.compile(rb"[0-9]{12}")


class Federation(NamedTuple):
    """Holds what verifies the tokens of workloads, and what issues temporary credentials for them."""

    issuers: Issuers
    sessions: Sessions


class Access(Protocol):
    """Authenticates and authorizes a call before anything else happens. Performs no I/O."""

    mode: Mode
    """The authentication mode, by which `cqs.auth.topics` authorizes calls on topics."""
    federation: Federation | None
    """Serves AssumeRoleWithWebIdentity, except in open mode."""

    def authenticate(self, request: Request, head: Head, signing_name: str) -> Caller:
        """Returns who makes the request. `signing_name` is "sqs", "sns" or "sts". Repeated calls of one caller get
        the same object, as far as caches allow. Raises AccessDenied, or what signature checks raise."""

    def add_circumstances(self, caller: Caller, request: Request, head: Head) -> Caller:
        """Returns the caller with the facts that a policy's conditions test. Call it before authorizing a call on a
        queue or topic that has a policy; other calls are spared the cost. Idempotent."""

    def renewed(self, caller: Caller) -> Caller:
        """Returns the caller as of now and without circumstances, for a call that has waited. Raises what
        `authenticate` would raise now, except that temporary credentials may have expired meanwhile."""

    def authorize_call(self, caller: Caller, action: str) -> None:
        """Checks that the caller may use this action at all, on any queue. Raises AccessDenied."""

    def authorize_server(self, caller: Caller, action: str) -> None:
        """Checks that the caller may use this action on the server as a whole. Raises AccessDenied."""

    def authorize(self, caller: Caller, action: str, queue: Queue) -> None:
        """Checks that the caller may use this action on the queue. Raises AccessDenied, or QueueDoesNotExist if the
        caller may not know that the queue exists."""


class OpenAccess:
    """Accepts any credentials, or none."""

    mode = Mode.OPEN
    federation: Federation | None = None

    def __init__(self, default_account: str = DEFAULT_ACCOUNT) -> None:
        self._default = _build_caller(default_account)
        self._starts: dict[bytes, Caller] = {}
        """Cached callers, by the beginning of an Authorization header, up to the end of the key ID."""
        self._last_start, self._last = b"\n", self._default
        """The last beginning that was used, and its caller. No header begins with a line break."""

    def authenticate(self, request: Request, head: Head, signing_name: str) -> Caller:
        text = head.get(b"authorization")
        if text is None:
            form = request.body if head.get(b"content-type", b"").startswith(_FORM) else b""
            has_key = _EQUALS in request.target or (form and max(map(form.find, _KEY_NAMES)) >= 0)
            return self._identify(read_key(request, head)) if has_key else self._default
        if text.startswith(self._last_start):
            return self._last
        start = text[: text.find(b"/") + 1]
        if (caller := self._starts.get(start)) is None:
            caller = self._identify(read_key(request, head) if text else b"")
            if len(self._starts) >= CALLERS_CACHED_MAX or not _KEY.search(start):
                return caller
            self._starts[start] = caller
        self._last_start, self._last = start, caller
        return caller

    def _identify(self, key: bytes) -> Caller:
        return _build_caller(key.decode()) if _ACCOUNT.fullmatch(key) else self._default

    def add_circumstances(self, caller: Caller, request: Request, head: Head) -> Caller:
        return caller

    def renewed(self, caller: Caller) -> Caller:
        return caller

    def authorize_call(self, caller: Caller, action: str) -> None:
        """Allows everything."""

    def authorize_server(self, caller: Caller, action: str) -> None:
        """Allows everything."""

    def authorize(self, caller: Caller, action: str, queue: Queue) -> None:
        """Allows everything."""


def read_key(request: Request, head: Head, searched_bytes: int | None = None) -> bytes:
    """Returns the access key ID that the request claims, unverified; b"" if it has none."""
    text = head.get(b"authorization")
    if not text:
        is_form = head.get(b"content-type", b"").startswith(_FORM)
        text = (request.target + b"&" + request.body if is_form else request.target)[:searched_bytes]
    match = _KEY.search(text)
    return b"" if match is None else match[1] or match[2]


@lru_cache(CALLERS_CACHED_MAX)
def _build_caller(account: str) -> Caller:
    """Builds the caller that stands for an account in open mode. An account always gets the same user ID, in the form
    of an AWS user ID."""
    digest = b32encode(sha256(account.encode()).digest())[:17].decode()
    return Caller(account=account, user_id="AIDA" + digest)
