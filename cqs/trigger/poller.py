"""Receives the messages of one queue, and calls one function with batches of them, as AWS Lambda does.

    receive ──► filter ──► gather ──► invoke ──► succeeded: deleted
                  └──► deleted          ├──────► failed: left to return after the queue's visibility timeout
                                        └──────► unavailable: the batch is kept, and tried again

Messages are received only while a call could start, and their leases are extended until their outcome is known. An
extension would replace a delay that the function has set, so a call starts with the queue's whole visibility timeout,
and its leases are left alone until that is about to end. A batch that has waited, or is tried again, is given back if
its queue has been paused meanwhile. That uses up a receive, so a batch that would then be dead-lettered is kept until
the pause ends.

The order of a FIFO queue is the server's: it hands out no message of a group while another is in flight. Only a receive
that is too large for one event needs care here. Its events run in turn, and skip the groups that have failed.
"""

import asyncio
import itertools
import math
import time
from collections import Counter, deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import msgspec
import structlog

from cqs.client import CallFailed
from cqs.consumer.transport.source import PAUSE_S_MAX, PAUSE_S_MIN, Change
from cqs.consumer.worker.manager import TICK_S
from cqs.model.flow import HeldBack
from cqs.model.limits import RECEIVE_COUNT_MAX
from cqs.trigger import events
from cqs.trigger.events import FunctionError
from cqs.trigger.functions import Function, Unavailable
from cqs.trigger.mapping import Mapping
from cqs.trigger.source import QueueSource
from cqs.util.retry import Backoff

WAIT_S = 2
"""The length of a long poll. A stop waits for it, since the messages of a cancelled one would stay hidden."""
MARGIN_S = 5
"""How long before its end the lease of a running call is first extended. A short lease is extended half-way instead."""
FRESH_S = 1
"""How long after its receive a batch is called without asking whether the queue is paused."""
_LATENCY_S = 0.25
"""The assumed time between the server's hiding a message and the arrival of its answer."""
_log = structlog.get_logger("cqs.trigger")


@dataclass(slots=True, eq=False)
class _Lease:
    handle: str
    id: str
    group: str | None
    """The message group in a FIFO queue, and None in any other."""
    is_last_receive: bool
    """Whether another receive would dead-letter the message."""
    record: bytes
    """The message as a record of Lambda's event, in JSON. It is emptied once the message has failed."""
    began_s: float
    """When the lease began, or was last restarted with its full length."""
    extend_at_s: float
    held_until_s: float
    """When the lease ends, as far as the server has confirmed."""
    confirmed_s: float = -math.inf
    """When the last confirmed extension was sent."""
    is_extended: bool = False
    """Whether it has been extended since `began_s`."""
    is_in_call: bool = False


class _Paused(Exception):
    """The function was not called, because the queue is paused."""


