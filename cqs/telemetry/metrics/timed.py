"""Times every call of the cache's and the store's contract, for the histograms by layer.

A proxy with the same contract forwards its calls to the inner object and times them (about half a microsecond each).
Calls that do not wait (`lease_soon`), stream (`scan`) or are properties (`damage`) are forwarded untimed.

The calls that every message makes (`TIMED_BY_CALLERS`) are forwarded untimed too, since the proxy would cost each of
them a coroutine. The route of a message reads the time around them, and any other caller uses `CallTimes.measure`.
"""

import inspect
from collections.abc import Awaitable, Callable
from operator import attrgetter
from time import perf_counter_ns
from typing import cast

from cqs.errors import CacheNotAsked
from cqs.telemetry.metrics.declarations import Metric
from cqs.telemetry.metrics.histogram import Histogram

TIMED_BY_CALLERS = frozenset(("append", "append_all", "delete", "delete_all", "put", "take", "remove"))
_Call = Callable[..., Awaitable[object]]


class CallTimes:
    """Records how long one kind of call took when it succeeded, and how often it failed."""

    __slots__ = ("duration", "errors")

    def __init__(self, metric: Metric) -> None:
        self.duration = Histogram.of(metric)
        self.errors = 0

    def count_failure(self, error: BaseException) -> None:
        """Counts what a call has raised, unless it was cancelled or never reached the cache."""
        self.errors += isinstance(error, Exception) and not isinstance(error, CacheNotAsked)

    async def measure[T](self, call: Awaitable[T]) -> T:
        """Awaits a call, and records it."""
        started_ns = perf_counter_ns()
        try:
            answer = await call
        except Exception as error:
            self.count_failure(error)
            raise
        self.duration.observe(perf_counter_ns() - started_ns)
        return answer


class LayerTimes:
    """Holds the call times of one layer, by the name of the call."""

    def __init__(self, metric: Metric) -> None:
        self.metric = metric
        self.by_call: dict[str, CallTimes] = {}

    def of(self, call: str) -> CallTimes:
        """Returns the times of the call of that name. `append_all` counts as `append`."""
        name = call.removesuffix("_all")
        return self.by_call.get(name) or self.by_call.setdefault(name, CallTimes(self.metric))


def wrapped[T](inner: T, contract: type, around: Callable[[str, _Call], _Call]) -> T:
    """Returns a proxy of `inner`, in which each async method of the contract is replaced by `around(name, method)`. The
    other public members are forwarded by properties: a `__getattr__` would slow down the look-up of the calls, too."""
    calls: dict[str, object] = {}
    for name in dir(contract):
        declared = inspect.getattr_static(contract, name)
        if not name.startswith("_") and inspect.isfunction(declared):
            call = getattr(inner, name)
            calls[name] = around(name, call) if inspect.iscoroutinefunction(declared) else call
    others = [name for name in dir(inner) if not name.startswith("_") and name not in calls]
    proxy = type("Wrapped", (), {name: property(attrgetter(f"_inner.{name}")) for name in others})()
    vars(proxy).update(calls, _inner=inner)
    return cast(T, proxy)


def timed[T](inner: T, contract: type, times: LayerTimes) -> T:
    """Returns a proxy of `inner` that records the duration and the failures of its calls. `contract` is the Protocol it
    implements."""

    def time_call(name: str, call: _Call) -> _Call:
        measure = times.of(name).measure

        async def measured(*args: object, **named: object) -> object:
            return await measure(call(*args, **named))

        return call if name in TIMED_BY_CALLERS else measured

    return wrapped(inner, contract, time_call)
