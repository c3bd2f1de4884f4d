"""Deletes the messages that a replay has received, and changes their visibility, in batches like the recorded ones.
Each such action is a step. A script in the message's body says when the step is due (`spark_jobs.replay.script`).

A replayed receive seldom gets the same messages as the recorded one, so the steps of a recorded batch are not due at
the same moment. Steps therefore wait in a token bucket, in which each recorded call is a token for one call:

    steps become due     a  b       c             d
    recorded calls              batch of 3                          batch of 2
    replayed calls              [a b c]           └─ lingers ─► [d] └─ waits for the next step

A token takes the steps that are due, and fills its batch with deletes that soon will be (c). A step that gets no token
within LINGER_S goes without one (d). If the recorded consumers used no batches, a step does not wait at all.
"""

import asyncio
import heapq
import math
from collections import deque
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from cqs.model.limits import BATCH_ENTRIES_MAX
from spark_jobs.replay.caller import Caller, Fields, Item
from spark_jobs.replay.plan import ConsumerCall, QueuePlan, scale_lease_s
from spark_jobs.replay.scheduler import Due
from spark_jobs.replay.script import DEAD_LETTER, DELETE, HIDE, Step

LINGER_S = 0.25
"""The longest time that a step waits for a token, and that a delete is taken early."""
_TOKENS_MAX = 10_000
_CHANGE_LEASES = "ChangeLeases"
"""The action of pools that takes any kind of step. It is always a batch."""


class Held(NamedTuple):
    """Holds a received message: its receipt handle, the fields that name it in observations, and its steps to come."""

    receipt: str
    named: Fields
    steps: list[Step]
    received_s: float

    @property
    def next_step(self) -> Step:
        return self.steps[0]


class _Waiting(NamedTuple):
    """Holds a message until its next step is taken. `number` keeps the order of steps that are due together."""

    due_s: float
    number: int
    message: Held


@dataclass(slots=True)
class _Bucket:
    """Holds the steps that wait for one action, as a heap, and the unused tokens, each with the time of its call."""

    action: str
    batch_action: str
    is_batched: bool
    """Whether the recorded consumers used `batch_action`."""
    waiting: list[_Waiting] = field(default_factory=list)
    tokens: deque[tuple[float, ConsumerCall]] = field(default_factory=lambda: deque(maxlen=_TOKENS_MAX))
    timer: asyncio.Handle | None = None
    timer_s: float = math.inf

    def pop_due(self, now_s: float, limit: int) -> list[Held]:
        """Removes up to `limit` messages whose steps are due, the earliest first."""
        messages: list[Held] = []
        while len(messages) < limit and self.waiting and self.waiting[0].due_s <= now_s:
            messages.append(heapq.heappop(self.waiting).message)
        return messages

    def pop_early_deletes(self, until_s: float, limit: int) -> list[Held]:
        """Removes up to `limit` messages whose deletes are due by `until_s`. It stops at any other step: an early
        change of visibility would free its message before the time in its observation."""
        messages: list[Held] = []
        while len(messages) < limit and self.waiting and self.waiting[0].message.next_step.kind == DELETE:
            if self.waiting[0].due_s > until_s:
                break
            messages.append(heapq.heappop(self.waiting).message)
        return messages


