"""Reads a queue's rows in order, without contents: the head of one row, or all rows merged by address.

    100 rows ──20 a query──► where each begins ──► a page of the 8 that are furthest behind ──► what no row can precede

Most rows of most queues are empty, and with one query per row the first use of an empty queue would cost a hundred. A
scan holds at most two pages of each row.

Cassandra passes over the bodies on its disk even if they are not selected. So a row's pages begin small, and grow only
while they come quickly.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from operator import attrgetter

from cqs import ids
from cqs.clock import Clock
from cqs.queue import Queue
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import by_row, join_address
from cqs.store.cassandra.driver.connect import PLAIN
from cqs.store.cassandra.driver.errors import TooMuchToRead
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.low_water import TRAIL_MS, LowWaterMarks
from cqs.store.cassandra.messages import Messages, to_stored
from cqs.store.cassandra.range_read import RangeRead
from cqs.store.interface import Stored

OCCUPIED_AT_ONCE = 20
"""Rows per query: the usual guardrail on the partition keys of a SELECT."""
SCAN_AT_ONCE = 8
SCAN_PAGE = 1_000
ROW_PAGE_MIN, ROW_PAGE_MAX = 32, 128
QUICK_S = 0.25
_ADDRESS = attrgetter("address")


@dataclass(slots=True)
class _RowCursor:
    """All of the row's messages below the address `read_to` have been read; `unused` have not been passed on yet."""

    pages: AsyncIterator[tuple[list[Stored], int]]
    read_to: int
    unused: list[Stored] = field(default_factory=list)

    async def advance(self) -> None:
        page, self.read_to = await anext(self.pages)
        self.unused += page
        if self.read_to == ids.END:
            await anext(self.pages, None)

    def pop_below(self, address: int) -> list[Stored]:
        count = bisect_left(self.unused, address, key=_ADDRESS)
        below, self.unused = self.unused[:count], self.unused[count:]
        return below


