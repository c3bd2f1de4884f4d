"""Defines the plan of a replay, which plays recorded or synthetic traffic against a target server. Spark's driver holds
the queues and topics to create, and its tasks read the calls to make one by one."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from cqs.events import MESSAGE_ACTIONS, Definition
from cqs.model.flow import Backoff
from cqs.model.limits import MESSAGE_SIZE_MAX
from spark_jobs.replay.protocol import Access
from spark_jobs.replay.script import Event

RECEIVE = "ReceiveMessage"
SEND_ACTIONS = tuple(name for name in MESSAGE_ACTIONS if name.startswith(("Send", "Publish")))
STEP_ACTIONS = tuple(name for name in MESSAGE_ACTIONS if name.startswith(("Delete", "Change")))
CONSUMER_ACTIONS = (RECEIVE, "PopMessages", *STEP_ACTIONS)


class Copy(msgspec.Struct, frozen=True):
    """Describes a message in one recorded queue (`account/name`), with the `events` that followed its send."""

    queue: str
    delay_ms: int
    events: list[Event] = []


class Entry(msgspec.Struct, frozen=True):
    """Describes one message of a planned send or publish, with a copy for each queue that it reached. A repeated send
    has the same `index`, and in `first_ms` the offset of the first one."""

    index: int
    bytes: int
    copies: list[Copy]
    attribute_bytes: int = 0
    group: str = ""
    is_repeated: bool = False
    first_ms: int | None = None
    sender: str = "s"


class Call(msgspec.Struct, frozen=True, tag=True):
    """Describes a send that is due `offset_ms` after the start, or a publish if it has a `topic`. Calls with the same
    `key` keep their order."""

    offset_ms: int
    entries: list[Entry]
    topic: str = ""
    is_batch: bool = False
    key: str = ""


class ConsumerCall(msgspec.Struct, frozen=True, tag=True):
    """Describes a recorded receive, delete or visibility change (`cqs.events.ConsumerCalls`) that is to be replayed."""

    offset_ms: int
    queue: str
    action: str
    size: int
    wait_ms: int = 0
    is_empty: bool = False


class Receivers(NamedTuple):
    """Describes the receivers that a workload has for each queue. They pause after an empty receive."""

    number: int
    wait_s: int
    pause_ms: int
    work_ms: int
    quit_probability: float
    has_workers: bool


@dataclass(slots=True)
class QueuePlan:
    """Describes a queue of a recording or a workload, and the queue that the replay creates in its place."""

    definition: Definition
    messages: int = 0
    lease_ms: int = 30_000
    """The commonest visibility timeout of its receives."""
    receive_max: int = 10
    is_consumed: bool = False
    """Whether the queue is received from during the run. Otherwise it is drained only at the end."""
    is_scheduled: bool = False
    """Whether its receives are made at their recorded times. Messages that they leave are drained from the offset
    `drain_ms`."""
    drain_ms: int = 0
    receivers: Receivers | None = None
    actions: frozenset[str] = frozenset()
    """The API actions that its recorded consumers used."""
    largest_bytes: int = 0
    dead_letter_queue: str = ""
    receives_max: int = 0
    number: int = 0
    """The queue's position in the plan. This field and the following ones are set when the queue is created."""
    sources: frozenset[int] = frozenset()
    """The numbers of the queues whose dead letters it gets."""
    name: str = ""
    label: str = ""
    """Its name in the results."""
    bytes_max: int = MESSAGE_SIZE_MAX
    retention_ms: int = 0
    delay_s: int = 0
    url: str = ""
    is_pool: bool = False
    is_single_delivery: bool = False
    backoff: Backoff | None = None

    def bound_backoff_s(self, attempt: int = 32) -> float:
        """Returns the longest back-off after this delivery of a message; by default, after any."""
        return min(self.backoff.max_ms, self.backoff.min_ms << min(attempt, 32)) / 1_000 if self.backoff else 0.0

    @property
    def is_fifo(self) -> bool:
        return self.definition.queue.endswith(".fifo")

    @property
    def has_one_receiver(self) -> bool:
        """Returns whether receives must be made one at a time. A pop frees its FIFO group at once, so concurrent ones
        would seem to be out of order."""
        return self.is_fifo and self.is_single_delivery


@dataclass(slots=True)
class TopicPlan:
    """Lists the queues of a recorded topic: all, those that got only some messages, and those that got SNS's envelope.
    Without an `arn`, the target has no topics."""

    queues: list[str] = field(default_factory=list)
    filtered: set[str] = field(default_factory=set)
    wrapped: set[str] = field(default_factory=set)
    arn: str = ""
    name: str = ""


@dataclass(slots=True)
class Plan:
    """Holds the queues and topics of a replay by their recorded names, and how the load is paced. `notes` says what
    this replay can't repeat, and `causes` why the number of an action's calls may differ."""

    queues: dict[str, QueuePlan]
    topics: dict[str, TopicPlan] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    causes: dict[str, list[str]] = field(default_factory=dict)
    uncounted: Sequence[str] = ()
    """The actions whose recorded number is unknown."""
    is_paced: bool = True
    has_serial_senders: bool = False
    """Each stream of calls is one client, which waits for an answer before it sends again."""
    drop_probability: float = 0.0
    least_s: float = 0.0
    idle_s: float = 2.0
    """The run lasts at least `least_s`, and until nothing has happened for `idle_s`."""

    def add_cause(self, text: str, *actions: str) -> None:
        """Records a reason why the replay may call these actions more or less often than the recording did."""
        for action in actions:
            self.causes.setdefault(action, []).append(text)


@dataclass(frozen=True, slots=True)
class Replay:
    """Holds what the driver gives to every task: the plan, the target and the speed. With `has_prompt_consumers`, each
    message is deleted as soon as it is received."""

    run: str
    plan: Plan
    endpoints: Sequence[str]
    access: Access
    speed: float = 1.0
    has_prompt_consumers: bool = False
    seed: int = 1


def scale_offset_s(offset_ms: int, speed: float) -> float:
    """Returns the time of a call at that speed."""
    return offset_ms / 1_000 / speed if speed else 0.0


def scale_s(span_ms: int, speed: float) -> int:
    """Converts a recorded delay to whole seconds at that speed."""
    return round(span_ms / 1_000 / speed) if speed else 0


def scale_lease_s(lease_ms: int, speed: float) -> int:
    """Converts a recorded visibility timeout to whole seconds at that speed. Speed 0 keeps its length, since no timeout
    is waited for."""
    return min(43_200, max(1, -int(-lease_ms // (1_000 * (speed or 1)))))


def list_names(plan: Plan) -> dict[str, str]:
    """Returns the recorded names by the replay's. One that several accounts have begins with its account."""
    names = {queue.name: key for key, queue in plan.queues.items()}
    names |= {one.arn.rpartition(":")[2]: "/".join(arn.split(":")[-2:]) for arn, one in plan.topics.items() if one.arn}
    uses = Counter(key.rpartition("/")[2] for key in set(names.values()))
    return {own: short if uses[short := key.rpartition("/")[2]] == 1 else key for own, key in names.items()}
