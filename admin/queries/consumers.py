"""Puts a queue's consumers and their problems into words, as far as the viewer may know them."""

from contextlib import suppress

from cqs.errors import StoreUnavailable
from cqs.model.queue import Queue
from cqs.node.consumers import find_last_receive
from cqs.service.peek import Peeked
from cqs.telemetry.metrics.consumers import Consumer

from ..context import RequestContext
from ..render.formats import counted, duration
from .queue_list import get_counts

_NOT_DELETING = "receives messages and never deletes them"


def describe(context: RequestContext, consumer: Consumer) -> str:
    """Returns a name such as "billing at 10.0.0.7 (invoices-2.1, Boto3/1.40.0)"."""
    user, address, sdk, application = consumer.redact_for(context.viewer.role)
    program = ", ".join(filter(None, (application, sdk)))
    return (user or "a client") + (f" at {address}" if address else "") + (f" ({program})" if program else "")


async def find_last_consumer(context: RequestContext, queue: Queue, found: Peeked) -> tuple[str, int] | None:
    """Returns who last received the message, and when, if that is known."""
    with suppress(StoreUnavailable):
        if context.may_on_queue("ListConsumers", queue):
            last = await find_last_receive(context.console.engine, queue, found)
            return (describe(context, last.consumer), last.at_ms) if last else None
    return None


def find_consumer_problems(context: RequestContext, queue: Queue) -> list[str]:
    """Returns a sentence if nobody polls the queue, and one if consumers never delete its messages."""
    engine, problems = context.console.engine, []
    if queue.is_paused(context.now_ms):
        return []
    if (quiet_s := engine.metrics.consumers.unpolled.get(queue.uid)) and (ready := get_counts(engine, queue).ready):
        waiting = counted(ready, "message waits", "messages wait")
        problems.append(
            f"{queue.name}: {waiting}, and nobody has polled for at least {duration(int(1_000 * quiet_s))}."
        )
    if failing := sorted(engine.metrics.consumers.not_deleting.get(queue.uid, ())):
        who = describe(context, failing[0]) if context.may_on_queue("ListConsumers", queue) else "a consumer"
        others = f" So {'does' if len(failing) == 2 else 'do'} {counted(len(failing) - 1, 'other')}."
        problems.append(f"{queue.name}: {who} {_NOT_DELETING}.{others if failing[1:] else ''}")
    return problems
