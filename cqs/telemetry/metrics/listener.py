"""Counts what happens to messages: a dictionary look-up and an addition per event."""

from collections.abc import Sequence

from cqs.cache.interface import Received
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.topic import Copy, Published, Topic
from cqs.telemetry.metrics.depths import Depths
from cqs.telemetry.metrics.queues import QueueStats, QueueTable
from cqs.telemetry.metrics.redeliveries import Redeliveries
from cqs.telemetry.metrics.topics import TopicTable


class MetricsListener:
    """Counts events in the tables of queues and topics, as a `EventListener`. Also forgets the depth of
    deleted queues."""

    def __init__(self, queues: QueueTable, depths: Depths | None = None, topics: TopicTable | None = None) -> None:
        self._topics = topics or TopicTable()
        self._queues = queues
        self._depths = Depths() if depths is None else depths
        self._by_uid = queues.by_uid
        self.redeliveries = Redeliveries()
        self.retries = dict.fromkeys(("SendMessage", "ReceiveMessage", "Publish"), 0)
        """The messages of recognized retries, by action."""

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        stats = self._by_uid.get(queue.uid) or self._queues.meet(queue)
        stats.sent += len(messages)
        stats.count_sizes(messages)

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._of(queue).deduplicated += len(addresses)

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Counts nothing: the client got an error, which is counted as an answer."""

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        stats = self._by_uid.get(queue.uid) or self._queues.meet(queue)
        stats.received += len(received)
        for one in received:
            if one.receive_count > 1:
                stats.redelivered += 1
                self.redeliveries.record(queue, one, one.received_ms, one.hidden_until_ms)
            elif (message := one.message) is not None:
                arrived_ms = one.sent_ms if message.source_arn is None else ids.ms_of(one.address)
                stats.waits.record(one.received_ms - (message.visible_ms or arrived_ms))
        if queue.settings.is_fifo and received:
            self.redeliveries.sample(queue, received[0])
        if is_from_store:
            stats.from_store += len(received)

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.retries["SendMessage"] += len(addresses)

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        self.retries["SendMessage"] += len(copies)

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        self.retries["ReceiveMessage"] += len(received)

    def publish_replayed(self, topic: Topic, count: int) -> None:
        self.retries["Publish"] += count

    def received_nothing(self, queue: Queue) -> None:
        self._of(queue).empty_receives += 1

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self._of(queue).given_back += sum(not one.is_pop for one in received)

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        stats = self._by_uid.get(queue.uid) or self._queues.meet(queue)
        stats.deleted += len(addresses)
        self.redeliveries.streaks.pop(queue.uid, None)

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        self._of(queue).hidden += 1

    def revealed(self, queue: Queue, count: int) -> None:
        self._of(queue).revealed += count

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._of(queue).expired += len(addresses)

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        """Counts moved messages as dead-lettered or as redriven. A dead letter stores the queue it came from; a move
        task clears that."""
        dead_lettered = sum(message.source_arn is not None for _, message in messages)
        stats = self._of(source)
        stats.dead_lettered += dead_lettered
        stats.redriven += len(messages) - dead_lettered
        self._of(target).arrived += len(messages)

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self._of(target).arrived += len(messages)

    def purged(self, queue: Queue) -> None:
        self._of(queue).purges += 1

    def queue_deleted(self, queue: Queue) -> None:
        self._by_uid.pop(queue.uid, None)
        self._depths.forget(queue.uid)

    def queue_doubtful(self, queue: Queue) -> None:
        """Counts nothing, for the same reason as `doubtful`."""

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        self._topics.count(topic.key, published)

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        self._topics.count_outcome(topic.key, copy.outcome)

    def _of(self, queue: Queue) -> QueueStats:
        return self._by_uid.get(queue.uid) or self._queues.meet(queue)
