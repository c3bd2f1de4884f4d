"""Deletes messages past their retention from the store. Deletion is permanent, so no single clock decides it:

    a node whose clock jumped ahead       fills a shard: every message looks too old ┐
    a Redis whose clock jumped ahead      drops every message that is requested      ┴─► and the store still has them

The earlier of this node's clock and the store's decides, with a tolerance of SKEW_MS_MAX for messages dropped by a
cache. A message expired by neither clock becomes dirty and is put back; one expired by only one of them is left to the
next fill or sweep.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import structlog

from cqs import ids
from cqs.clock import Clock
from cqs.cluster.cluster import Cluster
from cqs.cluster.membership import AHEAD_MS_MAX
from cqs.coherence.deletion import delete_from_store
from cqs.coherence.dirty_marks import DirtyMarks
from cqs.coherence.registry import Registry
from cqs.event_listener import EventListener
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Store
from cqs.util.tasks import Background

DELETED_AT_ONCE = 500
PENDING_MAX = 100_000
RETRY_MS = 10_000
SKEW_MS_MAX = 2 * AHEAD_MS_MAX
"""The most that two acceptable clocks may differ by."""
_log = structlog.get_logger("cqs.expiry")


@dataclass(eq=False, kw_only=True)
class Expiry:
    """Deletes in the background, one batch at a time, so that a million messages expiring at once delay no send."""

    clock: Clock
    store: Store
    cluster: Cluster
    registry: Registry
    listener: EventListener
    background: Background
    marks: DirtyMarks

    def __post_init__(self) -> None:
        self.pending: dict[int, tuple[Queue, dict[int, None]]] = {}
        """The addresses to delete, by storage id, in FIFO order. In memory only: a fill finds what is lost here."""
        self._failed_ms: int | None = None

    async def read_earlier_clock_ms(self) -> int:
        """The earlier of this node's clock and the store's. Raises StoreUnavailable."""
        return min(await self._read_clocks_ms())

    async def _read_clocks_ms(self) -> tuple[int, int]:
        here_ms = self.clock.now_ms()
        return here_ms, here_ms if self.cluster.is_standalone else await self.cluster.coordination.now_ms()

    def schedule(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Starts deleting messages that the cache dropped or a fill found expired."""
        if addresses:
            self.pending.setdefault(queue.storage_id, (queue, {}))[1].update(dict.fromkeys(addresses))
            self.background.start_in_turn("delete_expired", self._delete_pending)

    def is_behind(self, queue: Queue) -> bool:
        """Whether so many of its messages wait to be deleted that nobody should look for more."""
        return len(self.pending.get(queue.storage_id, (queue, ()))[1]) >= PENDING_MAX

    def retry(self) -> None:
        """Resumes deleting if the last failure is RETRY_MS ago, or the clock was set back. Cheap; call it often."""
        if self._failed_ms is not None and not 0 <= self.clock.now_ms() - self._failed_ms < RETRY_MS:
            self._failed_ms = None
            self.background.start_in_turn("delete_expired", self._delete_pending)

    async def _delete_pending(self) -> None:
        """A batch that fails goes behind all other queues, so that it holds up none."""
        while self.pending:
            queue, addresses = next(iter(self.pending.values()))
            batch = [addresses.popitem()[0] for _ in range(min(DELETED_AT_ONCE, len(addresses)))][::-1]
            if not addresses:
                del self.pending[queue.storage_id]
            try:
                await self._delete_if_expired(queue, batch)
            except Exception:
                _, others = self.pending.pop(queue.storage_id, (queue, {}))
                self.pending[queue.storage_id] = queue, dict.fromkeys(batch) | others
                self._failed_ms = self.clock.now_ms()
                raise

    async def _delete_if_expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        """The address shows a message's age, but a moved message may be older, so messages with recent addresses are
        read. Idempotent."""
        queue = self.registry.of_storage(queue.storage_id) or queue
        clocks_ms, kept_ms = await self._read_clocks_ms(), queue.settings.retention_ms - SKEW_MS_MAX
        oldest_ms, recent_ms = min(clocks_ms) - kept_ms, max(clocks_ms) - kept_ms
        expired = [address for address in addresses if ids.ms_of(address) <= oldest_ms]
        recent = [address for address in addresses if ids.ms_of(address) > oldest_ms]
        if recent:
            stored = await self.store.describe(queue, recent)
            expired += [message.address for message in stored if message.sent_ms <= oldest_ms]
            early = [message.address for message in stored if message.sent_ms > recent_ms]
            if early:
                _log.warning("expired_too_early", queue=queue.name, count=len(early), hint="a clock may be wrong")
                await self.marks.record_unconfirmed(shard_of(queue), early)
        if expired:
            await self.delete(queue, expired)

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Deletes the messages now, and reports them expired. Idempotent. Raises StoreUnavailable, OutcomeUnknown."""
        await delete_from_store(self.store, self.listener, queue, addresses)
        self.listener.expired(queue, addresses)
