"""Stores the messages that wait to be posted to a webhook. Each webhook has an ordinary standard queue for them, its
backlog.

The queue's account, WEBHOOK_ACCOUNT, is no valid account id, so no caller has it. A message's body is the body of the
HTTP request, and one attribute, the heading, has the values for its headers. The queue's tags name the subscription,
and tell all nodes why its calls fail.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from enum import StrEnum
from functools import partial
from typing import NamedTuple

import structlog
from msgspec.structs import replace

from cqs.errors import CacheUnavailable, QueueDoesNotExist, ServiceUnavailable
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import WEBHOOK_ACCOUNT, Subscription, Topic, TopicName
from cqs.service import counts, queues, send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.topics import copy_queues
from cqs.util.failures import Work

FAILURE_TAG = "failure"
HEADING = "AWS.cqs.webhook"
"""The name of the attribute that holds a `Heading`. No publisher may use a name with this prefix."""
_log = structlog.get_logger("cqs.webhooks")
_WORK = Work("webhook backlog", "The backlogs of removed webhooks are not deleted.")


class Form(StrEnum):
    """Tells whether a request's body is SNS's envelope, the raw message, or a request to confirm the subscription."""

    ENVELOPE = "envelope"
    RAW = "raw"
    CONFIRMATION = "confirmation"


class Heading(NamedTuple):
    """Holds what a request's headers say of its body. `message_id` is the one that the publisher got."""

    form: Form
    message_id: str

    def attach(self, given: MessageInput) -> MessageInput:
        """Returns the message with this heading as an attribute."""
        attribute = Attribute(HEADING, "String", f"{self.form} {self.message_id}".encode())
        return replace(given, attributes=(*given.attributes, attribute))


def split_heading(message: Message) -> tuple[Message, Heading | None]:
    """Returns the message without its heading, and the heading, which is None if it has none."""
    words = next((one.value.decode().split() for one in message.attributes if one.name == HEADING), None)
    if words is None:
        return message, None
    others = tuple(one for one in message.attributes if one.name != HEADING)
    return replace(message, attributes=others), Heading(Form(words[0]), words[1])


def name_queue(topic: Topic, subscription: Subscription) -> QueueName:
    """Returns the name of the queue that holds a webhook's backlog. The topic's name is in it for those who read
    metrics."""
    return QueueName(WEBHOOK_ACCOUNT, f"{topic.name[:40]}-{subscription.id}")


def read_owner(queue: Queue) -> tuple[TopicName, str]:
    """Returns the topic of a backlog, and the id of its subscription."""
    return TopicName(queue.tags["account"], queue.tags["topic"]), queue.tags["subscription"]


async def add(
    engine: Engine, topic: Topic, subscription: Subscription, inputs: Sequence[MessageInput]
) -> tuple[Queue, list[send.Sent]]:
    """Stores messages with headings durably, in the queue that it returns. Raises ServiceUnavailable,
    StoreUnavailable, OutcomeUnknown."""
    try:
        queue = await find_or_create(engine, topic, subscription)
        ungrouped = [replace(one, group=None) for one in inputs]
        results = await send.send_batch(engine, queue, ungrouped, topic.account, needs_check=False)
    except QueueDoesNotExist as error:
        raise ServiceUnavailable from error
    return queue, [one for one in results if isinstance(one, send.Sent)]


async def find_or_create(engine: Engine, topic: Topic, subscription: Subscription) -> Queue:
    """Returns a webhook's backlog, which is created at its first use. Raises as `queues.create`."""
    key = name_queue(topic, subscription)
    is_new = not engine.registry.has(key)
    queue = await copy_queues.find_or_create(engine, topic, key, {"subscription": subscription.id})
    if is_new:
        engine.topics.has_new_webhook.set()
    return queue


def discard(engine: Engine, topic: Topic, ended: Iterable[Subscription]) -> None:
    """Deletes the queues of subscriptions that have ended, in the background. If a queue is missed, its messages are
    never posted. They expire, and then its sender deletes it."""
    for key in (name_queue(topic, one) for one in ended if one.is_webhook):
        engine.background.start_in_turn(_WORK, f"discard {key.name}", partial(_delete, engine, key))


async def _delete(engine: Engine, key: QueueName) -> None:
    queue = await engine.coherence.registry_sync.read_current(key)
    if queue is None:
        return
    with suppress(CacheUnavailable):
        held = await counts.count(engine, queue)
        if count := held.ready + held.in_flight:
            _log.warning("webhook_backlog_discarded", topic=queue.tags["topic"], queue=key.name, count=count)
    with suppress(QueueDoesNotExist):
        await queues.delete(engine, queue)
