"""Buffers the journal's events, within a limit, until they go to the recorder, the process that writes the files.

A call is one report to the event listener, with an event for each of its messages. A frame is many calls, encoded as
bytes.

put(call) put(call) … ──────────► frame │ frame │ frame ──► take()
up to about LINES_MAX events      as bytes, at most about bytes_max; what does not fit is counted, and the next frame
of a kind, as plain values        has the count

Frames are large because each has a fixed cost: it wakes the recorder, and the code that builds it has left the CPU's
caches since the last frame.

Values are copied out of messages at once, into flat lists. Then the messages are still in the CPU's cache, which makes
it cheaper than later, and the journal keeps no body alive. Each `add` notes its call itself, to spare every request
one more function call.

Of a body, only the length and the digest are kept. The digest is already known if the body has been in memory since it
was sent; a body read from the store is hashed again. Outside FIFO queues a message's `sequence` is not kept: it holds a
pool's priority and key, also after a move out of the pool.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import structlog

from cqs.cache.interface import Received
from cqs.clock import Clock
from cqs.digests import raw_of_body
from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE, STATED_MAX, EventName
from cqs.journal.calls import (
    CALL,
    NOTHING,
    RAW,
    Fields,
    Group,
    Place,
    count_events,
    encode_frame,
    encode_members,
    shortened,
    to_columns,
)
from cqs.message import Attribute, Message
from cqs.queue import Queue

LINES_MAX = 1_000
"""The number of events of one kind that ends a frame. They become one line of text, which a reader must hold in
memory."""
_ATTRIBUTES = {RUN_ATTRIBUTE, SENDER_ATTRIBUTE, INDEX_ATTRIBUTE}
_OF_A_RECEIVE = ("sent_ms", "receive_number", "receive_count", "received_ms", "hidden_until_ms")
_ORDER = {"tenant": "", "sequence": 0}
_RARE_OF_A_RECEIVE = _ORDER | {"is_pop": False}
_RARE_OF_A_SEND = _ORDER | {"visible_ms": 0, "message_id": "", "attributes": None, "attribute_bytes": 0}


class Alive(NamedTuple):
    """Holds the fields of the event `alive`, which is the journal's heartbeat and also carries facts about the server
    and its workload."""

    oldest_ms: int = 0
    run: str = ""
    runs: str = ""
    message_id: str = ""
    batch_size: int = 0
    definition: str = ""
    calls: str = ""
    faults: str = ""
    consumers: str = ""
    batch_ids: str = ""
    census: str = ""
    counted_ms: int = 0


_NAMES = {
    EventName.DEDUPLICATED: ("address",),
    EventName.DOUBTFUL: ("address",),
    EventName.DELETED: ("address",),
    EventName.EXPIRED: ("address",),
    EventName.REVEALED: ("count",),
    EventName.RECEIVED_NOTHING: ("count", "received_ms"),
    EventName.ALIVE: Alive._fields,
    EventName.HIDDEN: ("address", "receive_number", "received_ms", "hidden_until_ms"),
    EventName.PUBLISHED: (
        *("address", "topic", "publish_id", "outcome", "endpoint", "reason"),
        *("bytes", "attribute_bytes", "tenant", "message_id"),
    ),
}


class EventBatch:
    """Collects the events of one kind for the next frame. Each is given as None, a plain value, or a tuple of the
    fields in _NAMES."""

    def __init__(self, event: EventName, calls: list[Any], now_ms: Callable[[], int], full: Callable[[], None]) -> None:
        """Creates an empty batch. `calls` is a flat list that all batches share, with five values for each call: its
        kind, number of events, time, queue and common value. `full` is called when there are LINES_MAX events or
        more."""
        self._event = event.value
        self._names = _NAMES.get(event, ())
        self._calls = calls
        self._now_ms = now_ms
        self._full = full
        self.clear()

    def clear(self) -> None:
        self.items: list[Any] = []
        """One value for each event. For a message, this is its address (its id in the store)."""
        self._digests = bytearray()
        self._numbers: list[int] = []
        self._rare: dict[int, tuple[Any, ...]] = {}
        """The fields that few messages have, such as a group, by the event's index in `items`."""

    def add(self, queue: Queue, items: Sequence[Any], common: Any) -> None:
        """Records one call of the listener at the present time, with an event for each item. There must be at least
        one. `common` is the value that they share."""
        self.items += items
        self._calls += self._event, len(items), self._now_ms(), queue, common
        if len(self.items) >= LINES_MAX:
            self._full()

    def fields(self) -> Fields:
        """Returns for each field of `cqs.events.Line` one value per event, except that digests are joined. The recorder
        formats the fields in RAW."""
        if len(self._names) > 1:
            return to_columns(self._names, self.items)
        return dict.fromkeys(self._names, self.items)

    def _of_rare(self, usual: dict[str, Any]) -> Fields:
        if not self._rare:
            return {}
        nothing = tuple(usual.values())
        rows = [self._rare.get(place, nothing) for place in range(len(self.items))]
        return to_columns(usual, rows)


