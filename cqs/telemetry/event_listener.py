"""The interface through which the service reports what happens to messages. Metrics, traces, the console's message
histories and the event journal implement it. A listener never blocks and never raises.

Most events name a message by its address. A queue's generation is the number of times that it has been purged.
"""

from collections.abc import Sequence
from typing import Protocol

from cqs.cache.interface import Received
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.topic import Copy, Published, Topic


class EventListener(Protocol):
    """Observes every step of every message, after it has happened. It may keep the arguments, which nobody modifies."""

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        """Reports the messages that one call has stored. They have one sender and one time."""

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Reports that a send was answered with the first message that had its deduplication id."""

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Reports that a send or a delete of these messages failed with OutcomeUnknown: it is unknown whether they are
        in the store."""

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        """Reports messages that were received together: by one call, or on a standard queue by one receiver's
        concurrent calls. `message` is always set."""

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Reports that the retry of a send was answered with these messages, which another attempt has stored."""

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        """Reports, in place of `deleted`, that undelivered messages were deleted because another attempt at their send
        is stored too. Each is given as its address and that of the copy that stays, which may be in another shard."""

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        """Reports, in place of `received`, that the retry of a receive got the leases of an earlier attempt."""

    def publish_replayed(self, topic: Topic, count: int) -> None:
        """Reports that the retry of a publish was answered with the ids of this many earlier messages."""

    def received_nothing(self, queue: Queue) -> None:
        """Reports a receive that returned no message."""

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        """Reports that a receive's response reached nobody. Messages with `is_pop` are deleted all the same."""

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        """Reports deleted messages. Where order depends on it (FIFO), `begun_ms` is the earliest time at which they may
        have been gone; 0 means now."""

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        """Reports that the holder of the receipt has changed how long its message is hidden. If it is unknown whether
        the change was written, `until_ms` is the earliest possible."""

    def revealed(self, queue: Queue, count: int) -> None:
        """Reports that visibility timeouts ended or delays came due."""

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Reports messages that have outlived the queue's retention period."""

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        """Reports messages that a redrive policy or a move task has moved, each as its old address and the new
        message."""

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        """Reports that messages which were just reported as deleted have arrived in their archive, as `moved` does."""

    def purged(self, queue: Queue) -> None:
        """Reports that the messages of earlier generations of the queue are gone."""

    def queue_deleted(self, queue: Queue) -> None:
        """Reports that the queue and its messages are gone."""

    def queue_doubtful(self, queue: Queue) -> None:
        """Reports that a purge or deletion failed with OutcomeUnknown: it is unknown whether the messages of this
        generation of the queue, and of earlier ones, are gone."""

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        """Reports the messages of one publish call, after every copy was reported as sent."""

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        """Reports what became of one attempt to post a copy to its webhook."""


class ConsumerListener(Protocol):
    """Observes each call of a client that receives, deletes or changes messages (`cqs.events.ConsumerCalls`)."""

    def count(
        self, queue: Queue, action: str, size: int, wait_ms: int = 0, took_ms: int = 0, is_empty: bool = False
    ) -> None:
        """Counts one call. `size` is its number of entries, or the most messages that a receive asked for."""


class NullListener:
    """Ignores everything: for tools and tests that need no listener. A subclass hears of a discard as a delete, and of
    a replayed receive as a receive."""

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        pass

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        pass

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        pass

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        pass

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        pass

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        self.deleted(queue, [address for address, _ in copies])

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        self.received(queue, received, is_from_store=False, receiver_id=receiver_id)

    def publish_replayed(self, topic: Topic, count: int) -> None:
        pass

    def received_nothing(self, queue: Queue) -> None:
        pass

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        pass

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        pass

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        pass

    def revealed(self, queue: Queue, count: int) -> None:
        pass

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        pass

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        pass

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        pass

    def purged(self, queue: Queue) -> None:
        pass

    def queue_deleted(self, queue: Queue) -> None:
        pass

    def queue_doubtful(self, queue: Queue) -> None:
        pass

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        pass

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        pass


class CompositeListener:
    """Forwards each event to several listeners, in order. The methods of the three frequent events are looked up once:
    a look-up that meets another class each time is slow. The listener that is also the `intent_log` is not told of
    unknown outcomes, of which its intents say more."""

    def __init__(self, *listeners: EventListener, intent_log: object = None) -> None:
        self._all = listeners
        self._without_intents = [listener for listener in listeners if listener is not intent_log]
        self._sent = [listener.sent for listener in listeners]
        self._received = [listener.received for listener in listeners]
        self._deleted = [listener.deleted for listener in listeners]

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        for tell in self._sent:
            tell(queue, messages)

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        for listener in self._all:
            listener.deduplicated(queue, addresses)

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        for listener in self._without_intents:
            listener.doubtful(queue, addresses)

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        for tell in self._received:
            tell(queue, received, is_from_store=is_from_store, receiver_id=receiver_id)

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        for listener in self._all:
            listener.send_replayed(queue, addresses)

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        for listener in self._all:
            listener.discarded(queue, copies)

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        for listener in self._all:
            listener.receive_replayed(queue, received, receiver_id)

    def publish_replayed(self, topic: Topic, count: int) -> None:
        for listener in self._all:
            listener.publish_replayed(topic, count)

    def received_nothing(self, queue: Queue) -> None:
        for listener in self._all:
            listener.received_nothing(queue)

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        for listener in self._all:
            listener.given_back(queue, received)

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        for tell in self._deleted:
            tell(queue, addresses, begun_ms)

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        for listener in self._all:
            listener.hidden(queue, receipt, until_ms)

    def revealed(self, queue: Queue, count: int) -> None:
        for listener in self._all:
            listener.revealed(queue, count)

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        for listener in self._all:
            listener.expired(queue, addresses)

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        for listener in self._all:
            listener.moved(source, target, messages)

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        for listener in self._all:
            listener.archived(source, target, messages)

    def purged(self, queue: Queue) -> None:
        for listener in self._all:
            listener.purged(queue)

    def queue_deleted(self, queue: Queue) -> None:
        for listener in self._all:
            listener.queue_deleted(queue)

    def queue_doubtful(self, queue: Queue) -> None:
        for listener in self._without_intents:
            listener.queue_doubtful(queue)

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        for listener in self._all:
            listener.published(topic, published)

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        for listener in self._all:
            listener.posted(topic, publish_id, copy)
