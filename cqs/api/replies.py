"""Answers calls: encodes each outcome in its call's protocol, counts it, and gives it to the connection.

On a pair, a call that fails without any effect because this server has ceased to serve is forwarded to the other server
instead.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from time import perf_counter_ns
from typing import NamedTuple

import structlog

from cqs.api.admission import Admission, name_target
from cqs.api.auth.cors import Origins
from cqs.api.call import PARKED, Call, Outcome
from cqs.api.error_replies import ErrorReplies, is_all_or_nothing
from cqs.api.request import ORIGIN, SLICE_BYTES, VIEW, Reply, Request, RequestIds
from cqs.auth.credentials import KeysOutdated
from cqs.errors import CqsError, Deposed, NotServing, Overloaded, ServiceUnavailable, StoreBehind, StoreUnavailable
from cqs.model.action_table import ACTIONS
from cqs.service.engine import Engine
from cqs.service.receive import drop_contents
from cqs.shapes.shape import Shape
from cqs.util.aio import run_eagerly
from cqs.util.fair_semaphore import Permit

_HELD_UP_HINT = b"X-CQS-Hint", b"The server is behind, so the queue may have messages."
_log = structlog.get_logger("cqs.api")


class Handover(NamedTuple):
    """Holds the two methods of a `cqs.api.dispatch.Successor`, bound to one dispatcher."""

    explain_refusal: Callable[[], str]
    pass_on: Callable[[Request, str, float, bool], Awaitable[Reply]]


class Replies:
    """Answers the calls of one dispatcher. With `is_strict`, the answers have nothing that AWS's lack."""

    def __init__(
        self,
        engine: Engine,
        admission: Admission,
        request_ids: RequestIds,
        origins: Origins,
        errors: ErrorReplies,
        handover: Handover | None,
        *,
        is_strict: bool,
        is_logging: bool,
    ) -> None:
        self._admission, self._next_id, self._origins = admission, request_ids.next, origins
        self.errors, self._handover, self._is_logging = errors, handover, is_logging
        self._view = None if is_strict else engine.cluster.view
        self.record: Callable[[str, str, int, int], None] = engine.metrics.calls.record

    def answer(self, calls: Sequence[Call], outcomes: Iterable[Outcome]) -> int:
        """Answers the calls, except the parked ones, and returns how many have succeeded. Neighbours of one action and
        turn are counted together."""
        outcomes, action, started_ns, counted, answered = iter(outcomes), "", 0, 0, 0
        for call in calls:
            outcome = next(outcomes)
            if outcome is not None and not isinstance(outcome, Shape):
                if outcome is not PARKED:
                    self.fail(call, outcome)
                continue
            try:
                reply = call.codec.write_result(call.operation, outcome, self._next_id())
            except Exception as error:
                self.fail(call, error)
                continue
            if call.deliveries:
                reply.undelivered = call.give_back
            elif call.held_up_by is not None:
                self._report_held_up(call, call.held_up_by, reply)
            if outcome is not None and len(reply.body) > SLICE_BYTES:
                self._hold(call, len(reply.body))
            if self._is_logging or not call.request.is_plain:
                if VIEW in call.head and self._view is not None:
                    reply.more += ((b"X-CQS-View", self._view.get()),)
                if self._is_logging or ORIGIN in call.head:
                    self._complete(call, reply)
            if call.started_ns is not started_ns or call.action is not action:
                if answered:
                    self.record(action, "", perf_counter_ns() - started_ns, answered - counted)
                action, started_ns, counted = call.action, call.started_ns, answered
            answered += 1
            call.client.answer(reply)
        if answered:
            self.record(action, "", perf_counter_ns() - started_ns, answered - counted)
        return answered

    def answer_preflight(self, call: Call) -> None:
        """Tells a browser what its page may send."""
        reply = Reply(204, b"", "", self._next_id(), tuple(self._origins.preflight_headers(call.head)))
        self.record("", "", perf_counter_ns() - call.started_ns, 1)
        self._complete(call, reply)
        call.client.answer(reply)

    def fail(self, call: Call, error: Exception) -> None:
        """Answers the call with the error, or passes it on to the other server of a pair."""
        if self._handover is not None and _may_pass_on(self._handover, error, call.action):
            call.client.run = run_eagerly(self._pass_on(self._handover, call, error), asyncio.get_running_loop())
        else:
            call.client.answer(self.refuse(call, error))

    def refuse(self, call: Call, error: Exception) -> Reply:
        """Counts and logs that the call has failed, and returns its reply."""
        call.action = call.action or call.codec.find_action(call.request, call.head)
        code, reply = self.errors.build(call, error, self._next_id())
        if code:
            self.record(call.action, code, perf_counter_ns() - call.started_ns, 1)
        self._complete(call, reply)
        return reply

    async def _pass_on(self, handover: Handover, call: Call, error: Exception) -> None:
        refusal, waited_s = handover.explain_refusal() or str(error), (perf_counter_ns() - call.started_ns) / 1e9
        named = ACTIONS.get(call.action or call.codec.find_action(call.request, call.head))
        outlasts_client = not call.action and (named is None or named.admission != "poll")
        try:
            reply = await handover.pass_on(call.request, refusal, waited_s, outlasts_client)
        except ServiceUnavailable as failure:
            reply = self.refuse(call, failure)
        call.client.answer(reply)

    def _hold(self, call: Call, size: int) -> None:
        """Counts a large answer towards the memory for answers until it is written, and frees the other copy of its
        messages."""
        key = self._admission.create_permit(call.caller.account, call.operation.action, name_target(call.given)).key
        permit = Permit(self._admission.answers, key)
        permit.resize(size)
        call.client.hold(permit)
        if call.deliveries:
            drop_contents(call.deliveries)

    def _report_held_up(self, call: Call, cause: CqsError, reply: Reply) -> None:
        """Counts a receive that is answered empty because the server is behind, and says so in the reply's hint."""
        self._admission.shed_count += 1
        reply.more += (_HELD_UP_HINT,)
        if not isinstance(cause, Overloaded | StoreBehind):
            self.errors.log_failure(cause, reply.request_id, call.action)

    def _complete(self, call: Call, reply: Reply) -> None:
        """Adds the headers that let a web page read the reply, and writes the debug line of the call."""
        reply.more += tuple(self._origins.cors_headers(call.head))
        if self._is_logging:
            who = {"account": call.caller.account, "peer": call.request.peer}
            _log.debug("request", request_id=reply.request_id, action=call.action, **who, status=reply.status)


def _may_pass_on(handover: Handover, error: Exception, action: str) -> bool:
    """Returns whether a call with this error goes to the other server. `action` is "" if the call has not begun."""
    if isinstance(error, StoreUnavailable | Deposed | KeysOutdated):
        return (not action or is_all_or_nothing(action)) and bool(handover.explain_refusal())
    return isinstance(error, NotServing)
