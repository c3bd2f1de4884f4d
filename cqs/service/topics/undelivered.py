"""Tells which subscription an undelivered copy belongs to, and gives the copy the form that the subscriber takes. An
undelivered copy is either a dead letter of the subscription, or a kept copy (`cqs.service.topics.kept`)."""

import re
from collections.abc import Iterable
from itertools import filterfalse
from typing import NamedTuple

from msgspec.structs import replace

from cqs.model import numbers
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue, name_of_arn
from cqs.model.topic import KEPT_ACCOUNT, Subscription, Topic
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.topics import kept, rules, topics
from cqs.service.topics.fan_out import check_for_queue, fit_groups
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form, Heading

_ENVELOPE_START = re.compile(r'{\n  "Type" : "Notification",\n  "MessageId" : "([0-9a-f-]{36})"')
_URL_LINE = '\n  "UnsubscribeURL" : "'
_ENVELOPE_END = re.compile(_URL_LINE + r'[^"]+:([^":]+):([0-9a-f-]{36})"(?:\n}\Z|,\n  "MessageAttributes" : {\n)')


class Subscriber(NamedTuple):
    """Holds a subscription with its topic."""

    topic: Topic
    subscription: Subscription

    @property
    def arn(self) -> str:
        return self.topic.build_arn(self.subscription)

    async def find_queue(self, engine: Engine) -> Queue | None:
        """Returns the subscribed queue, if it exists, or a webhook's backlog. Raises as `queues.create`."""
        if self.subscription.is_queue:
            return engine.registry.of_arn(self.subscription.endpoint)
        return await backlog.find_or_create(engine, self.topic, self.subscription)

    def restore(self, engine: Engine, target: Queue, held: Message) -> Message:
        """Returns the copy as its publish would have stored it in the queue of `find_queue`. Raises the SqsError of a
        rule of that queue which the copy violates."""
        copy = kept.split_reason(held)[0]
        if not self.subscription.is_queue:
            return replace(copy, attributes=_add_heading(copy).attributes, group=None, dedup_id=None)
        dedup_id = copy.message_id if target.settings.is_fifo else None
        checked = tuple(filterfalse(_is_out_of_range, copy.attributes))
        given = MessageInput(copy.body, checked, None, copy.trace_header, copy.group, dedup_id)
        given = check_for_queue(engine, target, fit_groups(self.topic, target, [given])[0])
        return replace(copy, group=given.group, dedup_id=dedup_id)


async def find_subscribers(engine: Engine, arns: Iterable[str], *, may_be_pending: bool = False) -> list[Subscriber]:
    """Returns those of the subscriptions that still exist, and are confirmed unless they `may_be_pending`. Raises
    StoreUnavailable."""
    found = []
    for arn in arns:
        topic_arn, subscription_id = rules.parse_subscription_arn(arn)
        topic = await topics.find(engine, rules.parse_arn(topic_arn))
        subscription = topic.find_subscription(subscription_id) if topic else None
        if topic and subscription and (may_be_pending or not subscription.is_pending):
            found.append(Subscriber(topic, subscription))
    return found


def find_owner(subscribers: Iterable[Subscriber], source: Queue, held: Message) -> Subscriber | None:
    """Returns the subscriber to which a message of `source` belongs, if any. An envelope names its subscription. Of a
    raw copy it is only known that a topic of a certain account has sent it."""
    if source.account == KEPT_ACCOUNT:
        return next(iter(subscribers), None)
    if held.source_arn:
        return None
    named = _read_names(held.body)
    for one in subscribers:
        if one.topic.account == held.sender_id and (
            _is_named(one, *named.groups()) if named else one.subscription.is_raw
        ):
            return one
    return None


def _is_out_of_range(attribute: Attribute) -> bool:
    """Returns whether it is a number that only an earlier release took. That must not keep a stored copy back."""
    is_number = attribute.data_type.startswith("Number")
    return is_number and numbers.find_fault(attribute.value.decode(errors="replace")) is numbers.Fault.RANGE


def _read_names(body: str) -> re.Match[str] | None:
    """Finds the topic's name and the subscription's id in an envelope. No value can imitate their line, since JSON
    escapes line breaks."""
    return _ENVELOPE_END.match(body, max(0, body.rfind(_URL_LINE)))


def _is_named(subscriber: Subscriber, topic_name: str, subscription_id: str) -> bool:
    """Returns whether an envelope with these names is for the subscriber. If the named subscription has ended, say for
    a new URL, its letters go to the topic's only subscription with this dead-letter queue."""
    topic, subscription = subscriber
    if subscription_id == subscription.id:
        return True
    if topic_name != topic.name or topic.find_subscription(subscription_id) or subscription.is_raw:
        return False
    dead = name_of_arn(subscription.dead_letter_arn)
    return [one.id for one in topic.subscriptions if name_of_arn(one.dead_letter_arn) == dead] == [subscription.id]


def _add_heading(copy: Message) -> MessageInput:
    """Returns the copy with the heading that a webhook's backlog needs. A dead letter has none. An envelope tells the
    id of its publish; a raw copy goes on under its own."""
    message, heading = backlog.split_heading(copy)
    if heading is None:
        named = _read_names(message.body) and _ENVELOPE_START.match(message.body)
        heading = Heading(Form.ENVELOPE, named[1]) if named else Heading(Form.RAW, message.message_id)
    return heading.attach(MessageInput(message.body, message.attributes))
