"""Implements ExportMessages, which lists all stored messages of some shards, one shard after the other. Messages come
in the order of their addresses.

A message keeps its address whatever happens to it, so one that stays in its queue is listed exactly once. The cache
decides nothing, and may be empty or unreachable; where it has a message, it only knows its state better.

    1 ├─────── listed ───────┼─ found ─┼───── scanned next ─────┼───────── later ─────────┤ not listed
                                     start                     stop                      end

Scans begin at address 1, since from 0 a store may skip messages that were replicated late. A scan then has to pass all
recently deleted messages, so one that takes too long is repeated with an earlier `stop`. `end` is fixed when a shard is
begun, so that a listing finishes even if senders are faster.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from cqs.cache.interface import Entry, State
from cqs.cluster.membership import SKEW_MS_MAX
from cqs.coherence.entries import to_entry
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.pool import tenant_of
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Engine
from cqs.service.peek import PAGE_BYTES_MAX, Peeked
from cqs.store.global_store import GlobalStore
from cqs.store.interface import READ_AT_ONCE, Store, Stored

COUNT_MAX = 1_000
SCAN_S_MAX = 8.0
NARROW_BY = 8
"""The factor by which a range of addresses shrinks after its scan has timed out with no result."""


class Cursor(NamedTuple):
    """Marks where a listing stands in the shard with the index `part`. `end` is 0 until that shard has been begun.
    `found` are the addresses that a scan has found and no page has had room for."""

    part: int = 0
    start: int = 1
    stop: int = 0
    end: int = 0
    found: Sequence[int] = ()


class ExportPage(NamedTuple):
    """Holds one page of an export. `expired` are the addresses of those `messages` that are past their retention,
    `damaged` those of messages that can't be read. `cursor` leads to the next page, and is None on the last."""

    messages: list[Peeked]
    expired: set[int]
    damaged: list[int]
    cursor: Cursor | None


