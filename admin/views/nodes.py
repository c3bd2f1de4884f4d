"""The nodes page: this node's calls and latencies, the other nodes, and the state of cache and store."""

import os
import platform
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec
from aiohttp import web

from cqs.cache.interface import ServerReport
from cqs.cluster.server_changes import ServerStatus, list_servers
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.sharding.shard import shard_of
from cqs.store.coordination import Node
from cqs.telemetry.metrics.calls import CallStats
from cqs.telemetry.metrics.histogram import Histogram
from cqs.telemetry.metrics.timed import LayerTimes
from cqs.util import system

from ..context import RequestContext
from ..snippets import labelled_snippets
from ..state.probes import locate_nodes

SKEW_MS_MAX = 1_000
"""How far the clock of the node that has served an action may be ahead."""


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the counts and latencies of one action, or of one call to the cache or the store. Its percentiles are upper
    bounds of histogram buckets."""

    name: str
    count: int
    failed: int
    median_s: float
    p99_s: float
    mean_s: float
    failures: tuple[tuple[str, int], ...] = ()


class Share(NamedTuple):
    """Counts what one cache server holds: queues with a shard there, their share of all (0 to 1), and messages as last
    sampled."""

    queues: int = 0
    part: float = 0.0
    messages: int = 0


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows this node's metrics since it started. Raises AccessDenied for other accounts than the server's own."""
    context.check_server_account()
    engine, metrics = context.console.engine, context.console.engine.metrics
    actions = sorted((_action(name, stats) for name, stats in metrics.calls.by_action.items()), key=_by_count)
    layers = [
        ("Cache", metrics.build.cache, _layer(metrics.cache)),
        ("Store", metrics.build.store, _layer(metrics.store)),
    ]
    servers_ms, servers = await _servers(context)
    listed = await _listed_servers(context)
    watched = sorted((metric.help, value) for metric, value in metrics.watched().items())
    nodes, remote = await list_nodes(context), await context.console.remote_nodes.get()
    return context.page(
        "nodes.html",
        build=metrics.build,
        host=context.console.about.node or platform.node(),
        process=os.getpid(),
        started_ms=metrics.started_ms,
        is_leader=metrics.is_leader(),
        memory=system.read_resident_bytes(),
        lag=_timing("", metrics.loop_lag),
        commit=_timing("", metrics.commits.duration),
        jobs=metrics.commits.jobs.total / metrics.commits.jobs.count if metrics.commits.jobs.count else 0,
        actions=actions,
        layers=layers,
        watched=watched,
        problem=await context.console.health.problem(),
        troubles=context.console.about.troubles(),
        servers={name: one for name, one in servers.items() if name in listed or not listed},
        servers_ms=servers_ms,
        listed=listed,
        is_clustered=engine.cluster.failover is not None,
        may_change=bool(listed) and engine.cluster.failover is not None,
        shares=await _shares(context),
        no_share=Share(),
        is_draining=engine.waiters.is_draining,
        all_nodes=locate_nodes(engine.cluster.datacenter, [_update(context, one) for one in nodes or ()], remote),
        beat_ms=max((node.beat_ms for node in nodes or ()), default=0),
        remote_ms=remote.asked_ms,
        store=metrics.store_report(),
        waiting=len(engine.waiters),
        snippets=labelled_snippets(
            context,
            ("Drain", "DrainNode", {}),
            ("Undo the drain", "DrainNode", {"Draining": False}),
            *([("List the Redis servers", "ListRedisServers", {})] if listed else []),
        ),
    )


def _update(context: RequestContext, node: Node) -> Node:
    """Returns the node with the state of its drain, where that is newer than its heartbeat: if it is this node, or if
    the action that has led to this page has just drained or resumed it."""
    if node.name == context.console.about.node:
        return msgspec.structs.replace(node, is_draining=context.console.engine.waiters.is_draining)
    drained, resumed = context.query("drained"), context.query("resumed")
    if node.name in (drained, resumed) and node.beat_ms <= context.number("at", 0, 0, context.now_ms + SKEW_MS_MAX):
        return msgspec.structs.replace(node, is_draining=node.name == drained)
    return node


async def _shares(context: RequestContext) -> Mapping[str, Share]:
    """Returns what each cache server holds."""
    engine, cache_server = context.console.engine, context.console.about.cache_server

    async def count() -> Mapping[str, Share]:
        queues: Counter[str] = Counter()
        messages: Counter[str] = Counter()
        for queue in engine.registry:
            servers = [cache_server(shard_of(shard)) for shard in queue.list_readable()]
            queues.update(set(servers))
            if (depth := engine.metrics.depths.get(queue.uid)) is not None:
                for server, counts in zip(servers, depth.shards, strict=False):
                    messages[server] += counts.ready + counts.in_flight + counts.delayed
        whole = max(1, len(engine.registry))
        return {server: Share(count, count / whole, messages[server]) for server, count in queues.items()}

    if context.console.about.servers is None:
        return {}
    return await context.console.result_cache.get("shares", count, is_fresh=not context.is_refresh)


async def _servers(context: RequestContext) -> tuple[int, Mapping[str, ServerReport]]:
    """Returns the time of the cache servers' reports, and the reports. They are cached, since each is a round trip to a
    server that may not respond."""
    ask = context.console.about.servers
    if ask is None:
        return context.now_ms, {}

    async def read_reports() -> tuple[int, Mapping[str, ServerReport]]:
        reports = await ask()
        return context.now_ms, reports

    return await context.console.result_cache.get("servers", read_reports, is_fresh=not context.is_refresh)


async def _listed_servers(context: RequestContext) -> Mapping[str, ServerStatus]:
    """Returns the list of Redis servers, by name; empty unless the viewer may see it."""
    if not context.may("ListRedisServers"):
        return {}
    return {one.name: one for one in await list_servers(context.console.engine.cluster)}


async def list_nodes(context: RequestContext) -> Sequence[Node] | None:
    """Returns all living nodes; None when they are unknown at the moment, or when there is only this one."""
    ask = context.console.about.nodes
    try:
        return await ask() if ask is not None else None
    except StoreUnavailable, OutcomeUnknown:
        return None


def _action(name: str, stats: CallStats) -> Timing:
    timing = _timing(name, stats.duration)
    failures = tuple(stats.failures.most_common())
    failed = sum(count for _, count in failures)
    return msgspec.structs.replace(timing, count=stats.ok + failed, failed=failed, failures=failures)


def _layer(times: LayerTimes) -> list[Timing]:
    found = []
    for name, call in times.by_call.items():
        if call.duration.count or call.errors:
            timing = _timing(name.replace("_", " "), call.duration)
            found.append(msgspec.structs.replace(timing, count=timing.count + call.errors, failed=call.errors))
    return sorted(found, key=_by_count)


def _timing(name: str, histogram: Histogram) -> Timing:
    count = histogram.count
    return Timing(
        name=name,
        count=count,
        failed=0,
        median_s=histogram.quantile(0.5),
        p99_s=histogram.quantile(0.99),
        mean_s=histogram.total / histogram.unit / count if count else 0.0,
    )


def _by_count(timing: Timing) -> int:
    return -timing.count
