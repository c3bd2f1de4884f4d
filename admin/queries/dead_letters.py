"""Groups dead letters by their kind, and says why and when each has arrived."""

from collections import Counter
from collections.abc import Iterable

import msgspec

from cqs.model.letter_kind import Kind, read_error
from cqs.model.message import Message

from ..render.formats import excerpt, times

_REASON_MAX = 160


class Group(msgspec.Struct, frozen=True):
    """Counts the scanned dead letters of one kind."""

    kind: Kind
    count: int


def grouped(kinds: Iterable[Kind]) -> list[Group]:
    """Counts the dead letters of each kind, the largest group first."""
    return [Group(kind, count) for kind, count in Counter(kinds).most_common()]


def explain(message: Message) -> str:
    """Says why a message is a dead letter: by the error that it reports, or else by how often it was received."""
    reported = read_error(message)
    if reported:
        return excerpt(reported, _REASON_MAX)
    if not message.source_arn:
        return "It was sent directly to this queue."
    name = message.source_arn.rpartition(":")[2]
    if not message.earlier_receives:
        return f"It left {name} without being received."
    return f"Received {times(message.earlier_receives)} before it left {name}."
