"""Remembers recent events on this node, so that the console can show a message's history.
Messages are identified by their addresses, which are their ids as numbers.

A ring buffer holds the last CALLS_MAX calls, so a send or receive costs one append, however many messages it has. A
message's history is found by scanning the ring, which happens only when its page is shown. What the ring has dropped,
and what other nodes did, is in the event journal, if that is on.

    send of 3 ──► (at, "sent", queue, (a, b, c), "") ──┐
    receive   ──► (at, "received", queue, (a,), who) ──┴──► ring ──► history of a: sent, received, …

Losses to retention, purges and deletions of queues are recorded separately, since the ring of a busy node would forget
them within seconds. Two rings of links lead from each publish to its copies, and between the addresses of each moved
message.
"""

from collections import OrderedDict, deque
from collections.abc import Iterable, Iterator, Sequence, Set
from itertools import zip_longest
from typing import NamedTuple

import msgspec

from cqs.cache.interface import Received
from cqs.events import ARCHIVED, VERSION, EventName, Line
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.model.receipt import Receipt
from cqs.model.topic import Published, Topic
from cqs.telemetry.event_listener import NullListener
from cqs.util.clock import Clock

from .history import EVENTS_MAX, History, select_ends

CALLS_MAX = 50_000
ADDRESSES_MAX = 200_000
"""The most addresses that all calls in the ring may hold together. One import or expiry has hundreds."""
LINKS_MAX = 50_000
"""The most links of each kind, which take up to 12 MB."""
QUEUES_MAX = 2_000
LOSS_KEPT_MS = 3_600_000
_RECEIVES = (EventName.RECEIVED, EventName.FROM_STORE)


class Loss(NamedTuple):
    """Counts the messages of a queue that expired on this node, with no pause of LOSS_KEPT_MS between them."""

    queue: QueueName
    messages: int
    first_ms: int
    last_ms: int


class _Move(NamedTuple):
    """Says where the messages of a call went: the fields `to_*` and `outcome` of a `Line`."""

    queue: str = ""
    uid: int = 0
    generation: int = 0
    addresses: tuple[int, ...] = ()
    outcome: str = ""


_NOWHERE = _Move()


class _Call(msgspec.Struct, frozen=True, gc=False):
    """Records one call in the ring. It is excluded from garbage collection, which would otherwise scan the whole ring.
    It names its queue, since keeping that would also keep every old policy and tag."""

    at_ms: int
    name: EventName
    account: str
    queue: str
    uid: int
    generation: int
    addresses: tuple[int, ...] = ()
    who: str = ""
    """The sender or the receiver."""
    until_ms: int = 0
    """Until when the messages are hidden; 0 for a receive that deletes them."""
    to: _Move = _NOWHERE

    def list_events(self, trail: Set[int]) -> Iterator[Line]:
        """Yields the event of each message that had or got one of these addresses."""
        for address, to_address in zip_longest(self.addresses, self.to.addresses):
            if address in trail or to_address in trail:
                yield self.to_line(ids.text_of(address), "" if to_address is None else ids.text_of(to_address))

    def to_line(self, address: str = "", to_address: str = "") -> Line:
        is_receive = self.name in _RECEIVES
        return Line(
            v=VERSION,
            node="",
            incarnation="",
            number=0,
            event=self.name,
            at_ms=self.at_ms,
            account=self.account,
            queue=self.queue,
            uid=self.uid,
            generation=self.generation,
            address=address,
            sender_id="" if is_receive else self.who,
            receiver_id=self.who if is_receive else "",
            is_pop=is_receive and not self.until_ms,
            received_ms=self.at_ms,
            hidden_until_ms=self.until_ms,
            to_queue=self.to.queue,
            to_uid=self.to.uid,
            to_generation=self.to.generation,
            to_address=to_address,
            outcome=self.to.outcome,
        )


