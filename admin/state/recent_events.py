"""Remembers recent events on this node, so that the console can show a message's history and a queue's receivers.
Messages are identified by their addresses, which are their ids as numbers.

A ring buffer holds the last CALLS_MAX calls, so a send or receive costs one append, however many messages it has. A
message's history is found by scanning the ring, which happens only when its page is shown. What the ring has dropped,
and what other nodes did, is in the event journal, if that is on.

    send of 3 ──► (at, "sent", queue, (a, b, c), "") ──┐
    receive   ──► (at, "received", queue, (a,), who) ──┴──► ring ──► history of a: sent, received, …

Receivers are recorded separately: the last RECEIVERS_MAX of each queue, with when and how much they received. So are
losses to retention, which the ring of a busy node would forget within seconds. A ring of links leads from each
publish to its copies, and from each moved message to its new address.
"""

from collections import OrderedDict, deque
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

from cqs.cache.interface import Received
from cqs.events import EventName
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.model.receipt import Receipt
from cqs.model.topic import Published, Topic
from cqs.telemetry.event_listener import NullListener
from cqs.util.clock import Clock

CALLS_MAX = 50_000
ADDRESSES_MAX = 200_000
"""The most addresses that all calls in the ring may hold together. One import or expiry has hundreds."""
LINKS_MAX = 50_000
HISTORY_EVENTS_MAX = 16
TRACE_EVENTS_MAX = 200
RECEIVERS_MAX = 32
QUEUES_MAX = 2_000
LOSS_KEPT_MS = 3_600_000


class Event(NamedTuple):
    """Describes a step in a message's history. `who`: the receiver, or the queue it was moved from; `until_ms`: until
    when it is hidden; `other`: the queue it was moved to."""

    at_ms: int
    name: EventName
    who: str = ""
    until_ms: int = 0
    other: str = ""


class Receiver(NamedTuple):
    """Says when a client last received from a queue on this node, and how many messages it has got."""

    receiver_id: str
    last_ms: int
    messages: int


class Loss(NamedTuple):
    """Counts the messages of a queue that expired on this node, with no pause of LOSS_KEPT_MS between them."""

    queue: QueueName
    messages: int
    first_ms: int
    last_ms: int


class _Call(msgspec.Struct, frozen=True, gc=False):
    """Records one call in the ring. It is excluded from garbage collection, which would otherwise scan the whole
    ring."""

    at_ms: int
    name: EventName
    uid: int
    addresses: tuple[int, ...]
    who: str = ""
    until_ms: int = 0
    other: str = ""

    @property
    def event(self) -> Event:
        return Event(self.at_ms, self.name, self.who, self.until_ms, self.other)


