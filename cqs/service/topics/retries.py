"""Lets a publish that an SDK retries keep its message ids.

Each copy is a send with an invocation of its own, so its queue takes it once, and remembers the publish's address with
it. A retry asks the queues for that address before it builds the envelopes that are still missing:

    attempt 1: id p ──► A stores p       B fails
    attempt 2:          A knows p  ──►   B stores p  ──►  answers p

The id is not derived from the invocation, since a program may send one invocation id with all its calls.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from cqs.model.queue import Queue, name_of_arn
from cqs.model.topic import Subscription, Topic
from cqs.service import send
from cqs.service.engine import Engine
from cqs.service.topics import kept
from cqs.service.topics.envelope import Envelope
from cqs.service.webhooks import backlog

ASKED_MAX = 16
"""How many of a message's subscriptions are asked. The first ones get their copies first."""


@contextmanager
def mark_attempts(engine: Engine, keys: Sequence[bytes]) -> Iterator[asyncio.Event | None]:
    """Marks the calls with these invocation keys as under way on this node. Yields the end of the attempt before the
    first, if that is under way too. A retry must wait for it, or it could reach a queue ahead of the first attempt,
    which always stores its copy."""
    ends, ended = engine.topics.attempt_ends, asyncio.Event()
    earlier = ends.get(keys[0]) if keys else None
    ends.update(dict.fromkeys(keys, ended))
    try:
        yield earlier
    finally:
        ended.set()
        for key in keys:
            if ends.get(key) is ended:
                del ends[key]


async def find_address(engine: Engine, topic: Topic, envelope: Envelope) -> int:
    """Returns the address under which another attempt has published this message of a retry, or 0."""
    assert envelope.invocation is not None
    for recipient in envelope.recipients[:ASKED_MAX]:
        for queue in _list_queues(engine, topic, recipient.subscription):
            if address := await send.find_origin(engine, queue, recipient.identify_copy(envelope.invocation)):
                return address
    return 0


def _list_queues(engine: Engine, topic: Topic, subscription: Subscription) -> list[Queue]:
    """Returns the queues in which a publish may have stored the subscription's copy."""
    if subscription.is_webhook:
        queue = engine.registry.get(backlog.name_queue(topic, subscription))
        return [queue] if queue else []
    arns = subscription.endpoint, subscription.dead_letter_arn
    names = *map(name_of_arn, arns), kept.name_queue(topic, subscription)
    return [queue for name in names if name and (queue := engine.registry.get(name))]
