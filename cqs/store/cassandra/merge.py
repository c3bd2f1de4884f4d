"""Reads ranges of a queue's partitions, merges their messages in address order, and records the gaps that it finds.

Each partition has a cursor, and the cursors that are furthest behind take the next step. A step is one of three reads:

    a probe    Several cursors stand at the same range. One query tells where the messages of 20 partitions begin.
               Most partitions of most queues are empty, and are never read by themselves.
    a lookup   The ranges are single messages between gaps. One query finds 25 of them.
    a page     Any other range is read in pages.

Cassandra passes over the bodies on its disk even if they are not selected. So unless the bodies are known to be small,
a partition's pages begin small, and grow only while they come quickly. A merge holds at most two pages of each.
"""

import asyncio
import math
from bisect import bisect_left
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, takewhile
from operator import attrgetter
from typing import NamedTuple

from cqs.model import ids
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import Range, join_address
from cqs.store.cassandra.driver.congestion import WINDOW_MIN
from cqs.store.cassandra.driver.connect import PLAIN
from cqs.store.cassandra.driver.errors import TooMuchToRead
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.gaps import Gaps
from cqs.store.cassandra.messages import to_stored
from cqs.store.cassandra.range_read import RangeRead
from cqs.store.cassandra.statements import Row
from cqs.store.cassandra.tombstones import Tombstones
from cqs.store.interface import Stored
from cqs.util.clock import Clock
from cqs.util.failures import is_low_priority, report_progress

SCAN_AT_ONCE = 8
"""How many pages all urgent scans together may read at once, and so may all others. More would take every read thread
of Cassandra when many shards are filled. Heartbeats would then wait behind them until the node's lease ends."""
SCAN_PAGE = 1_000
PARTITION_PAGE_MIN, PARTITION_PAGE_MAX = 32, 128
SMALL_BYTES_MAX = 8 << 10
"""Pages of messages up to this size are always full. They are slow only if Cassandra is busy, and smaller pages would
then add to its work."""
LOOKUP_MAX = cql.CLUSTERING_KEYS_MAX
QUICK_S = 0.25
TOMBSTONES_MIN, TOMBSTONES_PER_MESSAGE = 30, 4
"""Gaps between messages pay if they skip 30 tombstones, and 4 more for each message that must then be looked up."""
_ADDRESS = attrgetter("address")


class Learner(NamedTuple):
    """Names gaps to which a merge adds what it finds."""

    gaps: Gaps
    limit_at: int
    """Where new gaps must end. It is fixed before the first read, since a message may arrive behind a read."""
    keeps_probes: bool = False
    """Whether it records what a probe finds even if that skips no tombstones, which spares the next probe."""


@dataclass(slots=True, eq=False)
class _Cursor:
    """Tracks a merge's position in one partition."""

    partition: int
    ranges: deque[Range]
    """What is left to read."""
    unused: list[Stored] = field(default_factory=list)
    """The messages that have been read, and not passed on yet."""
    walk: RangeRead | None = None
    """The read of the first range, once that has begun."""
    page_size: int = PARTITION_PAGE_MIN

    @property
    def read_to(self) -> int:
        """The address below which all messages have been read."""
        if self.walk:
            return join_address(self.partition, *self.walk.after) + 1
        return ids.pack(self.ranges[0][0], 0) if self.ranges else ids.END

    def skip_to(self, at: int) -> None:
        _, high = self.ranges.popleft()
        if at < high:
            self.ranges.appendleft((at, high))
        else:
            self.walk = None


