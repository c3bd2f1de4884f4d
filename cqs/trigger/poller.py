"""Feeds one queue to one function.

    receive ──► filter ──► gather ──► invoke ──► succeeded: deleted
                  └──► deleted          ├──────► failed: left to return after the queue's visibility timeout
                                        └──────► unavailable: the batch is kept, and tried again

Messages are received only while a call could start, and their leases are extended until their outcome is known.

The order of a FIFO queue is the server's: it hands out no message of a group while another is in flight. Only a receive
that is too large for one event needs care here. Its events run in turn, and skip the groups that have failed.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections import Counter, deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import msgspec
import structlog

from cqs.client import CallFailed
from cqs.consumer.transport.source import PAUSE_S_MAX, PAUSE_S_MIN, Change, extend_due
from cqs.consumer.worker.manager import TICK_S
from cqs.limits import RECEIVE_COUNT_MAX
from cqs.trigger import events
from cqs.trigger.events import FunctionError
from cqs.trigger.functions import Function, Unavailable
from cqs.trigger.mapping import Mapping
from cqs.trigger.source import QueueSource

WAIT_S = 2
"""Of a receive. A stop waits for it, since the messages of a cancelled one would stay hidden."""
_log = structlog.get_logger("cqs.trigger")


@dataclass(slots=True, eq=False)
class _Lease:
    source: QueueSource
    handle: str
    extend_at_s: float
    id: str
    group: str | None
    """Only in a FIFO queue."""
    record: bytes
    """Empty once the message has failed."""


class Poller:
    """With `until_idle` it waits for no message, raises what it would otherwise try again, and keeps the leases of
    failed messages until `release`, so that a run tries each message once."""

    def __init__(
        self, mapping: Mapping, function: Function, endpoint: str | None, stopping: asyncio.Event, until_idle: bool
    ) -> None:
        """Raises ConfigError."""
        self.function = function
        self.source = QueueSource(mapping.queue, endpoint, is_retrying=not until_idle)
        self.outcomes: Counter[str] = Counter()
        self._mapping = mapping
        self._filters = events.Filters(mapping.filters)
        self._stopping = stopping
        self._until_idle = until_idle
        self._leases: dict[str, _Lease] = {}
        self._gathered: deque[_Lease] = deque()
        self._slots = asyncio.Semaphore(mapping.concurrency)
        self._changed = asyncio.Event()
        self._pause_s = 0.0
        self._log = _log.bind(queue=self.source.location.name, function=function.name)
        self.source.on_lost, self.source.on_changed = self._lose, self._changed.set

    async def keep_leases(self) -> None:
        """Runs until cancelled."""
        while True:
            await asyncio.sleep(TICK_S)
            extend_due(self._leases.values(), self.source.lease_s, time.monotonic())

    async def poll(self) -> None:
        """Returns when the calls have ended, after a stop or, with `until_idle`, an empty receive."""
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
        """Until the server has confirmed all changes but so many."""
        while self.source.unacknowledged > count:
            self._changed.clear()
            await self._changed.wait()

    async def _gather(self) -> None:
        """Until the batch is full or its window has passed, which begins with the first message."""
        size = sum(len(one.record) + 1 for one in self._gathered)
        end_s = time.monotonic() + self._mapping.window
        while not self._stopping.is_set():
            room, left_s = self._mapping.batch_size - len(self._gathered), end_s - time.monotonic()
            if self._gathered and (room <= 0 or size >= events.RECORDS_BYTES_MAX or left_s <= 0):
                return
            wait_s = 0 if self._until_idle else min(WAIT_S, int(left_s)) if self._gathered else WAIT_S
            try:
                messages = await self.source.receive(min(room, RECEIVE_COUNT_MAX), wait_s)
            except CallFailed as error:
                await self.source.pause(error)
                continue
            if not messages and self._until_idle:
                return
            if not messages and not wait_s:
                await asyncio.sleep(TICK_S)
            if not self._gathered:
                end_s = time.monotonic() + self._mapping.window
            size += sum(self._admit(events.build_record(one, self.source.arn)) for one in messages)
            if not self._gathered:  # filters may be deleting everything
                await self.wait_for_changes()

    def _admit(self, record: dict[str, Any]) -> int:
        """The bytes that it adds to an event."""
        handle, extend_at_s = record["receiptHandle"], time.monotonic() + self.source.lease_s / 3
        group = record["attributes"]["MessageGroupId"] if self._mapping.is_fifo else None
        lease = _Lease(self.source, handle, extend_at_s, record["messageId"], group, msgspec.json.encode(record))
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
        """Occupies a slot, also during the pause after a failure."""
        failed_groups: set[str | None] = set()
        for batch in batches:
            self._fail(one for one in batch if one.group in failed_groups)
            if batch := [one for one in batch if one.group not in failed_groups]:
                if (failed := await self._invoke(batch)) is None:
                    for lease in itertools.chain(*batches):
                        if lease.record:
                            self._end(lease, "given_back", Change("requeue", 0))
                    break
                failed_groups.update(one.group for one in batch if one.id in failed)
                self._fail(one for one in batch if one.id in failed)
                for lease in batch:
                    if lease.id not in failed:
                        self._end(lease, "completed", Change("complete"))
        if self._pause_s and not self._until_idle:
            await self._pause()
        self._slots.release()

    async def _invoke(self, batch: list[_Lease]) -> set[str] | None:
        """The ids that have failed; None if a stop or the loss of a lease came before the function could be called."""
        ids, event = {one.id for one in batch}, events.build_event(one.record for one in batch)
        while all(one.handle in self._leases for one in batch):
            try:
                failed = self._read_response(await self.function.invoke(event), ids)
            except Unavailable as error:
                if self._until_idle:
                    raise
                self._log.warning("function_unavailable", reason=str(error))
                self._back_off()
                await self._pause()
                if self._stopping.is_set():
                    break
            except FunctionError as error:
                self._log.error("function_failed", messages=len(batch), first=batch[0].id, reason=str(error))
                self._back_off()
                return ids
            else:
                self._pause_s = 0.0
                return failed
        return None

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

    def _back_off(self) -> None:
        self._pause_s = min(max(2 * self._pause_s, PAUSE_S_MIN), PAUSE_S_MAX)

    async def _pause(self) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._stopping.wait(), self._pause_s)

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
        """Changes only a lease that is longer than the queue's own: the function may have set a delay itself."""
        del self._leases[lease.handle]
        if self.source.visibility_s < self.source.lease_s:
            self.source.change(lease.handle, Change("requeue", self.source.visibility_s))

    def _lose(self, handle: str) -> None:
        if (lease := self._leases.pop(handle, None)) and lease.record:
            self.outcomes["lost"] += 1
            self._log.warning("lease_lost", message=lease.id, hint="it was deleted, or may be delivered again")
