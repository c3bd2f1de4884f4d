"""Knows which queues get the dead letters of subscriptions, for the metrics and the console.

Nothing in a queue says so, and a node caches only the topics that it uses. So the index is filled from the store, and
told of each change that this node makes. A read of the store must not undo such a change:

    reload                          an edit
    ──────                          ───────
    reads the old topic
                                    stores the new topic, `put`
    skips the topic, since it was put during the read
"""

from collections.abc import Collection
from itertools import chain

from cqs.model.queue import QueueName, name_of_arn
from cqs.model.topic import Topic, TopicName, compare_subscriptions
from cqs.store.interface import TopicCatalog


class DeadLetterIndex:
    """Indexes topics by the dead-letter queues of their subscriptions. Belongs to one event loop."""

    def __init__(self, store: TopicCatalog) -> None:
        self._store = store
        self._queues: dict[TopicName, set[QueueName]] = {}
        self._topics: dict[QueueName, set[TopicName]] = {}
        self._put_during_read: set[TopicName] | None = None

    def get_topics(self, queue: QueueName) -> Collection[TopicName]:
        """Returns the topics with a subscription whose dead letters go to this queue, in no order."""
        return self._topics.get(queue, ())

    def put(self, key: TopicName, old: Topic | None, topic: Topic | None) -> None:
        """Records that the topic has just replaced `old` in the store; None stands for no topic. The other
        subscriptions are looked at only if a changed one has or had a dead-letter queue."""
        changed = chain(*compare_subscriptions(old, topic).values()) if topic else None
        if changed is not None and not any(one and one.redrive_policy for one in changed):
            return
        if self._put_during_read is not None:
            self._put_during_read.add(key)
        self._replace(key, _find_queues(topic) if topic else set())

    async def reload(self) -> None:
        """Reads all topics. Only one call may run at a time. Raises what the store raises."""
        newer = self._put_during_read = set()
        try:
            found = {topic.key: _find_queues(topic) for topic in await self._store.list_topics()}
        finally:
            self._put_during_read = None
        for key in (found.keys() | self._queues.keys()) - newer:
            self._replace(key, found.get(key, set()))

    def _replace(self, key: TopicName, queues: set[QueueName]) -> None:
        for queue in self._queues.pop(key, set()) - queues:
            self._topics[queue].remove(key)
            if not self._topics[queue]:
                del self._topics[queue]
        for queue in queues:
            self._topics.setdefault(queue, set()).add(key)
        if queues:
            self._queues[key] = queues


def _find_queues(topic: Topic) -> set[QueueName]:
    """Returns the subscriptions' dead-letter queues. It leaves out those that belong neither to the subscriber nor to
    the topic's owner, or anybody could change the alerts of another account's queue."""
    distinct = {(one.owner, policy): one for one in topic.subscriptions if (policy := one.redrive_policy)}
    named = ((one.owner, name_of_arn(one.dead_letter_arn)) for one in distinct.values())
    return {name for owner, name in named if name and name.account in (owner, topic.account)}