class RecentEvents(NullListener):
    """Remembers this node's latest events in a ring buffer, as one of the engine's event listeners. It belongs to one
    event loop."""

    def __init__(self, clock: Clock, calls_max: int = CALLS_MAX) -> None:
        self._clock = clock
        self._ring: deque[_Call] = deque()
        self._links: deque[tuple[int | str, int | str]] = deque(maxlen=LINKS_MAX)
        """Pairs of an id and its successor, oldest first, as addresses or as texts: converting would slow each call."""
        self._calls_max, self._address_count = calls_max, 0
        self._receivers: OrderedDict[int, dict[str, tuple[int, int]]] = OrderedDict()
        """By queue and receiver: the other fields of `Receiver`."""
        self._losses: OrderedDict[int, Loss] = OrderedDict()
        """The expired messages by queue uid, with the latest loss last."""

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        self._append(_Call(self._clock.now_ms(), EventName.SENT, queue.uid, tuple([one.address for one in messages])))

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._add(EventName.DEDUPLICATED, queue, tuple(addresses))

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        name = EventName.FROM_STORE if is_from_store else EventName.RECEIVED
        first = received[0]
        addresses = tuple([one.address for one in received])
        until_ms = 0 if first.is_pop else first.hidden_until_ms
        self._append(_Call(first.received_ms, name, queue.uid, addresses, receiver_id, until_ms))
        self._count(queue.uid, receiver_id, len(received), first.received_ms)

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self._add(EventName.GIVEN_BACK, queue, tuple([one.address for one in received]))

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        self._append(_Call(self._clock.now_ms(), EventName.DELETED, queue.uid, tuple(addresses)))

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        self._add(EventName.HIDDEN, queue, (receipt.address,), until_ms=until_ms)

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._add(EventName.EXPIRED, queue, tuple(addresses))
        now_ms = self._clock.now_ms()
        before = self._losses.pop(queue.uid, None)
        if before is None or now_ms - before.last_ms >= LOSS_KEPT_MS:
            before = Loss(queue.key, 0, now_ms, now_ms)
        self._losses[queue.uid] = before._replace(messages=before.messages + len(addresses), last_ms=now_ms)
        if len(self._losses) > QUEUES_MAX:
            self._losses.popitem(last=False)

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self._add(EventName.MOVED, source, tuple([old for old, _ in messages]), other=target.name)
        arrived = tuple([message.address for _, message in messages])
        self._add(EventName.MOVED, target, arrived, who=source.name)
        self._links.extend([(old, message.address) for old, message in messages])

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        self._links.extend([(one.message_id, copy.message_id) for one in published for copy in one.copies])

    def trace(self, names: Iterable[str]) -> tuple[set[int], list[tuple[int, Event]]]:
        """Returns the addresses among these ids, with those of their copies and moves; and the last events of them all,
        oldest first, each with its queue's uid."""
        known: set[int | str] = set()

        def add(name: int | str) -> None:
            if (address := ids.parse(name) if isinstance(name, str) else name) is not None:
                known.update((address, ids.text_of(address)))

        for name in names:
            add(name)
        for old, new in self._links:
            if old in known:
                add(new)
        trail = {one for one in known if isinstance(one, int)}
        calls = [call for call in self._ring if not trail.isdisjoint(call.addresses)]
        return trail, [(call.uid, call.event) for call in calls[-TRACE_EVENTS_MAX:]]

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self.moved(source, target, messages)

    def history(self, queue: Queue, address: int) -> list[Event]:
        """Returns the last steps of a message in this queue, oldest first, as far as the ring has them."""
        found = [call.event for call in self._ring if call.uid == queue.uid and address in call.addresses]
        return found[-HISTORY_EVENTS_MAX:]

    def holders(self, queue: Queue, addresses: Sequence[int]) -> dict[int, tuple[str, int]]:
        """Returns who received each of these last, and when, as far as the ring has them."""
        wanted = set(addresses)
        found: dict[int, tuple[str, int]] = {}
        for call in reversed(self._ring):
            if not wanted:
                break
            if call.uid == queue.uid and call.name in (EventName.RECEIVED, EventName.FROM_STORE):
                for address in wanted.intersection(call.addresses):
                    found[address] = (call.who, call.at_ms)
                    wanted.discard(address)
        return found

    def receivers(self, queue: Queue) -> list[Receiver]:
        """Returns the receivers of the queue, latest first."""
        return [Receiver(who, *seen) for who, seen in reversed(self._receivers.get(queue.uid, {}).items())]

    def list_losses(self) -> dict[int, Loss]:
        """Returns the losses of the queues where messages have expired in the last LOSS_KEPT_MS, by uid."""
        since_ms = self._clock.now_ms() - LOSS_KEPT_MS
        return {uid: loss for uid, loss in self._losses.items() if loss.last_ms > since_ms}

    def _add(
        self,
        name: EventName,
        queue: Queue,
        addresses: tuple[int, ...],
        who: str = "",
        until_ms: int = 0,
        other: str = "",
    ) -> None:
        self._append(_Call(self._clock.now_ms(), name, queue.uid, addresses, who, until_ms, other))

    def _append(self, call: _Call) -> None:
        self._ring.append(call)
        self._address_count += len(call.addresses)
        while self._address_count > ADDRESSES_MAX or len(self._ring) > self._calls_max:
            self._address_count -= len(self._ring.popleft().addresses)

    def _count(self, uid: int, receiver_id: str, count: int, at_ms: int) -> None:
        of_queue = self._receivers.get(uid)
        if of_queue is None:
            of_queue = self._receivers[uid] = {}
            if len(self._receivers) > QUEUES_MAX:
                self._receivers.popitem(last=False)
        _, before = of_queue.pop(receiver_id, (0, 0))
        of_queue[receiver_id] = at_ms, before + count
        if len(of_queue) > RECEIVERS_MAX:
            del of_queue[next(iter(of_queue))]
