"""What the event loop reports about messages: for each field of `cqs.events.Line`, a list with one value per event.

The fields named in RAW take work to write, which is left to the recorder (`cqs.journal.columns`). All others are
written as they are. Not the body but its length and its digest are reported. The digest is already known if the body
has been in memory since it was sent; a body read from the store is hashed again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from cqs.cache.interface import Received
from cqs.digests import raw_of_body
from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE, EventName
from cqs.journal.calls import Fields
from cqs.message import Message

RAW = ("address", "to_address", "md5", "attributes")
"""Addresses as numbers; digests, joined; and the attributes in which a sender states run, name and index."""
_TOLD = {RUN_ATTRIBUTE, SENDER_ATTRIBUTE, INDEX_ATTRIBUTE}
_Maker = Callable[[Sequence[Any]], Fields]


def _of_sent(messages: Sequence[Message]) -> Fields:
    """The messages' content, and what their senders state about them. Without sender and time: a call's messages share
    them."""
    fields: Fields = {
        "address": [one.address for one in messages],
        "md5": b"".join([one.md5 or raw_of_body(one.body) for one in messages]),
        "bytes": [len(one.body) if one.body.isascii() else len(one.body.encode()) for one in messages],
    }
    if any(True for one in messages if one.group or one.visible_ms or one.attributes or one.sequence or one.moved_id):
        fields |= _of_order(messages)
        fields["visible_ms"] = [one.visible_ms for one in messages]
        fields["message_id"] = [one.moved_id or "" for one in messages]
        fields["attributes"] = [_of_attributes(one) if one.attributes else None for one in messages]
    return fields


def _of_moved(moves: Sequence[tuple[int, Message]]) -> Fields:
    """The old addresses; the messages as sent, and each one's sender."""
    news = [new for _, new in moves]
    fields = _of_sent(news)
    return fields | {
        "address": [old for old, _ in moves],
        "to_address": fields["address"],
        "sender_id": [new.sender_id for new in news],
        "sent_ms": [new.sent_ms for new in news],
    }


def _of_received(received: Sequence[Received]) -> Fields:
    """Receives, with the digests of the delivered bodies."""
    digests = [one.message.md5 or raw_of_body(one.message.body) for one in received if one.message is not None]
    return _of_given_back(received) | {"md5": b"".join(digests)}


def _of_given_back(received: Sequence[Received]) -> Fields:
    """Receives that reached nobody."""
    fields: Fields = {
        "address": [one.address for one in received],
        "sent_ms": [one.sent_ms for one in received],
        "receive_number": [one.receive_number for one in received],
        "receive_count": [one.receive_count for one in received],
        "received_ms": [one.received_ms for one in received],
        "hidden_until_ms": [one.hidden_until_ms for one in received],
    }
    return fields | _of_order(received) if any(True for one in received if one.group or one.sequence) else fields


def _of_order(messages: Sequence[Message | Received]) -> Fields:
    return {"tenant": [one.group or "" for one in messages], "sequence": [one.sequence for one in messages]}


def _of_attributes(message: Message) -> dict[str, bytes]:
    return {one.name: one.value for one in message.attributes if one.name in _TOLD}


def _of_rows(*names: str) -> _Maker:
    return lambda rows: dict(zip(names, zip(*rows, strict=True), strict=True))


def _of_values(name: str) -> _Maker:
    return lambda values: {name: values}


_BY_EVENT: dict[EventName, _Maker] = {
    EventName.SENT: _of_sent,
    EventName.DEDUPLICATED: _of_values("address"),
    EventName.DOUBTFUL: _of_values("address"),
    EventName.RECEIVED: _of_received,
    EventName.FROM_STORE: _of_received,
    EventName.RECEIVED_NOTHING: _of_rows("count", "received_ms"),
    EventName.GIVEN_BACK: _of_given_back,
    EventName.DELETED: _of_values("address"),
    EventName.HIDDEN: _of_rows("address", "receive_number", "received_ms", "hidden_until_ms"),
    EventName.REVEALED: _of_values("count"),
    EventName.EXPIRED: _of_values("address"),
    EventName.MOVED: _of_moved,
}
MAKERS: dict[str, _Maker] = {event.value: _BY_EVENT.get(event, lambda _: {}) for event in EventName}
"""For each event: makes fields of what it was reported with."""
