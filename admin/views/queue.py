"""A queue's page: depth, rates, shards, message groups and storage location."""

from collections import Counter
from contextlib import suppress

import msgspec
from aiohttp import web

from cqs.cache.interface import BROWSED_MAX, ShardState, State
from cqs.errors import CacheUnavailable, CqsError
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.node import statistics
from cqs.service import counts
from cqs.service.pools import zones
from cqs.service.queue_attributes import to_attributes
from cqs.service.shards import pages as shard_pages
from cqs.telemetry.metrics.declarations import MESSAGE_TIME_BOUNDS

from ..context import RequestContext
from ..queries.alarms import NOTICE, WARNING, Alarm, find_queue_alarms
from ..queries.flow import describe_holds, describe_limits
from ..queries.home import read_home_status
from ..queries.moves import find_running
from ..queries.shards import read_shards
from ..queries.topics import list_dead_letter_topics, list_feeding
from ..render.charts import RANGE_NAMES, parse_range
from ..render.formats import counted
from ..snippets import queue_url, snippets
from .queues import build_rows

GROUPS_SCANNED_MAX = 2_000
GROUPS_SHOWN_MAX = 10
SOURCES_MAX = 50


class Group(msgspec.Struct, frozen=True):
    """Counts the messages of a message group, or a tenant of a fair queue, among the scanned messages."""

    name: str
    ready: int
    in_flight: int


class Times(msgspec.Struct, frozen=True):
    """Holds how long a queue's messages took on this node: `recent` covers ten minutes, `buckets` all time."""

    recent: dict[str, float]
    buckets: list[tuple[float, float | None, int, int]]
    """Each bucket in use has its bounds in seconds, and its numbers of waits and of processing times."""


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the overview of one queue. Raises QueueDoesNotExist, AccessDenied."""
    queue = context.queue("GetQueueAttributes")
    engine = context.console.engine
    await counts.fill(engine, [queue])
    (row,) = await build_rows(context, [queue])
    chart_range, where = parse_range(context.query("range")), await read_home_status(context, queue)
    return context.page(
        "queue.html",
        queue=queue,
        row=row,
        running=await find_running(context, queue),
        tab="overview",
        alarms=sorted([*find_queue_alarms(context, queue), *await _find_tenant_alarms(context, queue)]),
        blocked=engine.metrics.redeliveries.failing.get(queue.uid, []) if queue.settings.is_fifo else [],
        holds=describe_holds(engine, queue),
        limits=describe_limits(queue.flow),
        blocked_max=GROUPS_SHOWN_MAX,
        range=chart_range,
        ranges=RANGE_NAMES,
        url=queue_url(context, queue),
        where=where,
        state=await _state(context, queue) if where or not engine.cluster.datacenter else None,
        cache_servers=sorted(
            {context.console.about.cache_server(shard_of(one)) for one in queue.list_readable()} - {""}
        ),
        shards=await read_shards(context, queue),
        groups=await context.console.result_cache.get(
            ("groups", queue.storage_id), lambda: _groups(context, queue), is_fresh=not context.is_refresh
        ),
        times=_read_times(context, queue),
        groups_max=GROUPS_SCANNED_MAX,
        waiting=engine.waiters.count(queue.uid),
        sources=engine.registry.sources(queue, "", SOURCES_MAX),
        source_topics=list_dead_letter_topics(context, queue, SOURCES_MAX),
        archive=queue.archive_key and engine.registry.get(queue.archive_key),
        archive_sources=engine.registry.list_archive_sources(queue)[:SOURCES_MAX],
        topics=(await list_feeding(context, queue))[:SOURCES_MAX],
        snippets=_snippets(context, queue),
    )


async def _find_tenant_alarms(context: RequestContext, queue: Queue) -> list[Alarm]:
    """Returns a notice if tenants of a pool are paused, or a warning if all that have messages are."""
    paused = {name for name, own in queue.pool.tenants.items() if own.is_paused} if queue.pool else set()
    if not paused:
        return []
    level, text = NOTICE, f"{queue.name} has {counted(len(paused), 'paused tenant')}, whose messages are not delivered."
    with suppress(CqsError):
        tenants, has_more = await zones.list_tenants(context.console.engine, queue, "", None, zones.PAGE_MAX)
        waiting = {one.name for one in tenants if one.ready or one.delayed}
        if waiting and waiting <= paused and not has_more:
            level, text = WARNING, f"{queue.name} delivers nothing: every tenant that has messages waiting is paused."
    return [Alarm(level, -1e14, text, context.links.queue(queue, "tenants"), "See the tenants")]


def _read_times(context: RequestContext, queue: Queue) -> Times | None:
    stats = context.console.engine.metrics.queues.get(queue.key)
    if stats is None or stats.ring is None:
        return None
    bounds = MESSAGE_TIME_BOUNDS
    buckets = zip((0.0, *bounds), (*bounds, None), stats.waits.counts, stats.processing.counts, strict=True)
    return Times(stats.ring.recent(context.now_ms // 1_000), [one for one in buckets if any(one[2:])])


async def _state(context: RequestContext, queue: Queue) -> ShardState | None:
    (summary,) = await statistics.survey(context.console.engine, [queue])
    return None if summary is None else summary.state


async def _groups(context: RequestContext, queue: Queue) -> list[Group]:
    """Returns the largest groups among the first messages, GROUPS_SCANNED_MAX in each state. A pool has exact counts
    instead, on its page of tenants."""
    if queue.pool is not None:
        return []
    try:
        ready, in_flight = [await _by_group(context, queue, state) for state in (State.READY, State.IN_FLIGHT)]
    except CacheUnavailable:
        return []
    total = ready + in_flight
    return [Group(name, ready[name], in_flight[name]) for name, _ in total.most_common(GROUPS_SHOWN_MAX)]


async def _by_group(context: RequestContext, queue: Queue, state: State) -> Counter[str]:
    found: Counter[str] = Counter()
    after = None
    for _ in range(GROUPS_SCANNED_MAX // BROWSED_MAX):
        page, _ = await shard_pages.browse(context.console.engine, queue, state, after, BROWSED_MAX)
        found.update(entry.group for entry in page.entries if entry.group)
        after = page.after
        if after is None:
            break
    return found


def _snippets(context: RequestContext, queue: Queue) -> list[tuple[str, str]]:
    url = queue_url(context, queue)
    return snippets(
        context,
        ("GetQueueAttributes", {"QueueUrl": url, "AttributeNames": ["All"]}),
        ("ReceiveMessage", {"QueueUrl": url, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 10}),
        ("CreateQueue", {"QueueName": queue.name, "Attributes": to_attributes(queue.settings)}),
    )
