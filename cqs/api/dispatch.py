"""Takes each API request from its connection, and makes it a call for the executor.

    negotiate ─► check origin ─► authenticate ─► rate limit ─► decode ─► `cqs.api.executor` ─► `cqs.api.replies`
    families     origins         access          limiter       codec

Everything after decoding is the same for all protocols. Any failure on the way is answered as an error
(`cqs.api.error_replies`).
"""

from collections.abc import Awaitable, Callable
from functools import partial
from time import perf_counter_ns
from typing import Protocol

from cqs.api.admission import Admission
from cqs.api.auth.access import Access
from cqs.api.auth.authenticator import Proxies
from cqs.api.auth.cors import Origins
from cqs.api.auth.refusal_log import RefusalLog
from cqs.api.call import LARGE_BYTES, PARKED, Call, Outcome
from cqs.api.error_replies import ErrorReplies
from cqs.api.errors import MethodNotAllowed
from cqs.api.executor import Executor
from cqs.api.families import EXACT_CODECS, JSON_CODECS, SQS, STS, Family, negotiate
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.protocol.codec import Codec, read_large
from cqs.api.replies import Handover, Replies
from cqs.api.request import JSON_TYPE, Head, Reply, Request, RequestIds, await_reply, index_headers
from cqs.api.urls import BaseUrls
from cqs.auth.credentials import KeysOutdated
from cqs.errors import MissingAuthenticationToken, NotServing, RequestThrottled
from cqs.model.action_table import ACTIONS
from cqs.model.identity import Caller, Mode, Role
from cqs.service.engine import Engine
from cqs.util.clock import Clock
from cqs.util.token_bucket import TokenBuckets

_JSON_CALL = JSON_TYPE, b"/", b"POST"
_ANONYMOUS = Caller(account="", role=Role.READ_ONLY)
"""The caller of a request that is not authenticated. It may only confirm a subscription or assume a role, where a
token takes the place of a signature."""


