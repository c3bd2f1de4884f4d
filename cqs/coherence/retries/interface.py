"""What the paths of messages ask about retried sends (`cqs.model.invocation`).

`Retries` itself recognizes none, and serves where `retry_dedup` is off. `local` is for a server that has its store to
itself, and `cluster` for one of several nodes. FIFO sends need neither, since they claim an id.

    wait_for_attempts ─► begin ─► choose a shard and an address ─► withdraw_answered ─► store the rest ─► end
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from cqs.cache.interface import Received
from cqs.coherence.shared import Mechanism
from cqs.errors import CqsError
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.queue import Queue


class Invoked(Protocol):
    """A message, before or after it has an address."""

    @property
    def invocation(self) -> Invocation | None: ...


class Earlier(Protocol):
    """The message that another attempt has stored. `origin` is that attempt's `Invocation.origin`."""

    @property
    def shard(self) -> int: ...
    @property
    def address(self) -> int: ...
    @property
    def origin(self) -> int: ...


Parts = Sequence[tuple[Queue, Sequence[Invoked]]]
Appends = Sequence[tuple[Queue, Sequence[Message]]]


class Retries(Mechanism):
    """Makes a send that is retried take effect once. Belongs to the event loop. Only `find_earlier` and
    `withdraw_answered` raise."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.withdrawn: dict[int, Earlier] = {}
        """What answers each retry whose own copy was given up, by that copy's address. Its sender removes it."""

    async def find_earlier(self, queue: Queue, messages: Sequence[Invoked]) -> Sequence[Earlier | None]:
        """Returns for each message what answers it, if it is a retry and another attempt has stored it. Raises
        ServiceUnavailable or QueueDoesNotExist if that has gone with a purge or with the queue."""
        return [None] * len(messages)

    async def wait_for_attempts(self, parts: Parts) -> None:
        """Returns when no other attempt at these messages is known to be under way."""

    def begin(self, parts: Parts) -> None:
        """Notes that these messages are being sent, until `end` is called with the same object."""

    def end(self, parts: Parts) -> None:
        """Notes that the sends have ended, in whatever way."""

    def fail(self, parts: Appends) -> None:
        """Notes that the sends have failed, before their `end`."""

    async def withdraw_answered(self, queue: Queue, messages: Sequence[Message]) -> Collection[int]:
        """Withdraws the retries that another attempt answers, among messages that are not stored yet, and returns their
        addresses. Raises as `find_earlier`."""
        if not any(one.invocation and one.invocation.is_repeat for one in messages):
            return ()
        answers = await self.find_earlier(queue, messages)
        found = {one.address: earlier for one, earlier in zip(messages, answers, strict=True) if earlier}
        for earlier in found.values():
            self.listener.send_replayed(queue.with_shard(earlier.shard), [earlier.address])
        self.withdrawn |= found
        return found

    async def record_failed(self, queue: Queue, messages: Sequence[Message], error: CqsError) -> None:
        """Records that the append of these messages has failed, so that a retry is not answered from an earlier call
        with the same id."""

    async def filter_needed(self, queue: Queue, taken: list[Received], read: Sequence[Message]) -> list[Received]:
        """Discards the second copies among the messages that a receive has `read` from the store, and returns the rest
        of what it has taken."""
        return taken

    async def filter_unrepeated(self, queue: Queue, read: Sequence[Message]) -> Sequence[Message]:
        """Returns those of these stored messages that a receive need not check, so that the cache may hold their
        contents."""
        return read

    async def discard_unneeded(self, queue: Queue, read: Sequence[Message], since_ms: int) -> Mapping[int, int]:
        """Discards the second copies among these stored messages, and returns their addresses with those of the copies
        that stay. Those that were sent after `since_ms` may be delivered next, and so answer a retry from now on."""
        return {}
