"""Stamps leases with the time at which the store gets them, which orders those of one receive (leases.py). Those that
no caller waits for are collected by queue, and written some milliseconds later."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import structlog
from msgspec.structs import replace

from cqs.errors import CqsError
from cqs.store.interface import Lease
from cqs.store.lease_buffer import LeaseBuffer
from cqs.util.clock import Clock

QUEUES_MAX = 10_000

_log = structlog.get_logger("cqs.store")


class LeaseBuffers:
    """Keeps a buffer for each queue with receives. Belongs to one event loop."""

    def __init__(self, write: Callable[[int, Sequence[Lease]], Awaitable[None]], clock: Clock) -> None:
        self.failures = 0
        """Leases that could not be written: each may cause a duplicate if the cache is lost."""
        self._write, self._clock, self._handed_us = write, clock, 0
        self._buffers: dict[int, LeaseBuffer] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def add(self, storage_id: int, leases: Sequence[Lease]) -> None:
        """Buffers the leases, to be written in the background."""
        buffer = self._buffers.get(storage_id)
        if buffer is None:
            if len(self._buffers) >= QUEUES_MAX:
                self._buffers.pop(next(iter(self._buffers))).flush()
            buffer = self._buffers[storage_id] = LeaseBuffer(lambda ready: self._post(storage_id, ready))
        buffer.add(self._stamp(leases))

    def discard(self, storage_id: int, addresses: Sequence[int]) -> None:
        """Drops the buffered leases of messages that are being deleted."""
        if (buffer := self._buffers.get(storage_id)) is not None:
            buffer.discard(addresses)

    async def write(self, storage_id: int, leases: Sequence[Lease]) -> None:
        """Writes the leases at once, and drops their messages' buffered ones, unless those are of a later receive."""
        if (buffer := self._buffers.get(storage_id)) is not None:
            buffer.overtake(leases)
        await self._write(storage_id, self._stamp(leases))

    async def close(self) -> None:
        """Writes the buffered leases."""
        for buffer in self._buffers.values():
            buffer.flush()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _stamp(self, leases: Sequence[Lease]) -> list[Lease]:
        self._handed_us = handed_us = max(self._handed_us + 1, self._clock.now_ms() * 1_000)
        return [replace(one, handed_us=handed_us) for one in leases]

    def _post(self, storage_id: int, leases: Sequence[Lease]) -> None:
        task = asyncio.ensure_future(self._write_or_log(storage_id, leases))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _write_or_log(self, storage_id: int, leases: Sequence[Lease]) -> None:
        try:
            await self._write(storage_id, leases)
        except CqsError as error:
            self.failures += len(leases)
            _log.warning("leases_not_written", count=len(leases), reason=str(error))
