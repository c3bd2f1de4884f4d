"""Names the ways in which a replay may have to depart from the recorded traffic. A Spark task records each departure as
a note among its calls, and the report counts the notes.

These departures get no note. A receive that got messages from a FIFO queue or a pool is willing to wait at least a
second. Retention is at least a minute, and a subscribed queue's size limit is at least 8 KiB above its largest message.
A body has at least about 100 bytes, and so do a message's attributes.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import TYPE_CHECKING

from cqs.util.plural import counted

if TYPE_CHECKING:
    from pyspark.sql import DataFrame

EVENT = "note"


class Note(StrEnum):
    """Names a way in which a task had to depart from the recording."""

    LATE_DUPLICATE = "late duplicate"
    LARGE_ATTRIBUTES = "large attributes"
    LONG_SCRIPT = "long script"
    GROUP_WAIT = "group wait"
    PAUSE = "pause"
    MANY_RECEIVES = "many receives"


_TEXTS = {
    Note.LATE_DUPLICATE: "A repeated send was left out, because the deduplication window was about to end",
    Note.LARGE_ATTRIBUTES: "A message's attributes were cut to half the largest size",
    Note.LONG_SCRIPT: "A message was deleted at once, because its recorded attempts do not fit in its body",
    Note.GROUP_WAIT: "A send waited for earlier ones of its FIFO group, which a load test sends one by one",
    Note.MANY_RECEIVES: "A receive was left out, because too many of its queue were unanswered",
    Note.PAUSE: "A task put off a receive, because it held too many messages",
}


def count_notes(seen: DataFrame) -> dict[Note, int]:
    """Counts the notes of each kind in a run's observations."""
    return {Note(kind): count for kind, count in seen.where(f"event = '{EVENT}'").groupBy("outcome").count().collect()}


def describe_notes(counts: Mapping[Note, int]) -> list[str]:
    """Returns a sentence for each kind of note, with its count."""
    return [f"{text} ({counted(counts[kind], 'time')})." for kind, text in _TEXTS.items() if kind in counts]
