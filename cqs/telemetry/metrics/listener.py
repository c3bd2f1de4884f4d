"""Counts what happens to messages, and passes each event on to the other listeners."""

from collections.abc import Sequence

from cqs.cache.interface import Received
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.topic import Copy, Published, Topic
from cqs.telemetry.event_listener import CompositeListener
from cqs.telemetry.metrics.depths import Depths
from cqs.telemetry.metrics.queues import QueueTable
from cqs.telemetry.metrics.redeliveries import Redeliveries
from cqs.telemetry.metrics.topics import TopicTable


class MetricsListener(CompositeListener):
    """Counts events in the tables of queues and topics, and then tells the listeners of `forward_to`. It is a server's
    `EventListener`. It also forgets the depth of deleted queues."""

    def __init__(self, queues: QueueTable, depths: Depths | None = None, topics: TopicTable | None = None) -> None:
        super().__init__()
        self._topics = topics or TopicTable()
        self._depths = Depths() if depths is None else depths
        self._queues = queues.in_use
        self.redeliveries = Redeliveries()
        self.retries = dict.fromkeys(("SendMessage", "ReceiveMessage", "Publish"), 0)
        """The messages of recognized retries, by action."""

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        stats = self._queues[queue.key]
        stats.sent += len(messages)
        for one in messages:
            stats.sizes.observe(len(one.body) if one.body.isascii() and not one.attributes else one.size)
        for tell in self.hearers["sent"]:
            tell(queue, messages)

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        stats = self._queues[queue.key]
        stats.received += len(received)
        for one in received:
            if one.receive_count > 1:
                stats.redelivered += 1
                self.redeliveries.record(queue, one, one.received_ms, one.hidden_until_ms)
            elif (message := one.message) is not None:
                arrived_ms = one.sent_ms if message.source_arn is None else ids.ms_of(one.address)
                stats.waits.observe(one.received_ms - (message.visible_ms or arrived_ms))
        if queue.settings.is_fifo and received:
            self.redeliveries.sample(queue, received[0])
        if is_from_store:
            stats.from_store += len(received)
        for tell in self.hearers["received"]:
            tell(queue, received, is_from_store=is_from_store, receiver_id=receiver_id)

    def received_nothing(self, queue: Queue) -> None:
        self._queues[queue.key].empty_receives += 1
        for tell in self.hearers["received_nothing"]:
            tell(queue)

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        self._queues[queue.key].deleted += len(addresses)
        self.redeliveries.streaks.pop(queue.uid, None)
        for tell in self.hearers["deleted"]:
            tell(queue, addresses, begun_ms)

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        self._queues[queue.key].hidden += 1
        for tell in self.hearers["hidden"]:
            tell(queue, receipt, until_ms)

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._queues[queue.key].deduplicated += len(addresses)
        super().deduplicated(queue, addresses)

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.retries["SendMessage"] += len(addresses)
        super().send_replayed(queue, addresses)

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        self.retries["SendMessage"] += len(copies)
        super().discarded(queue, copies)

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        self.retries["ReceiveMessage"] += len(received)
        super().receive_replayed(queue, received, receiver_id)

    def publish_replayed(self, topic: Topic, count: int) -> None:
        self.retries["Publish"] += count
        super().publish_replayed(topic, count)

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self._queues[queue.key].given_back += sum(not one.is_pop for one in received)
        super().given_back(queue, received)

    def revealed(self, queue: Queue, count: int) -> None:
        self._queues[queue.key].revealed += count
        super().revealed(queue, count)

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._queues[queue.key].expired += len(addresses)
        super().expired(queue, addresses)

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        """Counts moved messages as dead-lettered or as redriven. A dead letter stores the queue it came from; a move
        task clears that."""
        dead_lettered = sum(message.source_arn is not None for _, message in messages)
        stats = self._queues[source.key]
        stats.dead_lettered += dead_lettered
        stats.redriven += len(messages) - dead_lettered
        self._queues[target.key].arrived += len(messages)
        super().moved(source, target, messages)

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self._queues[target.key].arrived += len(messages)
        super().archived(source, target, messages)

    def purged(self, queue: Queue) -> None:
        self._queues[queue.key].purges += 1
        super().purged(queue)

    def queue_deleted(self, queue: Queue) -> None:
        self._queues.pop(queue.key, None)
        self._depths.forget(queue.uid)
        super().queue_deleted(queue)

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        self._topics.count(topic.key, published)
        super().published(topic, published)

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        self._topics.count_outcome(topic.key, copy.outcome)
        super().posted(topic, publish_id, copy)
