"""Receives from one queue of a recorded replay, and does with each message what its script says.

It takes messages as fast as they come, and begins another receive beside each one that returned some. So a backlog is
the server's, and not that of too few consumers.
"""

from __future__ import annotations

import json
import math
import threading
import time
from collections import Counter, defaultdict
from contextlib import suppress
from functools import partial
from itertools import count
from typing import NamedTuple

from spark_jobs.clients.tables import DEAD_LETTERED
from spark_jobs.replay.caller import Caller, Fields, Item, Retries
from spark_jobs.replay.load_clients import DELETES_MAX
from spark_jobs.replay.lossy_client import CallRejected, Content, OutcomeUnknown, get_list, parse_body, to_text
from spark_jobs.replay.notes import Note
from spark_jobs.replay.observations import compute_md5, now_us
from spark_jobs.replay.plan import QueuePlan, scale_lease_s
from spark_jobs.replay.scheduler import Scheduler
from spark_jobs.replay.script import AT_ONCE, DEAD_LETTER, DELETE, HIDE, Step, decode_script

RECEIVES_MAX = 32
HELD_MAX = 20_000
"""While so many steps of a task are pending, it receives nothing."""
WAIT_S = 1
_COUNT = "ApproximateReceiveCount"
_REMEMBERED_MAX = 10_000


class _Held(NamedTuple):
    """A delivery, the fields that name it in observations, and the steps that are left."""

    receipt: str
    named: Fields
    steps: list[Step]


