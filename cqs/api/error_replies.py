"""Turns any failure of a call into an error in the client's own protocol, and logs it.

The text of an SqsError is for the caller. Any other exception is the server's fault: it is logged with its traceback
and answered as ServiceUnavailable, so that clients retry and internals do not leak.

While the store is unavailable or its disk is full, every request fails. A line for each would fill the rest of the
disk, so each kind of failure is logged at a limited rate.
"""

from collections import Counter
from urllib.parse import quote

import structlog

from cqs import errors
from cqs.api.admission import Admission
from cqs.api.auth.refusal_log import RefusalLog
from cqs.api.call import Call
from cqs.api.errors import RETRY_AFTER_S, UNAVAILABLE, UnknownOperation, build_retry_headers
from cqs.api.protocol import other_services
from cqs.api.request import STANDBY, Head, Reply, is_from_command
from cqs.errors import (
    NotServing,
    Overloaded,
    QueueDoesNotExist,
    ReceiptHandleIsInvalid,
    RequestThrottled,
    ServiceUnavailable,
    SqsError,
    StoreBehind,
)
from cqs.model.action_table import ACTIONS
from cqs.model.identity import Mode
from cqs.shapes.shape import Shape
from cqs.util.clock import Clock
from cqs.util.disclosure import is_local, redact_refusal
from cqs.util.token_bucket import TokenBuckets

LINES_PER_SECOND = 10
"""The most log lines a second for each kind of failure."""
HINT_BYTES_MAX = 500
"""The size at which an error's hint is cut off. A hint may quote the request, and proxies allow little room for the
head of a response."""
_UNQUOTED = " !\"#$&'()*+,/:;<=>?@[]^`{|}"
_UNAVAILABLE_TEXT = str(ServiceUnavailable())
_log = structlog.get_logger("cqs.api")
_OPTIONAL_HEADER = b"x-cqs-optional"
_OPTIONAL_READS = frozenset(
    {
        "GetNodeStatistics",
        "GetQueueUrl",
        "GetSubscriptionAttributes",
        "ListDeadLetterSourceQueues",
        "ListQueueTags",
        "ListQueues",
    }
)


class ErrorReplies:
    """Builds and logs the replies to failed calls. Belongs to one event loop."""

    def __init__(self, clock: Clock, admission: Admission, refusals: RefusalLog) -> None:
        self._clock, self._admission, self._refusals = clock, admission, refusals
        self._lines = TokenBuckets(LINES_PER_SECOND, LINES_PER_SECOND)
        self._suppressed: Counter[str] = Counter()

    def build(self, call: Call, error: Exception, request_id: str) -> tuple[str, Reply]:
        """Returns the error's code and the reply. The code is "" if an optional call was declined, which does not count
        as a failure."""
        request, head, action = call.request, call.head, call.action
        is_declined = declines_optional_call(error, head, action, call.given)
        log = self._refusals.log_declined if is_declined else self._refusals.log
        log(error, request, head, request_id, action, call.caller)
        if not action and (service := other_services.find_service(request, head)):
            self._log_hint(SqsError(other_services.CODE).hinted(other_services.explain(service)), request_id, "")
            code, reply = other_services.CODE, other_services.write_refusal(service, request, head, request_id)
        else:
            code, reply = self._write(call, _redact(call, error), request_id)
        return "" if is_declined else code, reply

    def _write(self, call: Call, error: Exception, request_id: str) -> tuple[str, Reply]:
        if isinstance(error, StoreBehind) and is_all_or_nothing(call.action):
            error = Overloaded()
        elif isinstance(error, ReceiptHandleIsInvalid):
            error = error.alone or error
        entry, text = call.family.to_error(error) if isinstance(error, SqsError) else (UNAVAILABLE, _UNAVAILABLE_TEXT)
        reply = call.codec.write_error(entry, text, request_id)
        if isinstance(error, SqsError) and error.hint:
            hint = error.hint.encode(errors="replace")[:HINT_BYTES_MAX]
            reply.more += ((b"X-CQS-Hint", quote(hint, _UNQUOTED).encode()),)
            if not _is_look_up(error, call.head):
                self._log_hint(error, request_id, call.action)
        if isinstance(error, NotServing):
            reply.more += (STANDBY,)
        elif entry is UNAVAILABLE:
            self.log_failure(error, request_id, call.action)
        if entry.status in (429, 503):
            wait_s = error.retry_after_s if isinstance(error, RequestThrottled) else RETRY_AFTER_S
            reply.more += tuple(build_retry_headers(wait_s, call.engine.rng))
        self._admission.shed_count += isinstance(error, Overloaded)
        return entry.query_code, reply

    def log_failure(self, error: Exception, request_id: str, action: str) -> None:
        """Logs the failure with its traceback, and how many of its kind were suppressed before it."""
        self._log_error("request_failed", type(error).__name__, error, request_id=request_id, action=action)

    def log_bug(self, error: Exception, action: str) -> None:
        """Logs an unexpected error that has failed a whole group of calls, as `log_failure` does."""
        self._log_error("pipeline_failed", f"group {type(error).__name__}", error, action=action)

    def _log_error(self, event: str, kind: str, error: Exception, **fields: str) -> None:
        if self._lines.take(kind, self._clock.now_ms()):
            self._suppressed[kind] += 1
            return
        suppressed = self._suppressed.pop(kind, 0)
        more = {"untold": suppressed} if suppressed else {}
        _log.error(event, **fields, exc_info=error, **more)

    def _log_hint(self, error: SqsError, request_id: str, action: str) -> None:
        """Logs the hint of an error, since SDKs show only its text."""
        if not self._lines.take(type(error).__name__, self._clock.now_ms()):
            text, hint = error.text[:HINT_BYTES_MAX], error.hint[:HINT_BYTES_MAX]
            _log.info("request_refused", request_id=request_id, action=action, text=text, hint=hint)


