"""The plan of a replay: the queues and topics that the driver holds, and the calls that tasks read one by one."""

from __future__ import annotations

from dataclasses import dataclass, field

import msgspec

from cqs.events import Definition
from spark_jobs.replay.script import Event


class Copy(msgspec.Struct, frozen=True):
    """A message in the recorded queue `account/name`."""

    queue: str
    delay_ms: int
    events: list[Event] = []


class Entry(msgspec.Struct, frozen=True):
    """A message of a call. A repeated send has the same `index`, and in `first_ms` the offset of the first one."""

    index: int
    bytes: int
    copies: list[Copy]
    attribute_bytes: int = 0
    group: str = ""
    is_repeated: bool = False
    first_ms: int | None = None


class Call(msgspec.Struct, frozen=True):
    """A send, or with a `topic` a publish. Calls with the same `key` keep their order."""

    offset_ms: int
    entries: list[Entry]
    topic: str = ""
    is_batch: bool = False
    key: str = ""


@dataclass(slots=True)
class QueuePlan:
    """A recorded queue, and the one that stands for it."""

    definition: Definition
    messages: int = 0
    lease_ms: int = 30_000
    """The commonest visibility timeout of its receives."""
    receive_max: int = 10
    is_consumed: bool = False
    """Otherwise it is drained only at the end."""
    dead_letter_queue: str = ""
    receives_max: int = 0
    number: int = 0
    name: str = ""
    url: str = ""
    is_pool: bool = False
    is_single_delivery: bool = False
    """Both as at the target."""

    @property
    def is_fifo(self) -> bool:
        return self.definition.queue.endswith(".fifo")

    @property
    def has_one_receiver(self) -> bool:
        """A pop frees its FIFO group at once, so concurrent ones would seem to be out of order."""
        return self.is_fifo and self.is_single_delivery


@dataclass(slots=True)
class TopicPlan:
    """The queues of a recorded topic: all, those that got only some messages, and those that got SNS's envelope.
    Without an `arn`, the target has no topics."""

    queues: list[str] = field(default_factory=list)
    filtered: set[str] = field(default_factory=set)
    wrapped: set[str] = field(default_factory=set)
    arn: str = ""


@dataclass(slots=True)
class Plan:
    """By recorded name. `actions`: those that the recording has. `notes`: what this replay can't repeat."""

    queues: dict[str, QueuePlan]
    topics: dict[str, TopicPlan] = field(default_factory=dict)
    actions: frozenset[str] = frozenset()
    notes: list[str] = field(default_factory=list)


def scale_s(span_ms: int, speed: float) -> int:
    """A delay at that speed."""
    return round(span_ms / 1_000 / speed) if speed else 0


def scale_lease_s(lease_ms: int, speed: float) -> int:
    """A visibility timeout at that speed. Without pauses it stays, since none is waited for."""
    return min(43_200, max(1, -int(-lease_ms // (1_000 * (speed or 1)))))
