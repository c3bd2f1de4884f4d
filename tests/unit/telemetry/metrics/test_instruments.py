"""Histograms, calls, timed layers, depths."""

import ast
import inspect
import random
import re
from contextlib import suppress
from dataclasses import replace
from unittest import mock
from unittest.mock import MagicMock, call

import pytest

from cqs.cache.interface import Counts, QueueCache
from cqs.cache.memory.cache import MemoryCache
from cqs.errors import CacheNotAsked, CacheUnavailable, StoreUnavailable
from cqs.model.queue import QueueName
from cqs.model.sharding.shard import Shard
from cqs.model.topic import CopyOutcome
from cqs.store.interface import Store
from cqs.store.memory import MemoryStore
from cqs.telemetry.event_listener import EventListener
from cqs.telemetry.metrics.calls import FOLD_AFTER, Calls
from cqs.telemetry.metrics.declarations import ALL, CACHE_SECONDS, Kind
from cqs.telemetry.metrics.depths import Depth, Depths, age_s
from cqs.telemetry.metrics.histogram import Histogram
from cqs.telemetry.metrics.node import PENDING_MAX, NodeMetrics
from cqs.telemetry.metrics.timed import TIMED_BY_CALLERS, LayerTimes, timed
from cqs.testing.clock import ManualClock
from tests.support.engine import FailingCache, make_bench
from tests.unit.sources import sources


def depth_of(uid: int, **counts: int) -> Depth:
    return Depth(name=QueueName("1", f"q{uid}"), uid=uid, counts=Counts(**counts), retention_ms=1, is_dead_letter=False)


def test_names_follow_prometheus() -> None:
    wrong = [
        metric.name
        for metric in ALL
        if not re.fullmatch(r"cqs_[a-z0-9_]+", metric.name)
        or (metric.kind is Kind.COUNTER) != metric.name.endswith("_total")
        or re.search(r"_(ms|kb|count|sum|bucket)(_|$)", metric.name)
    ]

    assert wrong == []
    assert len({metric.name for metric in ALL}) == len(ALL)


def test_values_on_a_bound_belong_below_it() -> None:
    histogram = Histogram((0.001, 0.01))

    for value in (999_999, 1_000_000, 1_000_001, 10_000_000, 10_000_001):
        histogram.observe(value)

    assert histogram.counts == [2, 2, 1]
    assert histogram.sum == pytest.approx(0.023000001)


def test_quantiles_are_bounds_of_buckets() -> None:
    histogram = Histogram((1.0, 2.0, 4.0), 1)
    assert histogram.quantile(0.5) == 0.0

    for value in (1, 1, 1, 3, 9):
        histogram.observe(value)

    assert (histogram.quantile(0.5), histogram.quantile(0.8), histogram.quantile(0.99)) == (1.0, 4.0, 4.0)


def test_calls_are_counted_by_action_and_code() -> None:
    calls = Calls()

    calls.record("SendMessage", "", 1_000)
    calls.record("SendMessage", "AccessDenied", 1_000)
    calls.record("", "InvalidAction", 0)

    assert calls.by_action["SendMessage"].ok == 1
    assert calls.by_action["SendMessage"].failures == {"AccessDenied": 1}
    assert calls.by_action["none"].failures == {"InvalidAction": 1}
    assert calls.totals() == (3, 2)


async def test_timed_cache_answers_as_the_inner_one_and_counts() -> None:
    clock = ManualClock()
    inner = MemoryCache(clock, random.Random(1), 1_000)
    times = LayerTimes(CACHE_SECONDS)
    cache: QueueCache = timed(inner, QueueCache, times)

    epoch = await cache.begin_fill(Shard(1), 60_000)
    assert epoch is not None
    assert await cache.fill(Shard(1), epoch, [], is_last=True)

    assert (await cache.state(Shard(1))).epoch == epoch
    assert {name: call.duration.count for name, call in times.by_call.items() if call.duration.count} == {
        "begin_fill": 1,
        "fill": 1,
        "state": 1,
    }


async def test_failed_call_is_counted_and_not_timed() -> None:
    inner = FailingCache(ManualClock(), random.Random(1), 1_000)
    inner.fail("counts", CacheUnavailable("away"))
    times = LayerTimes(CACHE_SECONDS)
    cache = timed(inner, QueueCache, times)

    with pytest.raises(CacheUnavailable):
        await cache.counts(Shard(1))

    assert (times.by_call["counts"].errors, times.by_call["counts"].duration.count) == (1, 0)


async def test_the_route_of_a_message_times_its_own_calls_once() -> None:
    bench = await make_bench()
    metrics = bench.engine.metrics
    store, cache = timed(bench.store, Store, metrics.store), timed(bench.cache, QueueCache, metrics.cache)
    bench = replace(bench, engine=replace(bench.engine, store=store, cache=cache))
    queue = await bench.create("orders")

    await bench.send(queue, "m")
    (one,) = await bench.receive(queue)
    await bench.engine.coherence.write_path.delete(queue, [one.message.address])

    calls = [*map(metrics.store.of, ("append", "delete")), *map(metrics.cache.of, ("put", "take", "remove"))]
    assert [(call.duration.count, call.errors) for call in calls] == [(1, 0)] * 5