@dataclass(eq=False)
class Reader:
    """Holds what the merges of one node share. Belongs to one event loop."""

    session: Session
    tombstones: Tombstones
    clock: Clock
    profile: str = PLAIN
    mean_sizes: Mapping[int, int] = field(default_factory=dict)
    """The mean bytes of a message by storage id, where they are known."""

    def __post_init__(self) -> None:
        self._urgent_reads, self._other_reads = asyncio.Semaphore(SCAN_AT_ONCE), asyncio.Semaphore(SCAN_AT_ONCE)

    def get_places(self) -> asyncio.Semaphore:
        """Returns the limit on reads for the task's priority. One limit for all would invert the scheduler's
        priorities:

        census   holds all places, and its reads get their turns one at a time
        fill     waits for a place, and so reads no faster than the census
        """
        return self._other_reads if is_low_priority() else self._urgent_reads

    async def find_firsts(
        self, storage_id: int, partitions: Sequence[int], low: int, high: int, *, is_dense: bool = False
    ) -> dict[int, int]:
        """Returns, for each partition that may hold messages in the range, an `at` that none of those is below. A dense
        range has as many tombstones as one read may pass. Raises StoreUnavailable."""

        async def find(part: list[int]) -> dict[int, int]:
            try:
                rows = await self.session.read(cql.OCCUPIED_PARTITIONS, (storage_id, part, low, high), self.profile)
            except TooMuchToRead:
                return dict.fromkeys(part, low)
            report_progress()
            return {partition: at for partition, at, _ in rows}

        if is_dense and is_low_priority():
            found = [await find(part) for part in self._split_by_window(partitions)]
        else:
            found = await asyncio.gather(*map(find, cql.split_keys(partitions, cql.PARTITION_KEYS_MAX)))
        return {partition: at for part in found for partition, at in part.items()}

    def _split_by_window(self, partitions: Sequence[int]) -> Iterator[list[int]]:
        """Yields the partitions of each background probe of a dense range, and few of them while Cassandra is late.
        It reads each partition in a thread of its own, and many busy threads delay even the heartbeats. If the probes
        were always small, the sweep would not keep up with a full load."""
        left, window = iter(partitions), self.session.scheduler.window
        while part := list(islice(left, int(window.size) if window.size < WINDOW_MIN else cql.PARTITION_KEYS_MAX)):
            yield part


