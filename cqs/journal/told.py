"""What the event loop has told since the last frame: one list of all calls, and for each kind of event its values.

Values are copied out of messages at once, into flat lists. Then the messages are still in the CPU's cache, which makes
it cheaper than later, and the journal keeps no body alive. Each `add` notes its call itself, to spare every request
one more function call.

Not the body but its length and its digest are kept. The digest is already known if the body has been in memory since it
was sent; a body read from the store is hashed again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from cqs.cache.interface import Received
from cqs.digests import raw_of_body
from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE, STATED_MAX, EventName
from cqs.journal.calls import Fields
from cqs.journal.members import columns_of
from cqs.message import Message
from cqs.queue import Queue

LINES_MAX = 1_000
"""So many events of one kind end a frame. They become one line of text, which a reader must hold in memory."""
_ATTRIBUTES = {RUN_ATTRIBUTE, SENDER_ATTRIBUTE, INDEX_ATTRIBUTE}
_OF_A_RECEIVE = ("sent_ms", "receive_number", "receive_count", "received_ms", "hidden_until_ms")
_ORDER = {"tenant": "", "sequence": 0}
_RARE_OF_A_SEND = _ORDER | {"visible_ms": 0, "message_id": "", "attributes": None}
_NAMES = {
    EventName.DEDUPLICATED: ("address",),
    EventName.DOUBTFUL: ("address",),
    EventName.DELETED: ("address",),
    EventName.EXPIRED: ("address",),
    EventName.REVEALED: ("count",),
    EventName.RECEIVED_NOTHING: ("count", "received_ms"),
    EventName.HIDDEN: ("address", "receive_number", "received_ms", "hidden_until_ms"),
}


class Told:
    """The events of one kind, each told as nothing, a plain value, or a tuple of them (_NAMES)."""

    def __init__(self, event: EventName, calls: list[Any], now_ms: Callable[[], int], full: Callable[[], None]) -> None:
        """`calls`: the list that all kinds share, as in a pack (`cqs.journal.calls`), but with the queue itself for its
        index. `full` is called when there are LINES_MAX events or more."""
        self._event = event.value
        self._names = _NAMES.get(event, ())
        self._calls = calls
        self._now_ms = now_ms
        self._full = full
        self.clear()

    def clear(self) -> None:
        self.things: list[Any] = []
        """One for each event; of messages, the address."""
        self._digests = bytearray()
        self._numbers: list[int] = []
        self._rare: dict[int, tuple[Any, ...]] = {}
        """What few messages have, by their place."""

    def add(self, queue: Queue, things: Sequence[Any], common: Any) -> None:
        """A call of now: an event for each of the things, at least one, and the value that they share."""
        self.things += things
        self._calls += self._event, len(things), self._now_ms(), queue, common
        if len(self.things) >= LINES_MAX:
            self._full()

    def fields(self) -> Fields:
        """For each field of `cqs.events.Line` one value per event, except as `cqs.journal.calls.RAW` says."""
        if len(self._names) > 1:
            return columns_of(self._names, self.things)
        return dict.fromkeys(self._names, self.things)

    def _of_rare(self, usual: dict[str, Any]) -> Fields:
        if not self._rare:
            return {}
        nothing = tuple(usual.values())
        rows = [self._rare.get(place, nothing) for place in range(len(self.things))]
        return columns_of(usual, rows)


class _Sends(Told):
    """Told as messages. Without sender and time: a call's messages share them."""

    def add(self, queue: Queue, things: Sequence[Message], common: Any) -> None:
        addresses, digests, sizes = self.things, self._digests, self._numbers
        for one in things:
            if one.group or one.visible_ms or one.attributes or one.sequence or one.moved_id:
                stated = {each.name: each.value[:STATED_MAX] for each in one.attributes if each.name in _ATTRIBUTES}
                self._rare[len(addresses)] = one.group or "", one.sequence, one.visible_ms, one.moved_id or "", stated
            body = one.body
            addresses.append(one.address)
            digests += one.md5 or _digest_of(body)
            sizes.append(len(body) if body.isascii() else len(body.encode(errors="replace")))
        self._calls += self._event, len(things), self._now_ms(), queue, common
        if len(addresses) >= LINES_MAX:
            self._full()

    def fields(self) -> Fields:
        return {"address": self.things, "md5": self._digests, "bytes": self._numbers} | self._of_rare(_RARE_OF_A_SEND)


class _Moves(_Sends):
    """Told as pairs of the old address and the new message."""

    def clear(self) -> None:
        super().clear()
        self._origins: list[tuple[int, str, int]] = []

    def add(self, queue: Queue, things: Sequence[Any], common: Any) -> None:
        self._origins += [(old, new.sender_id, new.sent_ms) for old, new in things]
        super().add(queue, [new for _, new in things], common)

    def fields(self) -> Fields:
        origins = columns_of(("address", "sender_id", "sent_ms"), self._origins)
        return super().fields() | {"to_address": self.things} | origins


class _Receives(Told):
    """Told as `Received`. Those that were given back reached nobody, and are written without a digest."""

    def add(self, queue: Queue, things: Sequence[Received], common: Any) -> None:
        addresses, digests, numbers = self.things, self._digests, self._numbers
        for one in things:
            if one.group or one.sequence:
                self._rare[len(addresses)] = one.group or "", one.sequence
            if (message := one.message) is not None:
                digests += message.md5 or _digest_of(message.body)
            addresses.append(one.address)
            numbers += one.sent_ms, one.receive_number, one.receive_count, one.received_ms, one.hidden_until_ms
        self._calls += self._event, len(things), self._now_ms(), queue, common
        if len(addresses) >= LINES_MAX:
            self._full()

    def fields(self) -> Fields:
        numbers = {name: self._numbers[at :: len(_OF_A_RECEIVE)] for at, name in enumerate(_OF_A_RECEIVE)}
        digests = b"" if self._event == EventName.GIVEN_BACK else self._digests
        return {"address": self.things, "md5": digests, **numbers, **self._of_rare(_ORDER)}


def _digest_of(body: str) -> bytes:
    """Also of a text that is not valid Unicode: a witness never raises."""
    return raw_of_body(body if body.isascii() else body.encode(errors="replace").decode())


KINDS: dict[EventName, type[Told]] = dict.fromkeys(EventName, Told) | {
    EventName.SENT: _Sends,
    EventName.MOVED: _Moves,
    EventName.RECEIVED: _Receives,
    EventName.FROM_STORE: _Receives,
    EventName.GIVEN_BACK: _Receives,
}