class _Sends(EventBatch):
    """Collects sends, which are given as messages. It leaves out sender and time, since a call's messages share
    them."""

    def add(self, queue: Queue, items: Sequence[Message], common: Any) -> None:
        addresses, digests, sizes = self.items, self._digests, self._numbers
        for one in items:
            if one.group or one.visible_ms or one.attributes or one.sequence or one.moved_id:
                sequence = one.sequence if queue.settings.is_fifo else 0
                stated = {each.name: each.value[:STATED_MAX] for each in one.attributes if each.name in _ATTRIBUTES}
                size = measure_attributes(one.attributes) if one.attributes else 0
                self._rare[len(addresses)] = one.group or "", sequence, one.visible_ms, one.moved_id or "", stated, size
            body = one.body
            addresses.append(one.address)
            digests += one.md5 or _digest_of(body)
            sizes.append(len(body) if body.isascii() else len(body.encode(errors="replace")))
        self._calls += self._event, len(items), self._now_ms(), queue, common
        if len(addresses) >= LINES_MAX:
            self._full()

    def fields(self) -> Fields:
        return {"address": self.items, "md5": self._digests, "bytes": self._numbers} | self._of_rare(_RARE_OF_A_SEND)


class _Moves(_Sends):
    """Collects moves, which are given as pairs of the old address and the new message."""

    def clear(self) -> None:
        super().clear()
        self._origins: list[tuple[int, str, int]] = []

    def add(self, queue: Queue, items: Sequence[Any], common: Any) -> None:
        self._origins += [(old, new.sender_id, new.sent_ms) for old, new in items]
        super().add(queue, [new for _, new in items], common)

    def fields(self) -> Fields:
        origins = to_columns(("address", "sender_id", "sent_ms"), self._origins)
        return super().fields() | {"to_address": self.items} | origins


class _Receives(EventBatch):
    """Collects receives, which are given as `Received`. Those that were released reached nobody, and are written
    without a digest."""

    def add(self, queue: Queue, items: Sequence[Received], common: Any) -> None:
        addresses, digests, numbers = self.items, self._digests, self._numbers
        for one in items:
            if one.group or one.sequence or one.is_pop:
                self._rare[len(addresses)] = one.group or "", one.sequence if queue.settings.is_fifo else 0, one.is_pop
            if (message := one.message) is not None:
                digests += message.md5 or _digest_of(message.body)
            addresses.append(one.address)
            numbers += one.sent_ms, one.receive_number, one.receive_count, one.received_ms, one.hidden_until_ms
        self._calls += self._event, len(items), self._now_ms(), queue, common
        if len(addresses) >= LINES_MAX:
            self._full()

    def fields(self) -> Fields:
        numbers = {name: self._numbers[at :: len(_OF_A_RECEIVE)] for at, name in enumerate(_OF_A_RECEIVE)}
        digests = b"" if self._event == EventName.GIVEN_BACK else self._digests
        return {"address": self.items, "md5": digests, **numbers, **self._of_rare(_RARE_OF_A_RECEIVE)}


def measure_attributes(attributes: Sequence[Attribute]) -> int:
    """Estimates the bytes of the attributes without encoding them."""
    return sum([len(one.name) + len(one.data_type) + len(one.value) for one in attributes])


def _digest_of(body: str) -> bytes:
    """Returns the body's MD5, even if it is not valid Unicode, since a listener must never raise."""
    return raw_of_body(body if body.isascii() else body.encode(errors="replace").decode())


