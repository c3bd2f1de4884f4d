"""Counts each topic's kept copies in the background, since a scrape of the metrics must not wait for the store.

A kept copy is a published message that neither a subscriber nor its dead-letter queue took. It waits in an internal
queue (`cqs.service.topics.kept`)."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from cqs.cluster.home_status import served_elsewhere
from cqs.errors import CqsError
from cqs.metrics.queues import OTHER
from cqs.service.engine import Engine
from cqs.service.topics import kept, topics
from cqs.topic import KEPT_ACCOUNT, TopicName

COUNT_S = 15.0


async def run(engine: Engine) -> None:
    """Updates the counts in the metrics every COUNT_S, for ever. While topics can't be read, the last counts stay."""
    while True:
        await engine.clock.sleep(COUNT_S)
        with suppress(CqsError):
            engine.metrics.kept_copies = await count(engine)


async def count(engine: Engine) -> Counter[TopicName]:
    """Counts the kept copies of each topic, from the sampled depths. Copies for a subscription that has ended wait for
    nobody, and are left out. Raises StoreUnavailable."""
    metrics, counts = engine.metrics, Counter[TopicName]()
    held = {depth.name: depth.messages for depth in metrics.depths.held() if depth.name.account == KEPT_ACCOUNT}
    queues = [queue for queue in map(engine.registry.get, held) if queue is not None]
    for queue in await served_elsewhere(engine.cluster.homes, queues):
        del held[queue.key]
    for key in {TopicName(queue.tags.get("account", ""), queue.tags.get("topic", "")) for queue in queues}:
        if topic := await topics.find(engine, key):
            names = {kept.name_queue(topic, one) for one in topic.subscriptions}
            counts[key if metrics.topics.get(key) else TopicName("", OTHER)] += sum(held.get(one, 0) for one in names)
    return +counts