class Consumer:
    """`empty_s`: when the latest receive began that found nothing; `found_s`: when the latest one ended that found
    something. Both are by the monotonic clock."""

    def __init__(self, name: str, queue: QueuePlan, caller: Caller, receives: Scheduler, steps: Scheduler) -> None:
        self.queue, self._name, self._caller, self._receives, self._steps = queue, name, caller, receives, steps
        plan = caller.replay.plan
        self._lease_s = scale_lease_s(queue.lease_ms, caller.replay.speed)
        self._sources = {one.number for one in plan.queues.values() if one.dead_letter_queue == queue.definition.queue}
        self._actions = plan.actions
        self._lock, self._numbers = threading.Lock(), count()
        self._deliveries: Counter[str] = Counter()
        self.running = 0
        self.empty_s = self.found_s = 0.0

    def start(self) -> None:
        """Adds a receive, which goes on until its scheduler is closed or it is no longer needed."""
        with self._lock:
            if self.running < (1 if self.queue.has_one_receiver else RECEIVES_MAX):
                self.running += 1
                self.found_s = time.monotonic()
                self._receives.start(self._poll)

    def _poll(self) -> None:
        began_s = time.monotonic()
        if self._steps.pending >= HELD_MAX:
            self._caller.note(Note.PAUSE)
            self._receives.start_at(began_s + 0.1, self._poll)
        elif self._receive():
            self.found_s = time.monotonic()
            self._receives.start(self._poll)
            self.start()
        else:
            with self._lock:
                self.empty_s = max(self.empty_s, began_s)
                if self.running > 1:
                    self.running -= 1
                else:  # A server may answer at once, instead of waiting.
                    self._receives.start_at(began_s + 0.05, self._poll)

    def _receive(self) -> bool:
        """Whether it got anything but messages that no delete removes."""
        queue, action = self.queue, "ReceiveMessage"
        request = {"QueueUrl": queue.url, "MaxNumberOfMessages": queue.receive_max, "WaitTimeSeconds": WAIT_S}
        request |= {"AttributeNames": ["All" if self._sources else _COUNT]}
        call: Fields = {"client": f"{self._name}-{next(self._numbers)}", "queue": queue.name, "event": "receive"}
        retries = Retries(self._caller, action, request)
        while True:
            began_us = now_us()
            try:
                messages = get_list(self._caller.client.call(action, request), "Messages")
                break
            except (CallRejected, OutcomeUnknown) as error:
                hidden_s = self._lease_s if isinstance(error, OutcomeUnknown) else 0
                self._caller.observe(
                    action, began_us, [call | {"outcome": error.outcome, "hidden_ms": hidden_s * 1000}]
                )
                self._caller.expect(hidden_s)
                retries.wait(error)
        received_s, read = time.monotonic(), [self._read(message, call) for message in messages]
        self._caller.observe(action, began_us, [seen for seen, _ in read] or [call | {"outcome": "empty"}])
        held = [one for _, one in read if one is not None]
        if any(not one.steps for one in held):
            self._caller.expect(self._lease_s)
        self._schedule(held, received_s)
        return bool(held)

    def _read(self, message: Fields, call: Fields) -> tuple[Fields, _Held | None]:
        """Its observation has the earliest time at which its steps may free it."""
        body, message_id = _unwrap(to_text(message.get("Body"))), to_text(message.get("MessageId"))
        content = parse_body(body) or Content("", "", -1, False)
        script = decode_script(body) if content.is_intact else {}
        attributes = given if isinstance(given := message.get("Attributes"), dict) else {}
        has_moved = "DeadLetterQueueSourceArn" in attributes or self.queue.number not in script
        is_dead, told = has_moved and not self._sources.isdisjoint(script), str(attributes.get(_COUNT, ""))
        attempts = [] if is_dead or self.queue.is_single_delivery else script.get(self.queue.number, [])
        with self._lock:
            if len(self._deliveries) > _REMEMBERED_MAX:
                self._deliveries.clear()
            self._deliveries[message_id] += 1
            seen_here = self._deliveries[message_id]
        attempt = max(seen_here, int(told) if told.isdecimal() else 0)
        steps = [self._adapt(step) for step in attempts[attempt - 1]] if attempt <= len(attempts) else AT_ONCE
        ends_ms = [step.after_ms + step.hidden_ms for step in steps if step.kind == HIDE]
        named = call | {"sender": content.sender, "index": content.index, "message_id": message_id}
        seen = named | {"outcome": DEAD_LETTERED if is_dead else "ok", "receive_count": attempt}
        seen |= {"md5": compute_md5(body), "is_intact": content.is_intact}
        seen |= {"hidden_ms": 0 if self.queue.has_one_receiver else min([self._lease_s * 1_000, *ends_ms])}
        held = _Held(str(message.get("ReceiptHandle", "")), named | {"event": "drain" if is_dead else "delete"}, steps)
        return seen, held if seen_here <= len(attempts) + DELETES_MAX else None

    @property
    def _uses_leases(self) -> bool:
        return self.queue.is_pool and "ChangeLeases" in self._actions

    def _adapt(self, step: Step) -> Step:
        """To what the target can do."""
        if step.kind == DEAD_LETTER and not self.queue.is_pool:
            return step._replace(kind=DELETE)
        if step.kind == HIDE and not self._uses_leases and step.hidden_ms:
            return step._replace(hidden_ms=math.ceil(step.hidden_ms / 1_000) * 1_000)
        return step

    def _schedule(self, held: list[_Held], received_s: float) -> None:
        """Steps of one receive that are due together share a call, if the recorded clients made such calls."""
        calls: dict[tuple[int, str, str], list[_Held]] = defaultdict(list)
        for one in held:
            if one.steps:
                action = self._choose_action(one.steps[0])
                is_shared = action == "ChangeLeases" or f"{action}Batch" in self._actions
                calls[one.steps[0].after_ms, action, "" if is_shared else one.receipt].append(one)
        for (after_ms, action, _), some in calls.items():
            is_batch = f"{action}Batch" in self._actions and (len(some) > 1 or action not in self._actions)
            job = partial(self._take_step, action + "Batch" * is_batch, some, received_s)
            self._steps.start_at(received_s + after_ms / 1_000, job)

    def _choose_action(self, step: Step) -> str:
        if step.kind == DEAD_LETTER or self._uses_leases:
            return "ChangeLeases"
        return "ChangeMessageVisibility" if step.kind == HIDE else "DeleteMessage"

    def _take_step(self, action: str, held: list[_Held], received_s: float) -> None:
        late_s = time.monotonic() - received_s - held[0].steps[0].after_ms / 1_000
        items, due = [_build_item(action, one) for one in held], {"due_us": now_us() - int(late_s * 1e6)}
        if not self._caller.call(action, {"QueueUrl": self.queue.url}, items, due, must_succeed=False):
            self._caller.expect(self._lease_s)
        self._caller.expect(max(one.steps[0].hidden_ms if len(one.steps) == 1 else 0 for one in held) / 1_000)
        self._schedule([one._replace(steps=one.steps[1:]) for one in held], received_s)


def _build_item(action: str, held: _Held) -> Item:
    step = held.steps[0]
    members: Fields = {"ReceiptHandle": held.receipt}
    if step.kind != HIDE:
        if action == "ChangeLeases":
            members["Change"] = "complete" if step.kind == DELETE else "dead-letter"
    elif action == "ChangeLeases":
        members |= {"Change": "extend" if held.steps[1:] else "requeue", "Milliseconds": step.hidden_ms}
    else:
        members["VisibilityTimeout"] = step.hidden_ms // 1_000
    changed = {} if step.kind == DELETE else {"event": "change", "hidden_ms": step.hidden_ms}
    return Item(members, [held.named | changed])


def _unwrap(body: str) -> str:
    """Without SNS's envelope."""
    if body.startswith("{"):
        with suppress(ValueError, LookupError):
            return str(json.loads(body)["Message"])
    return body
