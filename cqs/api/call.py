"""Defines what the executor (`cqs.api.executor`) works with: a call, a group of calls, and the verb that serves it."""

from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Sequence
from contextvars import Context as Variables
from enum import Enum
from typing import Any, Protocol

import msgspec

from cqs.api.admission import ENTRY_BYTES, PEEK_BYTES, Admission
from cqs.api.context import Context
from cqs.errors import CqsError
from cqs.model import limits
from cqs.model.invocation import Invocation
from cqs.model.queue import Queue
from cqs.service.receive import Delivery, release
from cqs.service.wait import Wait
from cqs.shapes.shape import Shape
from cqs.util.fair_semaphore import Permit

MESSAGES_MAX = 40
"""The most messages of a group, which is admitted as one call. This many messages of the largest size fit into the
smallest budget for answers."""
LARGE_BYTES = 65_536
"""A request above this size is a group by itself."""


class Parked(Enum):
    """Marks a call that has no answer yet. It waits for something, and then comes back to the executor."""

    PARKED = "parked"


PARKED = Parked.PARKED
type Outcome = Shape | Exception | Parked | None
"""What became of a call: its output, which is None for an action without one, its error, or PARKED."""


class Serving(Protocol):
    """Stands for the executor, where a verb needs it."""

    admission: Admission

    def resume(self, call: Call) -> None:
        """Lets a parked call join a group in the next turn."""

    def start(self, call: Call, work: Coroutine[object, None, Outcome]) -> None:
        """Runs the work for one call, and answers the call with what it returns or raises."""

    def answer(self, calls: Sequence[Call], outcomes: Iterable[Outcome]) -> None:
        """Answers the calls, except the parked ones."""


class Call(Context, gc=False):
    """Holds one API request from its arrival to its answer. It is the `Context` of its action, and for a receive the
    `cqs.service.wait.Receiver`. `action` is "" and `given`, the input, is None until the request is decoded."""

    executor: Serving
    family: Any
    codec: Any
    started_ns: int
    operation: Any = None
    given: Any = None
    variables: Variables | None = None
    """The context variables of its trace, if calls are traced."""
    target: Queue | None = None
    """Its queue, once that is authorized, if the call is a receive or has been parked."""
    stage: Hashable = None
    """The steps that a resumed call has completed. Only calls at the same stage form a group."""
    call_id: bytes = b""
    """The SDK's id for the call, if its retries are recognized."""
    attempt: int = 1
    tally: Any = None
    """The `Tally` of its consumer, once that has been looked up."""

    # Only for a receive.
    invocation: Invocation | None = None
    wait: Wait | None = None
    is_alone: bool = False
    polled_s: float | None = None
    """When it first polled, by the engine's monotonic clock."""
    waited_ms: int = 0
    """How much of its wait has passed while the server was behind."""
    held_up_by: CqsError | None = None
    """Why it is answered empty although its queue may have messages (`cqs.api.patience`)."""
    deliveries: list[Delivery] | None = None

    def give_back(self) -> Awaitable[None]:
        """Gives the `deliveries` back, after their answer has not reached the client."""
        assert self.target is not None and self.deliveries
        attempt_id = self.given.receive_request_attempt_id if self.target.settings.is_fifo else ""
        return release(self.engine, self.target, self.deliveries, attempt_id or "")

    def is_still_wanted(self, queue: Queue) -> bool:
        """Authorizes the call again after it has waited, and returns whether its client is still there. Raises what a
        new call by the same caller would raise now."""
        caller, queue = self.access.renewed(self.caller), self.engine.registry.get(queue.key) or queue
        if caller.policy or queue.settings.policy:
            caller = self.access.add_circumstances(caller, self.request, self.head)
        self.access.authorize_call(caller, self.action)
        self.access.authorize(caller, self.action, queue)
        return self.client.is_client_there()

    def when_gone(self, call: Callable[[], None] | None) -> None:
        self.client.when_gone(call)

    def resume(self) -> None:
        self.executor.resume(self)


def weigh(calls: Sequence[Call]) -> int:
    """Returns the size that the permit of these calls of one action must have before they begin."""
    action, size = calls[0].operation.action, 0
    if action.admission == "page":
        return PEEK_BYTES
    member = "publish_batch_request_entries" if action.name == "PublishBatch" else "entries"
    count = len(calls)
    if hasattr(calls[0].given, member):
        count = sum([min(len(getattr(call.given, member) or ()), limits.BATCH_ENTRIES_MAX) or 1 for call in calls])
    for call in calls:
        size += len(call.request.body)
    return size + count * ENTRY_BYTES


class Group[Target](msgspec.Struct, gc=False):
    """Holds calls of one caller and action for one queue or topic, which are authorized, admitted and served as one."""

    target: Target
    calls: list[Call]
    commit: str = ""
    """Groups with the same name here share one write to the store. If it is "", the group is served by itself, since it
    may wait or fail for reasons of its own."""
    permit: Permit | None = None
    """Its memory, which the executor releases after the answers."""

    def end(self, call: Call, outcome: Outcome) -> None:
        """Answers a call that needs no more work, such as one that breaks a rule, and takes it out of the group."""
        self.calls = [one for one in self.calls if one is not call]
        call.executor.answer([call], [outcome])


class Verb(msgspec.Struct, frozen=True):
    """Describes an action whose calls are served in groups."""

    key: Callable[[Call], Hashable]
    """Returns that in which the calls of a group must agree."""
    divide: Callable[[Any, list[Call]], list[Group[Any]]]
    """Divides such calls for a queue into the groups that can be served together. For a topic it gets None."""
    serve: Callable[[list[Group[Any]]], Awaitable[Sequence[Outcome]]]
    """Serves one group, or several with the same `commit`, and returns the outcome of each call that they still have.
    What it raises fails all these calls."""
    calls_max: int = MESSAGES_MAX
    is_send: bool = False
    """Whether it adds messages. Such calls go after those of consumers, and need memory before they begin."""

    def for_batches(self) -> Verb:
        """Returns the verb of the batch action."""
        return msgspec.structs.replace(self, calls_max=MESSAGES_MAX // limits.BATCH_ENTRIES_MAX)
