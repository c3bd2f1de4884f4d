"""Makes a replay's receives from one queue: at the recorded times, as a synthetic workload describes them, or as fast
as messages come. The body of a replayed message lists the steps to take with it, which are deletes and changes of
visibility."""

import asyncio
import json
import math
from collections import Counter
from contextlib import nullcontext, suppress
from itertools import count

from cqs.client import CallFailed
from spark_jobs.clients.tables import DEAD_LETTERED
from spark_jobs.replay.bodies import Content, compute_md5, parse_body
from spark_jobs.replay.caller import Caller, Fields, Retries
from spark_jobs.replay.notes import Note
from spark_jobs.replay.observations import now_us
from spark_jobs.replay.plan import RECEIVE, ConsumerCall, QueuePlan, Receivers, scale_lease_s
from spark_jobs.replay.protocol import get_list, get_outcome, to_text
from spark_jobs.replay.scheduler import Due
from spark_jobs.replay.script import AT_ONCE, HIDE, decode_script
from spark_jobs.replay.steps import Held, Steps

POLLERS_MAX, SCHEDULED_MAX = 32, 2_000
"""The most receives that a task has unanswered for a queue: without a schedule, and on one."""
HELD_MAX = 100_000
"""While this many steps of a task are pending, it receives nothing."""
DELETES_MAX = 5
"""A message that comes again after this many deletes does not keep the run going: it may come for ever."""
WAIT_S = 1
_COUNT = "ApproximateReceiveCount"
_REMEMBERED_MAX = 10_000
_TIMER_MS = 2
"""How early a timer of the loop may fire."""


