"""Lists a queue's messages page by page across its shards, without receiving them. A layout is the list of a sharded
queue's shards. Functions raise CacheUnavailable, StoreUnavailable.

peek     merges the shards by address, so its cursor is an address whatever the layout is or becomes
browse   goes from shard to shard; with a layout, its cursor is the shard's own cursor, then the shard's number

A shard that the cache does not hold whole is read from the store, by address. Any page but the last may be empty.
"""

from copy import copy
from typing import NamedTuple

from cqs.cache.interface import Entry, Page, Residency, ShardSummary, State
from cqs.model import ids
from cqs.model.layout import SHARDS_MAX
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Engine

STORED_MAX = 10_000
"""How many messages of the store one page looks at."""
WALKED_MAX = 5_000
"""The most ready messages of a shard that a peek reads from the cache. The cache walks a whole shard for each page by
address. With more ready messages, the store is quicker."""


class Listing(NamedTuple):
    """Holds a page of entries that may come from several shards."""

    page: Page
    shards: list[int]
    """The shard of each entry."""

    @classmethod
    def of_shard(cls, shard: Queue, page: Page) -> Listing:
        return cls(page, [shard.shard] * len(page.entries))


async def peek(engine: Engine, queue: Queue, state: State | None, after: int | None, limit: int) -> Listing:
    """Returns up to `limit` messages in this state with addresses above `after`, merged by address from all readable
    shards. With None for the state, it lists the store's messages in any state."""
    first, *others = queue.list_readable()
    listing = Listing.of_shard(first, await _peek_shard(engine, first, state, after, limit))
    for shard in others:
        own = Listing.of_shard(shard, await _peek_shard(engine, shard, state, after, limit))
        listing = _merge(listing, own, limit)
    return listing


def _merge(one: Listing, other: Listing, limit: int) -> Listing:
    """Merges two pages by address. The result ends where the first of both pages ends: above that, its shard may have
    addresses that it has not shown."""
    pairs = zip(one.page.entries + other.page.entries, one.shards + other.shards, strict=True)
    end = min((page.after for page in (one.page, other.page) if page.after is not None), default=None)
    found = sorted((pair for pair in pairs if end is None or pair[0].address <= end), key=lambda pair: pair[0].address)
    if len(found) > limit:
        found, end = found[:limit], found[limit - 1][0].address
    return Listing(Page([entry for entry, _ in found], end), [number for _, number in found])


async def browse(engine: Engine, queue: Queue, state: State, after: int | None, limit: int) -> Listing:
    """Returns up to `limit` messages in this state, shard by shard and roughly in delivery order. `after` must come
    from an earlier page. A message that moves to the front meanwhile may be seen twice."""
    if queue.layout is None:
        return Listing.of_shard(queue, await _browse_shard(engine, queue, state, after, limit))
    within, start = divmod(after or 0, SHARDS_MAX)
    entries: list[Entry] = []
    afters: list[int] = []
    shards: list[int] = []
    end = None
    for shard in queue.list_readable()[start:]:
        if len(shards) >= limit:
            end = shard.shard
            break
        page = await _browse_shard(engine, shard, state, within or None, limit - len(shards))
        entries += page.entries
        afters += [page.after_entry(place) * SHARDS_MAX + shard.shard for place in range(len(page.entries))]
        shards += [shard.shard] * len(page.entries)
        if page.after is not None:
            end = page.after * SHARDS_MAX + shard.shard
            break
        within = 0
    return Listing(Page(entries, end, afters), shards)


async def _peek_shard(engine: Engine, shard: Queue, state: State | None, after: int | None, limit: int) -> Page:
    before = state and await _look_if_whole(engine, shard)
    if state and before and (state is not State.READY or before.counts.ready <= WALKED_MAX):
        page = await engine.cache.peek(shard_of(shard), state, after, limit)
        if (since := await _look_if_whole(engine, shard)) and since.state == before.state:
            return page
    return await read_stored(engine, shard, state, after, limit)


async def _browse_shard(engine: Engine, shard: Queue, state: State, after: int | None, limit: int) -> Page:
    """Reads a page of one shard: from the cache if that has all of it, or else from the store. Begins again if the
    shard has become partial or whole since the last page."""
    if await _look_if_whole(engine, shard):
        return await engine.cache.browse(shard_of(shard), state, after, limit)
    return await read_stored(engine, shard, state, after if after is not None and after < ids.END else None, limit)


async def _look_if_whole(engine: Engine, shard: Queue) -> ShardSummary | None:
    (summary,) = await engine.coherence.idle.survey([shard_of(shard)])
    return summary if summary and summary.state.residency is Residency.READY and summary.window is None else None


async def read_stored(engine: Engine, shard: Queue, state: State | None, after: int | None, limit: int) -> Page:
    """Reads from the store up to `limit` messages in this state with addresses above `after`. If the cache has a
    message too, the cache's state of it counts."""
    found: list[Entry] = []
    scanned, oldest_ms = 0, engine.clock.now_ms() - shard.settings.retention_ms
    async for page in engine.coherence.entries.scan(shard, 0 if after is None else after + 1):
        cached = await engine.cache.lookup(shard_of(shard), [entry.address for entry in page])
        entries = (known or stored for known, stored in zip(cached, page, strict=True))
        found += [copy(entry) for entry in entries if state in (None, entry.state) and entry.sent_ms > oldest_ms]
        scanned += len(page)
        if len(found) > limit:
            return Page(found[:limit], found[limit - 1].address)
        if scanned >= STORED_MAX:
            return Page(found, page[-1].address)
    return Page(found, None)
