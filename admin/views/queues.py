"""The list of queues; downloads as CSV or TOML; search by a part of the name."""

from collections import Counter
from collections.abc import Sequence

import msgspec
from aiohttp import web

from cqs.cache.interface import Counts, Residency, ShardSummary
from cqs.model import ids
from cqs.model.queue import Queue, name_of_arn
from cqs.model.sharding.shard import shard_of
from cqs.node import statistics
from cqs.node.dead_letter_queues import is_dead_letter_queue

from ..context import RequestContext
from ..exports import as_toml, attachment, table
from ..queries.queue_list import (
    COLUMNS,
    KINDS,
    PER_PAGE,
    QueueListOptions,
    build_sparklines,
    compute_rates,
    find,
    get_counts,
    get_ring,
    read_columns,
    read_options,
)
from ..queries.trends import Trend, find_trend
from ..render.paging import paged
from ..responses import redirect
from ..snippets import snippets

FOUND_MAX = 8
PAGE_NUMBER_MAX = 1_000_000


class Row(msgspec.Struct, frozen=True, kw_only=True):
    """Holds what the list shows of one queue. `counts` is None if the cache does not respond, or has lost the queue."""

    queue: Queue
    counts: Counts | None
    residency: str
    """The queue's state in the cache. It is "" if the cache does not respond, and "idle" if the queue is not in the
    cache and is taken to be empty."""
    is_dirty: bool
    """Whether the cache has failed to confirm a write. The store then answers receives until the cache is repaired."""
    trend: Trend | None
    in_rate: float
    out_rate: float
    sent: list[float | None]
    deleted: list[float | None]
    dead_letter: str
    """Name of its dead-letter queue, "" = none."""
    is_dead_letter_queue: bool


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the list, filtered, sorted and paged as the URL says. A search for a message's id leads on to that."""
    choice = read_options(context)
    found = find(context.console.engine, context.account, choice)
    if not found and ids.read_time_ms(choice.text.lower()):
        return redirect(context.links.to("/search", id=choice.text))
    page, pages = paged(found, context.number("page", 1, 1, PAGE_NUMBER_MAX), PER_PAGE)
    return context.page(
        "queues.html",
        rows=await build_rows(context, page),
        pages=pages,
        choice=choice,
        kinds=KINDS,
        columns=read_columns(context),
        all_columns=COLUMNS,
        chips=_chips(context, choice),
        has_any=bool(context.console.engine.registry.page(context.account, "", "", 1)),
        accounts=list_accounts(context),
        elsewhere=_count_elsewhere(context, choice),
        is_dense=context.query("rows") == "compact",
        find=choice.text,
        sampled_ms=context.console.engine.metrics.depths.sampled_ms,
        snippets=snippets(context, ("ListQueues", {})),
    )


async def build_rows(context: RequestContext, chosen: Sequence[Queue]) -> list[Row]:
    """Builds rows from the current state of the queues, requested together."""
    summaries = await statistics.survey(context.console.engine, chosen)
    return [_build_row(context, queue, summary) for queue, summary in zip(chosen, summaries, strict=True)]


def _build_row(context: RequestContext, queue: Queue, summary: ShardSummary | None) -> Row:
    engine = context.console.engine
    ring = get_ring(engine, queue)
    in_rate, out_rate = compute_rates(ring, context.now_ms)
    sent, deleted = build_sparklines(ring, context.now_ms)
    redrive = queue.settings.redrive
    target = name_of_arn(redrive.target_arn) if redrive is not None else None
    residency = summary.state.residency.value if summary is not None else ""
    shards = queue.list_readable()
    if summary is not None and all(engine.coherence.filler.is_idle(shard, summary.state.residency) for shard in shards):
        residency = "idle"
    return Row(
        queue=queue,
        counts=summary.counts if summary is not None and residency != Residency.ABSENT else None,
        residency=residency,
        is_dirty=any(engine.coherence.is_dirty(shard_of(shard)) for shard in shards),
        trend=find_trend(engine, queue) if residency == Residency.READY else None,
        in_rate=in_rate,
        out_rate=out_rate,
        sent=sent,
        deleted=deleted,
        dead_letter=target.name if target is not None else "",
        is_dead_letter_queue=is_dead_letter_queue(engine, queue),
    )


async def suggest(context: RequestContext) -> web.StreamResponse:
    """Suggests matching queues while the user types in the search field."""
    text = context.query("q").strip()
    found = find(context.console.engine, context.account, QueueListOptions(text=text)) if text else []
    rows = [(queue, get_counts(context.console.engine, queue)) for queue in found[:FOUND_MAX]]
    elsewhere = _count_elsewhere(context, QueueListOptions(text=text))
    return context.page("suggestions.html", rows=rows, text=text, more=len(found) - len(rows), elsewhere=elsewhere)


def _count_elsewhere(context: RequestContext, choice: QueueListOptions) -> list[tuple[str, int]]:
    """Returns the viewer's other accounts in which a search by name or by server finds most, with their counts."""
    others = [one for one in list_accounts(context) if one != context.account] if choice.text or choice.server else []
    unsorted = msgspec.structs.replace(choice, order="name")
    counts = Counter({account: len(find(context.console.engine, account, unsorted)) for account in others})
    return (+counts).most_common(FOUND_MAX)


async def download_csv(context: RequestContext) -> web.StreamResponse:
    """Exports the whole list, over all its pages, as CSV. Counts that are unknown are left empty."""
    engine = context.console.engine
    head = ("name", "account", "type", "ready", "in_flight", "delayed", "oldest_s", "in_per_s", "out_per_s", "arn")
    lines = []
    for queue in find(engine, context.account, read_options(context)):
        counts = get_counts(engine, queue)
        oldest_s = (context.now_ms - counts.oldest_ms) // 1_000 if counts.oldest_ms else ""
        kind = "fifo" if queue.settings.is_fifo else "standard"
        rates = [f"{one:.2f}" for one in compute_rates(get_ring(engine, queue), context.now_ms)]
        is_known = queue.uid not in engine.metrics.depths.uncounted
        numbers = (counts.ready, counts.in_flight, counts.delayed, oldest_s) if is_known else ("",) * 4
        lines.append((queue.name, queue.account, kind, *numbers, *rates, queue.arn))
    return await table("queues.csv", head, lines)


async def download_toml(context: RequestContext) -> web.StreamResponse:
    """Exports the whole list as TOML for a server's configuration file."""
    listed = find(context.console.engine, context.account, read_options(context))
    found = [queue for queue in listed if context.may_on_queue("GetQueueAttributes", queue)]
    content = as_toml(found, context.console.about.home)
    return attachment(content, "queues.toml", "application/toml; charset=utf-8")


def list_accounts(context: RequestContext) -> list[str]:
    """Returns the accounts that the viewer can choose from."""
    if not context.viewer.is_everywhere:
        return []
    accounts = filter(context.viewer.sees, context.console.engine.registry.list_accounts())
    return sorted({*accounts, context.viewer.account, context.account})


def _chips(context: RequestContext, choice: QueueListOptions) -> list[tuple[str, str]]:
    """Returns the active filters, each with the URL of the list without it."""
    chips = []
    if choice.text:
        chips.append((f"name has {choice.text}", context.here(q="", page="")))
    if choice.kind:
        chips.append((KINDS[choice.kind], context.here(kind="", page="")))
    if choice.tag:
        chips.append((f"tag {choice.tag}", context.here(tag="", page="")))
    if choice.server:
        chips.append((f"on {choice.server}", context.here(server="", page="")))
    if choice.is_full_only:
        chips.append(("with messages", context.here(full="", page="")))
    return chips
