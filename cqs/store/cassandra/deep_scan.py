"""Plans deep scans: the repeated background reads that also find the messages which ordinary scans of a queue miss.

A message can get into a gap (gaps.py) unannounced. Cassandra may replicate it late, from another data centre, a hint or
a repair, or a paused node may write it late. So deep scans go by gaps of their own, and each first reopens some:

    revisits    old ranges, on a fixed schedule (revisits.py)
    rescans     old ranges, after a Cassandra node has returned or a repair has ended (rescans.py)

It then reads all that is no gap, as any scan does. An incremental scan, for a backlog that nobody consumes, reads only
what it has reopened and what is new.

A queue with more than FEW tombstones in a partition is called busy. The gaps of its deep scans are stored, so that the
next leader goes on from there. Their stamp is the time at which their scan began.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from cachetools import LRUCache

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.store.cassandra import revisits
from cqs.store.cassandra.addresses import END_AT, TTL_S_MAX, Range, at_of_ms
from cqs.store.cassandra.clock import EarlierClock
from cqs.store.cassandra.gaps import Gaps
from cqs.store.cassandra.late_arrivals import QUEUES_MAX, TRAIL_MS
from cqs.store.cassandra.rescans import SLOT_MS, Rescans
from cqs.store.cassandra.stored_gaps import StoredGaps
from cqs.store.cassandra.tombstones import Tombstones

FEW = 100
"""How many tombstones of a partition every scan may read again."""


class Plan(NamedTuple):
    """Describes a deep scan."""

    last: Gaps
    """What the last scan has left."""
    gaps: Gaps
    """What this scan adds to, and leaves to the next."""
    skipped: Gaps
    """What it does not read. That is more than `gaps` only for an incremental scan."""
    is_busy: bool


class _Finished(NamedTuple):
    gaps: Gaps
    resume_at: int
    """Where the messages begin that are new to the next scan."""


@dataclass(eq=False)
class DeepScans:
    """Plans deep scans, and keeps their gaps by storage id. Methods raise StoreUnavailable."""

    stored: StoredGaps
    time: EarlierClock
    tombstones: Tombstones
    rescans: Rescans

    def __post_init__(self) -> None:
        self._finished: LRUCache[int, _Finished] = LRUCache(QUEUES_MAX)

    async def plan(self, queue: Queue, *, is_incremental: bool = False) -> Plan:
        """Returns the plan of a deep scan that begins now. It is incremental only if the caller asks for that, this
        node made the last scan, no full look is due, and few messages have come and gone since."""
        await self.time.look()
        now_ms, oldest_at, own = self.time.now_ms(), self._find_oldest_at(queue), self._finished.get(queue.storage_id)
        if await self._find_busy_at(queue, oldest_at) < END_AT:
            with suppress(StoreUnavailable, OutcomeUnknown):  # Until the next scan does it, reads are only shorter.
                await self.tombstones.trim(queue.storage_id)
        busy_at = await self._find_busy_at(queue, oldest_at)
        last = await self._find_last(queue, is_busy=busy_at < END_AT)
        is_own, last_ms = own is not None and own.gaps is last, last.stamp_ms or now_ms

        # Another node's schedule of rescans differs a little, so after its scan this one begins earlier.
        due = self.rescans.list_due(queue.created_ms, last_ms - (0 if is_own else 2 * SLOT_MS), now_ms)
        aged = revisits.list_aged(queue.settings.retention_ms, last_ms, now_ms)
        may_skip = is_incremental and is_own and not revisits.is_full_look_due(last_ms, now_ms)
        if own and may_skip and await self._find_busy_at(queue, own.resume_at) == END_AT:
            due += [*aged, (min(own.resume_at, at_of_ms(now_ms - TRAIL_MS)), END_AT)]
            skipped = Gaps([(0, END_AT)] * len(last.bounds))
        else:
            due += [one for one in aged if one[1] > busy_at]  # Looking back covers what lies before the tombstones.
            due += [await self._find_look_back(queue, last_ms, now_ms), (at_of_ms(now_ms - TRAIL_MS), END_AT)]
            skipped = None

        gaps = Gaps(last.bounds.copy(), now_ms)
        for one in (gaps, skipped) if skipped else (gaps,):
            for low, high in due:
                one.reopen(low, high)
            one.add(0, oldest_at)
        return Plan(last, gaps, skipped or gaps, busy_at < END_AT)

    async def finish(self, queue: Queue, plan: Plan, end_at: int) -> None:
        """Records that the plan was read up to `end_at`. May also raise OutcomeUnknown."""
        self._finished[queue.storage_id] = _Finished(plan.gaps, min(end_at, at_of_ms(plan.gaps.stamp_ms - TRAIL_MS)))
        if plan.is_busy:
            await self.stored.save(queue.storage_id, plan.gaps, Gaps(plan.last.bounds))

    async def find_settled(self, queue: Queue) -> Gaps:
        """Returns the gaps that hold no acknowledged message, not even an expired one, except for late arrivals. In a
        busy queue, those are the gaps that deep scans have read twice."""
        gaps = Gaps.build_empty(self.stored.partition_count)
        if await self._find_busy_at(queue, 0) < END_AT:
            gaps = (await self._find_last(queue, is_busy=True)).copy()
            gaps.reopen(revisits.find_settled_at(gaps.stamp_ms), END_AT)
        gaps.add(0, at_of_ms(queue.created_ms - TRAIL_MS))
        return gaps

    async def _find_last(self, queue: Queue, *, is_busy: bool) -> Gaps:
        """Returns the gaps of this node's last scan, or the stored ones if those are later."""
        own = self._finished.get(queue.storage_id)
        last = own.gaps if own else Gaps.build_empty(self.stored.partition_count)
        if is_busy and (stored := await self.stored.read_marks(queue.storage_id)).stamp_ms > last.stamp_ms:
            await self.stored.add_lists(queue.storage_id, stored)
            return stored
        return last

    async def _find_look_back(self, queue: Queue, last_ms: int, now_ms: int) -> Range:
        """Returns the range at which the scan looks back. It ends after FEW tombstones. A node's first scan of a queue
        looks back all the way."""
        start_at = self._find_oldest_at(queue)
        if queue.storage_id in self._finished and not revisits.is_full_look_due(last_ms, now_ms):
            start_at = max(start_at, revisits.find_look_back_at(last_ms, now_ms))
        return start_at, await self._find_busy_at(queue, start_at)

    async def _find_busy_at(self, queue: Queue, start_at: int) -> int:
        return await self.tombstones.find_end(queue.storage_id, start_at, FEW)

    def _find_oldest_at(self, queue: Queue) -> int:
        return at_of_ms(max(queue.created_ms, self.time.now_ms() - TTL_S_MAX * 1_000) - TRAIL_MS)
