"""The overview page: alarms, totals, the growing and the fullest queues, and charts."""

import msgspec
from aiohttp import web

from cqs.cache.interface import Counts
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.node import statistics
from cqs.telemetry.metrics.timeseries import Ring

from ..context import RequestContext
from ..queries.alarms import (
    SHOWN_MAX,
    find_alarms,
    find_audit_alarms,
    find_cluster_alarms,
    find_shard_alarms,
    find_topic_alarms,
    find_trend_alarms,
)
from ..queries.queue_list import fullest
from ..queries.trends import list_growing
from ..render.charts import RANGE_NAMES, parse_range
from ..render.paging import paged
from ..snippets import Snippets, snippets
from ..state.probes import locate_nodes
from .nodes import list_nodes
from .queues import PAGE_NUMBER_MAX, build_rows, list_accounts

TOP_MAX = 8
ALARMS_PER_PAGE = 100


class Traffic(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the node's rates over the last minute and its cache hit ratio, for all accounts together."""

    sent: float
    received: float
    deleted: float
    errors: float
    hit_ratio: float


class Totals(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the overview's sums. They cover all queues for the server's own account. Another account gets those of its
    own queues, and no `traffic`."""

    depth: Counts
    queues: int
    waiting: int
    traffic: Traffic | None = None


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the page: sampled figures, and current counts of the fullest queues."""
    problem = await context.console.health.problem()
    nodes = await list_nodes(context)
    remote = await context.console.remote_nodes.get()
    parts = list(
        find_cluster_alarms(context, locate_nodes(context.console.engine.cluster.datacenter, nodes or (), remote))
    )
    growing, unchecked = list_growing(context.console.engine, context.account)
    alarms = sorted(
        [
            *find_alarms(context, problem, parts),
            *find_trend_alarms(context, growing),
            *await find_shard_alarms(context),
            *await find_topic_alarms(context),
            *await find_audit_alarms(context),
        ]
    )
    has_all_alarms = context.query("alarms") == "all"
    page = context.number("page", 1, 1, PAGE_NUMBER_MAX) if has_all_alarms else 1
    shown, alarm_pages = paged(alarms, page, ALARMS_PER_PAGE if has_all_alarms else SHOWN_MAX)
    totals = compute_totals(context)
    top = {queue.uid: queue for queue, _ in growing}
    top |= {queue.uid: queue for queue in fullest(context.console.engine, context.account, TOP_MAX)}
    return context.page(
        "overview.html",
        figures=totals,
        archived=_count_archived(context),
        alarms=shown,
        alarm_pages=alarm_pages,
        has_all_alarms=has_all_alarms,
        rows=await build_rows(context, list(top.values())[:TOP_MAX]),
        has_growing=bool(growing),
        unchecked=unchecked,
        range=parse_range(context.query("range")),
        ranges=RANGE_NAMES,
        accounts=list_accounts(context),
        is_whole=not problem and not parts,
        nodes=nodes,
        uncounted=_count_uncounted(context),
        sampled_ms=context.console.engine.metrics.depths.sampled_ms,
        snippets=_first_steps(context) if not totals.queues else [],
    )


def _count_archived(context: RequestContext) -> int:
    """Returns how many messages the totals leave out because they are in archives."""
    archives = context.console.engine.metrics.depths.list_archives()
    return sum(one.messages for one in archives if context.is_server_account or one.name.account == context.account)


def _count_uncounted(context: RequestContext) -> int:
    """Returns how many of the queues in the totals could not be counted."""
    engine = context.console.engine
    uids = engine.metrics.depths.uncounted
    accounts = [queue.account for queue in engine.registry if queue.uid in uids] if uids else []
    return sum(
        one not in INTERNAL_ACCOUNTS if context.is_server_account else one == context.account for one in accounts
    )


def _first_steps(context: RequestContext) -> Snippets:
    """Returns commands that create a queue and send a message through it, for a user who has none."""
    url = f"{context.endpoint}/{context.account}/hello"
    return snippets(
        context,
        ("CreateQueue", {"QueueName": "hello"}),
        ("SendMessage", {"QueueUrl": url, "MessageBody": "Hello, world!"}),
        ("ReceiveMessage", {"QueueUrl": url}),
    )


def compute_totals(context: RequestContext) -> Totals:
    """Adds up the last sample, without counting any queue again."""
    engine = context.console.engine
    metrics = engine.metrics
    if not context.is_server_account:
        own = [queue.uid for queue in engine.registry if queue.account == context.account]
        depth = metrics.depths.totals({one.uid for one in metrics.depths.list_archives()}, context.account)
        return Totals(depth=depth, queues=len(own), waiting=sum(map(engine.waiters.count, own)))
    now_s = context.now_ms // 1_000
    rates = _rates(metrics.ring, now_s)
    traffic = Traffic(
        sent=rates["sent"],
        received=rates["received"],
        deleted=rates["deleted"],
        errors=rates["errors"],
        hit_ratio=metrics.hit_ratio(now_s),
    )
    totals = statistics.compute_totals(engine)
    return Totals(depth=totals.depth, queues=totals.queues, waiting=totals.waiting, traffic=traffic)


def _rates(ring: Ring, now_s: int) -> dict[str, float]:
    chart = ring.chart(60, now_s)
    rows = [row for row in chart.rows if row[0] is not None]
    seconds = max(len(rows), 1) * chart.period_s
    return {name: sum(row[place] or 0 for row in rows) / seconds for place, name in enumerate(chart.fields)}