@pytest.mark.parametrize(
    ("layer", "name", "error", "errors"),
    [
        *(("store", name, StoreUnavailable("away"), 1) for name in ("append", "delete")),
        *(("cache", name, CacheUnavailable("away"), 1) for name in ("put", "take", "remove")),
        ("cache", "take", CacheNotAsked("its home is in doubt"), 0),
    ],
)
async def test_the_route_of_a_message_counts_its_failed_calls(layer, name, error, errors) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    steps = {"append": bench.send, "put": bench.send, "take": lambda queue, _: bench.receive(queue)}
    step = steps.get(name, lambda queue, _: bench.engine.coherence.write_path.delete(queue, [1]))
    await bench.engine.coherence.idle.activate(queue)

    with mock.patch.object(getattr(bench, layer), name, side_effect=error), suppress(StoreUnavailable):
        await step(queue, "m")

    times = getattr(bench.engine.metrics, layer).of(name)
    assert (times.duration.count, times.errors) == (0, errors)


def test_callers_time_the_calls_that_the_proxy_does_not() -> None:
    call = re.compile(rf"(store|cache)\.({'|'.join(TIMED_BY_CALLERS)})")
    untimed = [
        f"{source.path}: {function.name}"
        for source in sources("cqs/coherence", "cqs/service", "cqs/node", "cqs/api", "admin")
        if not source.module.endswith((".sealing", ".home_cache"))
        for function in source.nodes
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
        and call.search(source.text)
        and re.search(
            rf"\.{call.pattern}\(",
            text := "\n".join(map(ast.unparse, function.body[bool(ast.get_docstring(function)) :])),
        )
        and not re.search(r"measure\(|count_failure\(", text)
    ]

    assert not untimed


async def test_timed_store_passes_on_what_is_no_coroutine() -> None:
    inner = MemoryStore(ManualClock())
    store = timed(inner, Store, LayerTimes(CACHE_SECONDS))

    await store.open()

    assert store.partition_count == inner.partition_count
    assert store.lease_soon == inner.lease_soon
    assert store.scan == inner.scan
    assert await store.secret() == await inner.secret()


def test_depths_add_up_while_queues_come_change_and_go() -> None:
    depths = Depths()
    depths.put(depth_of(1, ready=5, oldest_ms=50))
    depths.put(depth_of(2, in_flight=2, delayed=1, oldest_ms=20))
    assert depths.totals() == Counts(ready=5, in_flight=2, delayed=1, oldest_ms=20)

    depths.put(depth_of(1, ready=1, oldest_ms=70))
    depths.keep_only({1})

    assert depths.totals() == Counts(ready=1, oldest_ms=70)
    assert depths.get(2) is None


def test_age_is_never_negative() -> None:
    assert (age_s(None, 5), age_s(1_000, 3_500), age_s(9_000, 3_500)) == (0.0, 2.5, 0.0)


def test_pending_values_are_bounded_if_nobody_reads() -> None:
    metrics = NodeMetrics(places=0)
    stats = metrics.queues.in_use[QueueName("1", "orders")]

    for _ in range(3 * FOLD_AFTER):
        metrics.commits.record(1, 1, 1)
        for histogram in stats.histograms:
            histogram.observe(1)
        metrics.calls.record("SendMessage", "", 1)

    histograms = [*stats.histograms, metrics.commits.wait, metrics.calls.by_action["SendMessage"].duration]
    assert max(len(one.pending) for one in histograms) <= PENDING_MAX
    assert {(one.count, one.total) for one in histograms} == {(3 * FOLD_AFTER, 3 * FOLD_AFTER)}


@pytest.mark.parametrize("event", [name for name in vars(EventListener) if not name.startswith("_")])
def test_the_metrics_pass_every_event_on(event: str) -> None:
    listener, other = NodeMetrics().listener, MagicMock()
    listener.forward_to(other)
    values = {"count": 1, "until_ms": 1, "is_from_store": False, "received": []}
    parameters = list(inspect.signature(getattr(EventListener, event)).parameters)[1:]
    named = {name: values.get(name, MagicMock()) for name in parameters}
    for name in named.keys() & {"queue", "source", "target"}:
        named[name].key = QueueName("1", name)
    if event == "posted":
        named["copy"].outcome = CopyOutcome.DELIVERED
    keywords = {name: named.pop(name) for name in ("is_from_store", "receiver_id") if event == "received"}

    getattr(listener, event)(*named.values(), **keywords)

    assert other.method_calls == [getattr(call, event)(*named.values(), **keywords)]
