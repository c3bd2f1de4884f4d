"""The cache's pages of messages, over all readable shards of a queue. Functions raise CacheUnavailable.

peek     merges the shards by address, so its cursor is an address whatever the layout is or becomes
browse   goes from shard to shard; with a layout, its cursor is the shard's own cursor, then the shard's number
"""

from __future__ import annotations

from typing import NamedTuple

from cqs.cache.interface import Entry, Page, QueueCache, State
from cqs.layout import SHARDS_MAX
from cqs.queue import Queue
from cqs.sharding.shard import shard_of


class Listing(NamedTuple):
    page: Page
    shards: list[int]
    """The shard of each entry."""

    @classmethod
    def of_shard(cls, shard: Queue, page: Page) -> Listing:
        return cls(page, [shard.shard] * len(page.entries))


async def peek(cache: QueueCache, queue: Queue, state: State, after: int | None, limit: int) -> Listing:
    """As `QueueCache.peek`."""
    first, *others = queue.list_readable()
    listing = Listing.of_shard(first, await cache.peek(shard_of(first), state, after, limit))
    for shard in others:
        own = Listing.of_shard(shard, await cache.peek(shard_of(shard), state, after, limit))
        listing = _merge(listing, own, limit)
    return listing


def _merge(one: Listing, other: Listing, limit: int) -> Listing:
    """Ends where the first of both pages ends: above that, its shard may have addresses that it has not shown."""
    pairs = zip(one.page.entries + other.page.entries, one.shards + other.shards, strict=True)
    end = min((page.after for page in (one.page, other.page) if page.after is not None), default=None)
    found = sorted((pair for pair in pairs if end is None or pair[0].address <= end), key=lambda pair: pair[0].address)
    if len(found) > limit:
        found, end = found[:limit], found[limit - 1][0].address
    return Listing(Page([entry for entry, _ in found], end), [number for _, number in found])


async def browse(cache: QueueCache, queue: Queue, state: State, after: int | None, limit: int) -> Listing:
    """As `QueueCache.browse`."""
    if queue.layout is None:
        return Listing.of_shard(queue, await cache.browse(shard_of(queue), state, after, limit))
    within, start = divmod(after or 0, SHARDS_MAX)
    entries: list[Entry] = []
    afters: list[int] = []
    shards: list[int] = []
    end = None
    for shard in queue.list_readable()[start:]:
        if len(shards) >= limit:
            end = shard.shard
            break
        page = await cache.browse(shard_of(shard), state, within or None, limit - len(shards))
        entries += page.entries
        afters += [page.after_entry(place) * SHARDS_MAX + shard.shard for place in range(len(page.entries))]
        shards += [shard.shard] * len(page.entries)
        if page.after is not None:
            end = page.after * SHARDS_MAX + shard.shard
            break
        within = 0
    return Listing(Page(entries, end, afters), shards)
