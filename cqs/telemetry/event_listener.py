"""The interface through which the service reports what happens to messages. Metrics, traces, the console's message
histories and the event journal implement it. A listener never blocks and never raises.

Most events name a message by its address. A queue's generation is the number of times that it has been purged.
"""

from collections.abc import Callable, Sequence
from typing import Any, Protocol, cast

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


def _ignore(*_: Any, **__: Any) -> None:
    pass


class NullListener:
    """Ignores everything: for tools and tests that need no listener. A subclass hears of a discard as a delete, and of
    a replayed receive as a receive."""

    sent = deduplicated = doubtful = send_replayed = received = received_nothing = given_back = hidden = _ignore
    deleted = revealed = expired = moved = archived = purged = queue_deleted = queue_doubtful = _ignore
    published = publish_replayed = posted = _ignore

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        self.deleted(queue, [address for address, _ in copies])

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        self.received(queue, received, is_from_store=False, receiver_id=receiver_id)


def _forward[Event: Callable[..., None]](event: Event) -> Event:
    """Returns the method of `CompositeListener` that tells all its listeners of this event."""

    def forward(composite: CompositeListener, *args: object, **named: object) -> None:
        for tell in composite.hearers[event.__name__]:
            tell(*args, **named)

    return cast(Event, forward)


class CompositeListener:
    """Forwards each event to several listeners, in order."""

    def __init__(self, *listeners: EventListener, intent_log: object = None) -> None:
        self.forward_to(*listeners, intent_log=intent_log)

    def forward_to(self, *listeners: EventListener, intent_log: object = None) -> None:
        """Replaces the listeners. The one that is also the `intent_log` is not told of unknown outcomes, of which its
        intents say more."""
        self.hearers: dict[str, list[Callable[..., None]]] = {}
        """The listeners' methods, by the name of their event."""
        for event in (name for name in vars(EventListener) if not name.startswith("_")):
            told = [one for one in listeners if one is not intent_log or event not in ("doubtful", "queue_doubtful")]
            methods = [getattr(one, event) for one in told]
            self.hearers[event] = [one for one in methods if getattr(one, "__func__", None) is not _ignore]

    sent = _forward(EventListener.sent)
    deduplicated = _forward(EventListener.deduplicated)
    doubtful = _forward(EventListener.doubtful)
    received = _forward(EventListener.received)
    send_replayed = _forward(EventListener.send_replayed)
    discarded = _forward(EventListener.discarded)
    receive_replayed = _forward(EventListener.receive_replayed)
    publish_replayed = _forward(EventListener.publish_replayed)
    received_nothing = _forward(EventListener.received_nothing)
    given_back = _forward(EventListener.given_back)
    deleted = _forward(EventListener.deleted)
    hidden = _forward(EventListener.hidden)
    revealed = _forward(EventListener.revealed)
    expired = _forward(EventListener.expired)
    moved = _forward(EventListener.moved)
    archived = _forward(EventListener.archived)
    purged = _forward(EventListener.purged)
    queue_deleted = _forward(EventListener.queue_deleted)
    queue_doubtful = _forward(EventListener.queue_doubtful)
    published = _forward(EventListener.published)
    posted = _forward(EventListener.posted)
