"""Keeps a page of each shard's oldest free messages, for the receives that can't use the cache.

A message is free if it is deliverable and no receive holds it. One that has reached its maximum receive count is left
to the cache, whose next receive moves it to the dead-letter queue. So are those of a pool's tenants with limits, which
only the cache can count.

    store   ░░░░ deleted ░░░░ ·· held ·· ab·ab·ab·ab │ ababab …
                                         └── page ───┘
            ├───────────── behind ───────────────────►├──── ahead ────►

Two cursors read for a page, beside the receives. So a receive waits only if the page is empty, and a slow read of
one cursor does not hold up the other. The cursor ahead continues a page that runs short, and never returns to the
tombstones that it has passed. The cursor behind goes over messages that were dropped from the page. Now and then it
restarts from the beginning, which finds the messages that have become free again or were stored late. Each pause is a
multiple of what the read before it took, so searching takes only part of the time, however slow the store is and
however many messages are hidden.

A page only proposes messages: each is checked against the store before it is delivered (`fallback`). It holds no
contents, since reading them is that check.
"""

import asyncio
import math
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from operator import attrgetter

from cachetools import LRUCache, TTLCache

from cqs.coherence.entries import compute_free_ms
from cqs.coherence.recovery import consistency_hint
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.errors import CqsError
from cqs.model import ids
from cqs.model.pool import tenant_of
from cqs.model.queue import Queue
from cqs.model.sharding.rendezvous import Ring
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Lease, Stored
from cqs.util.aio import run_eagerly
from cqs.util.failures import report_failure

KEPT_MAX, KEPT_S = 100_000, 300.0
"""The most messages in all pages, at about 0.3 kB each, and how long an unused page is kept."""
FRESH_S = 1.0
"""A page that has messages is used for at least this long before a restart."""
LOW_WATER = 500
"""The page of a backlog is continued when it has fewer messages, so that the read ends before they are gone."""
BEHIND_WAIT_S = 1.0
"""How long a receive waits for the cursor behind. New messages may be waiting meanwhile."""
CREDIT_MAX = 5
"""A shard counts as busy for one empty read for each message that it has had, and for this many at most."""
OVERLAP_MS = 2_000
"""Reads go over the newest messages again, since those with earlier addresses may still be on their way."""
END_PAUSE, RESTART_PAUSE = 3, 10
"""The pauses after a read that found the end of the queue, and before a restart, in multiples of the read's time."""
END_PAUSE_S_MAX, RESTART_PAUSE_S_MAX = 1.0, 3.0
"""Their limits. A restart that took longer than its limit is followed by a pause of its own length."""
SKIPPED_MIN, SKIPPED_MAX, PAUSE_S_PER_SKIPPED = 1_000, 200_000, 0.0001
"""This many hidden messages also postpone the restart. One read skips SKIPPED_MAX, and the next goes on from there."""
CONTESTED_S = 10.0
_PAGE_WEIGHT = 5
_ADDRESS = attrgetter("address")
_UNREADABLE_MAX = 10_000


