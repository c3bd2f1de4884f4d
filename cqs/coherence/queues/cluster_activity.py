"""Shares among a cluster's nodes which queues are active (`cqs.coherence.queues.activity`).

Before it stores a message, a node writes a mark: a record that the queue was sent to in this period. The sweep, a slow
scan for stored messages that the cache lacks, goes by these marks.

    mark the queue ═══► store.append ═══► cache.put
    once a PERIOD_MS
         └──► marked, for one or two periods ──► the sweep looks for messages that were never put
                └──► active, until it is unmarked and a count finds it empty ──► counted; refilled if lost

A mark is durable and never removed: nodes read only those of the latest periods. What is active is each node's own
knowledge, so a backlog that nobody touches costs no write. A node also learns of backlogs from its own fills, from the
sweep's marks, and by counting a few idle queues with each sample (`cqs.node.statistics`).

In a large cluster, only the node that sweeps reads the marks at every poll, and the others take turns
(`cqs.cluster.roster`). There a node also marks a busy queue for the next period ahead of time, at a moment of its own.
Otherwise all nodes would write all their marks to one partition as a period begins, while sends wait.

No message depends on a mark, since a receive fills an absent shard. So a send succeeds although its mark failed; the
full sweep finds what that hides (`cqs.coherence.recovery.sweep`).
"""

from zlib import crc32

import structlog

from cqs.cache.interface import Residency, ShardSummary
from cqs.cluster.membership import AHEAD_MS_MAX
from cqs.coherence.queues.activity import POLL_S, Activity
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.store.coordination import PERIOD_MS
from cqs.util.coalescer import SerialCoalescer
from cqs.util.failures import isolate

RETRY_S = 10.0
"""After a mark has failed, sends try no other for this long: each attempt may take a timeout."""
EMPTY_KEPT_MS = 120_000
"""For this long, a count that found a shard empty is of use to its refill."""
_log = structlog.get_logger("cqs.activity")


class ClusterActivity(Activity):
    """Tracks which queues may hold messages, through marks that all nodes write to the store before they send."""

    knows_backlogs_at_start = False

    def __post_init__(self) -> None:
        super().__post_init__()
        self._own: dict[int, int] = {}
        """The period of this node's last durable mark of each queue."""
        self._marked: set[int] = set()
        self._were_active: tuple[set[int], set[int]] = set(), set()
        """The active queues just before each of the last two reads, the earlier set first."""
        self._empty_ms: dict[int, int] = {}
        """When each ready shard was counted, if the last count found it empty."""
        self._retry_s = float("-inf")
        self._has_polled = False
        self._writes = SerialCoalescer()

    def was_active(self, queue: Queue) -> bool:
        """Returns whether the queue was already active two polls ago."""
        return queue.storage_id in self._were_active[0]

    def get_empty_ms(self, queue: Queue) -> int:
        """Returns when a recent count found the queue's shard ready and empty, or 0."""
        empty_ms = self._empty_ms.get(queue.storage_id, 0)
        return empty_ms if 0 <= self.clock.now_ms() - empty_ms < EMPTY_KEPT_MS else 0

    def list_marked(self) -> list[Queue]:
        """Returns the queues that have lately been given messages, as of the last read."""
        return self._to_queues(self._marked)

    async def mark(self, queue: Queue) -> None:
        """Records in the store, once a period, that the queue is being sent to. Await this before messages are added to
        the queue in the store. Never raises."""
        storage_id, period = queue.storage_id, self.clock.now_ms() // PERIOD_MS
        own, is_shared = self._own.get(storage_id), self.cluster.membership.roster.stride > 1
        if own == period + 1 and is_shared:
            return
        if own == period:
            if not (is_shared and self._is_renewal_due(storage_id)):
                return
            period += 1
        await self._writes.call(storage_id, [period], lambda periods: self._write(storage_id, max(periods)))
        self._marked.add(storage_id)
        self._active.add(storage_id)

    async def _write(self, storage_id: int, period: int) -> None:
        """Writes the mark, unless a concurrent send has done so, or failed to."""
        if self._own.get(storage_id) != period and self.clock.monotonic_s() >= self._retry_s:
            try:
                await self.cluster.coordination.mark_active(storage_id, period)
                self._own[storage_id] = period
            except (StoreUnavailable, OutcomeUnknown) as error:
                self._retry_s = self.clock.monotonic_s() + RETRY_S
                _log.warning("mark_postponed", reason=str(error))

    def _is_renewal_due(self, storage_id: int) -> bool:
        moment_ms = crc32(f"{self.cluster.name} {storage_id}".encode()) % PERIOD_MS
        return self.clock.now_ms() % PERIOD_MS >= moment_ms

    def record(self, queue: Queue, snapshot: ShardSummary) -> None:
        counts = snapshot.counts
        if counts.ready or counts.in_flight or counts.delayed:
            self._active.add(queue.storage_id)
            self._empty_ms.pop(queue.storage_id, None)
            return
        if snapshot.state.residency is Residency.READY and snapshot.window is None and self.scans.recent_scan:
            self._empty_ms[queue.storage_id] = self.clock.now_ms()
        if queue.storage_id not in self._marked and snapshot.state.residency is not Residency.INITIALIZING:
            self._active.discard(queue.storage_id)

    async def _poll(self) -> None:
        is_due, self._has_polled = not self._has_polled or self.cluster.membership.is_turn(POLL_S), True
        if is_due or self.cluster.maintenance.is_held:
            with isolate("marks"):  # A poll outside this node's turn must not count as its success.
                await self.read()

    async def read(self) -> None:
        """Reads the marks of all nodes, whose clocks may be ahead. Raises StoreUnavailable."""
        now_ms, marked = self.clock.now_ms(), set[int]()
        periods = range(now_ms // PERIOD_MS - 1, (now_ms + 2 * AHEAD_MS_MAX) // PERIOD_MS + 1)
        for period in periods:
            marked |= await self.cluster.coordination.activity_marks(period)
        exists = self.registry.of_storage
        self._own = {one: period for one, period in self._own.items() if period >= periods.start and exists(one)}
        self._empty_ms = {one: at_ms for one, at_ms in self._empty_ms.items() if now_ms - at_ms < EMPTY_KEPT_MS}
        self._marked = marked.union(self._own)
        self._were_active = self._were_active[1], self._active
        self._active = set(filter(exists, self._active)) | self._marked
