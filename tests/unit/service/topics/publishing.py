"""Creates topics, subscribes and publishes through a bench of `tests.support.engine`."""

import json

from cqs.model.identity import Caller, Mode
from cqs.model.message import Attribute
from cqs.model.topic import Notification, TopicName
from cqs.service.topics import publish as publishing
from cqs.service.topics import subscriptions, topics
from cqs.service.topics.recovery import Recovery
from tests.support.engine import ACCOUNT

BASE_URL = "http://127.0.0.1:9324"
NOT_FOR_POOLS = Notification(message="bad", attributes=(Attribute("cqs.deliver-at", "String", b"soon"),))
"""A message that a pool refuses, and any other queue takes."""


def arn_of(name):
    return f"arn:aws:sqs:us-east-1:{ACCOUNT}:{name}"


async def create_topic(bench, name="news", **attributes):
    fifo = {"FifoTopic": "true"} if name.endswith(".fifo") else {}
    return await topics.create(bench.engine, TopicName(ACCOUNT, name), fifo | attributes, {})


async def subscribe(bench, topic, name, *, is_raw=True, dead_letters="", **attributes):
    """Subscribes the queue of this name, which need not exist."""
    attributes["RawMessageDelivery"] = str(is_raw)
    if dead_letters:
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": arn_of(dead_letters)})
    new = subscriptions.draft(bench.engine, topic, Caller(account=ACCOUNT), arn_of(name), attributes)
    return await subscriptions.subscribe(bench.engine, topic, new)


async def listen(bench, topic, name, tags=None, **options):
    """Returns a new queue that is subscribed."""
    queue = await bench.create(name, tags)
    await subscribe(bench, topic, name, **options)
    return queue


async def publish(bench, topic, *messages, mode=Mode.OPEN, invocation=None):
    """In one call. On a FIFO topic a text is its own deduplication id."""
    notifications = [
        Notification(message=one, **{"group": "g", "dedup_id": one} if topic.is_fifo else {})
        if isinstance(one, str)
        else one
        for one in messages
    ]
    compiled = await bench.engine.topics.find(topic.key)
    return await publishing.publish(
        bench.engine, compiled, notifications, publishing.Origin(mode, BASE_URL, "", invocation)
    )


async def take_bodies(bench, queue):
    """Of all messages in the queue, in the order of their delivery. They are then deleted."""
    bodies = []
    while found := await bench.receive(queue):
        bodies += [one.message.body for one in found]
        for shard in queue.list_shards():
            await bench.engine.coherence.write_path.delete(shard, [one.message.address for one in found])
    return bodies


def recover(bench, topic, subscription):
    return Recovery(bench.engine, Mode.OPEN, Caller(account=ACCOUNT), lambda *_: None, topic, subscription)