@dataclass(slots=True, eq=False)
class Cursor:
    """Tracks one of the two series of reads for a page."""

    next: int = 0
    """The address at which the next read goes on."""
    skipped: int = 0
    """How many hidden messages its reads have passed since the last restart."""
    read: asyncio.Task[Exception | None] | None = None
    """Its latest read, which returns the error if it fails."""
    removed: set[int] = field(default_factory=set)
    """The messages that were taken off the page during that read, which may have seen them as free."""

    @property
    def is_reading(self) -> bool:
        return self.read is not None and not self.read.done()

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Begins a read now, unless one is under way. A failure of the store is not logged: the receive that finds the
        page empty meets it too."""

        async def run() -> Exception | None:
            try:
                await work()
            except Exception as error:
                if not isinstance(error, CqsError):
                    report_failure(error)
                return error
            return None

        if not self.is_reading:
            self.read = run_eagerly(run(), asyncio.get_running_loop())

    async def wait(self, timeout_s: float) -> None:
        """Returns when the read under way has ended, or after `timeout_s`."""
        if self.read is not None and self.is_reading:
            await asyncio.wait([self.read], timeout=timeout_s)

    def cancel(self) -> None:
        if self.read is not None:
            self.read.cancel()


@dataclass(slots=True, eq=False)
class Page:
    """Holds the messages of one shard that were free when they were read. Times are of the monotonic clock."""

    free: list[Stored] = field(default_factory=list)
    foreign_partitions: set[int] = field(default_factory=set)
    """The partitions that are assigned to other nodes."""
    ahead: Cursor = field(default_factory=Cursor)
    behind: Cursor = field(default_factory=lambda: Cursor(ids.END))
    dropped: int = ids.END
    """The lowest address of the messages that were dropped, although they may still be free."""
    has_more: bool = False
    """Whether the last read ahead stopped before the newest messages."""
    credit: int = 0
    """For how many more empty reads the shard counts as busy."""
    waiting: int = 0
    """How many receives wait for a read."""
    restarted_s: float = -math.inf
    restart_s: float = math.inf
    read_s: float = -math.inf
    """When the next restart and the next read ahead are due. No restart is due while one is under way."""
    contested_s: float = -math.inf
    """Until when another node is taken to serve the shard too."""

    def is_foreign(self, address: int) -> bool:
        return ids.partition_of(address) in self.foreign_partitions


class Pages(Mechanism):
    """Chooses the messages that receives try to take from the store. A shard has one page on each node."""

    leases: FallbackLeases

    def __post_init__(self) -> None:
        super().__post_init__()
        self._by_shard: TTLCache[int, Page] = TTLCache(KEPT_MAX, KEPT_S, self.clock.monotonic_s, _weigh)
        self._unreadable: LRUCache[int, None] = LRUCache(_UNREADABLE_MAX)

    async def fill(self, queue: Queue, wanted: int, *, wants_oldest: bool = False) -> Page:
        """Returns the shard's page, at once if it has messages, and starts the reads that are due for `wanted` more.
        The page is empty only after a read that began during this call. With `wants_oldest`, an empty page also waits
        for the cursor behind, whose messages are older than those that the cursor ahead may find first. Raises
        StoreUnavailable."""
        page = self._by_shard.setdefault(queue.storage_id, Page())
        now_s = self.clock.monotonic_s()
        if now_s >= max(page.restart_s, page.restarted_s + FRESH_S * bool(page.free)) and not page.behind.is_reading:
            page.behind.next, page.behind.skipped, page.ahead.skipped, page.restart_s = 0, 0, 0, math.inf
        if page.free:
            self._start_behind(queue, page, wanted)
            if now_s >= page.read_s and self._is_short(page, wanted):
                page.ahead.start(partial(self._read_ahead, queue, page, wanted))
        if page.free:
            return page
        page.waiting += 1
        try:
            await self._wait_for_reads(queue, page, wanted)
            if wants_oldest:
                await self._wait_for_dropped(queue, page, wanted)
        except asyncio.CancelledError:
            page.ahead.cancel()
            page.behind.cancel()
            raise
        finally:
            page.waiting -= 1
        return page

    def is_busy(self, queue: Queue) -> bool:
        """Returns whether the shard's page has messages, or has lately had some."""
        page = self._by_shard.get(queue.storage_id)
        return page is not None and bool(page.free or page.credit)

    def pick(self, queue: Queue, page: Page, count_max: int, k: int | None) -> list[Stored]:
        """Returns up to `count_max` of the page's messages: random ones of the K oldest, and without K its first."""
        is_free = self._build_filter(queue)
        if k is None:
            picked = list(islice(filter(is_free, page.free), count_max))
        else:
            free = sorted(filter(is_free, page.free), key=_ADDRESS)
            picked = [free[at] for at in consistency_hint.pick(k, len(free), count_max, self.shared.rng)]
        if len(picked) < count_max:
            page.free = picked.copy()
        return picked

    def remove(self, page: Page, addresses: Sequence[int]) -> None:
        """Takes messages off the page that this node is about to hide."""
        gone = set(addresses)
        page.free = [one for one in page.free if one.address not in gone]
        for cursor in (page.ahead, page.behind):
            if cursor.is_reading:
                cursor.removed |= gone

    def rewind(self, page: Page, removed: Sequence[int] = ()) -> None:
        """Empties a page that has proved stale. Its messages are read again, and so are those `removed` from it that
        were not leased."""
        page.dropped, page.free = min([page.dropped, *removed, *map(_ADDRESS, page.free)]), []

    def record_rival(self, page: Page, addresses: Sequence[int]) -> None:
        """Records that other nodes have taken these messages. They will have gone on in their own partitions, so the
        page's messages of those are stale. They are read again when this node has none of its own left."""
        page.contested_s = self.clock.monotonic_s() + CONTESTED_S
        self.remove(page, addresses)
        if any(map(page.is_foreign, addresses)):
            page.dropped = min([page.dropped, *filter(page.is_foreign, map(_ADDRESS, page.free))])
            page.free = [one for one in page.free if not page.is_foreign(one.address)]

    def pass_over(self, addresses: Sequence[int]) -> None:
        """Records that these messages could not be read. They are deleted or damaged, and no longer count as free."""
        self._unreadable.update(dict.fromkeys(addresses))

    def is_lease_over(self, queue: Queue, lease: Lease | None) -> bool:
        """Returns whether a message with this last lease may be received from the store."""
        receives_max = self.registry.get_receives_max(queue) or sys.maxsize
        if lease is None:
            return True
        return compute_free_ms(queue, lease) <= self.clock.now_ms() and lease.receive_count < receives_max

    def _build_filter(self, queue: Queue) -> Callable[[Stored], bool]:
        now_ms, retention_ms, pool = self.clock.now_ms(), queue.settings.retention_ms, queue.pool
        ours = self.leases.get_active(shard_of(queue), now_ms)
        return lambda one: (
            one.visible_ms <= now_ms < one.sent_ms + retention_ms
            and one.address not in ours
            and one.address not in self._unreadable
            and (one.lease is None or self.is_lease_over(queue, one.lease))
            and (pool is None or not pool.is_limited(tenant_of(one.group)))
        )

    def _measure_share(self) -> int:
        """Returns how many messages one read may add, so that the pages of many backlogs do not evict each other."""
        return KEPT_MAX // (2 * len(self._by_shard) or 1)

    def _is_short(self, page: Page, wanted: int) -> bool:
        """Returns whether the page needs more messages. Those that a rival is likely to take do not count, unless they
        fill the page."""
        low = max(wanted, min(LOW_WATER, self._measure_share() // 2) if page.has_more else 0)
        if self.clock.monotonic_s() < page.contested_s and len(page.free) < 4 * low:
            return sum(not page.is_foreign(one.address) for one in page.free) < low
        return len(page.free) < low

    async def _wait_for_reads(self, queue: Queue, page: Page, wanted: int) -> None:
        """Returns when the page has messages, or both cursors have found none."""
        earlier = page.ahead.read
        while not page.free:
            read = page.ahead.read
            if read is not None and read is not earlier and read.done() and not read.cancelled():
                if error := read.result():
                    raise error
                break
            if not page.ahead.is_reading and (pause_s := page.read_s - self.clock.monotonic_s()) > 0:
                await self.clock.sleep(pause_s)
            self._start_behind(queue, page, wanted)
            page.ahead.start(partial(self._read_ahead, queue, page, wanted))
            if page.ahead.is_reading:
                await _wait_for_any(page)
        await _wait_for_any(page, BEHIND_WAIT_S)

    async def _wait_for_dropped(self, queue: Queue, page: Page, wanted: int) -> None:
        """Has the page's dropped messages read again, and waits for them.

        A read that is under way may not reach them:

            behind   a restart, up to m3 ──────────────────────────────────► finds nothing
            ahead    m3 … m9 ──► the page is stale, and dropped ──► m8, m9    m4 … m7 would come after m8
        """
        await page.behind.wait(BEHIND_WAIT_S)
        if page.dropped < page.ahead.next and not page.behind.is_reading:
            page.behind.next = min(page.behind.next, page.dropped)
            page.behind.start(partial(self._read_behind, queue, page, wanted))
            await page.behind.wait(BEHIND_WAIT_S)

    def _start_behind(self, queue: Queue, page: Page, wanted: int) -> None:
        """Starts a read behind, for a restart or for a short page. In a backlog, dropped messages wait for the next
        restart, since the cursor ahead finds others."""
        behind = page.behind
        if behind.is_reading:
            return
        if is_short := self._is_short(page, wanted):
            if page.dropped < page.ahead.next and not (page.free and page.has_more):
                behind.next, page.dropped = min(behind.next, page.dropped), ids.END
            elif page.dropped >= page.ahead.next and not page.ahead.is_reading:
                page.dropped = ids.END
        if behind.next < page.ahead.next and (is_short or page.restart_s == math.inf):
            behind.start(partial(self._read_behind, queue, page, wanted))

    async def _read_ahead(self, queue: Queue, page: Page, wanted: int) -> None:
        """Continues the page. The first reads count as a restart."""
        ahead, began_s = page.ahead, self.clock.monotonic_s()
        recent = ids.first_at(self.clock.now_ms() - OVERLAP_MS)
        found, end = await self._read(queue, page, ahead, ids.END, wanted)
        now_s = self.clock.monotonic_s()
        if found or end == ids.END:
            ahead.next = min(end, max(recent, ahead.next if ahead.skipped >= SKIPPED_MAX else 1))
            if page.restarted_s == -math.inf:
                self._schedule_restart(page, ahead, began_s)
        page.has_more = end < recent
        page.read_s = now_s + (0 if page.has_more else min(END_PAUSE * (now_s - began_s), END_PAUSE_S_MAX))
        page.credit = min(page.credit + found, CREDIT_MAX) if found else max(0, page.credit - 1)

    async def _read_behind(self, queue: Queue, page: Page, wanted: int) -> None:
        """Reads on toward the cursor ahead."""
        behind, began_s, goal = page.behind, self.clock.monotonic_s(), page.ahead.next
        if behind.next <= page.dropped:
            page.dropped = ids.END
        found, end = await self._read(queue, page, behind, goal, wanted)
        behind.next = ids.END if end == goal else end
        if page.restart_s == math.inf and (found or end == goal):
            self._schedule_restart(page, behind, began_s)

    def _schedule_restart(self, page: Page, cursor: Cursor, began_s: float) -> None:
        page.restarted_s = self.clock.monotonic_s()
        took_s = page.restarted_s - began_s
        skipping_s = cursor.skipped * PAUSE_S_PER_SKIPPED if cursor.skipped >= SKIPPED_MIN else 0
        page.restart_s = page.restarted_s + max(min(RESTART_PAUSE * took_s, RESTART_PAUSE_S_MAX), took_s, skipping_s)

    async def _read(self, queue: Queue, page: Page, cursor: Cursor, goal: int, wanted: int) -> tuple[int, int]:
        """Replaces a stretch of the page with the free messages that the store has there. Returns their number, and
        the address at which the stretch ends. What the other cursor adds meanwhile is newer, and stays."""
        start, before, cursor.removed = cursor.next, list(map(_ADDRESS, page.free)), set()
        found, end = await self._scan(queue, cursor, goal, wanted)
        outdated = {address for address in before if start <= address < end}
        found = [one for one in found if one.address not in cursor.removed]
        if found and not (page.free or page.waiting):
            self.waiters.wake(queue.uid, len(found), queue.shard)
        self._sort(queue, page, [*(one for one in page.free if one.address not in outdated), *found])
        self._by_shard[queue.storage_id] = page
        return len(found), end

    async def _scan(self, queue: Queue, cursor: Cursor, goal: int, wanted: int) -> tuple[list[Stored], int]:
        """Returns the next free messages, and the address up to which the store was read. A scan that fails keeps its
        way past hidden messages."""
        found, skipped_max = list[Stored](), cursor.skipped + SKIPPED_MAX
        share = max(wanted, self._measure_share())
        async with aclosing((self.scans.quick_scan or self.store.scan)(queue, cursor.next, goal)) as scan:
            async for stored in scan:
                free = list(filter(self._build_filter(queue), stored))
                found += free
                cursor.skipped += len(stored) - len(free)
                if not found:
                    cursor.next = stored[-1].address + 1
                if len(found) > share:
                    return found[:share], found[share].address
                if len(found) >= wanted or cursor.skipped >= skipped_max:
                    return found, stored[-1].address + 1
        return found, goal

    def _sort(self, queue: Queue, page: Page, free: Sequence[Stored]) -> None:
        """Makes these messages the page. Rendezvous hashing assigns each partition to a node, which takes its own
        partitions first. So nodes meet only where theirs are empty. A node that has met a rival takes the foreign
        messages from their far end, since the owner begins with the oldest. A partition's messages stay together,
        because they can share requests."""
        by_partition: dict[int, list[Stored]] = {}
        for one in sorted({one.address: one for one in free}.values(), key=_ADDRESS):
            by_partition.setdefault(ids.partition_of(one.address), []).append(one)
        page.foreign_partitions = self.find_foreign_partitions(queue, list(by_partition))
        own, foreign = list[Stored](), list[Stored]()
        for partition, messages in by_partition.items():
            (foreign if partition in page.foreign_partitions else own).extend(messages)
        page.free = own + (foreign[::-1] if self.clock.monotonic_s() < page.contested_s else foreign)

    def find_foreign_partitions(self, queue: Queue, partitions: Sequence[int]) -> set[int]:
        """Returns those of the partitions that are assigned to other nodes."""
        nodes = [node.name for node in self.cluster.membership.nodes if node.is_open]
        if len(nodes) < 2:
            return set()
        ring = Ring(dict.fromkeys(nodes, 1.0))
        return {
            partition
            for partition in partitions
            if ring.owner(b"%d/%d" % (queue.storage_id, partition)) != self.cluster.name
        }


def _weigh(page: Page) -> int:
    return _PAGE_WEIGHT + len(page.free)


async def _wait_for_any(page: Page, timeout_s: float | None = None) -> None:
    """Waits until one of an empty page's reads has ended. Raises its error if the page is still empty."""
    reads = [cursor.read for cursor in (page.ahead, page.behind) if cursor.read is not None and cursor.is_reading]
    if reads and not page.free:
        ended, _ = await asyncio.wait(reads, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        for read in reads:
            if read in ended and not (page.free or read.cancelled()) and (error := read.result()):
                raise error
