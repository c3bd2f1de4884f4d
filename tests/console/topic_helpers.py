from __future__ import annotations

from cqs.identity import Caller
from cqs.service.topics import subscriptions, topics
from cqs.topic import TopicName
from tests.support.engine import ACCOUNT


async def make_topic(engine, name, subscribed, **attributes):
    """`subscribed`: the attributes of each subscription, by its queue's name or ARN."""
    topic = await topics.create(engine, TopicName(ACCOUNT, name), attributes, {})
    for queue, own in subscribed.items():
        arn = queue if ":" in queue else f"arn:aws:sqs:us-east-1:{ACCOUNT}:{queue}"
        new = subscriptions.draft(engine, topic, Caller(account=ACCOUNT), arn, own)
        await subscriptions.subscribe(engine, topic, new)
    return await topics.find(engine, topic.key)