class Consumer:
    """Makes one Spark task's receives from one queue. `empty_s` is when the latest empty receive began, and `found_s`
    is when the latest receive with messages ended. Until `unanswered_s`, a failed receive may be hiding messages."""

    def __init__(self, name: str, queue: QueuePlan, caller: Caller) -> None:
        self.queue, self._name, self._caller, self._scheduler = queue, name, caller, caller.scheduler
        self._steps, self._speed = Steps(queue, caller), caller.replay.speed
        self._lease_s = scale_lease_s(queue.lease_ms, self._speed)
        self._turn = asyncio.Lock() if queue.has_one_receiver else nullcontext()
        self._numbers, self._deliveries = count(), Counter[str]()
        self.scheduled = self.pollers = self._missed = 0
        self.empty_s = self.found_s = self.unanswered_s = 0.0
        self.is_polling = self.is_draining = self._is_last_drain = False
        self.may_drop_empty = True
        """Whether fault injection may drop a receive that follows an empty one. Each such drop can prolong the run by a
        visibility timeout."""

    def offer(self, call: ConsumerCall, due: Due) -> None:
        """Makes a recorded call."""
        if call.action != RECEIVE:
            self._steps.add_token(call, due.time_s + due.blocked_s)
        elif self._scheduler.pending >= HELD_MAX:
            self._caller.note(Note.PAUSE)
        elif self.scheduled >= (1 if self.queue.has_one_receiver and call.is_empty else SCHEDULED_MAX):
            self._caller.note(Note.MANY_RECEIVES)
        else:
            self.scheduled += 1
            self._scheduler.start(self._repeat(call, due))

    def drain(self, *, is_last: bool) -> None:
        """Receives what the recorded consumers have left, until the queue is empty. If the last drain finds something,
        it goes on until the run ends."""
        self.is_draining, self._is_last_drain, self._steps.linger_s = True, is_last, 0.0
        self._add_poller()

    def start_polling(self, receivers: int) -> None:
        """Receives until the run ends. `receivers`: this task's share of a workload's."""
        self.is_polling, self.found_s = True, self._scheduler.now_s()
        if self.queue.receivers is not None:
            self.pollers += receivers
            for _ in range(receivers):
                self._scheduler.start(self._work(self.queue.receivers))
        else:
            self._add_poller()

    async def _repeat(self, call: ConsumerCall, due: Due) -> None:
        """Makes a recorded receive. One that misses its messages is made up for when a full response shows a backlog.
        One that got the next message of a group or tenant waits for it: that is free only once the last one's delete
        is done, which no schedule can foresee."""
        wait_s = min(20, math.ceil(call.wait_ms / 1_000 / self._speed))
        if (self.queue.is_fifo or self.queue.is_pool) and not call.is_empty:
            wait_s = max(wait_s, WAIT_S)
        found = await self._try_receive(call.size, wait_s, due)
        self._missed = max(0, self._missed + (not call.is_empty) - bool(found))
        while self._missed and found == call.size and self._scheduler.pending < HELD_MAX:
            self._missed -= 1
            if (found := await self._try_receive(call.size, min(wait_s, WAIT_S), None)) == 0:
                self._missed = 0
            self._missed += found is None
        self.scheduled -= 1

    async def _try_receive(self, size: int, wait_s: int, due: Due | None) -> int | None:
        """Returns the number of messages, whose steps it has scheduled; None if the call has failed."""
        asked_s = self._scheduler.now_s()
        async with self._turn:
            if self.queue.has_one_receiver:  # Its wait for another receive is nobody's fault.
                due = due and due._replace(time_s=due.time_s + self._scheduler.now_s() - asked_s)
                wait_s = 0 if self.scheduled > 1 and self.empty_s > self.found_s else wait_s
            try:
                self._steps.schedule(held := await self._receive(size, wait_s, due))
            except CallFailed:
                return None
        return len(held)

    def _add_poller(self) -> None:
        if self.pollers < (1 if self.queue.has_one_receiver else POLLERS_MAX):
            self.pollers += 1
            self._scheduler.start(self._poll())

    async def _poll(self) -> None:
        """Receives in a loop, until the queue is empty and this poller is no longer needed. Each full response adds a
        poller, so that a backlog is the server's, and not that of too few consumers."""
        while True:
            began_s = self._scheduler.now_s()
            if self._scheduler.pending >= HELD_MAX:
                self._caller.note(Note.PAUSE)
                await asyncio.sleep(0.1)
            elif held := await self._receive_with_retries(WAIT_S, Due(began_s)):
                self._steps.schedule(held)
                self.is_polling |= self._is_last_drain
                if len(held) >= self.queue.receive_max:
                    self._add_poller()
            elif self.pollers > 1 or not self.is_polling:
                self.pollers -= 1
                return
            else:  # A server may answer at once, instead of waiting.
                await asyncio.sleep(began_s + 0.05 - self._scheduler.now_s())

    async def _work(self, receivers: Receivers) -> None:
        """Runs one of a workload's receivers."""
        due = await self._pause(0)
        while True:
            held = await self._receive_with_retries(receivers.wait_s, due)
            self._scheduler.pending += len(held)
            if held and receivers.has_workers and self._scheduler.pending < HELD_MAX:
                self._scheduler.start(self._process(held, receivers))
            else:
                await self._process(held, receivers)
            due = await self._pause(0 if held else receivers.pause_ms)

    async def _process(self, held: list[Held], receivers: Receivers) -> None:
        for place, one in enumerate(held):
            due = await self._pause(receivers.work_ms)
            if self._caller.rng.random() < receivers.quit_probability:
                self._caller.observe("DeleteMessage", now_us(), [one.named | {"outcome": "quit"}])
                self._caller.expect(self._lease_s + self.queue.bound_backoff_s())
                self._scheduler.pending -= len(held) - place
                return
            await self._steps.take("DeleteMessage", [one], due)

    async def _pause(self, span_ms: int) -> Due:
        due = Due(self._scheduler.now_s() + span_ms / 1_000)
        if span_ms:
            await asyncio.sleep(span_ms / 1_000)
        return due

    async def _receive_with_retries(self, wait_s: int, due: Due | None) -> list[Held]:
        retries = Retries(self._caller, RECEIVE, self.queue)
        while True:
            try:
                async with self._turn:
                    return await self._receive(self.queue.receive_max, wait_s, due)
            except CallFailed as error:
                await retries.wait(error)
                due = None

    async def _receive(self, size: int, wait_s: int, due: Due | None) -> list[Held]:
        """Makes one receive, and returns its messages, except those that no delete removes. Raises CallFailed."""
        queue, caller = self.queue, self._caller
        request: Fields = {"QueueUrl": queue.url, "MaxNumberOfMessages": size, "WaitTimeSeconds": wait_s}
        if queue.receivers is None:
            request["AttributeNames"] = ["All" if queue.sources else _COUNT]
        named = {"client": f"{self._name}-{next(self._numbers)}", "queue": queue.label, "is_drain": self.is_draining}
        call = {**named, "event": "receive", "wait_ms": wait_s * 1_000, **self._scheduler.measure(due)}
        began_s, began_us = self._scheduler.now_s(), now_us()
        try:
            may_drop = self.may_drop_empty or self.found_s > self.empty_s
            messages = get_list(await caller.request(RECEIVE, request, may_drop=may_drop), "Messages")
        except CallFailed as error:
            hidden_s = 0 if (outcome := get_outcome(error)) == "failed" else self._lease_s
            caller.observe(RECEIVE, began_us, [call | {"outcome": outcome, "hidden_ms": hidden_s * 1_000}])
            hidden_until_s = self._scheduler.now_s() + hidden_s + (hidden_s and queue.bound_backoff_s())
            self.unanswered_s = max(self.unanswered_s, hidden_until_s + wait_s)
            raise
        ended_us, read = now_us(), [self._read(message, named, call) for message in messages]
        caller.observe(RECEIVE, began_us, [seen for seen, _ in read] or [call | {"outcome": "empty"}], ended_us)
        if held := [one for _, one in read if one is not None]:
            self.found_s = self._scheduler.now_s()
        else:
            self.empty_s = max(self.empty_s, began_s)
        return held

    def _read(self, message: Fields, named: Fields, call: Fields) -> tuple[Fields, Held | None]:
        """Returns the fields of a delivery's observation, with the earliest time at which its steps may free it."""
        queue = self.queue
        body, message_id = _unwrap(to_text(message.get("Body"))), to_text(message.get("MessageId"))
        content = parse_body(body) or Content("", "", -1, False)
        script = decode_script(body) if content.is_intact else {}
        attributes = given if isinstance(given := message.get("Attributes"), dict) else {}
        has_moved = "DeadLetterQueueSourceArn" in attributes or queue.number not in script
        is_dead, reported = has_moved and not queue.sources.isdisjoint(script), str(attributes.get(_COUNT, ""))
        attempts = [] if is_dead or queue.is_single_delivery else script.get(queue.number, [])
        if len(self._deliveries) > _REMEMBERED_MAX:
            self._deliveries.clear()
        key = message_id or f"{content.sender} {content.index}"
        seen_here = self._deliveries[key] = self._deliveries.get(key, 0) + 1
        attempt = max(seen_here, int(reported[:9]) if reported.isdecimal() else 0)
        steps = list(map(self._steps.adapt, attempts[attempt - 1])) if attempt <= len(attempts) else AT_ONCE
        if not steps:
            self._caller.expect(self._lease_s + queue.bound_backoff_s(attempt))
        ends_ms = [max(0, step.after_ms - _TIMER_MS) + step.hidden_ms for step in steps if step.kind == HIDE]
        if queue.backoff and steps and steps[-1].kind == HIDE:
            self._caller.expect(ends_ms[-1] / 1_000 + queue.bound_backoff_s(attempt))
        named = {**named, "sender": content.sender, "index": content.index, "message_id": message_id}
        seen = {**named, **call, "outcome": DEAD_LETTERED if is_dead else "ok", "receive_count": attempt}
        seen["md5"], seen["is_intact"] = compute_md5(body), content.is_intact
        seen["hidden_ms"] = 0 if queue.has_one_receiver else min([self._lease_s * 1_000, *ends_ms])
        named["event"] = "drain" if is_dead else "delete"
        held = Held(to_text(message.get("ReceiptHandle")), named, steps, self._scheduler.now_s())
        return seen, held if seen_here <= len(attempts) + DELETES_MAX else None


def _unwrap(body: str) -> str:
    """Removes SNS's envelope."""
    if body.startswith("{"):
        with suppress(ValueError, LookupError):
            return str(json.loads(body)["Message"])
    return body
