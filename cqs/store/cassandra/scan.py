"""Lists a queue's messages in Cassandra, oldest first and without contents.

Every scan reads what lies outside some gaps (gaps.py), and looks up the late arrivals within them. The scans differ in
the gaps that they trust, and so in what they may miss:

    scan                skips the gaps that                              may miss
    scan_recent         its caller assumes, and all unusual partitions   also slow writes, and the end of a burst
    scan_quickly        reads found LATE_MS behind the clock             also slow writes, for RECENT_S
    scan                reads found TRAIL_MS behind the clock            what has expired, or was replicated late
    scan_acknowledged   deep scans have read twice                       what was replicated late
    scan_deep           deep scans have read, and are not due again      what was replicated late, until it is due
    scan_exhaustively   none                                             nothing

Normally the cache answers, and only deep scans read a queue. So deletes start a short scan now and then, which keeps
the stored gaps close to the clock for the day on which the cache is lost.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass

from cachetools import TTLCache

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.store.cassandra.addresses import END_AT, at_of_ms
from cqs.store.cassandra.chores import Chores
from cqs.store.cassandra.deep_scan import DeepScans, Plan
from cqs.store.cassandra.gaps import Gaps
from cqs.store.cassandra.known_gaps import KnownGaps
from cqs.store.cassandra.late_arrivals import LATE_MS, QUEUES_MAX, TRAIL_MS, LateArrivals
from cqs.store.cassandra.merge import Learner, Merge, Reader
from cqs.store.cassandra.messages import Messages
from cqs.store.cassandra.tombstones import PER_SAMPLE, choose_sample
from cqs.store.interface import Stored

PAGE_S = 1.0
"""After this long, a scan yields the messages that it has. A full page may need a read of every partition, which takes
a busy Cassandra longer than a receive waits."""
RECENT_S = 10.0
"""How long quick scans of a queue rely on each other."""
QUIET_MESSAGES = 16
"""A queue with this many new messages may have had a burst, which goes to unusual partitions too."""
ADVANCE_AFTER, ADVANCE_PAUSE_S, ADVANCES_AT_ONCE, ADVANCE_MESSAGES = 50, 10.0, 4, 200
"""A queue's gaps are advanced after about 50 deletes for each partition, and at most once in 10 s. That scan ends after
200 messages."""


@dataclass(slots=True)
class _Recent:
    """Holds what the quick scans of a queue share."""

    known: Gaps
    gaps: Gaps
    """A copy of `known` that follows the clock more closely."""
    late: list[int]
    idle_ms: int
    """A time since which no message is known to have been sent, or 0."""


@dataclass(eq=False)
class Scanner:
    """Scans queues. A scan yields the messages with start ≤ address < end in order, in pages that are not empty.
    Methods raise StoreUnavailable. Belongs to one event loop."""

    reader: Reader
    messages: Messages
    late: LateArrivals
    known: KnownGaps
    deep: DeepScans
    chores: Chores
    partition_count: int

    def __post_init__(self) -> None:
        now_s = self.reader.clock.monotonic_s
        self._recent: TTLCache[int, _Recent] = TTLCache(QUEUES_MAX, RECENT_S, now_s)
        self._advanced: TTLCache[int, None] = TTLCache(QUEUES_MAX, ADVANCE_PAUSE_S, now_s)
        self._advancing: set[int] = set()

    async def scan(self, queue: Queue, start: int, end: int) -> AsyncGenerator[list[Stored]]:
        """Yields all acknowledged messages that have not expired."""
        async for page in (await self._open_known(queue, start, end)).read(start, end, page_s=PAGE_S):
            yield page

    async def scan_quickly(self, queue: Queue, start: int, end: int) -> AsyncGenerator[list[Stored]]:
        """Makes a `scan` for a caller that repeats it. A message may be missing for RECENT_S, if it was stored more
        than LATE_MS after the time in its address, or in an unusual partition of an idle queue."""
        await self.known.time.look()
        settled_ms = self.known.time.now_ms() - LATE_MS
        if (recent := self._recent.get(queue.storage_id)) is None:
            known, late = await self._load(queue)
            idle_ms = settled_ms if await self._is_idle(queue, settled_ms) else 0
            recent = self._recent[queue.storage_id] = _Recent(known, known.copy(), late, idle_ms)
        elif recent.idle_ms and await self._has_woken(queue, recent.idle_ms):
            recent.idle_ms = 0
        end = min(end, ids.first_at(recent.idle_ms) or end)
        learners = [self._build_learner(recent.known), Learner(recent.gaps, at_of_ms(settled_ms), keeps_probes=True)]
        merge = await self._open(queue, recent.gaps, recent.late, start, end, learners)
        async for page in merge.read(start, end, page_s=PAGE_S):
            yield page

    async def scan_recent(self, queue: Queue, empty_ms: int) -> AsyncGenerator[list[Stored]]:
        """Yields the messages of a quiet queue that was empty at this time, from the few partitions to which they go.
        If the queue has not been quiet, it makes a `scan`."""
        since_ms = empty_ms - LATE_MS
        usual, ranges = set(self._list_usual(since_ms)), [(at_of_ms(since_ms), END_AT)]
        merge = Merge(self.reader, queue.storage_id, [ranges * (one in usual) for one in range(self.partition_count)])
        async with aclosing(merge.read(0, ids.END, page_size=QUIET_MESSAGES)) as pages:
            found: list[Stored] = await anext(pages, [])
        if len(found) >= QUIET_MESSAGES:
            async for page in self.scan(queue, 0, ids.END):
                yield page
        elif found:
            yield found

    def _list_usual(self, since_ms: int) -> list[int]:
        return ids.list_first_partitions(since_ms, self.reader.clock.now_ms() + ids.PARTITION_MS, self.partition_count)

    async def _is_idle(self, queue: Queue, since_ms: int) -> bool:
        """Returns whether no partition has a message from this time on, and few can have been deleted."""
        storage_id, at = queue.storage_id, at_of_ms(since_ms)
        if await self.reader.tombstones.find_end(storage_id, at, PER_SAMPLE) < END_AT:
            return False
        return not await self.reader.find_firsts(storage_id, range(self.partition_count), at, END_AT)

    async def _has_woken(self, queue: Queue, idle_ms: int) -> bool:
        """Returns whether an idle queue has a new message, in one of the few partitions to which the first ones go."""
        usual = self._list_usual(idle_ms)
        return bool(await self.reader.find_firsts(queue.storage_id, usual, at_of_ms(idle_ms), END_AT))

    async def scan_acknowledged(self, queue: Queue, start: int, end: int) -> AsyncIterator[list[Stored]]:
        """Yields all messages that this data centre has acknowledged, also expired ones."""
        gaps, late = await asyncio.gather(self.deep.find_settled(queue), self.late.read(queue.storage_id))
        async for page in (await self._open(queue, gaps, late, start, end)).read(start, end):
            yield page

    async def scan_exhaustively(self, queue: Queue, start: int, end: int) -> AsyncIterator[list[Stored]]:
        """Yields all messages, and passes all tombstones."""
        merge = await self._open(queue, Gaps.build_empty(self.partition_count), (), start, end)
        async for page in merge.read(start, end, page_s=PAGE_S):
            yield page

    async def scan_deep(self, queue: Queue, end: int, *, is_incremental: bool = False) -> AsyncIterator[list[Stored]]:
        """Yields the messages that deep_scan.py plans to read. The other scans then get its gaps: in addition to their
        own, or in their place if those hide a message. A scan that fails keeps the gaps that it has found. If it began
        anew, it would have more to read each time, and on a busy store it would never end."""
        plan, late = await self.deep.plan(queue, is_incremental=is_incremental), await self.late.read(queue.storage_id)
        if plan.is_busy:
            with suppress(OutcomeUnknown):
                await self.known.adopt_survivors(queue)
        learner = Learner(plan.gaps, at_of_ms(plan.gaps.stamp_ms - TRAIL_MS))
        known, announced, is_hiding = None, set(late), False
        try:
            async for page in (await self._open(queue, plan.skipped, late, 0, end, [learner])).read(0, end):
                known = known or await self.known.load(queue)
                found = [one.address for one in page if one.address not in announced]
                is_hiding = is_hiding or await self._is_any_hidden(queue, found, (known, plan.last))
                yield page
        except StoreUnavailable:
            await self._keep_gaps(queue, plan, 0, is_hiding=is_hiding)
            raise
        await self._keep_gaps(queue, plan, ids.key_of(end), is_hiding=is_hiding)

    async def _keep_gaps(self, queue: Queue, plan: Plan, end_at: int, *, is_hiding: bool) -> None:
        """Passes on the gaps of a deep scan that has yielded all messages below `end_at`. Never raises."""
        with suppress(StoreUnavailable, OutcomeUnknown):  # The next scans would only read more, or try again.
            await self.deep.finish(queue, plan, end_at)
            if is_hiding:
                await self.known.replace(queue, plan.gaps)
            elif plan.is_busy:
                (await self.known.load(queue)).unite(plan.gaps)
                await self.known.save(queue)

    async def _is_any_hidden(self, queue: Queue, addresses: list[int], all_gaps: Sequence[Gaps]) -> bool:
        """Returns whether one of these messages lies in a gap, and has neither expired nor just been deleted."""
        floor = ids.pack(self.known.find_floor(queue), 0)
        hidden = [one for gaps in all_gaps for one in addresses if one >= floor and _covers(gaps, one)]
        return bool(await self.messages.existing(queue.storage_id, hidden))

    async def find_oldest(self, queue: Queue, start: int) -> int:
        """Returns the lowest address in any shard, expired or not, from `start` on or among the late arrivals; ids.END
        if there is none. It does not read the partitions while a message is at `start`."""
        shards, oldest = queue.list_shards(), ids.END
        for shard in shards:
            found = await self._look_up_late(shard, await self.late.read(shard.storage_id))
            oldest = min(
                [oldest, *(one.address for one in found), *await self.messages.existing(shard.storage_id, [start])]
            )
        for shard in shards if start < oldest else ():
            merge = await self._open(shard, await self.deep.find_settled(shard), (), start, oldest)
            async with aclosing(merge.read(start, oldest, page_size=1)) as pages:
                if page := await anext(pages, None):
                    oldest = page[0].address
        return oldest

    def record_deleted(self, queue: Queue, sample: Sequence[int]) -> None:
        """Records what `choose_sample` chose of deleted messages, and now and then advances the gaps; both in the
        background."""
        storage_id = queue.storage_id
        self.chores.start(self.reader.tombstones.record(storage_id, sample), "low_water_mark_not_saved")
        if queue.is_history:  # Its scans go by no gaps.
            return
        is_free = len(self._advancing) < ADVANCES_AT_ONCE and storage_id not in self._advancing
        if is_free and storage_id not in self._advanced and choose_sample(sample, ADVANCE_AFTER * self.partition_count):
            self._advancing.add(storage_id)
            self._advanced[storage_id] = None
            self.chores.start(self.advance(queue), "low_water_mark_not_advanced")

    async def advance(self, queue: Queue) -> None:
        """Reads the queue up to its first messages, and stores the gaps. May also raise OutcomeUnknown."""
        try:
            end = ids.first_at(self.reader.clock.now_ms() - TRAIL_MS)
            if end <= ids.first_at(queue.created_ms):
                return  # All its tombstones are too young for a gap.
            merge = await self._open_known(queue, 0, end)
            async with aclosing(merge.read(0, end, page_size=ADVANCE_MESSAGES)) as pages:
                await anext(pages, None)
            await self.known.save(queue)
        finally:
            self._advancing.discard(queue.storage_id)

    async def _load(self, queue: Queue) -> tuple[Gaps, list[int]]:
        await self.known.time.look()
        return await asyncio.gather(self.known.load(queue), self.late.read(queue.storage_id))

    async def _open_known(self, queue: Queue, start: int, end: int) -> Merge:
        gaps, late = await self._load(queue)
        return await self._open(queue, gaps, late, start, end, [self._build_learner(gaps)])

    async def _open(
        self, queue: Queue, gaps: Gaps, late: Collection[int], start: int, end: int, learners: Sequence[Learner] = ()
    ) -> Merge:
        """Returns a merge of what lies outside the gaps, and of the late arrivals within them. Both are chosen at one
        moment, since other scans add to the gaps."""
        low, high = ids.key_of(start), ids.key_of(end - 1) + 1
        ranges = gaps.list_all_outside(low, high)
        hidden = [address for address in late if start <= address < end and _covers(gaps, address)]
        return Merge(self.reader, queue.storage_id, ranges, await self._look_up_late(queue, hidden), learners)

    async def _look_up_late(self, queue: Queue, addresses: list[int]) -> list[Stored]:
        found = await self.messages.describe(queue.storage_id, addresses)
        self.late.record_missing(queue.storage_id, set(addresses).difference(one.address for one in found))
        return found

    def _build_learner(self, gaps: Gaps) -> Learner:
        return Learner(gaps, at_of_ms(self.known.time.now_ms() - TRAIL_MS))


def _covers(gaps: Gaps, address: int) -> bool:
    return gaps.covers(ids.partition_of(address), ids.key_of(address))