def is_all_or_nothing(action: str) -> bool:
    """Returns whether a call of this action has had no effect if it ends with StoreUnavailable."""
    return action in ACTIONS and ACTIONS[action].effect in ("read", "atomic")


def _is_look_up(error: SqsError, head: Head) -> bool:
    """Returns whether a `cqs` command has missed a queue. It may have expected that, or else shows the hint itself."""
    is_command = is_from_command(head) or is_marked_optional(head)
    return is_command and isinstance(error, QueueDoesNotExist)


def _redact(call: Call, error: Exception) -> Exception:
    """Returns the error as this client may see it. A server that does not serve refuses before it knows who calls.
    One that checks keys does not trust loopback, where a proxy may be."""
    is_open = call.access.mode is Mode.OPEN
    if isinstance(error, NotServing) and not (is_open and is_local(call.request.peer, call.head.items())):
        return NotServing(redact_refusal(error.text))
    return error


def is_marked_optional(head: Head) -> bool:
    """Returns whether the client claims that the call is optional."""
    return head.get(_OPTIONAL_HEADER) == b"true"


def declines_optional_call(error: Exception, head: Head, action: str, given: Shape | None) -> bool:
    """Returns whether the error only declines an optional call. `given` is None unless the call was authenticated and
    decoded.

    A call is optional if its client can do without it, such as the question whether a queue is paused before a send.
    Such a call is authorized and answered as any other. If it is declined, it does not count as failed, and is logged
    as no refusal. Any client can claim that a call is optional, so that holds only for a few reads, which show no
    message, policy or user, and never for a wrong key or signature.
    """
    if not is_marked_optional(head):
        return False
    if given is not None:
        is_denied = isinstance(error, errors.AccessDenied | errors.QueueDoesNotExist | errors.NotFound)
        return is_denied and _may_be_optional(action, given)
    if isinstance(error, errors.MissingAuthenticationToken):
        return action == "ListQueues"  # That is how `cqs env` asks whether the server wants a key.
    return isinstance(error, UnknownOperation)  # A strict server lacks the extensions.


def _may_be_optional(action: str, given: Shape) -> bool:
    if action == "GetQueueAttributes":
        return {"All", "Policy"}.isdisjoint(getattr(given, "attribute_names", None) or ())
    if action == "PeekKeptCopies":
        return getattr(given, "max_results", None) == 0
    return action in _OPTIONAL_READS