@dataclass(frozen=True)
class Listing:
    """Reads the stored messages of some shards, page by page. `shards` has the same order at each page; None stands for
    one that does not exist. Unless `is_local`, every data centre is asked."""

    engine: Engine
    shards: Sequence[Queue | None]
    tenant: str | None = None
    is_local: bool = False

    @property
    def _source(self) -> Store | GlobalStore:
        everywhere = self.engine.cluster.global_store
        return self.engine.store if self.is_local or everywhere is None else everywhere

    async def read_page(self, cursor: Cursor) -> ExportPage:
        """Returns the page that begins at the cursor. Any page may be empty. Raises StoreUnavailable,
        OutcomeUnknown."""
        if cursor.part >= len(self.shards):
            return ExportPage([], set(), [], None)
        shard, coherence = self.shards[cursor.part], self.engine.coherence
        is_idle = shard and not shard.is_history and shard_of(shard) in coherence.idle
        if shard is None or (is_idle and not coherence.expiry.may_hold(shard)):
            return await self.read_page(Cursor(cursor.part + 1))
        oldest_ms = await coherence.expiry.read_earlier_clock_ms() - shard.settings.retention_ms
        if not cursor.end:
            end = await self._find_end(shard)
            cursor = cursor._replace(stop=end, end=end)
        if not cursor.found:
            cursor = await self._scan(shard, cursor, 0 if coherence.expiry.may_hold(shard) else oldest_ms)
        messages, count = await self._read(shard, cursor.found)
        unread = sorted(set(cursor.found[:count]).difference(one.address for one in messages))
        damaged = sorted(await self.engine.store.filter_stored(shard, unread)) if unread else []
        cursor = cursor._replace(found=cursor.found[count:])
        if not cursor.found and cursor.start >= cursor.end:
            cursor = Cursor(cursor.part + 1)
        expired = {one.address for one in messages if one.sent_ms <= oldest_ms}
        following = cursor if cursor.part < len(self.shards) else None
        return ExportPage(await self._add_states(shard, messages), expired, damaged, following)

    def _scan_all(self, shard: Queue, start: int, end: int) -> AsyncIterator[list[Stored]]:
        """Yields the messages between two addresses, also those that have expired or were replicated late."""
        scan = self.engine.scans.exhaustive_scan if self._source is self.engine.store else None
        return (scan or self._source.scan)(shard, start, end)

    async def _find_end(self, shard: Queue) -> int:
        """Returns an address above every message that is there now, even if a clock has been set back."""
        now_ms = self.engine.clock.now_ms()
        end, far = ids.first_at(now_ms), ids.first_at(now_ms + SKEW_MS_MAX)
        async for page in self._scan_all(shard, end, ids.END):
            if (end := max([end, *(one.address + 1 for one in page)])) > far:
                return ids.END
        return end

    async def _scan(self, shard: Queue, cursor: Cursor, oldest_ms: int) -> Cursor:
        """Finds the next addresses. Leaves out what was sent at `oldest_ms` or before, and FIFO messages in doubt that
        do not count as sent."""
        scanned: list[Stored] = []

        async def reach_stop() -> bool:
            async for page in self._scan_all(shard, cursor.start, cursor.stop):
                scanned.extend(page)
                if len(scanned) >= COUNT_MAX:
                    del scanned[COUNT_MAX:]
                    return False
            return True

        width, is_at_stop = cursor.stop - cursor.start, False
        with suppress(TimeoutError):
            is_at_stop = await asyncio.wait_for(reach_stop(), SCAN_S_MAX)
        if is_at_stop:
            cursor = cursor._replace(
                start=cursor.stop, stop=min(cursor.end, cursor.stop + 2 * ids.first_at(1 + ids.ms_of(width)))
            )
        elif scanned:
            cursor = cursor._replace(start=scanned[-1].address + 1)
        elif ids.ms_of(width):
            cursor = cursor._replace(stop=cursor.start + width // NARROW_BY)
        else:
            raise StoreUnavailable(f"The store takes more than {SCAN_S_MAX:.0f} s to list any message of {shard.name}.")
        found = [
            one.address for one in scanned if one.sent_ms > oldest_ms and self.tenant in (None, tenant_of(one.group))
        ]
        if found and shard.settings.is_fifo:
            found = sorted(await self.engine.scans.filter_confirmed(shard, found))
        return cursor._replace(found=found)

    async def _read(self, shard: Queue, addresses: Sequence[int]) -> tuple[list[Message], int]:
        """Returns the first of these messages that fill a page, and how many addresses that has used up."""
        messages: list[Message] = []
        size = 0
        for start in range(0, len(addresses), READ_AT_ONCE):
            for message in await self._source.read(shard, addresses[start : start + READ_AT_ONCE]):
                messages.append(message)
                size += message.weight
                if size >= PAGE_BYTES_MAX:
                    return messages, addresses.index(message.address) + 1
        return messages, len(addresses)

    async def _add_states(self, shard: Queue, messages: Sequence[Message]) -> list[Peeked]:
        if not messages:
            return []
        engine, addresses = self.engine, [one.address for one in messages]
        if shard.is_history:
            return [Peeked(message, State.READY, 0, 0, 0, 0) for message in messages]
        leases, now_ms = await engine.store.leases(shard, addresses), engine.clock.now_ms()
        entries = [to_entry(shard, Stored.from_message(*pair), now_ms) for pair in zip(messages, leases, strict=True)]
        with suppress(CacheUnavailable):
            cached = await engine.cache.lookup(shard_of(shard), addresses)
            entries = [_merge(shard, known, stored) for known, stored in zip(cached, entries, strict=True)]
        return [
            Peeked(message, one.state, one.visible_ms, one.receive_count, one.first_receive_ms, shard.shard)
            for message, one in zip(messages, entries, strict=True)
        ]


def _merge(shard: Queue, cached: Entry | None, stored: Entry) -> Entry:
    """Returns the cache's entry, if there is one. The time when a pool's ready message vested, which is its place in
    its group, may be known only to the store."""
    if cached is None:
        return stored
    is_unknown = shard.pool is not None and not cached.visible_ms and stored.state is cached.state
    return replace(cached, visible_ms=stored.visible_ms) if is_unknown else cached
