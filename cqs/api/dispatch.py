"""Serves one API call, from the raw HTTP request to the raw reply. Both CQS's own HTTP parser (the fast path) and
aiohttp call it:

    negotiate ────► check origin ────► authenticate ──► rate limit ──► decode ──► admit ────► act ──► encode
    families        origins            access           limiter        codec      admission   cqs.api.actions
                    └────────────────── `check` ──────────────────┘

`cqs.api.pipeline` takes the same steps: `check`, `open_call`, and `cqs.api.context.get_queue` for the queue.

Any failure on the way becomes an error in the client's own protocol. The text of an SqsError is for the caller. Any
other exception is the server's fault: it is logged with its traceback and answered as ServiceUnavailable, so that
clients retry and internals do not leak. `dispatch` raises nothing but cancellation.

On a pair, a call that fails without any effect because this server has ceased to serve is forwarded to the other server
instead.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Hashable
from time import perf_counter_ns
from typing import Protocol
from urllib.parse import quote

import msgspec
import structlog

from cqs.api import optional_calls
from cqs.api.admission import Admission, weigh
from cqs.api.auth.access import Access
from cqs.api.auth.authenticator import Proxies
from cqs.api.auth.cors import Origins
from cqs.api.auth.refusal_log import RefusalLog
from cqs.api.context import Context
from cqs.api.errors import RETRY_AFTER_S, UNAVAILABLE, MethodNotAllowed, build_retry_headers
from cqs.api.families import Family, negotiate
from cqs.api.gate import authorize_request
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.operations import Operation
from cqs.api.protocol import other_services
from cqs.api.protocol.codec import REQUEST_ID, Codec
from cqs.api.request import (
    SLICE_BYTES,
    STANDBY,
    VIEW,
    Client,
    Head,
    Reply,
    Request,
    RequestIds,
    index_headers,
    is_from_command,
)
from cqs.api.urls import BaseUrls
from cqs.auth.credentials import KeysOutdated
from cqs.errors import (
    CqsError,
    Deposed,
    MissingAuthenticationToken,
    NotServing,
    Overloaded,
    QueueDoesNotExist,
    RequestThrottled,
    ServiceUnavailable,
    SqsError,
    StoreBehind,
    StoreUnavailable,
)
from cqs.model.action_table import ACTIONS
from cqs.model.identity import Caller, Mode, Role
from cqs.service.engine import Engine
from cqs.service.receive import Delivery, drop_contents
from cqs.shapes.shape import Shape
from cqs.util.clock import Clock
from cqs.util.disclosure import is_local, redact_refusal
from cqs.util.fair_semaphore import Permit
from cqs.util.token_bucket import TokenBuckets

LINES_PER_SECOND = 10
"""The most log lines a second for each kind of failure."""
HINT_BYTES_MAX = 500
"""The size at which an error's hint is cut off. A hint may quote the request, and proxies allow little room for the
head of a response."""
_HELD_UP_HINT = b"The server is behind, so the queue may have messages."
_UNQUOTED = " !\"#$&'()*+,/:;<=>?@[]^`{|}"
_log = structlog.get_logger("cqs.api")


class FailureLog:
    """Logs failed requests at a limited rate. While the store is unavailable or its disk is full, every request fails;
    a line for each would fill the rest of the disk. Belongs to one event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lines = TokenBuckets(LINES_PER_SECOND, LINES_PER_SECOND)
        self._suppressed: Counter[str] = Counter()

    def log(self, error: Exception, request_id: str, action: str) -> None:
        """Logs the failure with its traceback, and how many of its kind were suppressed before it."""
        self._write("request_failed", type(error).__name__, error, request_id=request_id, action=action)

    def log_pipeline_failure(self, error: Exception, step: str, action: str) -> None:
        """Logs an unexpected error at that step of the pipeline, as `log` does."""
        self._write("pipeline_failed", f"{step} {type(error).__name__}", error, step=step, action=action)

    def _write(self, event: str, kind: str, error: Exception, **fields: str) -> None:
        if self._lines.take(kind, self._clock.now_ms()):
            self._suppressed[kind] += 1
            return
        suppressed = self._suppressed.pop(kind, 0)
        more = {"untold": suppressed} if suppressed else {}
        _log.error(event, **fields, exc_info=error, **more)

    def log_hint(self, error: SqsError, request_id: str, action: str) -> None:
        """Logs the hint of an error, since SDKs show only its text."""
        if not self._lines.take(type(error).__name__, self._clock.now_ms()):
            text, hint = error.text[:HINT_BYTES_MAX], error.hint[:HINT_BYTES_MAX]
            _log.info("request_refused", request_id=request_id, action=action, text=text, hint=hint)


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
        wait_ms = self._buckets.take(caller.key_id or caller.account, self._clock.now_ms())
        if wait_ms:
            raise RequestThrottled(
                f"Rate exceeded: more than {self._rate} requests a second with one access key.", -(-wait_ms // 1_000)
            )


_ANONYMOUS = Caller(account="", role=Role.READ_ONLY)
"""The caller of an unsigned ConfirmSubscription. A webhook's receiver has no key. The token in its SubscribeURL takes
the place of a signature."""
_UNAVAILABLE_TEXT = str(ServiceUnavailable())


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
    """Answers API requests: authenticates, decodes and admits each, runs its action, and encodes the reply. All
    connections of a process share one."""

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
        is_standby: bool = False,
    ) -> None:
        """`catch_up` is awaited by a call that finds the access keys outdated. With `is_strict`, only AWS's actions are
        served. With `is_standby`, a call is checked again even if another dispatcher has checked it. Without a
        `rate_limiter`, there is no rate limit."""
        self.engine = engine
        self.access = access
        self.request_ids = request_ids
        self.origins = origins
        self._base_urls = base_urls
        self._proxies = proxies or Proxies()
        self.rate_limiter = rate_limiter
        self.admission = admission or Admission()
        self._catch_up = catch_up
        self._successor = successor
        self.is_logging_requests = is_logging_requests
        self.is_pipelined = engine.tuning.is_coalescing_on and not is_standby
        """Whether `cqs.api.pipeline` may serve calls in its place."""
        self.pipelined_count = 0
        """The number of calls that have succeeded in the pipeline."""
        self.pipeline_failure_count = 0
        """The number of unexpected errors in the pipeline, after each of which it left calls to `dispatch`."""
        self._is_standby = is_standby
        self._exclusion = engine.cluster.membership.exclusion
        self._record: Callable[[str, str, int], None] = engine.metrics.calls.record
        self._failures = FailureLog(engine.clock)
        self._refusals = RefusalLog(engine.clock, engine.accounts, self._proxies, base_urls.public_url)
        self._view = None if is_strict else engine.cluster.view
        self._is_strict = is_strict

    def check(self, request: Request, head: Head, family: Family) -> Caller:
        """Runs the checks that need no decoded body: origin, method, whether this server serves, signature and rate
        limit. Returns who calls. If it raises, nothing was counted."""
        self.origins.check(head, request.method)
        if request.method not in (b"POST", b"GET"):
            raise MethodNotAllowed
        if refusal := self._exclusion.refusal if self._successor is None else self._successor.explain_refusal(self):
            raise NotServing(refusal)
        try:
            caller = self.access.authenticate(request, head, family.signing_name)
        except MissingAuthenticationToken:
            if len(request.body) > UNCOUNTED_BYTES:
                raise
            named = ACTIONS.get(negotiate(request, head, self._is_strict)[1].find_action(request, head))
            if named is None or named.resource != "token":
                raise
            caller = _ANONYMOUS
        if self.rate_limiter is not None:
            self.rate_limiter.check(caller)
        return caller

    def open_call(self, caller: Caller, family: Family, operation: Operation, given: Shape) -> Permit | None:
        """Checks that the caller may use the action at all. Returns an empty permit, with which the call reserves
        memory, or None if it needs none. Raises AccessDenied."""
        if family.is_role_checked_first:
            self.access.authorize_call(caller, operation.name)
        row = operation.action
        return None if row.admission == "urgent" else self.admission.create_permit(caller.account, row, given)

    async def dispatch(self, request: Request, caller: Caller | None = None) -> Reply:
        """Serves one request, and returns its result or its error as a reply. `caller` is what `check` returned, if the
        request has passed it. Never raises, except when cancelled."""
        head = index_headers(request.headers) if request.head is None else request.head
        started_ns = perf_counter_ns() - request.waited_ms * 1_000_000
        family, codec = negotiate(request, head, self._is_strict)
        request_id = self.request_ids.next()
        action = code = ""
        permit: Permit | None = None
        given: Shape | None = None
        is_declined = False
        try:
            if request.method == b"OPTIONS":
                self.origins.check(head, request.method)
                reply = Reply(204, [(REQUEST_ID, request_id.encode()), *self.origins.preflight_headers(head)], b"")
            else:
                try:
                    if caller is None or self._is_standby:
                        caller = self.check(request, head, family)
                except KeysOutdated:
                    await self._catch_up()
                    caller = self.check(request, head, family)
                operation, given = await codec.read(request, head)
                action, row = operation.name, operation.action
                if caller is _ANONYMOUS and row.resource != "token":  # The request named two actions.
                    raise MissingAuthenticationToken
                permit = self.open_call(caller, family, operation, given)
                if permit is not None:
                    size = weigh(row, given, len(request.body))
                    if size and not permit.try_acquire(size):
                        if len(request.body) <= UNCOUNTED_BYTES:
                            await self.admission.wait(permit, size, 0)
                        else:
                            given = None  # The memory for requests counts one copy.
                            await self.admission.wait(permit, size, len(request.body))
                            _, given = await codec.read(request, head)
                context = self.create_context(request, head, caller, action, permit)
                if caller.policy:
                    await authorize_request(context, row, given)
                output = await operation.act(context, given)
                reply = codec.write_result(operation, output, request_id, context.undelivered)
                if context.held_up_by is not None:
                    self._report_held_up(context.held_up_by, reply, request_id, action)
                if len(reply.body) > SLICE_BYTES:
                    key = action if permit is None else permit.key
                    self.hold_answer(request.client, key, len(reply.body), context.deliveries)
                if VIEW in head:
                    reply = self.add_view(reply)
        except Exception as error:
            if permit is not None:
                permit.resize(0)
            if self._successor is not None and self.may_pass_on(error, action):
                try:
                    refusal = self._successor.explain_refusal(self) or str(error)
                    waited_s = (perf_counter_ns() - started_ns) / 1e9
                    named = ACTIONS.get(action or codec.find_action(request, head))
                    outlasts_client = not action and (named is None or named.admission != "poll")
                    return await self._successor.pass_on(request, refusal, waited_s, outlasts_client)
                except ServiceUnavailable as failure:
                    error = failure
            action = action or codec.find_action(request, head)
            is_declined = optional_calls.is_declined(error, head, action, given)
            log = self._refusals.log_declined if is_declined else self._refusals.log
            log(error, request, head, request_id, action)
            refused = None if action else self._refuse_other_service(request, head, request_id)
            code, reply = refused or self._error_reply(family, codec, error, request, head, request_id, action)
        finally:
            if permit is not None:
                permit.resize(0)
        if not is_declined:
            self._record(action, code, perf_counter_ns() - started_ns)
        if self.is_logging_requests:
            log_request(request, request_id, action, caller, reply.status)
        return self._with_cors(reply, head) if b"origin" in head else reply

    def create_context(
        self, request: Request, head: Head, caller: Caller, action: str, permit: Permit | None = None
    ) -> Context:
        """Builds the context in which an action serves this request."""
        engine, client = self.engine, request.client
        return Context(
            engine, self.access, self._base_urls, action, caller, head, client, request, self._proxies, permit
        )

    def add_view(self, reply: Reply) -> Reply:
        """Adds the version of the cluster's list of nodes to the reply, for a successful call with the header VIEW."""
        if self._view is None:
            return reply
        return msgspec.structs.replace(reply, headers=[*reply.headers, (b"X-CQS-View", self._view.get())])

    def may_pass_on(self, error: Exception, action: str) -> bool:
        """Returns whether a call with this error goes to the successor. `action` is "" if the call has not begun."""
        if self._successor is None:
            return False
        if isinstance(error, StoreUnavailable | Deposed | KeysOutdated):
            return (not action or _is_all_or_nothing(action)) and bool(self._successor.explain_refusal(self))
        return isinstance(error, NotServing)

    def reject(self, error: Exception, request: Request, took_ns: int = 0, caller: Caller | None = None) -> Reply:
        """Returns the reply to a request that failed outside `dispatch`: the HTTP server did not read it to its end, or
        it failed in the pipeline. `caller`: what `check` returned, if the request has passed it."""
        head = index_headers(request.headers) if request.head is None else request.head
        request_id = self.request_ids.next()
        family, codec = negotiate(request, head, self._is_strict)
        action = codec.find_action(request, head)
        self._refusals.log(error, request, head, request_id, action)
        refused = None if action else self._refuse_other_service(request, head, request_id)
        code, reply = refused or self._error_reply(family, codec, error, request, head, request_id, action)
        self._record(action, code, took_ns)
        if self.is_logging_requests:
            log_request(request, request_id, action, caller, reply.status)
        return self._with_cors(reply, head)

    def record_pipeline_failure(self, error: Exception, step: str, action: str) -> None:
        """Counts and logs an error that the pipeline did not expect at that step."""
        self.pipeline_failure_count += 1
        self._failures.log_pipeline_failure(error, step, action)

    def hold_answer(self, client: Client, key: Hashable, size: int, deliveries: list[Delivery] | None) -> None:
        """Counts an encoded answer towards the memory for answers until it is written, and frees the other copy of its
        messages. `key` names the share that is charged."""
        permit = Permit(self.admission.answers, key)
        permit.resize(size)
        client.hold(permit)
        if deliveries:
            drop_contents(deliveries)

    def _report_held_up(self, cause: CqsError, reply: Reply, request_id: str, action: str) -> None:
        """Counts a receive that is answered empty because the server is behind, and says so in the reply's hint."""
        self.admission.shed_count += 1
        reply.headers.append((b"X-CQS-Hint", _HELD_UP_HINT))
        if not isinstance(cause, Overloaded | StoreBehind):
            self._failures.log(cause, request_id, action)

    def _error_reply(
        self, family: Family, codec: Codec, error: Exception, request: Request, head: Head, request_id: str, action: str
    ) -> tuple[str, Reply]:
        """Returns the error's code, and the reply to the client."""
        error = _redact(error, request, head, self.access.mode)
        if isinstance(error, StoreBehind) and _is_all_or_nothing(action):
            error = Overloaded()
        if isinstance(error, SqsError):
            entry, text = family.to_error(error)
        else:
            entry, text = UNAVAILABLE, _UNAVAILABLE_TEXT
        reply = codec.write_error(entry, text, request_id)
        if isinstance(error, SqsError) and error.hint:
            hint = error.hint.encode(errors="replace")[:HINT_BYTES_MAX]
            reply.headers.append((b"X-CQS-Hint", quote(hint, _UNQUOTED).encode()))
            if not _is_look_up(error, head):
                self._failures.log_hint(error, request_id, action)
        if isinstance(error, NotServing):
            reply.headers.append(STANDBY)
        elif entry is UNAVAILABLE:
            self._failures.log(error, request_id, action)
        if entry.status in (429, 503):
            wait_s = error.retry_after_s if isinstance(error, RequestThrottled) else RETRY_AFTER_S
            reply.headers.extend(build_retry_headers(wait_s, self.engine.rng))
        self.admission.shed_count += isinstance(error, Overloaded)
        return entry.query_code, reply

    def _refuse_other_service(self, request: Request, head: Head, request_id: str) -> tuple[str, Reply] | None:
        """Returns the error's code and the reply if the request is for a service that CQS lacks, else None."""
        service = other_services.find_service(request, head)
        if not service:
            return None
        self._failures.log_hint(SqsError(other_services.CODE).hinted(other_services.explain(service)), request_id, "")
        return other_services.CODE, other_services.write_refusal(service, request, head, request_id)

    def _with_cors(self, reply: Reply, head: Head) -> Reply:
        return msgspec.structs.replace(reply, headers=reply.headers + self.origins.cors_headers(head))


def _is_all_or_nothing(action: str) -> bool:
    """Returns whether a call of this action has had no effect if it ends with StoreUnavailable."""
    return action in ACTIONS and ACTIONS[action].effect in ("read", "atomic")


def _is_look_up(error: SqsError, head: Head) -> bool:
    """Returns whether a `cqs` command has missed a queue. It may have expected that, or else shows the hint itself."""
    is_command = is_from_command(head) or optional_calls.is_marked(head)
    return is_command and isinstance(error, QueueDoesNotExist)


def _redact(error: Exception, request: Request, head: Head, mode: Mode) -> Exception:
    """Returns the error as this client may see it. A server that does not serve refuses before it knows who calls.
    One that checks keys does not trust loopback, where a proxy may be."""
    if isinstance(error, NotServing) and not (mode is Mode.OPEN and is_local(request.peer, head.items())):
        return NotServing(redact_refusal(error.text))
    return error


def log_request(request: Request, request_id: str, action: str, caller: Caller | None, status: int) -> None:
    """Writes the debug line of an answered request. `caller` None = it was not authenticated."""
    account = "" if caller is None else caller.account
    _log.debug("request", request_id=request_id, action=action, account=account, peer=request.peer, status=status)