class Merge:
    """Makes one pass over a queue. `ranges` has the ranges to read of each partition, in order. `others` are messages
    outside of them, which are merged in."""

    def __init__(
        self,
        reader: Reader,
        storage_id: int,
        ranges: Iterable[Sequence[Range]],
        others: Iterable[Stored] = (),
        learners: Sequence[Learner] = (),
    ) -> None:
        self._reader, self._storage_id, self._learners = reader, storage_id, learners
        self._find_end = partial(reader.tombstones.find_end, storage_id)
        self._cursors = [_Cursor(partition, deque(some)) for partition, some in enumerate(ranges) if some]
        self._cursors.append(_Cursor(-1, deque(), sorted(others, key=_ADDRESS)))

    async def read(
        self, start: int, end: int, *, page_size: int = SCAN_PAGE, page_s: float = math.inf
    ) -> AsyncGenerator[list[Stored]]:
        """Yields the messages with start ≤ address < end: each full page, and a shorter one after `page_s`. No page is
        empty. Raises StoreUnavailable."""
        now_s = self._reader.clock.monotonic_s
        merged, due_s, certain = list[Stored](), now_s() + page_s, 0
        while certain < end:
            await asyncio.gather(*(step() for step in self._list_steps(end, min(page_size, PARTITION_PAGE_MAX))))
            self._cursors = [one for one in self._cursors if one.ranges or one.unused]
            certain = min([end, *(one.read_to for one in self._cursors)])
            merged += [one for one in self._pop_below(certain) if one.address >= start]
            while len(merged) >= page_size or (merged and (certain == end or now_s() >= due_s)):
                yield merged[:page_size]
                del merged[:page_size]
                due_s = now_s() + page_s

    def _list_steps(self, end: int, rows_max: int) -> list[Callable[[], Awaitable[None]]]:
        """Returns the next reads of the cursors that are furthest behind."""
        groups: dict[Range | _Cursor, list[_Cursor]] = {}
        for one in self._cursors:
            if one.ranges:
                groups.setdefault(one if one.walk else one.ranges[0], []).append(one)
        behind = sorted((some for some in groups.values() if some[0].read_to < end), key=lambda some: some[0].read_to)
        return [
            partial(self._probe, group) if len(group) > 1 else partial(self._advance, group[0], rows_max)
            for group in behind[:SCAN_AT_ONCE]
            if len(group) > 1 or len(group[0].unused) < PARTITION_PAGE_MAX
        ]

    def _pop_below(self, address: int) -> list[Stored]:
        below: list[Stored] = []
        for cursor in self._cursors:
            count = bisect_left(cursor.unused, address, key=_ADDRESS)
            below += cursor.unused[:count]
            del cursor.unused[:count]
        return sorted(below, key=_ADDRESS)

    async def _probe(self, cursors: list[_Cursor]) -> None:
        """Moves cursors that stand at the same range to their first messages, or as far as one read may go."""
        (low, end_at), partitions = cursors[0].ranges[0], [one.partition for one in cursors]
        high = min(end_at, await self._find_end(low))
        firsts = await self._reader.find_firsts(self._storage_id, partitions, low, high, is_dense=high < end_at)
        await self._learn([one for one in partitions if one not in firsts], low, high, is_probe=True)
        for cursor in cursors:
            cursor.skip_to(firsts.get(cursor.partition, high))
            if cursor.partition in firsts:
                await self._learn([cursor.partition], low, firsts[cursor.partition], is_probe=True)
                cursor.walk = self._begin_walk(cursor)

    async def _advance(self, cursor: _Cursor, rows_max: int) -> None:
        async with self._reader.get_places():
            ats = [] if cursor.walk else [low for low, _ in takewhile(_is_single, islice(cursor.ranges, LOOKUP_MAX))]
            rows = await (self._look_up(cursor, ats) if ats else self._read_page(cursor, rows_max))
        cursor.unused += [to_stored(join_address(cursor.partition, row[0], row[1]), row) for row in rows]
        report_progress()

    async def _look_up(self, cursor: _Cursor, ats: list[int]) -> list[Row]:
        values = (self._storage_id, cursor.partition, ats)
        rows = await self._reader.session.read(cql.FIND_STORED_AT, values, self._reader.profile)
        found = {row[0] for row in rows}
        for at in ats:
            cursor.ranges.popleft()
            if at not in found:
                await self._learn([cursor.partition], at, at + 1)
        return rows

    async def _read_page(self, cursor: _Cursor, rows_max: int) -> list[Row]:
        now_s, (low, _) = self._reader.clock.monotonic_s, cursor.ranges[0]
        walk = cursor.walk = cursor.walk or self._begin_walk(cursor)
        is_small = self._reader.mean_sizes.get(self._storage_id, math.inf) <= SMALL_BYTES_MAX
        began_s, size = now_s(), rows_max if is_small else min(cursor.page_size, rows_max)
        rows = await walk.next(size)
        cursor.page_size = 2 * size if now_s() - began_s < QUICK_S else PARTITION_PAGE_MIN
        high = walk.read_to if walk.is_over else walk.read_to + 1
        await self._learn([cursor.partition], low, high, [row[0] for row in rows])
        cursor.ranges[0] = high, cursor.ranges[0][1]
        if walk.is_over:
            cursor.skip_to(high)
        return rows

    def _begin_walk(self, cursor: _Cursor) -> RangeRead:
        reader, (low, high) = self._reader, cursor.ranges[0]
        return RangeRead(
            reader.session,
            reader.clock,
            cql.SCAN_MESSAGES,
            self._storage_id,
            cursor.partition,
            start_at=low,
            end_at=high,
            find_end=self._find_end,
            profile=reader.profile,
        )

    async def _learn(
        self, partitions: list[int], low: int, high: int, ats: Sequence[int] = (), *, is_probe: bool = False
    ) -> None:
        """Records that the range holds messages only at `ats`. A gap may always grow, but a new one must pay."""
        if not self._learners or low >= high:
            return
        sparse_at = await self._find_end(low, TOMBSTONES_MIN + TOMBSTONES_PER_MESSAGE * len(ats))
        empty = list(zip([low, *(at + 1 for at in ats)], [*ats, high], strict=True))
        for gaps, limit_at, keeps_probes in self._learners:
            pays = sparse_at < min(high, limit_at) or (is_probe and keeps_probes)
            for start_at, end_at in empty if pays else {empty[0], empty[-1]}:
                if start_at < (end_at := min(end_at, limit_at)):
                    gaps.add(
                        start_at, end_at, [one for one in partitions if pays or gaps.touches(one, start_at, end_at)]
                    )


def _is_single(one: Range) -> bool:
    return one[1] - one[0] == 1
