"""Authenticates and authorizes API calls in the two modes that check signatures. The setting `auth` chooses the mode:

    mode        who is it             own account                                 another account's queues
    open        not checked           everything                                  everything
    signed      Signature Version 4   what the role allows and no policy denies   do not exist
    enforced    Signature Version 4   the same                                    what their policy allows

Behind a proxy, the client signed the host that it called, but the connection comes from the proxy. X-Forwarded-*
headers are trusted only from listed proxies, because authorization depends on them: otherwise anyone could claim an
address that a policy allows.
"""

from collections.abc import Sequence
from functools import cache
from operator import attrgetter

import msgspec

from cqs.api.auth.access import Access, Federation, OpenAccess
from cqs.api.auth.sigv4 import Verifier
from cqs.api.request import Head, Request
from cqs.auth.authorize import authorize_account, authorize_own_queue, authorize_queue, authorize_server
from cqs.auth.credentials import Credentials
from cqs.auth.oidc.issuers import Issuers
from cqs.errors import InvalidClientTokenId, QueueDoesNotExist
from cqs.model.action_table import ACTIONS, is_in_role
from cqs.model.identity import DEFAULT_ACCOUNT, Caller, Circumstances, Mode, Role
from cqs.model.queue import Queue
from cqs.util.clock import Clock
from cqs.util.net import Network, find_client, is_trusted, parse_address

DECISIONS_MAX = 4_096
Route = tuple[object, ...]
_ACCOUNT_ACTIONS = {
    role: frozenset(name for name, row in ACTIONS.items() if row.resource != "server" and is_in_role(role, name))
    for role in Role
}
"""The actions that each role includes, apart from those on the server as a whole."""


class DecisionCache:
    """Remembers for the current second which calls a policy has allowed, so that a repeated call costs one lookup.

        route     key, address, TLS, user agent, referer, X-Forwarded-*  →  the caller with its circumstances
        decision  that caller, action, the queue as it is now            →  allowed

    A decision depends on nothing else, and callers and queues are immutable: setting a policy creates a new `Queue`,
    changing a key or user a new `Caller`. Neither matches an entry of its predecessor, so the cache needs no
    invalidation. Policies measure time in whole seconds, so all entries are dropped when the second ends. Denials are
    not cached.

    Keys are the objects' ids. Each entry references its objects, so an id can't be reused while its entry exists.
    Belongs to one event loop; bounded.
    """

    def __init__(self) -> None:
        self._at_s = -1
        self._callers: dict[Route, tuple[Caller, Caller]] = {}
        self._allowed: dict[tuple[int, str, int], tuple[Caller, Queue]] = {}

    def advance(self, at_s: int) -> None:
        """Sets the current second; drops the entries of any other."""
        if at_s != self._at_s:
            self._at_s = at_s
            self._callers.clear()
            self._allowed.clear()

    def caller(self, base: Caller, route: Route) -> Caller | None:
        """Returns `base` with the circumstances of a route, if the same caller already used that route within this
        second."""
        cached = self._callers.get(route)
        return cached[1] if cached is not None and cached[0] is base else None

    def add_caller(self, base: Caller, route: Route, full: Caller) -> None:
        if len(self._callers) >= DECISIONS_MAX:
            self._callers.clear()
        self._callers[route] = (base, full)

    def is_allowed(self, caller: Caller, action: str, queue: Queue) -> bool:
        """Returns whether exactly this call was allowed within this second; False = unknown."""
        return (id(caller), action, id(queue)) in self._allowed

    def add_allowed(self, caller: Caller, action: str, queue: Queue) -> None:
        if len(self._allowed) >= DECISIONS_MAX:
            self._allowed.clear()
        self._allowed[id(caller), action, id(queue)] = (caller, queue)


_identify = attrgetter("user_id", "account", "secret_tag")
_FORWARDED_FOR, _SCHEME = b"x-forwarded-for", b"x-forwarded-proto"


class Proxies:
    """Reads a client's address, host and scheme from X-Forwarded-* headers, if a trusted proxy sent them."""

    def __init__(self, networks: Sequence[Network] = ()) -> None:
        self._networks = tuple(networks)
        self.is_any = bool(networks)

    def host(self, request: Request, head: Head) -> bytes | None:
        """Returns the host that the client called, if it differs from the Host header."""
        if not self._is_listed(request.peer):
            return None
        forwarded = head.get(b"x-forwarded-host", b"").partition(b",")[0].strip()
        return forwarded or None

    def source_ip(self, request: Request, head: Head) -> str | None:
        """Returns the client's address, None when it is unknown."""
        route = read_forwarded_for(request, head) or b""
        source = find_client(request.peer, route.decode("latin-1"), self._networks)
        return None if source is None else str(source)

    def is_secure(self, request: Request, head: Head) -> bool | None:
        """Returns whether the client called over TLS; None when no listed proxy says so."""
        if not self._is_listed(request.peer):
            return None
        scheme = head.get(_SCHEME)
        return None if scheme is None else scheme.partition(b",")[0].strip().lower() == b"https"

    def read_circumstances(self, request: Request, head: Head, at_s: int) -> Circumstances:
        """Returns the facts about a request that the conditions of a policy can test."""
        is_secure = self.is_secure(request, head)
        return Circumstances(
            now_ms=at_s * 1_000,
            source_ip=self.source_ip(request, head),
            is_secure=request.is_secure if is_secure is None else is_secure,
            user_agent=_text(head.get(b"user-agent")),
            referer=_text(head.get(b"referer")),
        )

    def _is_listed(self, peer: str) -> bool:
        return self.is_any and is_trusted(parse_address(peer), self._networks)


