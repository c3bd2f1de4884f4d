"""Lets a publish that an SDK retries keep its message ids.

Each copy is a send with an invocation of its own, so its queue takes it once, and remembers the publish's address with
it. A retry asks the queues for that address before it builds the envelopes that are still missing:

    attempt 1: id p ──► A stores p       B fails
    attempt 2:          A knows p  ──►   B stores p  ──►  answers p

The id is not derived from the invocation, since a program may send one invocation id with all its calls.
"""

import asyncio
from collections.abc import Sequence
from typing import Self

from cqs.model.invocation import Invocation
from cqs.model.queue import Queue, name_of_arn
from cqs.model.topic import Subscription, Topic
from cqs.service import send
from cqs.service.engine import Engine
from cqs.service.topics import kept
from cqs.service.topics.recipient import Recipient
from cqs.service.webhooks import backlog

ASKED_MAX = 16
"""How many of a message's subscriptions are asked. The first ones get their copies first."""


class Attempts:
    """Marks the calls of a group as under way on this node, during a `with` block. A retry must wait for `earlier`, the
    end of the attempt before it. It could otherwise reach a queue ahead of the first attempt, which always stores its
    copy."""

    def __init__(self, engine: Engine, invocations: Sequence[Invocation]) -> None:
        self._ends, self._ended = engine.topics.attempt_ends, asyncio.Event()
        self._keys = [one.key for one in invocations]
        self.is_retry = any([one.attempt > 1 for one in invocations])
        self.earlier = self._ends.get(self._keys[0]) if self.is_retry else None

    def __enter__(self) -> Self:
        self._ends.update(dict.fromkeys(self._keys, self._ended))
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        for key in self._keys:
            if self._ends.get(key) is self._ended:
                del self._ends[key]


async def find_address(engine: Engine, topic: Topic, invocation: Invocation, matches: Sequence[Recipient]) -> int:
    """Returns the address under which another attempt has published this message, or 0."""
    for recipient in matches[:ASKED_MAX]:
        for queue in _list_queues(engine, topic, recipient.subscription):
            if address := await send.find_origin(engine, queue, recipient.identify_copy(invocation)):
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
