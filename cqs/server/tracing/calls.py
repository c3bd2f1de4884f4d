"""Creates an OpenTelemetry span for each API call."""

import asyncio

from opentelemetry.context import Context
from opentelemetry.trace import NonRecordingSpan, SpanKind, Tracer, get_current_span, set_span_in_context
from opentelemetry.trace.status import StatusCode

from cqs.api.dispatch import Dispatcher
from cqs.api.families import negotiate
from cqs.api.request import Head, Request, await_reply, index_headers
from cqs.server.tracing.links import FAMILY
from cqs.server.tracing.origins import parse_traceparent, parse_xray

SERVER_ERROR_MIN = 500


class TracedDispatcher(Dispatcher):
    """Dispatches each API call within a span, whose parent is the caller's."""

    _tracer: Tracer

    def trace_by(self, tracer: Tracer) -> None:
        """Sets the tracer that makes the spans. Call once, before the first request."""
        self._tracer = tracer
        self.replies.record, self.executor.is_traced = self._record_call, True

    def submit(self, request: Request) -> None:
        """Serves the request within a span. That needs a task, since the current span is a context variable."""
        request.client.run = asyncio.ensure_future(self._serve(request))

    async def _serve(self, request: Request) -> None:
        head = index_headers(request.headers) if request.head is None else request.head
        parent = find_parent(head)
        family, _ = negotiate(request, head, self._is_strict)
        FAMILY.set(family)
        with self._tracer.start_as_current_span(family.signing_name, parent, SpanKind.SERVER) as span:
            reply = await await_reply(super().submit, request)
            if span.is_recording():
                span.set_attribute("http.response.status_code", reply.status)
                if reply.status >= SERVER_ERROR_MIN:
                    span.set_status(StatusCode.ERROR)
        request.client.answer(reply)

    def _record_call(self, action: str, code: str, took_ns: int, count: int) -> None:
        self.engine.metrics.calls.record(action, code, took_ns, count)
        span = get_current_span()
        if span.is_recording():
            span.update_name(f"{FAMILY.get().signing_name} {action or 'unreadable'}")
            span.set_attribute("rpc.method", action)
            if system := FAMILY.get().messaging_system:
                span.set_attribute("messaging.system", system)
            if code:
                span.set_attribute("error.type", code)


def find_parent(head: Head) -> Context:
    """Returns the caller's span, if the request names one."""
    found = parse_traceparent(_text(head, b"traceparent")) or parse_xray(_text(head, b"x-amzn-trace-id"))
    return Context() if found is None else set_span_in_context(NonRecordingSpan(found), Context())


def _text(head: Head, name: bytes) -> str:
    return head.get(name, b"").decode("latin-1")