class Poller:
    """Receives a queue's messages, calls the function with batches of them, and deletes those that succeed. With
    `until_idle` it waits only for messages that are held back, raises what it would otherwise try again, and keeps the
    leases of failed messages until `release`, so that a run tries each message once."""

    is_blocked = False
    """Whether the last `poll` has left messages untried, because failed ones use up a concurrency limit."""

    def __init__(
        self,
        mapping: Mapping,
        function: Function,
        turns: asyncio.Semaphore,
        endpoint: str | None,
        stopping: asyncio.Event,
        until_idle: bool,
    ) -> None:
        """Each call holds one of `turns`, which other pollers may share. Raises ConfigError."""
        self.function = function
        self.source = QueueSource(mapping.queue, endpoint, is_retrying=not until_idle)
        self.outcomes: Counter[str] = Counter()
        self._mapping = mapping
        self._filters = events.Filters(mapping.filters)
        self._stopping = stopping
        self._until_idle = until_idle
        self._leases: dict[str, _Lease] = {}
        self._gathered: deque[_Lease] = deque()
        self._slots = asyncio.Semaphore(min(mapping.concurrency, mapping.reserved_concurrency or mapping.concurrency))
        self._turns = turns
        self._changed = asyncio.Event()
        self._backoff = Backoff(PAUSE_S_MIN, PAUSE_S_MAX)
        self._log = _log.bind(queue=self.source.location.name, function=function.name)
        self.source.on_lost, self.source.on_changed = self._lose, self._changed.set
        self.source.on_extended = self._note_extension

    async def keep_leases(self) -> None:
        """Extends each lease when it is due, until cancelled."""
        while True:
            await asyncio.sleep(TICK_S)
            now_s, length_s = time.monotonic(), self.source.extension_s
            for lease in self._leases.values():
                if lease.extend_at_s <= now_s:
                    lease.extend_at_s, lease.is_extended = now_s + length_s / 3, True
                    self.source.change(lease.handle, Change("extend", length_s))

    async def poll(self) -> None:
        """Gathers batches, and starts a call for each. Returns when the calls have ended, after a stop or, with
        `until_idle`, when there is nothing to wait for."""
        async with asyncio.TaskGroup() as calls:
            while await self._slots.acquire():
                await self.wait_for_changes(self._mapping.batch_size * self._mapping.concurrency)
                await self._gather()
                if not self._gathered:
                    self._slots.release()
                    return
                batches = [self._take_batch()]
                while self._mapping.is_fifo and self._gathered:
                    batches.append(self._take_batch())
                calls.create_task(self._feed(batches))

    def release(self) -> None:
        """Ends all leases: a message that has not failed becomes visible at once."""
        for lease in list(self._leases.values()):
            if lease.record:
                self._end(lease, "given_back", Change("requeue", 0))
            else:
                self._leave(lease)

    async def wait_for_changes(self, count: int = 0) -> None:
        """Waits until at most `count` changes of leases are unconfirmed."""
        while self.source.unacknowledged > count:
            self._changed.clear()
            await self._changed.wait()

    async def _gather(self) -> None:
        """Receives messages until the batch is full or its window has passed, which begins with the first message."""
        size = sum(len(one.record) + 1 for one in self._gathered)
        end_s = time.monotonic() + self._mapping.window
        while not self._stopping.is_set():
            room, left_s = self._mapping.batch_size - len(self._gathered), end_s - time.monotonic()
            if self._gathered and (room <= 0 or size >= events.RECORDS_BYTES_MAX or left_s <= 0):
                return
            wait_s = 0 if self._until_idle else min(WAIT_S, int(left_s)) if self._gathered else WAIT_S
            has_only_failed = self._has_only_failed()
            try:
                messages = await self.source.receive(min(room, RECEIVE_COUNT_MAX), wait_s)
            except CallFailed as error:
                await self.source.pause(error)
                continue
            self.is_blocked = has_only_failed and self.source.held_back == HeldBack.CONCURRENCY
            if not messages and self._until_idle:
                if self._gathered or self.is_blocked or not self.source.held_back:
                    return
                continue
            if not messages and not wait_s:
                await asyncio.sleep(TICK_S)
            if not self._gathered:
                end_s = time.monotonic() + self._mapping.window
            size += sum(self._admit(events.build_record(one, self.source.arn)) for one in messages)
            if not self._gathered:  # filters may be deleting everything
                await self.wait_for_changes()

    def _has_only_failed(self) -> bool:
        """Returns whether it has messages in flight, and none of them will leave before `release`."""
        leases = self._leases.values()
        return bool(leases) and not (self.source.unacknowledged or any(one.record for one in leases))

    def _admit(self, record: dict[str, Any]) -> int:
        """Adds a record to the next batch, or deletes it if no filter matches. Returns the bytes that it adds to an
        event."""
        handle, now_s, length_s = record["receiptHandle"], time.monotonic(), self.source.lease_s
        group = record["attributes"]["MessageGroupId"] if self._mapping.is_fifo else None
        lease = _Lease(
            handle,
            record["messageId"],
            group,
            int(record["attributes"]["ApproximateReceiveCount"]) >= self.source.receives_max,
            msgspec.json.encode(record),
            began_s=now_s,
            extend_at_s=now_s + length_s / 3,
            held_until_s=now_s + length_s - _LATENCY_S,
        )
        self._leases[handle] = lease
        if not self._filters.accept(record):
            self._end(lease, "filtered", Change("complete"))
            return 0
        self._gathered.append(lease)
        return len(lease.record) + 1

    def _take_batch(self) -> list[_Lease]:
        batch = [self._gathered.popleft()]
        size = len(batch[0].record) + 1
        while self._gathered and (size := size + len(self._gathered[0].record) + 1) <= events.RECORDS_BYTES_MAX:
            batch.append(self._gathered.popleft())
        return batch

    async def _feed(self, batches: Sequence[list[_Lease]]) -> None:
        """Calls the function with each batch in turn, and ends the leases by the outcomes. Occupies a slot, also during
        the pause after a failure."""
        failed_groups: set[str | None] = set()
        is_kept = any(one.is_last_receive for one in itertools.chain(*batches))
        for batch in batches:
            self._fail(one for one in batch if one.group in failed_groups)
            if batch := [one for one in batch if one.group not in failed_groups]:
                if (failed := await self._invoke(batch, is_kept=is_kept)) is None:
                    for lease in itertools.chain(*batches):
                        if lease.record:
                            self._end(lease, "given_back", Change("requeue", 0))
                    break
                failed_groups.update(one.group for one in batch if one.id in failed)
                self._fail(one for one in batch if one.id in failed)
                for lease in batch:
                    if lease.id not in failed:
                        self._end(lease, "completed", Change("complete"))
        if self._backoff.failures and not self._until_idle:
            await self._pause()
        self._slots.release()

    async def _invoke(self, batch: list[_Lease], *, is_kept: bool) -> set[str] | None:
        """Calls the function, again while it is unavailable. Returns the ids that have failed, or None if a stop, a
        pause or the loss of a lease came before the function could be called. With `is_kept` it waits for the end of a
        pause, or with `until_idle` ignores it."""
        obeys_pause = not (is_kept and self._until_idle)
        ids, event = {one.id for one in batch}, events.build_event(one.record for one in batch)
        for attempt in itertools.count():
            try:
                if (response := await self._call(batch, event, is_retry=attempt > 0, obeys_pause=obeys_pause)) is None:
                    break
                failed = self._read_response(response, ids)
            except _Paused:
                if not is_kept:
                    break
                await self._wait(FRESH_S)
                if self._stopping.is_set():
                    break
            except Unavailable as error:
                if self._until_idle:
                    raise
                self._log.warning("function_unavailable", reason=str(error))
                self._backoff.failures += 1
                await self._pause()
                if self._stopping.is_set():
                    break
            except FunctionError as error:
                self._log.error("function_failed", messages=len(batch), first=batch[0].id, reason=str(error))
                self._backoff.failures += 1
                return ids
            else:
                self._backoff.reset()
                return failed
        return None

    async def _call(self, batch: list[_Lease], event: bytes, *, is_retry: bool, obeys_pause: bool) -> bytes | None:
        """Calls the function once, and returns its response, or none if a lease was lost. Raises _Paused."""
        async with self._turns:
            has_waited = is_retry or time.monotonic() - batch[0].began_s > FRESH_S
            if obeys_pause and has_waited and await self.source.check_paused():
                raise _Paused
            await self._renew([one for one in batch if one.handle in self._leases])
            if not all(one.handle in self._leases for one in batch):
                return None
            for lease in batch:
                lease.is_in_call = True
            try:
                return await self.function.invoke(event)
            finally:
                for lease in batch:
                    lease.is_in_call = False

    async def _renew(self, leases: list[_Lease]) -> None:
        """Restarts the leases that have waited, before the function can change them."""
        now_s, length_s = time.monotonic(), self.source.lease_s
        aged = [one for one in leases if now_s - one.began_s > min(length_s / 10, MARGIN_S)]
        for lease in aged:
            lease.began_s, lease.is_extended = now_s, False
            self.source.change(lease.handle, Change("extend", length_s))
        for lease in leases:
            lease.extend_at_s = lease.began_s + length_s - min(length_s / 2, MARGIN_S)
        while aged := [one for one in aged if one.confirmed_s < now_s and one.handle in self._leases]:
            self._changed.clear()
            await self._changed.wait()

    def _read_response(self, response: bytes, ids: set[str]) -> set[str]:
        if self._mapping.report_batch_item_failures:
            if failed := events.read_failures(response, ids):
                self._log.warning("batch_items_failed", messages=len(failed), first=min(failed))
            return failed
        with suppress(FunctionError):
            if events.read_failures(response, ids):
                hint = "as on Lambda, these messages are deleted unless the mapping has ReportBatchItemFailures"
                self._log.warning("batch_item_failures_ignored", hint=hint)
        return set()

    async def _pause(self) -> None:
        await self._wait(self._backoff.compute_s(self._backoff.failures))

    async def _wait(self, seconds: float) -> None:
        """Waits for this time, or until a stop."""
        with suppress(TimeoutError):
            await asyncio.wait_for(self._stopping.wait(), seconds)

    def _end(self, lease: _Lease, outcome: str, change: Change) -> None:
        if self._leases.pop(lease.handle, None):
            self.outcomes[outcome] += 1
            self.source.change(lease.handle, change)

    def _fail(self, leases: Iterable[_Lease]) -> None:
        for lease in leases:
            if lease.handle in self._leases:
                self.outcomes["failed"] += 1
                lease.record = b""
                if not self._until_idle:
                    self._leave(lease)

    def _leave(self, lease: _Lease) -> None:
        """Lets a failed message return after the queue's visibility timeout. Changes only a lease that is longer than
        the queue's own: the function may have set a delay itself."""
        del self._leases[lease.handle]
        if self.source.visibility_s < (self.source.extension_s if lease.is_extended else self.source.lease_s):
            self.source.change(lease.handle, Change("requeue", self.source.visibility_s))

    def _note_extension(self, handle: str, sent_s: float, length_s: float) -> None:
        if lease := self._leases.get(handle):
            lease.confirmed_s, lease.held_until_s = sent_s, sent_s + length_s

    def _lose(self, handle: str) -> None:
        """Handles an extension that the server has refused. A lease that is gone before its time was ended on purpose,
        as by the function, whose outcome then counts."""
        if (lease := self._leases.get(handle)) and lease.is_in_call and time.monotonic() < lease.held_until_s:
            lease.extend_at_s = math.inf
        elif (lease := self._leases.pop(handle, None)) and lease.record:
            self.outcomes["lost"] += 1
            self._log.warning("lease_lost", message=lease.id, hint="it was deleted, or may be delivered again")
