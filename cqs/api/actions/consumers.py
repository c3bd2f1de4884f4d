"""Serves ListConsumers, which tells who has polled a queue lately."""

from cqs.api.context import Context
from cqs.node import consumers
from cqs.service import peek
from cqs.shapes import consumers as shapes
from cqs.telemetry.metrics.consumers import Consumer


async def list_consumers(context: Context, request: shapes.ListConsumersRequest) -> shapes.ListConsumersResult:
    """Lists the consumers. A read-only caller learns no addresses. Raises ResourceNotFound for an unknown message."""
    engine, queue = context.engine, await context.queue(request.queue_url)

    def name(consumer: Consumer) -> dict[str, str]:
        return consumer.redact_for(context.caller.role)._asdict()

    last = None
    if request.message_id is not None:
        last = await consumers.find_last_receive(engine, queue, await peek.find(engine, queue, request.message_id))
    listing = await consumers.list_consumers(engine, queue)
    failing = engine.metrics.consumers.not_deleting.get(queue.uid, {})
    return shapes.ListConsumersResult(
        consumers=[
            shapes.ConsumerDescription(
                **name(row.consumer),
                receives_per_minute=round(row.receive_rate, 1),
                deletes_per_minute=round(row.delete_rate, 1),
                never_deletes=row.consumer in failing,
                last_poll=row.polled_ms or None,
                held=row.held,
            )
            for row in listing.rows
        ],
        unpolled=queue.uid in engine.metrics.consumers.unpolled,
        silent_nodes=listing.silent_nodes,
        last_receive=shapes.LastReceive(**name(last.consumer), at=last.at_ms) if last else None,
    )
