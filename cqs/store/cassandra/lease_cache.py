"""Preserves the receive counts of messages whose visibility timeouts run out.

A lease records a receive and its count, but its row in Cassandra ends soon after the timeout. So this process keeps its
leases in memory, by the minute in which they expire.

Most messages are deleted before that, and then nothing has to be written. When a minute has ended, the messages of the
remaining leases are looked up together (another node may have deleted them), and the leases of those that still exist
are written to the table `receives`, where they last as long as their messages. This is called settling the minute.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import structlog

from cqs.store.cassandra.leases import MINUTE_MS
from cqs.store.interface import Lease
from cqs.util.clock import Clock
from cqs.util.failures import report_failure, report_success
from cqs.util.loops import Loop

KEPT_MAX = 100_000
"""The maximum number of leases in memory, at 0.4 kB each. Further ones are written at once."""
GRACE_MS = 2_000
LOOK_S = 5.0
SETTLED_AT_ONCE = 1_000
FAILURE_KEPT_S = 90.0
"""How long a failure counts. A queue's next leases are settled a minute later."""
_log = structlog.get_logger("cqs.store")

Existing = Callable[[int, Sequence[int]], Awaitable[set[int]]]
WriteEnded = Callable[[int, Sequence[Lease]], Awaitable[None]]


class LeaseCache:
    """Keeps this process's leases until they expire, and then stores those whose messages still exist. Belongs to one
    event loop."""

    def __init__(self, clock: Clock, existing: Existing, write_ended: WriteEnded) -> None:
        """`existing(storage_id, addresses)` returns the messages that exist, `write_ended(storage_id, leases)` writes
        leases."""
        self._clock = clock
        self._existing = existing
        self._write_ended = write_ended
        self._minutes: dict[int, dict[int, tuple[int, Lease]]] = {}
        self._minute_of: dict[int, int] = {}
        self.addresses = self._minute_of.keys()
        """The messages whose leases are kept."""
        self._settling = asyncio.Lock()

    def hold(self, storage_id: int, leases: Sequence[Lease]) -> list[Lease]:
        """Keeps unexpired leases, the newest of each message; returns those for which there is no room."""
        now_ms = self._clock.now_ms()
        left_over: list[Lease] = []
        for lease in leases:
            minute = self._minute_of.get(lease.address)
            if minute is not None:
                if self._minutes[minute][lease.address][1].receive_number > lease.receive_number:
                    continue
                self.forget([lease.address])
            if lease.hidden_until_ms <= now_ms:
                continue
            if len(self._minute_of) >= KEPT_MAX:
                left_over.append(lease)
                continue
            minute = lease.hidden_until_ms // MINUTE_MS
            self._minutes.setdefault(minute, {})[lease.address] = (storage_id, lease)
            self._minute_of[lease.address] = minute
        return left_over

    def forget(self, addresses: Sequence[int]) -> None:
        """Drops the leases of messages that were deleted, or received again."""
        for address in addresses:
            if (minute := self._minute_of.pop(address, None)) is not None:
                del self._minutes[minute][address]

    def build_loop(self) -> Loop:
        """Returns the loop that settles each minute after its end. A settling in progress outlasts it."""
        effect = "Receive counts are not stored, so messages may reach their dead-letter queue late."
        return Loop("receive counts", effect, lambda: asyncio.shield(self.settle()), LOOK_S)

    async def settle(self, *, is_end: bool = False) -> None:
        """Writes expired leases whose messages still exist; `is_end`: all leases. Never raises."""
        async with self._settling:
            await self._settle_minutes(is_end)

    async def _settle_minutes(self, is_end: bool) -> None:
        over = (self._clock.now_ms() - GRACE_MS) // MINUTE_MS
        for minute in sorted(self._minutes):
            if minute >= over and not is_end:
                return
            kept = self._minutes.pop(minute)
            for address in kept:
                self._minute_of.pop(address, None)
            queues: dict[int, list[Lease]] = {}
            for storage_id, lease in kept.values():
                queues.setdefault(storage_id, []).append(lease)
            for storage_id, leases in queues.items():
                for start in range(0, len(leases), SETTLED_AT_ONCE):
                    await self._settle(storage_id, leases[start : start + SETTLED_AT_ONCE])

    async def _settle(self, storage_id: int, leases: Sequence[Lease]) -> None:
        try:
            there = await self._existing(storage_id, [lease.address for lease in leases])
            await self._write_ended(storage_id, [lease for lease in leases if lease.address in there])
        except Exception as error:
            reason = report_failure(error, storage_id, retry_s=FAILURE_KEPT_S)
            _log.warning("receives_not_written", count=len(leases), reason=reason)
        else:
            report_success(storage_id)
