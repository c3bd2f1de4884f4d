"""Creates the topics and subscriptions that the configuration declares, or updates them to match it, before the server
accepts requests. What the file does not mention is left alone, so that clients may set it.

Each step is idempotent and one conditional write, so nodes that start together with the same file make one topic and
one subscription of each queue, and a start that changes nothing writes nothing.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from cqs.config.topics import DeclaredSubscription, DeclaredTopic
from cqs.errors import ConfigError, SqsError
from cqs.identity import Caller
from cqs.queue import QueueName
from cqs.service.engine import Engine
from cqs.service.topics import subscriptions, topics
from cqs.topic import Topic, TopicName, infer_attributes


async def declare(engine: Engine, declared: Sequence[DeclaredTopic]) -> None:
    """The queues must exist. Raises ConfigError, naming the topic, the subscription and the reason."""
    for wanted in declared:
        with _blaming(f"topic {wanted.name!r}", wanted.origin):
            topic = await _declare_topic(engine, wanted)
        for subscription in wanted.subscriptions:
            with _blaming(f"topic {wanted.name!r}, subscription {subscription.queue!r}", wanted.origin):
                await _declare_subscription(engine, topic, subscription)


async def _declare_topic(engine: Engine, wanted: DeclaredTopic) -> Topic:
    key = TopicName(wanted.account, wanted.name)
    attributes = {**infer_attributes(key.name), **wanted.attributes}
    existing = await topics.find(engine, key)
    if existing is None:
        return await topics.create(engine, key, attributes, wanted.tags)
    await topics.tag(engine, existing, wanted.tags)
    return await topics.set_attributes(engine, existing, attributes)


async def _declare_subscription(engine: Engine, topic: Topic, wanted: DeclaredSubscription) -> None:
    endpoint, attributes = _find_arn(engine, topic, wanted.queue), dict(wanted.attributes)
    if wanted.dead_letter:
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": _find_arn(engine, topic, wanted.dead_letter)})
    elif wanted.dead_letter is not None:
        attributes["RedrivePolicy"] = ""
    existing = subscriptions.find_by_queue(topic, endpoint)
    if existing is None:
        new = subscriptions.draft(engine, topic, Caller(account=topic.account), endpoint, attributes)
        await subscriptions.subscribe(engine, topic, new)
    else:
        await subscriptions.set_attributes(engine, topic, existing.id, attributes)


def _find_arn(engine: Engine, topic: Topic, name: str) -> str:
    queue = engine.registry.get(QueueName(topic.account, name))
    if queue is None:
        raise ConfigError(f"there is no queue {name!r}; declare it")
    return queue.arn


@contextmanager
def _blaming(place: str, origin: str) -> Iterator[None]:
    try:
        yield
    except (SqsError, ConfigError) as error:
        raise ConfigError(f"{place}: ({origin}) {error}") from error