class Steps:
    """Schedules and batches the steps for the messages that a Spark task has received from one queue."""

    def __init__(self, queue: QueuePlan, caller: Caller) -> None:
        self._queue, self._caller, self._scheduler = queue, caller, caller.scheduler
        self._lease_s = scale_lease_s(queue.lease_ms, caller.replay.speed)
        self._uses_leases = queue.is_pool and _CHANGE_LEASES in queue.actions
        self._buckets: dict[str, _Bucket] = {}
        self._numbers = count()
        self.linger_s = min(LINGER_S, self._lease_s / 10) if queue.is_scheduled else 0.0

    def adapt(self, step: Step) -> Step:
        """Returns the nearest step that the target can take. Only a pool dead-letters a message on request, and only
        ChangeLeases hides one for a fraction of a second."""
        if step.kind == DEAD_LETTER and not self._queue.is_pool:
            return step._replace(kind=DELETE)
        if step.kind == HIDE and not self._uses_leases:
            return step._replace(hidden_ms=math.ceil(step.hidden_ms / 1_000) * 1_000)
        return step

    def schedule(self, messages: list[Held]) -> None:
        """Schedules the next step of each message that has one. A step whose time has passed is due now."""
        actions = set()
        for message in messages:
            if message.steps:
                action = self._choose_action(message.next_step)
                due_s = max(message.received_s + message.next_step.after_ms / 1_000, self._scheduler.now_s())
                heapq.heappush(self._find_bucket(action).waiting, _Waiting(due_s, next(self._numbers), message))
                self._scheduler.pending += 1
                actions.add(action)
        for action in actions:
            self._start_calls(self._buckets[action], self._scheduler.now_s())

    def add_token(self, call: ConsumerCall, due_s: float) -> None:
        """Allows one call like the recorded one, which is due at this time."""
        bucket = self._find_bucket(call.action.removesuffix("Batch"))
        bucket.tokens.append((due_s, call))
        self._start_calls(bucket, self._scheduler.now_s())

    async def take(self, action: str, messages: list[Held], due: Due) -> None:
        """Takes the next step of these messages in one call. Once it is answered, schedules the steps that follow."""
        items = [_build_item(action, one) for one in messages]
        due = await self._scheduler.acquire(0, due)
        if not await self._caller.call(action, self._queue, items, due, must_succeed=False):
            # A message whose step was refused comes back when its lease and its back-off have ended.
            self._caller.expect(self._lease_s + self._queue.bound_backoff_s())
        self._scheduler.release(0)
        self._scheduler.pending -= len(messages)
        hidden = [one for one in messages if one.next_step.kind == HIDE]
        for one in hidden:
            is_last_step = len(one.steps) == 1
            self._caller.expect(one.next_step.hidden_ms / 1_000 if is_last_step else 0.0)
        self.schedule([one._replace(steps=one.steps[1:]) for one in hidden])

    def _choose_action(self, step: Step) -> str:
        if step.kind == DEAD_LETTER or self._uses_leases:
            return _CHANGE_LEASES
        return "ChangeMessageVisibility" if step.kind == HIDE else "DeleteMessage"

    def _find_bucket(self, action: str) -> _Bucket:
        if action not in self._buckets:
            batch_action = action if action == _CHANGE_LEASES else f"{action}Batch"
            self._buckets[action] = _Bucket(action, batch_action, is_batched=batch_action in self._queue.actions)
        return self._buckets[action]

    def _start_calls(self, bucket: _Bucket, now_s: float) -> None:
        """Starts calls until the bucket's first step has to wait, and sets the timer for that step."""
        while bucket.waiting:
            due_s = bucket.waiting[0].due_s
            if bucket.is_batched and not bucket.tokens:
                due_s += self.linger_s
            if due_s > now_s:
                self._set_timer(bucket, due_s)
                return
            if bucket.tokens:
                self._start_with_token(bucket, due_s, now_s)
            else:
                self._start_without_token(bucket, due_s, now_s)

    def _start_with_token(self, bucket: _Bucket, due_s: float, now_s: float) -> None:
        """Starts a call with the action and size of the oldest token. If that is a batch and the only token, the batch
        may grow, since no other token would take the remaining steps."""
        token_s, token = bucket.tokens.popleft()
        may_grow = token.action == bucket.batch_action and not bucket.tokens
        messages = bucket.pop_due(now_s, max(token.size, BATCH_ENTRIES_MAX if may_grow else 1))
        messages += bucket.pop_early_deletes(now_s + self.linger_s, token.size - len(messages))
        self._scheduler.start(self.take(token.action, messages, Due(max(due_s, token_s))))

    def _start_without_token(self, bucket: _Bucket, due_s: float, now_s: float) -> None:
        """Starts a call for the steps that are due. One step goes as a batch only if all recorded calls did."""
        messages = bucket.pop_due(now_s, BATCH_ENTRIES_MAX if bucket.is_batched else 1)
        is_always_batched = bucket.is_batched and bucket.action not in self._queue.actions
        action = bucket.batch_action if len(messages) > 1 or is_always_batched else bucket.action
        self._scheduler.start(self.take(action, messages, Due(due_s)))

    def _set_timer(self, bucket: _Bucket, due_s: float) -> None:
        """Makes the bucket's timer fire at `due_s`, unless it fires by then anyway."""

        def fire() -> None:
            bucket.timer_s = math.inf
            self._start_calls(bucket, max(due_s, self._scheduler.now_s()))  # A timer may fire a little early.

        if due_s < bucket.timer_s:
            if bucket.timer:
                bucket.timer.cancel()
            bucket.timer, bucket.timer_s = self._scheduler.loop.call_at(due_s, fire), due_s


def _build_item(action: str, message: Held) -> Item:
    """Returns the message's entry in a call that takes its next step, with the fields of its observation."""
    step = message.next_step
    members: Fields = {"ReceiptHandle": message.receipt}
    if action == _CHANGE_LEASES:
        members |= _describe_lease_change(message)
    elif step.kind == HIDE:
        members["VisibilityTimeout"] = step.hidden_ms // 1_000
    changed = {} if step.kind == DELETE else {"event": "change", "hidden_ms": step.hidden_ms}
    return Item(members, [message.named | changed])


def _describe_lease_change(message: Held) -> Fields:
    step = message.next_step
    if step.kind == HIDE:
        return {"Change": "extend" if len(message.steps) > 1 else "requeue", "Milliseconds": step.hidden_ms}
    return {"Change": "complete" if step.kind == DELETE else "dead-letter"}