KINDS: dict[EventName, type[EventBatch]] = dict.fromkeys(EventName, EventBatch) | {
    EventName.SENT: _Sends,
    EventName.MOVED: _Moves,
    EventName.RECEIVED: _Receives,
    EventName.FROM_STORE: _Receives,
    EventName.GIVEN_BACK: _Receives,
}
"""The class that collects each kind of event."""


_QUEUE = slice(3, None, CALL)
_log = structlog.get_logger("cqs.journal")


class Frame(NamedTuple):
    """Holds encoded calls for the recorder. `lines` is the number of their events."""

    data: bytes
    lines: int


class Buffer:
    """Packs events into frames, and holds up to `bytes_max` of them until the recorder takes them. Belongs to the event
    loop. `dropped` counts the lines that did not fit or were lost later."""

    def __init__(self, bytes_max: int, clock: Clock) -> None:
        self._bytes_max = bytes_max
        self._calls: list[Any] = []
        self.batches = {event: kind(event, self._calls, clock.now_ms, self._full) for event, kind in KINDS.items()}
        """The batch of each kind of event. A call with few events may be added to it directly."""
        self._frames: deque[Frame] = deque()
        self._bytes = 0
        self._unreported = 0
        self.dropped = 0
        self.is_ready: Callable[[], None] = lambda: None
        """The callback for when a frame is full."""

    def put(self, event: EventName, queue: Queue, items: Sequence[Any], common: Any = "") -> None:
        """Records an event for each item at the present time, however many there are. `common` is the value that they
        share. Never waits."""
        for at in range(0, len(items), LINES_MAX):
            self.batches[event].add(queue, items[at : at + LINES_MAX], common)

    def take(self) -> Frame | None:
        """Returns the oldest frame, possibly a partial one; None when there is nothing to report."""
        if not self._frames and (self._calls or self._unreported):
            self._frame()
        if not self._frames:
            return None
        frame = self._frames.popleft()
        self._bytes -= len(frame.data)
        return frame

    def miss(self, lines: int) -> None:
        """Counts lines lost in transit; the next frame reports them to the journal."""
        self._unreported += lines
        self.dropped += lines

    def _full(self) -> None:
        self._frame()
        self.is_ready()

    def _frame(self) -> None:
        calls = self._calls.copy()
        self._calls.clear()
        places, calls[_QUEUE] = _indexed(calls[_QUEUE])
        pack = places, calls, self._groups()
        try:
            frame = Frame(encode_frame(self._unreported, pack), count_events(pack))
        except ValueError as error:
            self._drop_unencodable(", ".join(pack[2]), count_events(pack), error)
            frame = Frame(encode_frame(self._unreported, NOTHING), 0)
        if self._bytes + len(frame.data) > self._bytes_max:
            self.miss(frame.lines)
        else:
            self._unreported = 0
            self._frames.append(frame)
            self._bytes += len(frame.data)

    def _groups(self) -> dict[str, Group]:
        """Encodes the collected events by kind, and empties their batches."""
        groups: dict[str, Group] = {}
        for event, batch in self.batches.items():
            if not batch.items:
                continue
            try:
                fields = batch.fields()
                raw = {name: fields.pop(name) for name in RAW if name in fields}
                groups[event.value] = len(batch.items), encode_members(shortened(fields)), raw
            except (TypeError, ValueError) as error:
                self._drop_unencodable(event.value, len(batch.items), error)
            batch.clear()
        return groups

    def _drop_unencodable(self, call: str, lines: int, error: Exception) -> None:
        """Logs events that can't be encoded, and counts them as missing. A value of the wrong type is a bug, which must
        not fail the request that happens to end the frame."""
        _log.error("journal_call_unfit", call=call, reason=str(error))
        self.miss(lines)


def _indexed(queues: Sequence[Queue]) -> tuple[list[Place], list[int]]:
    """Returns the different queues, and the index of each given one among them."""
    places: list[Place] = []
    known: dict[int, int] = {}
    indexes, last = [], None
    for queue in queues:
        if queue is not last:
            last, index = queue, known.setdefault(id(queue), len(places))
            if index == len(places):
                kind = queue.settings.is_fifo, queue.pool is not None, queue.is_single_delivery
                places.append((queue.account, queue.name, queue.uid, queue.generation, *kind, queue.shard))
        indexes.append(index)
    return places, indexes
