"""Combines concurrent calls to one queue into batch requests. It needs no timer: the calls that arrive while a request
is under way form the next batch. Where order does not matter, a full batch is sent at once."""

import copy
from abc import abstractmethod
from collections import deque
from typing import Any, Protocol

import msgspec

from cqs.client.attempts import HISTORY, History, resume
from cqs.client.caller import Caller
from cqs.client.errors import CallFailed
from cqs.client.wire import encode_members
from cqs.model.limits import BATCH_SIZE_MAX
from cqs.shapes.batches import BatchResultErrorEntry

CALLS_MAX = 8
"""The most calls under way at once, for one action and queue."""
_ENTRY_ERRORS = ("InvalidParameterValue", "MissingParameter", "MalformedInput", "SerializationException")
"""The error codes with which one bad entry can fail a whole batch, as a FIFO message without a group does."""
_LIST_ERROR = "Message attribute list values"
"""Begins the text of another such error, whose code has many other causes."""


class BatchResult[T](msgspec.Struct, rename="pascal"):
    """Holds the response of any batch action. `T` has an `id`."""

    successful: list[T] = []
    failed: list[BatchResultErrorEntry] = []


class BatchAction[T]:
    """Describes an action that takes `QueueUrl` and `Entries`, with its limits. A `calls_max` of 1 keeps the entries in
    order."""

    def __init__(self, name: str, result: type[BatchResult[T]], entries_max: int, calls_max: int) -> None:
        self.name = name
        self.result = result
        self.entries_max = entries_max
        self.calls_max = calls_max


class PendingResult(Protocol):
    """Passes an entry's result to its caller, as a future does. It is done early if the caller has left."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...
    def set_exception(self, error: BaseException, /) -> None: ...


class Entry(msgspec.Struct):
    """Holds one caller's part of a batch. `members` is a JSON object without the Id, and never shorter than the size
    that SQS counts."""

    members: bytes
    may_repeat: bool
    outcome: PendingResult
    history: History | None = msgspec.field(default_factory=HISTORY.get)
    """That of the caller's retry loop. It applies only while the entry is alone, since the same body could otherwise
    hold the entries of other callers than before."""


class Backlog:
    """Holds the entries that wait for one action on one queue, and the number of its calls under way."""

    def __init__(self, action: BatchAction[Any], queue_url: str) -> None:
        self.action = action
        self.queue_url = queue_url
        self.head = encode_members({"QueueUrl": queue_url, "Entries": []}).rpartition(b"[")[0]
        self.waiting: deque[Entry] = deque()
        self.calls = 0

    @property
    def needs_call(self) -> bool:
        if not self.calls:
            return bool(self.waiting)
        return self.calls < self.action.calls_max and len(self.waiting) >= self.action.entries_max

    def take(self) -> list[Entry]:
        """Removes and returns the oldest entries that fit into one call, without those whose callers have left."""
        batch: list[Entry] = []
        size = 0
        while self.waiting and len(batch) < self.action.entries_max:
            entry = self.waiting[0]
            if not entry.outcome.done():
                size += len(entry.members)
                if batch and size > BATCH_SIZE_MAX:
                    break
                batch.append(entry)
            self.waiting.popleft()
        return batch


class BatchCaller(Caller):
    """Sends many callers' entries as one batch call, and gives each caller its own result. Subclasses keep the
    backlogs, and decide who makes the next call."""

    @abstractmethod
    async def _gather[T](self, action: BatchAction[T], queue_url: str, members: bytes, *, may_repeat: bool) -> T:
        """Adds an entry to the queue's next batch, and returns its result. Raises CallFailed."""

    async def _deliver(self, backlog: Backlog, batch: list[Entry]) -> None:
        """Sends a batch, and gives every entry its outcome, even if it is interrupted."""
        try:
            await self._call_batch(backlog, batch)
        finally:
            if unanswered := [entry for entry in batch if not entry.outcome.done()]:
                error = CallFailed(f"{backlog.action.name} ended without a result for this entry")
                error.is_in_doubt = error.is_transient = True
                _fail(unanswered, error)

    async def _call_batch(self, backlog: Backlog, batch: list[Entry]) -> None:
        action = backlog.action
        entries = b",".join([b'{"Id":"%d",%b' % (index, entry.members[1:]) for index, entry in enumerate(batch)])
        body = b"%b[%b]}" % (backlog.head, entries)
        repeatable = [entry for entry in batch if entry.may_repeat]
        try:
            with resume(batch[0].history if len(batch) == 1 else None):
                answer = await self._request(
                    action.name, backlog.queue_url, body, action.result, may_repeat=len(repeatable) == len(batch)
                )
        except CallFailed as error:
            if (error.code in _ENTRY_ERRORS or _LIST_ERROR in str(error)) and len(batch) > 1:
                for entry in batch:
                    await self._call_batch(backlog, [entry])
            elif error.is_in_doubt and self._settings.attempts > 1 and 0 < len(repeatable) < len(batch):
                _fail([entry for entry in batch if not entry.may_repeat], error)
                await self._call_batch(backlog, repeatable)
            else:
                _fail(batch, error)
            return
        waiting = {str(index): entry.outcome for index, entry in enumerate(batch) if not entry.outcome.done()}
        for result in answer.successful:
            if outcome := waiting.pop(result.id, None):
                outcome.set_result(result)
        for failed in answer.failed:
            if outcome := waiting.pop(failed.id, None):
                status = 400 if failed.sender_fault else 500
                outcome.set_exception(CallFailed(failed.message or failed.code, failed.code, status))


def _fail(entries: list[Entry], error: CallFailed) -> None:
    """Fails the entries that have no result yet. Each caller gets a copy, because raising an exception changes it."""
    for entry in entries:
        if not entry.outcome.done():
            own = copy.copy(error)
            own.__cause__ = error.__cause__
            entry.outcome.set_exception(own)
