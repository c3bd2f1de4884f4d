"""An event listener that records its events, so that a test can check what happened and in which order."""

from collections.abc import Sequence

from cqs.cache.interface import Received
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.topic import Copy, Published, Topic


class RecordingListener:
    """Records the events that a `cqs.telemetry.event_listener.EventListener` gets, in order. `heard` has one entry per
    event: its name, the queue's name, and the addresses (the messages' ids as numbers), or a count for events without
    addresses."""

    def __init__(self) -> None:
        self.heard: list[tuple[str, str, tuple[int, ...]]] = []
        self.moves: list[tuple[str, str, tuple[tuple[int, Message], ...]]] = []
        """For each `moved` event: the source queue, the target queue, and the pairs of old address and new message."""
        self.hides: list[tuple[Receipt, int]] = []
        """The arguments of each `hidden`."""
        self.discards: list[tuple[int, int]] = []
        """The address of each discarded copy, and that of the one that stayed."""
        self.publishes: list[Published] = []
        self.posts: list[tuple[str, Copy]] = []
        self.begins: list[int] = []
        """When each `deleted` began."""

    def names(self) -> list[str]:
        """Returns the events' names, in order."""
        return [name for name, _, _ in self.heard]

    def of(self, name: str) -> list[tuple[str, tuple[int, ...]]]:
        """Returns the queue and addresses of every event of this name, in order."""
        return [(queue, addresses) for heard, queue, addresses in self.heard if heard == name]

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        self._record("sent", queue, [message.address for message in messages])

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._record("deduplicated", queue, addresses)

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._record("doubtful", queue, addresses)

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        self._record("received_from_store" if is_from_store else "received", queue, [one.address for one in received])

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._record("send_replayed", queue, addresses)

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        self._record("discarded", queue, [address for address, _ in copies])
        self.discards += copies

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        self._record("receive_replayed", queue, [one.address for one in received])

    def publish_replayed(self, topic: Topic, count: int) -> None:
        self.heard.append(("publish_replayed", topic.name, (count,)))

    def received_nothing(self, queue: Queue) -> None:
        self._record("received_nothing", queue, [])

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self._record("given_back", queue, [one.address for one in received])

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        self._record("deleted", queue, addresses)
        self.begins.append(begun_ms)

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        self._record("hidden", queue, [receipt.address])
        self.hides.append((receipt, until_ms))

    def revealed(self, queue: Queue, count: int) -> None:
        self._record("revealed", queue, [count])

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._record("expired", queue, addresses)

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self.moves.append((source.name, target.name, tuple(messages)))
        self._record("moved", source, [old_address for old_address, _ in messages])

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self._record("archived", target, [message.address for _, message in messages])

    def purged(self, queue: Queue) -> None:
        self._record("purged", queue, [])

    def queue_deleted(self, queue: Queue) -> None:
        self._record("queue_deleted", queue, [])

    def queue_doubtful(self, queue: Queue) -> None:
        self._record("queue_doubtful", queue, [queue.generation])

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        self.publishes += published

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        self.posts.append((publish_id, copy))

    def _record(self, name: str, queue: Queue, addresses: Sequence[int]) -> None:
        self.heard.append((name, queue.name, tuple(addresses)))
