"""Queue attributes: names and texts on the wire, fields of `cqs.model.queue.Settings` internally.

    "DelaySeconds": "5"     ── parse ──►  changes {"delay_ms": 5000}  ──► service.queues.create / change_settings
    "DelaySeconds": "5"     ◄── write ──  Settings(delay_ms=5000)

`cqs.model.options.table` has the form and range of each value; `cqs.service.queue_rules` checks how settings fit
together and fit the queue's type and other queues. On the wire all values are strings, including numbers and booleans.
"""

import math
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial, reduce

from cqs.auth.policy import parser
from cqs.cache.interface import Counts
from cqs.errors import InvalidAttributeName
from cqs.model.options.table import ATTRIBUTES, QueueAttribute
from cqs.model.queue import Queue, Settings

_ALL = "All"
_LOAD, _SORTED_MAX = 0.75, 100
_PLACES = {"DeduplicationScope": -2, "FifoThroughputLimit": -1, "ContentBasedDeduplication": 1}
FACTS: Mapping[str, Callable[[Queue], str]] = {
    "CreatedTimestamp": lambda queue: str(queue.created_ms // 1000),
    "LastModifiedTimestamp": lambda queue: str(queue.modified_ms // 1000),
    "QueueArn": lambda queue: queue.arn,
}
COUNTS: Mapping[str, Callable[[Counts], str]] = {
    "ApproximateNumberOfMessages": lambda counts: str(counts.ready),
    "ApproximateNumberOfMessagesNotVisible": lambda counts: str(counts.in_flight),
    "ApproximateNumberOfMessagesDelayed": lambda counts: str(counts.delayed),
}
NAMES = frozenset({_ALL, *ATTRIBUTES, *FACTS, *COUNTS})


def parse_changes(attributes: Mapping[str, str]) -> dict[str, object]:
    """Returns the fields of Settings that the attributes set. Raises InvalidAttributeName for one that does not exist
    or can only be read, InvalidAttributeValue or InvalidParameterValue for a value out of its form or range."""
    changes: dict[str, object] = {}
    for name, text in attributes.items():
        option = ATTRIBUTES.get(name)
        if option is None:
            raise InvalidAttributeName.unknown(name)
        changes[option.field] = option.parse(text)
        if name == "Policy" and text:
            parser.read(text)
    return changes


def sort_for_checking(names: Collection[str], *, is_fifo: bool, is_new: bool) -> list[str]:
    """Returns the names of a call's attributes in the order in which SQS checks them, and so finds the first bad one.
    Apart from a few fixed places, it is the order of a Java HashMap, which SQS copies for a FIFO queue."""
    ordered = list(names)
    if len(ordered) > _SORTED_MAX:
        return ordered
    for room in (math.ceil(len(names) / _LOAD), int(len(names) / _LOAD + 1))[: 1 + is_fifo]:
        ordered.sort(key=partial(_find_bucket, room))
    return sorted(ordered, key=lambda name: 2 if is_new and name == "Policy" else _PLACES.get(name, 0))


def _find_bucket(room: int, name: str) -> int:
    """Returns the bucket of a key in a Java HashMap with at least `room` buckets."""
    code = reduce(lambda code, letter: (31 * code + ord(letter)) & 0xFFFF_FFFF, name[:100], 0)
    return (code ^ code >> 16) % (1 << (room - 1).bit_length())


def expand_names(asked: Iterable[str]) -> frozenset[str]:
    """Returns the attributes asked for, with All expanded. Raises InvalidAttributeName for one that does not exist."""
    names = frozenset(asked)
    for name in names - NAMES:
        raise InvalidAttributeName.unknown(name)
    return NAMES if _ALL in names else names


def needs_counts(names: frozenset[str]) -> bool:
    return not names.isdisjoint(COUNTS)


def read(queue: Queue, names: frozenset[str], counts: Counts) -> dict[str, str]:
    """Returns the texts of the named attributes; what is not set, or does not apply to the queue's type, is left
    out."""
    texts = {name: _write(option, queue.settings) for name, option in ATTRIBUTES.items() if name in names}
    texts.update((name, fact(queue)) for name, fact in FACTS.items() if name in names)
    texts.update((name, count(counts)) for name, count in COUNTS.items() if name in names)
    return {name: text for name, text in texts.items() if text}


def _write(option: QueueAttribute, settings: Settings) -> str:
    """Returns the text of an attribute, or "" if it is not reported. The period of a KMS key is reported only when it
    was set or is in effect."""
    if option.field == "kms_reuse_s" and not settings.kms_key_id and settings.kms_reuse_s == Settings().kms_reuse_s:
        return ""
    return option.kind.write(getattr(settings, option.field)) if option.suits(is_fifo=settings.is_fifo) else ""