class RecentEvents(NullListener):
    """Remembers this node's latest events in a ring buffer, as one of the engine's event listeners. It belongs to one
    event loop."""

    def __init__(self, clock: Clock, calls_max: int = CALLS_MAX) -> None:
        self._clock = clock
        self._ring: deque[_Call] = deque()
        self._copies: deque[tuple[str, str]] = deque(maxlen=LINKS_MAX)
        """The id of a publish and that of a copy, as texts: converting them would slow each publish."""
        self._moves: deque[tuple[int, int]] = deque(maxlen=LINKS_MAX)
        """A message's old and new address, oldest first."""
        self._ends: deque[_Call] = deque(maxlen=QUEUES_MAX)
        """The purges and deletions of queues."""
        self._deleted: OrderedDict[int, Queue] = OrderedDict()
        self._calls_max, self._address_count = calls_max, 0
        self._losses: OrderedDict[int, Loss] = OrderedDict()
        """The expired messages by queue uid, with the latest loss last."""

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        if messages:
            self._add(EventName.SENT, queue, tuple([one.address for one in messages]), messages[0].sender_id)

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._add(EventName.DEDUPLICATED, queue, tuple(addresses))

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        name = EventName.FROM_STORE if is_from_store else EventName.RECEIVED
        first = received[0]
        addresses = tuple([one.address for one in received])
        until_ms = 0 if first.is_pop else first.hidden_until_ms
        self._add(name, queue, addresses, receiver_id, until_ms, first.received_ms)

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self._add(EventName.GIVEN_BACK, queue, tuple([one.address for one in received]))

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        self._add(EventName.DELETED, queue, tuple(addresses))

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

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]], outcome: str = "") -> None:
        left, arrived = tuple([old for old, _ in messages]), tuple([new.address for _, new in messages])
        self._add(EventName.MOVED, source, left, to=_Move(target.name, target.uid, target.generation, arrived, outcome))
        self._moves.extend(zip(left, arrived, strict=True))

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self.moved(source, target, messages, ARCHIVED)

    def purged(self, queue: Queue) -> None:
        self._add_end(EventName.PURGED, queue)

    def queue_deleted(self, queue: Queue) -> None:
        self._add_end(EventName.QUEUE_DELETED, queue)
        self._deleted[queue.uid] = queue
        if len(self._deleted) > QUEUES_MAX:
            self._deleted.popitem(last=False)

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        self._copies.extend([(one.message_id, copy.message_id) for one in published for copy in one.copies])

    def follow(self, names: Iterable[str]) -> set[int]:
        """Returns the trail of these ids: the addresses among them, those of their copies, and those that these
        messages had before and after each move."""
        texts = set(names)
        texts.update([copy for publish, copy in self._copies if publish in texts])
        trail = {address for address in map(ids.parse, texts) if address is not None}
        for old, new in reversed(self._moves):
            if new in trail:
                trail.add(old)
        for old, new in self._moves:
            if old in trail:
                trail.add(new)
        return trail

    def read_history(self, trail: Set[int]) -> History:
        """Returns the last EVENTS_MAX events of these addresses, and the purges and deletions that ended them."""
        calls = [
            call
            for call in self._ring
            if not trail.isdisjoint(call.addresses) or (call.to.addresses and not trail.isdisjoint(call.to.addresses))
        ]
        lines = [line for call in calls[-EVENTS_MAX - 1 :] for line in call.list_events(trail)]
        uids = {uid for line in lines for uid in (line.uid, line.to_uid)}
        ends = [end.to_line() for end in self._ends if end.uid in uids]
        return History(lines[-EVENTS_MAX:] + select_ends(lines, ends), is_whole=len(lines) <= EVENTS_MAX)

    def get_deleted(self, uid: int) -> Queue | None:
        """Returns a queue as it was when it was deleted, if it is among the last QUEUES_MAX that this node deleted."""
        return self._deleted.get(uid)

    def holders(self, queue: Queue, addresses: Sequence[int]) -> dict[int, tuple[str, int]]:
        """Returns who received each of these last, and when, as far as the ring has them."""
        wanted = set(addresses)
        found: dict[int, tuple[str, int]] = {}
        for call in reversed(self._ring):
            if not wanted:
                break
            if call.uid == queue.uid and call.name in _RECEIVES:
                for address in wanted.intersection(call.addresses):
                    found[address] = (call.who, call.at_ms)
                    wanted.discard(address)
        return found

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
        at_ms: int = 0,
        to: _Move = _NOWHERE,
    ) -> None:
        at_ms = at_ms or self._clock.now_ms()
        call = _Call(at_ms, name, queue.account, queue.name, queue.uid, queue.generation, addresses, who, until_ms, to)
        self._ring.append(call)
        self._address_count += len(addresses) + len(to.addresses)
        while self._address_count > ADDRESSES_MAX or len(self._ring) > self._calls_max:
            oldest = self._ring.popleft()
            self._address_count -= len(oldest.addresses) + len(oldest.to.addresses)

    def _add_end(self, name: EventName, queue: Queue) -> None:
        self._ends.append(_Call(self._clock.now_ms(), name, queue.account, queue.name, queue.uid, queue.generation))
