"""Logs who was refused: calls with an unknown key or a wrong signature, and those that a role or policy forbids.

Anybody can cause these lines, so their rate and length are bounded. Each known key has its own allowance for each kind
of error, and all unknown keys share one, so a flood from one client does not hide the others. Optional calls that
are declined have an event and allowances of their own.
"""

import re
from urllib.parse import unquote

import structlog
from cachetools import TTLCache

from cqs import errors
from cqs.api.auth.access import read_key
from cqs.api.auth.authenticator import Proxies
from cqs.api.proxy_hints import explain_mismatch
from cqs.api.request import Head, Request
from cqs.api.urls import parse_path
from cqs.auth.accounts import Accounts
from cqs.model.identity import Caller
from cqs.util.clock import Clock
from cqs.util.token_bucket import TokenBuckets

LINES_PER_S, LINES_AT_ONCE = 10, 100
KEY_LINES_PER_S, KEY_LINES_AT_ONCE = 1, 10
DECLINED_REPEAT_MS, DECLINED_KEPT_MAX = 3_600_000, 4_096
REASON_MAX, SEARCHED_BYTES = 500, 4_096
_EXPLAINED = (errors.AccessDenied, errors.SignatureDoesNotMatch)
"""The errors whose reason is logged, because the first line of their text quotes no credential."""
_REFUSALS = (
    *_EXPLAINED,
    errors.InvalidClientTokenId,
    errors.ExpiredToken,
    errors.WebIdentityRefused,
    errors.IncompleteSignature,
    errors.MissingAuthenticationToken,
    errors.RequestExpired,
)
_MISMATCH = errors.SignatureDoesNotMatch().text
_HOST = re.compile(r"[A-Za-z0-9._:\[\]-]{1,260}")
_PATH = re.compile(r"[A-Za-z0-9_./-]{1,400}")
_USUAL_KEY_ID = re.compile(r"[A-Z0-9_]{0,24}")
_MEMBER = rb"(?:Queue(?:Url|Name)|(?:Topic|Target|Source|Resource|Subscription|Role)Arn)"
_NAMED = re.compile(rb'"%b"\s*:\s*"([^"]+)"|[?&]%b=([^&]+)' % (_MEMBER, _MEMBER))
_RESOURCE = re.compile(r"(?:https?://[^/]*)?([A-Za-z0-9_.:/-]{1,400})")
_log = structlog.get_logger("cqs.api")


class RefusalLog:
    """Logs the calls that failed authentication or authorization, at a limited rate. Belongs to one event loop."""

    def __init__(self, clock: Clock, accounts: Accounts | None, proxies: Proxies, public_url: str = "") -> None:
        self._clock = clock
        self._accounts = accounts
        self._proxies = proxies
        self._public_url = public_url
        self._of_all = TokenBuckets(LINES_PER_S, LINES_AT_ONCE)
        self._of_key = TokenBuckets(KEY_LINES_PER_S, KEY_LINES_AT_ONCE)
        self._suppressed = 0
        self._declined: TTLCache[tuple[str, ...], bool] = TTLCache(DECLINED_KEPT_MAX, DECLINED_REPEAT_MS, clock.now_ms)
        self._declined_of_key = TokenBuckets(KEY_LINES_PER_S, KEY_LINES_AT_ONCE)
        self._declined_suppressed = 0

    def log_declined(
        self, error: Exception, request: Request, head: Head, request_id: str, action: str, caller: Caller | None = None
    ) -> None:
        """Logs an optional call that `log` would call refused, once an hour for each key, action, resource and
        address. So a client that calls its probes optional still shows in the log."""
        if not (isinstance(error, _REFUSALS) or (isinstance(error, errors.QueueDoesNotExist) and error.is_hidden)):
            return
        key_id, user, allowance = self._identify(request, head, caller)
        fields = {
            "key_id": key_id if user else "",
            "user": user,
            "action": action,
            "resource": _find_resource(request),
            "address": self._proxies.source_ip(request, head) or "",
        }
        if (call := tuple(fields.values())) in self._declined:
            return
        if self._declined_of_key.take(allowance, self._clock.now_ms()):
            self._declined_suppressed += 1
            return
        more = {"untold": self._declined_suppressed} if self._declined_suppressed else {}
        self._declined[call], self._declined_suppressed = True, 0
        _log.info("optional_call_declined", request_id=request_id, **fields, **more)

    def log(
        self, error: Exception, request: Request, head: Head, request_id: str, action: str, caller: Caller | None = None
    ) -> None:
        """Logs who was refused, and why. Does nothing unless the error is a refusal."""
        if isinstance(error, errors.QueueDoesNotExist) and error.is_hidden:
            error = errors.AccessDenied("The queue is another account's. The caller was told that it does not exist.")
        if not isinstance(error, _REFUSALS):
            return
        key_id, user, allowance = self._identify(request, head, caller)
        kind, now_ms = type(error).__name__, self._clock.now_ms()
        if self._of_key.take(f"{kind} {allowance}", now_ms) or self._of_all.take("", now_ms):
            self._suppressed += 1
            return
        more: dict[str, object] = {"untold": self._suppressed} if self._suppressed else {}
        self._suppressed = 0
        if isinstance(error, _EXPLAINED):
            more["reason"] = error.text[:REASON_MAX].partition("\n")[0]
        elif isinstance(error, errors.WebIdentityRefused):
            more["reason"] = error.reason[:REASON_MAX]
        if caller is not None and caller.subject:
            more["subject"] = caller.subject
        if error.text.startswith(_MISMATCH):
            more |= self._describe_mismatch(request, head)
        if not (user or _USUAL_KEY_ID.fullmatch(key_id)):  # A client may have swapped its id and its secret.
            key_id = f"{key_id[:4]}..."
        _log.warning(
            "access_refused",
            request_id=request_id,
            error=kind,
            key_id=key_id,
            user=user,
            action=action,
            resource=_find_resource(request),
            address=self._proxies.source_ip(request, head) or "",
            **more,
        )

    def _identify(self, request: Request, head: Head, caller: Caller | None) -> tuple[str, str, str]:
        """Returns the key id that the request claims, its user if that is known, and whose allowance of lines it uses.
        All sessions of a role share one, since a role can have any number of them."""
        if caller is not None and caller.subject:
            return caller.key_id, caller.user, caller.user_id
        key_id = read_key(request, head, SEARCHED_BYTES).decode("latin-1")
        user = self._accounts.get_key_owner(key_id) if self._accounts else ""
        return key_id, user, key_id if user else ""

    def _describe_mismatch(self, request: Request, head: Head) -> dict[str, str]:
        """Returns the host and path for which the signature was checked, if they are well-formed, and a hint."""
        host = (self._proxies.host(request, head) or head.get(b"host", b"")).decode("latin-1")
        path = parse_path(request.target)
        return {
            "host": host if _HOST.fullmatch(host) else "",
            "path": path if _PATH.fullmatch(path) else "",
            "hint": explain_mismatch(head, host, path, self._public_url),
        }


def _find_resource(request: Request) -> str:
    """Returns the name, ARN or path of a URL that the request gives; "" if it has none that is well-formed. A
    stranger's body is not decoded, and only its ends are searched."""
    target, body = request.target[:SEARCHED_BYTES], request.body
    named = _NAMED.search(b"&".join((target, body[:SEARCHED_BYTES], body[-SEARCHED_BYTES:])))
    given = (named[1] or named[2]) if named else target.partition(b"?")[0].rstrip(b"/")
    found = _RESOURCE.fullmatch(unquote(given.decode("latin-1")).replace("\\/", "/"))
    return found[1] if found else ""
