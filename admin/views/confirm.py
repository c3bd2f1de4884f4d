"""Confirmation before queues are purged or deleted: exactly which ones, and a text to type."""

from collections.abc import Sequence

from aiohttp import web

from cqs.cache.interface import Counts, Residency
from cqs.model.queue import Queue, QueueName
from cqs.node.statistics import survey
from cqs.service.counts import fill
from cqs.util.plural import counted

from ..context import RequestContext
from ..queries.queue_list import find, read_options
from ..queries.removal import find_unpurgeable, list_uses
from ..snippets import queue_url, snippets

QUEUES_MAX, SNIPPETS_MAX = 500, 20
VERBS = {"purge": "PurgeQueue", "delete": "DeleteQueue"}


async def show(context: RequestContext) -> web.StreamResponse:
    """Asks the user to confirm the purge or deletion of the selected queues, or all that match the filter."""
    verb = context.query("do")
    verb = verb if verb in VERBS else "purge"
    context.viewer.check(VERBS[verb])
    chosen = _chosen(context)
    shown = list(zip(chosen, await _counts(context, chosen[:QUEUES_MAX]), strict=False))
    known = [counts for _, counts in shown if counts is not None]
    handled = chosen[:QUEUES_MAX]
    warnings = (
        list(find_unpurgeable(context, handled).values()) if verb == "purge" else await list_uses(context, handled)
    )
    return context.page(
        "confirm.html",
        verb=verb,
        warnings=warnings,
        shown=shown,
        total=sum(one.ready + one.in_flight + one.delayed for one in known),
        is_known=len(known) == len(shown),
        typed=phrase(verb, [queue.name for queue, _ in shown]),
        snippets=snippets(
            context, *((VERBS[verb], {"QueueUrl": queue_url(context, one)}) for one, _ in shown[:SNIPPETS_MAX])
        ),
        left_out=max(0, len(chosen) - QUEUES_MAX),
        back=context.came_from or (context.links.queue(chosen[0]) if len(chosen) == 1 else context.links.to("/queues")),
    )


def phrase(verb: str, names: list[str]) -> str:
    """Returns the text to type: the queue's name; for several queues, the action and their number."""
    return names[0] if len(names) == 1 else f"{verb} {counted(len(names), 'queue')}"


def _chosen(context: RequestContext) -> list[Queue]:
    registry = context.console.engine.registry
    if context.query("all") == "1":
        return find(context.console.engine, context.account, read_options(context))
    names = context.request.query.getall("chosen", [])
    found = [registry.get(QueueName(context.account, name)) for name in dict.fromkeys(names)]
    return [queue for queue in found if queue is not None]


async def _counts(context: RequestContext, chosen: Sequence[Queue]) -> list[Counts | None]:
    """Returns each queue's counts, or None where the cache does not respond or does not have all of the queue."""
    await fill(context.console.engine, chosen)
    summaries = await survey(context.console.engine, chosen)
    return [one.counts if one is not None and one.state.residency is Residency.READY else None for one in summaries]