class RateLimiter:
    """Limits the request rate of each access key; in open mode, where keys prove nothing, of each account. Counts a
    call after its signature was verified, so that nobody can use up another key's quota."""

    def __init__(self, clock: Clock, rate: int, burst: int = 0) -> None:
        """`rate` requests per second, `burst` at once; `burst` 0 = as many as `rate`."""
        self._clock = clock
        self._rate = rate
        self._buckets = TokenBuckets(rate, burst or rate)

    def check(self, caller: Caller) -> None:
        """Counts the call, or raises RequestThrottled, which says when to retry."""
        wait_ms = self._buckets.take(caller.holder or caller.account, self._clock.now_ms())
        if wait_ms:
            raise RequestThrottled(
                f"Rate exceeded: more than {self._rate} requests a second with one access key.", -(-wait_ms // 1_000)
            )


class Successor(Protocol):
    """Takes the calls that a dispatcher can't serve, as on the standby of a pair."""

    def explain_refusal(self, dispatcher: Dispatcher) -> str:
        """Returns why the dispatcher does not serve at this instant, or "" if it does."""

    async def pass_on(self, request: Request, refusal: str, waited_s: float, outlasts_client: bool) -> Reply:
        """Has the active server answer the request. `outlasts_client` means that a server would carry the call out
        although its client has closed the connection. Raises ServiceUnavailable."""


async def _do_nothing() -> None:
    """Stands in for `catch_up` where access keys can't be outdated."""


class Dispatcher:
    """Authenticates and decodes API requests, and has them performed and answered. All connections of a process share
    one."""

    def __init__(
        self,
        engine: Engine,
        access: Access,
        request_ids: RequestIds,
        *,
        origins: Origins,
        base_urls: BaseUrls,
        proxies: Proxies | None = None,
        rate_limiter: RateLimiter | None = None,
        admission: Admission | None = None,
        catch_up: Callable[[], Awaitable[None]] = _do_nothing,
        is_logging_requests: bool = False,
        is_strict: bool = False,
        successor: Successor | None = None,
    ) -> None:
        """`catch_up` is awaited by a call that finds the access keys outdated. With `is_strict`, only AWS's actions are
        served. Without a `rate_limiter`, there is no rate limit."""
        self.engine, self.access, self.origins, self.rate_limiter = engine, access, origins, rate_limiter
        self.admission = admission = admission or Admission()
        self._base_urls, self._proxies = base_urls, proxies or Proxies()
        self._catch_up, self._successor, self._is_strict = catch_up, successor, is_strict
        self._is_open = access.mode is Mode.OPEN
        self._json: tuple[Family, Codec] = SQS, (JSON_CODECS if self._is_open else EXACT_CODECS)[is_strict]
        self._exclusion = engine.cluster.membership.exclusion
        refusals = RefusalLog(engine.clock, engine.accounts, self._proxies, base_urls.public_url)
        errors = ErrorReplies(engine.clock, admission, refusals)
        handover = None if successor is None else Handover(partial(successor.explain_refusal, self), successor.pass_on)
        self.replies = Replies(
            engine,
            admission,
            request_ids,
            origins,
            errors,
            handover,
            is_strict=is_strict,
            is_logging=is_logging_requests,
        )
        self.executor = Executor(admission, self.replies)

    def submit(self, request: Request) -> None:
        """Serves a request, and calls `answer` of its client once, perhaps before it returns. There is no answer if the
        client's `run` is cancelled. Never raises."""
        caller, executor, started_ns = _ANONYMOUS, self.executor, self.executor.turn_ns or perf_counter_ns()
        head = index_headers(request.headers) if request.head is None else request.head
        if request.is_json or (head.get(b"content-type"), request.target, request.method) == _JSON_CALL:
            family, codec = self._json
        else:
            family, codec = negotiate(request, head, self._is_strict, self._is_open)
        try:
            if not request.is_plain and self._screen(request, head):
                return
            caller = self._authenticate(request, head, family, codec)
            if len(request.body) > LARGE_BYTES or caller is _ANONYMOUS:
                executor.start(call := self._open_call(request, caller, started_ns), self._decode(call))
                return
            operation, given = codec.read(request, head)
            call = Call(
                self.engine, self.access, self._base_urls, operation.name, caller, head, request.client, request,
                self._proxies, None, executor, family, codec, started_ns, operation, given,
            )  # fmt: skip
            executor.add(call)
        except KeysOutdated:
            executor.start(call := self._open_call(request, caller, started_ns), self._authenticate_later(call))
        except Exception as error:
            self.replies.fail(self._open_call(request, caller, started_ns), error)

    def dispatch(self, request: Request) -> Awaitable[Reply]:
        """Serves a request as `submit` does, but returns the reply instead of giving it to the client."""
        return await_reply(self.submit, request)

    def reject(self, error: Exception, request: Request) -> Reply:
        """Returns the reply to a request that the HTTP server did not read to its end."""
        return self.replies.refuse(self._open_call(request, _ANONYMOUS, perf_counter_ns()), error)

    def _open_call(self, request: Request, caller: Caller, started_ns: int) -> Call:
        """Returns the call of a request that is not decoded."""
        head = index_headers(request.headers) if request.head is None else request.head
        family, codec = negotiate(request, head, self._is_strict, self._is_open)
        return Call(
            self.engine, self.access, self._base_urls, "", caller, head, request.client, request, self._proxies, None,
            self.executor, family, codec, started_ns,
        )  # fmt: skip

    def _screen(self, request: Request, head: Head) -> bool:
        """Checks the request's method, and its origin if a web page may have sent it. Returns whether it is a browser's
        preflight request, which is then answered."""
        is_preflight = request.method == b"OPTIONS"
        self.origins.check(head, request.method, is_verified=not (self._is_open or is_preflight))
        if is_preflight:
            self.replies.answer_preflight(self._open_call(request, _ANONYMOUS, perf_counter_ns()))
        elif request.method not in (b"POST", b"GET"):
            raise MethodNotAllowed
        return is_preflight

    def _authenticate(self, request: Request, head: Head, family: Family, codec: Codec) -> Caller:
        """Runs the checks that need no decoded body: whether this server serves, the signature and the rate limit."""
        if self._successor is not None:
            if refusal := self._successor.explain_refusal(self):
                raise NotServing(refusal)
        elif self._exclusion.may_refuse and (refusal := self._exclusion.refusal):
            raise NotServing(refusal)
        try:
            caller = self.access.authenticate(request, head, family.signing_name)
        except MissingAuthenticationToken:
            is_small = len(request.body) <= (LARGE_BYTES if family is STS else UNCOUNTED_BYTES)
            named = ACTIONS.get(codec.find_action(request, head)) if is_small else None
            if named is None or named.resource != "token":
                raise
            if family is STS:  # With one quota for all, a stranger could keep every workload from renewing.
                return _ANONYMOUS
            caller = _ANONYMOUS
        if self.rate_limiter is not None:
            self.rate_limiter.check(caller)
        return caller

    async def _authenticate_later(self, call: Call) -> Outcome:
        await self._catch_up()
        call.caller = self._authenticate(call.request, call.head, call.family, call.codec)
        return await self._decode(call)

    async def _decode(self, call: Call) -> Outcome:
        """Decodes a call of any size or caller, and gives it to the executor."""
        call.operation, call.given = await read_large(call.codec, call.request, call.head)
        call.action = call.operation.name
        if call.caller is _ANONYMOUS and call.operation.action.resource != "token":  # The request named two actions.
            raise MissingAuthenticationToken
        self.executor.add(call)
        return PARKED
