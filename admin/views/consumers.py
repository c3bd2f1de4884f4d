"""Shows who has polled a queue lately, on all nodes."""

from aiohttp import web

from cqs.node.consumers import list_consumers

from ..context import RequestContext
from ..queries.consumers import find_consumer_problems


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the queue's consumers. Raises QueueDoesNotExist, AccessDenied, StoreUnavailable."""
    queue, engine = context.queue("ListConsumers"), context.console.engine
    listing = await list_consumers(engine, queue)
    failing = engine.metrics.consumers.not_deleting.get(queue.uid, {})
    return context.page(
        "consumers.html",
        queue=queue,
        tab="consumers",
        rows=[(row.consumer.redact_for(context.viewer.role), row, row.consumer in failing) for row in listing.rows],
        silent_nodes=listing.silent_nodes,
        problems=find_consumer_problems(context, queue),
    )