class SignedAccess:
    """Authenticates the user whose enabled key signed the request, and limits the user to their own account, to what
    their policy allows, and to what a queue's policy does not deny. A request's circumstances, such as its time and IP
    address, are read only where there is a policy."""

    mode = Mode.SIGNED

    def __init__(
        self, verifier: Verifier, credentials: Credentials, issuers: Issuers, clock: Clock, proxies: Proxies, home: str
    ) -> None:
        """`home`: the server's own account."""
        self._verifier = verifier
        self._used_ms = credentials.usage.unsaved_ms
        self._renew_session = credentials.sessions.renew
        self.federation: Federation | None = Federation(issuers, credentials.sessions)
        self._find_verifier = cache(verifier.copy_for)
        self._clock = clock
        self._proxies = proxies
        self._home = home
        self._decisions = DecisionCache()
        self._is_enforced = self.mode is Mode.ENFORCED

    def authenticate(self, request: Request, head: Head, signing_name: str) -> Caller:
        """Returns who signed the request, and notes that the key was used. Raises what `Verifier.verify` raises, and
        ServiceUnavailable while access keys can't be checked."""
        host = self._proxies.host(request, head) if self._proxies.is_any else None
        verifier = self._find_verifier(signing_name)
        indexed = request.complete_head()
        base = verifier.verify(request.method, request.target, request.headers, request.body, host, indexed).caller
        if base.session is not None:
            return self.add_circumstances(base, request, head) if self._is_enforced or base.policy else base
        now_ms = self._used_ms[base.key_id] = self._clock.now_ms()
        if not (self._is_enforced or base.policy):
            return base
        return self._find_circumstances(base, request, head, now_ms)

    def add_circumstances(self, caller: Caller, request: Request, head: Head) -> Caller:
        if caller.circumstances.now_ms:
            return caller
        return self._find_circumstances(caller, request, head, self._clock.now_ms())

    def _find_circumstances(self, base: Caller, request: Request, head: Head, now_ms: int) -> Caller:
        at_s = now_ms // 1_000
        self._decisions.advance(at_s)
        forwarded = (read_forwarded_for(request, head), head.get(_SCHEME)) if self._proxies.is_any else ()
        route = base.key_id, request.peer, request.is_secure, head.get(b"user-agent"), head.get(b"referer"), forwarded
        caller = self._decisions.caller(base, route)
        if caller is None:
            caller = msgspec.structs.replace(base, circumstances=self._proxies.read_circumstances(request, head, at_s))
            self._decisions.add_caller(base, route, caller)
        return caller

    def renewed(self, caller: Caller) -> Caller:
        if caller.session is not None:
            return self._renew_session(caller)
        present = self._verifier.present(caller.key_id).caller
        if _identify(present) != _identify(caller):
            raise InvalidClientTokenId
        return present

    def authorize_call(self, caller: Caller, action: str) -> None:
        if action not in _ACCOUNT_ACTIONS[caller.role]:
            authorize_account(caller, action)
            self.authorize_server(caller, action)

    def authorize_server(self, caller: Caller, action: str) -> None:
        authorize_server(caller, action, self._home)

    def authorize(self, caller: Caller, action: str, queue: Queue) -> None:
        if caller.account != queue.account:
            raise QueueDoesNotExist(is_hidden=True)
        is_role_enough = action in _ACCOUNT_ACTIONS[caller.role] and not (caller.policy or queue.settings.policy)
        if not is_role_enough and not self._decisions.is_allowed(caller, action, queue):
            authorize_own_queue(caller, action, queue)
            self._decisions.add_allowed(caller, action, queue)


class EnforcedAccess(SignedAccess):
    """Checks what `SignedAccess` does, and also lets a queue's policy allow calls, such as those of other accounts."""

    mode = Mode.ENFORCED

    def authorize(self, caller: Caller, action: str, queue: Queue) -> None:
        if not self._decisions.is_allowed(caller, action, queue):
            authorize_queue(caller, action, queue)
            self._decisions.add_allowed(caller, action, queue)


def build_access(
    mode: Mode,
    credentials: Credentials,
    clock: Clock,
    *,
    region: str | None = None,
    default_account: str = DEFAULT_ACCOUNT,
    proxies: Sequence[Network] = (),
    issuers: Issuers | None = None,
    is_verbose: bool = False,
) -> Access:
    """Returns the access control for a mode. Without a `region`, signatures for any region are accepted. With
    `is_verbose`, a signature mismatch error contains what should have been signed."""
    if mode is Mode.OPEN:
        return OpenAccess(default_account)
    verifier = Verifier(credentials, clock, region=region, is_verbose=is_verbose)
    kind = SignedAccess if mode is Mode.SIGNED else EnforcedAccess
    return kind(verifier, credentials, issuers or Issuers((), clock), clock, Proxies(proxies), default_account)


def read_forwarded_for(request: Request, head: Head) -> bytes | None:
    """Returns the addresses in X-Forwarded-For, in order. Each proxy may append a header line of its own to those
    before."""
    lines = [value for name, value in request.headers if name.lower() == _FORWARDED_FOR]
    return b",".join(lines) if lines else head.get(_FORWARDED_FOR)


def _text(value: bytes | None) -> str | None:
    return None if value is None else value.decode("latin-1")