@dataclass(eq=False)
class Scanner:
    """With a `start` of 0, rows are read from their low-water marks. Methods raise StoreUnavailable."""

    session: Session
    messages: Messages
    marks: LowWaterMarks
    clock: Clock
    rows: int
    profile: str = PLAIN

    async def read_head(self, queue: Queue, row: int, limit: int, start: int) -> list[Stored]:
        await self.marks.load(queue)
        found: list[Stored] = []
        async for page, _ in self._read_row(queue, row, start, limit):
            found += page
            if len(found) >= limit:
                break
        return found[:limit]

    async def list_occupied(self, queue: Queue, rows: Sequence[int]) -> list[int]:
        """Those of the rows that may hold messages; in the worst case all."""
        await self.marks.load(queue)
        parts = [rows[first : first + OCCUPIED_AT_ONCE] for first in range(0, len(rows), OCCUPIED_AT_ONCE)]
        found = await asyncio.gather(*(self._find_beginnings(queue, part, 0) for part in parts))
        return sorted(row for part in found for row in part)

    async def scan(self, queue: Queue, start: int, end: int) -> AsyncIterator[list[Stored]]:
        """Pages of at most SCAN_PAGE messages, none of them empty."""
        if not start:
            await self.marks.load(queue, is_fresh=True)
        async for page in _merge(list((await self._open_rows(queue, start, end)).values()), end):
            yield page

    async def scan_deep(self, queue: Queue, end: int) -> AsyncIterator[list[Stored]]:
        """As `scan`, from where low_water.py has a deep scan start."""
        deep = await self.marks.deep_start(queue)
        cursors = await self._open_rows(queue, ids.pack(deep.at, 0))
        for row, at in deep.rows.items():
            cursors[row] = _RowCursor(self._read_row(queue, row, ids.pack(at, 0)), ids.pack(at, 0))
        firsts: dict[int, int] = {}
        async for page in _merge(list(cursors.values()), end):
            for one in page:
                firsts.setdefault(ids.row_of(one.address), ids.key_of(one.address))
            yield page
        unread = dict.fromkeys(range(self.rows), ids.key_of(end)) if end < ids.END else {}
        self.marks.learn_deep(queue, deep, unread | firsts)

    async def find_oldest(self, queue: Queue, start: int) -> int:
        """The lowest address in any shard, from `start` on or among the late arrivals; ids.END = there is none. It does
        not go by the marks, which pass over expired messages. Nor does it read the rows while a message is at `start`,
        since the tombstones behind that grow for as long as it stays."""
        shards, oldest = queue.list_shards(), ids.END
        for shard in shards:
            late = {one for one in await self.marks.list_late(shard) if one < start}
            stored = await self.messages.existing(shard.storage_id, [*late, start])
            for row, gone in by_row(late - stored).items():
                self.marks.miss_late(shard, row, gone)
            oldest = min([oldest, *stored])
        if oldest < ids.END:
            return oldest
        start = max(start, ids.first_at(queue.created_ms - TRAIL_MS), 1)
        for shard in shards:
            for cursor in sorted((await self._open_rows(shard, start)).values(), key=attrgetter("read_to")):
                while cursor.read_to < oldest and not cursor.unused:
                    await cursor.advance()
                oldest = min([oldest, *map(_ADDRESS, cursor.unused)])
        return oldest

    async def _open_rows(self, queue: Queue, start: int, end: int = ids.END) -> dict[int, _RowCursor]:
        rows = range(self.rows)
        parts = [rows[first : first + OCCUPIED_AT_ONCE] for first in rows[::OCCUPIED_AT_ONCE]]
        found = await asyncio.gather(*(self._find_beginnings(queue, part, start) for part in parts))
        return {
            row: _RowCursor(self._read_row(queue, row, start, end=end), at)
            for part in found
            for row, at in part.items()
        }

    async def _find_beginnings(self, queue: Queue, rows: Sequence[int], start: int) -> dict[int, int]:
        """For each row that may hold messages, an address that none of them is below."""
        start_at = ids.key_of(start) if start else min(self.marks.floor(queue, row) for row in rows)
        try:
            found = await self.session.read(cql.OCCUPIED_ROWS, (queue.storage_id, list(rows), start_at), self.profile)
        except TooMuchToRead:
            return dict.fromkeys(rows, start)
        late = {} if start else {row: 0 for row in rows if self.marks.late(queue, row)}
        return {row: ids.pack(at, 0) for row, at, _ in found} | late

    async def _read_row(
        self, queue: Queue, row: int, start: int, page_max: int = ROW_PAGE_MAX, end: int = ids.END
    ) -> AsyncIterator[tuple[list[Stored], int]]:
        """Pages, each with the address below which the row has been read; only the last one may be empty. A read from
        the mark goes on beyond `end`, since it moves the mark to the first message that it finds."""
        start_at = ids.key_of(start) if start else self.marks.floor(queue, row)
        end_at = ids.key_of((end if start else ids.END) - 1) + 1
        walk = RangeRead(
            self.session,
            self.clock,
            cql.SCAN_MESSAGES,
            queue.storage_id,
            row,
            start_at=start_at,
            end_at=end_at,
            profile=self.profile,
        )
        is_at_mark, limit_at, size = not start, self.marks.limit(), ROW_PAGE_MIN
        if is_at_mark and (late := await self._read_late(queue, row)):
            yield late, late[-1].address + 1
        while not walk.is_over:
            began_s = self.clock.monotonic_s()
            found = await walk.next(size := min(size, page_max))
            size = 2 * size if self.clock.monotonic_s() - began_s < QUICK_S else ROW_PAGE_MIN
            if is_at_mark and (found or walk.is_over):
                self.marks.learn(queue, row, found[0][0] if found else None, limit_at)
                is_at_mark = False
            page = [to_stored(at, one) for one in found if (at := join_address(row, one[0], one[1])) >= start]
            del found  # A scan suspends a hundred of these.
            if page or walk.is_over:
                yield page, ids.END if walk.is_over else page[-1].address + 1

    async def _read_late(self, queue: Queue, row: int) -> list[Stored]:
        late = self.marks.late(queue, row)
        found = await self.messages.describe(queue.storage_id, late) if late else []
        self.marks.miss_late(queue, row, list(set(late).difference(map(_ADDRESS, found))))
        return found


async def _merge(cursors: list[_RowCursor], end: int) -> AsyncIterator[list[Stored]]:
    merged: list[Stored] = []
    while behind := sorted((one for one in cursors if one.read_to < end), key=attrgetter("read_to")):
        await asyncio.gather(*(one.advance() for one in behind[:SCAN_AT_ONCE] if len(one.unused) < ROW_PAGE_MAX))
        certain = min(end, *(one.read_to for one in cursors))
        merged += sorted((stored for one in cursors for stored in one.pop_below(certain)), key=_ADDRESS)
        while len(merged) >= SCAN_PAGE:
            yield merged[:SCAN_PAGE]
            del merged[:SCAN_PAGE]
    if merged:
        yield merged
