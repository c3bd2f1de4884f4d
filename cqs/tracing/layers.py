"""Creates an OpenTelemetry span for each call to the cache or the store within a traced API call. Background loops
create none."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from opentelemetry.trace import SpanKind, Tracer, get_current_span
from opentelemetry.trace.status import StatusCode

from cqs.metrics.timed import wrapped

T = TypeVar("T")
_Call = Callable[..., Awaitable[object]]


def traced(inner: T, contract: type, layer: str, tracer: Tracer) -> T:
    """Wraps `inner`, so that each of its calls within a trace becomes a span. `contract` is the Protocol that it
    implements."""
    return wrapped(inner, contract, lambda name, call: _traced(call, f"{layer} {name}", tracer))


def _traced(call: _Call, name: str, tracer: Tracer) -> _Call:
    async def spanned(*args: object, **named: object) -> object:
        if not get_current_span().is_recording():
            return await call(*args, **named)
        with tracer.start_as_current_span(
            name, kind=SpanKind.CLIENT, record_exception=False, set_status_on_exception=False
        ) as span:
            try:
                return await call(*args, **named)
            except Exception as error:
                span.set_attribute("error.type", type(error).__name__)
                span.set_status(StatusCode.ERROR)
                raise

    return spanned
