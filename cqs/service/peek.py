"""Reads messages without receiving them: nothing is hidden, counted, reordered or leased.

    cache.peek (ids, states) ──► filters on times and groups ──► bodies (cache, else store) ──► filters on contents

A page ends after `count_max` matches, `scan_max` messages scanned, or PAGE_BYTES_MAX of their bodies, matching or not,
whichever comes first, and says where the next page continues. Messages that come or go meanwhile may be seen or missed;
none is seen twice, since a page continues above the last address. (Browsing, for people, continues after the last
message wherever it stands now, and may show a message twice if it moved to the front.)
"""

import asyncio
from collections.abc import Collection, Sequence

import msgspec

from cqs.cache.interface import Entry, Page, State
from cqs.coherence.paths.shard_router import split_by_shard
from cqs.errors import InvalidParameterValue, ResourceNotFound
from cqs.model import ids, limits
from cqs.model.message import Message
from cqs.model.message_filter import EVERYTHING, Filter, list_ids
from cqs.model.pool import Selection
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service import arrivals
from cqs.service.counts import filter_nonempty
from cqs.service.engine import Engine
from cqs.service.pools import zones
from cqs.service.shards import pages as shard_pages
from cqs.store.interface import READ_AT_ONCE

COUNT_DEFAULT, COUNT_MAX = 10, 100
SCAN_DEFAULT, SCAN_MAX = 1_000, 10_000
PAGE_BYTES_MAX = 8_000_000
TURN_BYTES = 500_000
"""Bytes of bodies scanned before other tasks get a turn."""
BROWSES_MAX = 40
SEARCH_PAGE = 1_000
COLLECTED_MAX, PAGES_MAX = 1_000, 20


class Peeked(msgspec.Struct, frozen=True):
    """Holds a message that was read without receiving it, with its state of delivery."""

    message: Message
    state: State
    visible_ms: int
    receive_count: int
    first_receive_ms: int
    shard: int = 0

    @property
    def address(self) -> str:
        """The message's address as text, by which `find` finds it in a queue of any depth. A moved message keeps its
        old id, which differs from its address and needs a search."""
        return ids.text_of(self.message.address)

    @property
    def total_receives(self) -> int:
        """The number of its receives here and in the queues that it came from, as ApproximateReceiveCount counts
        them."""
        return self.message.earlier_receives + self.receive_count


class PeekPage(msgspec.Struct, frozen=True):
    """Holds the matches of one peek, and how many messages it scanned. `after` is the cursor of the next page, or None
    on the last."""

    found: list[Peeked]
    scanned: int
    after: int | None


def is_by_zone(queue: Queue, wanted: Filter) -> bool:
    """Returns whether `peek` reads a pool's index of zones (message groups). Its cursors are then positions in that
    index, not addresses."""
    return queue.pool is not None and (wanted.group is not None or wanted.tenant is not None)


async def peek(
    engine: Engine,
    queue: Queue,
    state: State,
    *,
    after: int | None = None,
    count_max: int = COUNT_DEFAULT,
    scan_max: int = SCAN_DEFAULT,
    wanted: Filter = EVERYTHING,
    is_browsing: bool = False,
    bytes_max: int | None = None,
) -> PeekPage:
    """Returns messages in that state in order of their addresses, from above `after`. On Redis this walks the queue.
    Browsing costs only what the page costs: it looks at `scan_max` positions roughly in queue order (see
    `QueueCache.browse`), and `after` is the one its previous page returned. `bytes_max` replaces PAGE_BYTES_MAX. Raises
    InvalidParameterValue, CacheUnavailable, StoreUnavailable."""
    check_number("MaxResults", count_max, COUNT_MAX)
    check_number("ScanLimit", scan_max, SCAN_MAX)
    limit = count_max if wanted.is_empty and not is_browsing else scan_max
    if is_by_zone(queue, wanted):
        is_whole = msgspec.structs.replace(wanted, group=None, tenant=None).is_empty
        selection = Selection(tenant=wanted.tenant, zone=wanted.group)
        (shard,) = zones.select_shards(queue, selection)
        await engine.coherence.filler.fill_for_peek(shard)
        page = await zones.read_page(engine, shard, selection, state, after, count_max if is_whole else limit)
        page, shards = shard_pages.Listing.of_shard(shard, page)
    else:
        page, shards = await list_entries(engine, queue, state, after, limit, wanted, is_browsing=is_browsing)
    placed = list(zip(page.entries, shards, strict=True))
    found: list[Peeked] = []
    scanned = size = 0
    for start in range(0, len(page.entries), READ_AT_ONCE):
        batch = placed[start : start + READ_AT_ONCE]
        loaded = await load(engine, queue, [(one, at) for one, at in batch if wanted.admits(one.address, one.group)])
        for entry, _ in batch:
            scanned += 1
            peeked = loaded.get(entry.address)
            if peeked is None:
                continue
            message = peeked.message
            size += message.weight
            if size // TURN_BYTES > (size - message.weight) // TURN_BYTES:
                await asyncio.sleep(0)
            if wanted.matches(message):
                found.append(peeked)
            if len(found) >= count_max or size >= (bytes_max or PAGE_BYTES_MAX):
                is_end = scanned == len(page.entries)
                return PeekPage(found, scanned, page.after if is_end else page.after_entry(scanned - 1))
    return PeekPage(found, scanned, page.after)


async def list_entries(
    engine: Engine,
    queue: Queue,
    state: State,
    after: int | None,
    limit: int,
    within: Filter = EVERYTHING,
    *,
    is_browsing: bool = False,
) -> shard_pages.Listing:
    """Returns a page of entries. If `within` has a range of times, only that range is listed, and always by address."""
    await fill_shards(engine, queue)
    if not within.is_timed:
        return await (shard_pages.browse if is_browsing else shard_pages.peek)(engine, queue, state, after, limit)
    after = min(max(after or 0, within.start - 1), ids.END - 2)
    page, shards = await shard_pages.peek(engine, queue, state, after or None, limit)
    end = await arrivals.find_end(engine, queue, within)
    entries = [one for one in page.entries if one.address < end]
    is_last = page.after is None or page.after >= end
    return shard_pages.Listing(Page(entries, None if is_last else page.after), shards[: len(entries)])


async def collect(engine: Engine, queue: Queue, states: Sequence[State]) -> tuple[list[Peeked], bool]:
    """Returns all messages in these states, state by state, and whether a limit ended the list: COLLECTED_MAX messages,
    PAGE_BYTES_MAX in all, or PAGES_MAX pages of one state. A message whose state changes meanwhile may be missed, but
    is not listed twice. Raises as `peek`."""
    found: dict[int, Peeked] = {}
    bytes_left = PAGE_BYTES_MAX
    for state in states:
        after: int | None = None
        for _ in range(PAGES_MAX):
            page = await peek(engine, queue, state, after=after, count_max=COUNT_MAX, bytes_max=bytes_left + 1)
            for one in page.found:
                bytes_left -= one.message.weight
                if bytes_left < 0 or len(found) == COLLECTED_MAX:
                    return list(found.values()), True
                found[one.message.address] = one
            after = page.after
            if after is None:
                break
        else:
            return list(found.values()), True
    return list(found.values()), False


async def oldest(engine: Engine, queue: Queue, state: State, count: int) -> tuple[list[Peeked], bool]:
    """Returns the messages of the first page of `browse`, and whether there are more."""
    page = await browse(engine, queue, state, count)
    return page.found, page.after is not None


async def browse(
    engine: Engine, queue: Queue, state: State, count: int, after: int | None = None, within: Filter = EVERYTHING
) -> PeekPage:
    """Reads the next `count` messages in that state and in the times of `within`, or those of BROWSES_MAX pages of the
    cache. Their bodies are in memory all at once, so it ends early at PAGE_BYTES_MAX. Raises CacheUnavailable,
    StoreUnavailable."""
    found: list[Peeked] = []
    size = 0
    for _ in range(BROWSES_MAX):
        page, shards = await list_entries(engine, queue, state, after, count - len(found), within, is_browsing=True)
        placed = list(zip(page.entries, shards, strict=True))
        for start in range(0, len(placed), READ_AT_ONCE):
            loaded = (await load(engine, queue, placed[start : start + READ_AT_ONCE])).values()
            found += loaded
            size += sum(one.message.weight for one in loaded)
            if size >= PAGE_BYTES_MAX:
                end = start + READ_AT_ONCE
                return PeekPage(found, len(found), page.after if end >= len(placed) else page.after_entry(end - 1))
        after = page.after
        if after is None or len(found) >= count:
            break
    return PeekPage(found, len(found), after)


async def find(engine: Engine, queue: Queue, message_id: str, *, is_acting: bool = False) -> Peeked:
    """Returns the message with this address as text, or else what `search` finds: a moved message or a job by its id.
    `is_acting` says that the caller will change it, which may make this data centre the one that serves the queue.
    Raises ResourceNotFound, CacheUnavailable, StoreUnavailable."""
    filler, address = engine.coherence.filler, ids.parse(message_id.lower())
    for shard in queue.list_readable():
        await (filler.fill if is_acting else filler.fill_for_peek)(shard)
        entry = None if address is None else await look_up(engine, shard, address)
        if entry is not None and (loaded := await load(engine, queue, [(entry, shard.shard)])):
            return loaded[entry.address]
    found, is_sure = await search(engine, queue, [message_id])
    if found:
        return found[message_id]
    hint = "" if is_sure else "The queue is too deep to search it all, so a job or a moved message may have this id."
    raise ResourceNotFound(f"There is no message {message_id[:100]} in the queue {queue.name}.").hinted(hint)


async def look_up(engine: Engine, shard: Queue, address: int) -> Entry | None:
    """Returns the message's entry in the cache, or else according to the store."""
    (cached,) = await engine.cache.lookup(shard_of(shard), [address])
    if cached is not None:
        return cached
    oldest_ms = engine.clock.now_ms() - shard.settings.retention_ms
    return next((one for one in await engine.coherence.entries.load(shard, [address]) if one.sent_ms > oldest_ms), None)


async def search(
    engine: Engine, queue: Queue, wanted: Collection[str], zone: str | None = None
) -> tuple[dict[str, Peeked], bool]:
    """Searches for messages or jobs by id. Returns those found, and whether the others are surely absent. No index has
    them, so this reads up to SCAN_MAX messages of each state, first those stored since the oldest id was made. With a
    pool's `zone`, only the messages of that group count, and up to SCAN_MAX of them are read first. Raises as
    `peek`."""
    found: dict[str, Peeked] = {}
    missing = set(wanted)
    since_ms = min(map(ids.read_time_ms, wanted))

    async def scan(state: State, group: str | None, after: int | None, end: int | None, left: int) -> int | None:
        """Reads from above `after` to `end`. Returns how many of `left` remain; None if they were too few."""
        while missing:
            if left <= 0:
                return None
            among = Filter(any_id=frozenset(missing), group=group)
            count = min(len(missing), COUNT_MAX)
            page = await peek(engine, queue, state, after=after, count_max=count, scan_max=left, wanted=among)
            for one in page.found:
                if zone in (None, one.message.group):
                    found.update(dict.fromkeys(missing & list_ids(one.message), one))
                    missing.difference_update(found)
            if (after := page.after) is None or (end is not None and after >= end):
                return left - page.scanned
            left -= page.scanned or left
        return left

    async def scan_all(state: State) -> bool:
        if zone is not None and await scan(state, zone, None, None, SCAN_MAX) is not None:
            return True
        if not since_ms:
            return zone is None and await scan(state, None, None, None, SCAN_MAX) is not None
        start = ids.first_at(since_ms) - 1
        left = await scan(state, None, start, None, SCAN_MAX)
        return left is not None and await scan(state, None, None, start, max(left, 1)) is not None

    # In the order in which a message passes them, so that one change of its state can't hide it.
    are_whole = [await scan_all(state) for state in (State.IN_FLIGHT, State.DELAYED, State.READY, State.IN_FLIGHT)]
    return found, all(are_whole)


async def fill_shards(engine: Engine, queue: Queue) -> None:
    """Loads the queue's shards into the cache, as far as a listing needs that."""
    for shard in queue.list_readable():
        await engine.coherence.filler.fill_for_peek(shard)


async def load(engine: Engine, queue: Queue, placed: Sequence[tuple[Entry, int]]) -> dict[int, Peeked]:
    """Returns the messages of these entries, each given with its shard: by address, in order, and without those that
    are gone."""
    known = {entry.address: entry.message for entry, _ in placed if entry.message is not None}
    missing = [(entry.address, number) for entry, number in placed if entry.message is None]
    for shard, indexes in split_by_shard(queue, [number for _, number in missing]):
        stored = await engine.store.read(shard, [missing[index][0] for index in indexes])
        known.update((message.address, message) for message in stored)
    return {
        one.address: Peeked(known[one.address], one.state, one.visible_ms, one.receive_count, one.first_receive_ms, at)
        for one, at in placed
        if one.address in known
    }


def check_number(parameter: str, value: int, value_max: int) -> None:
    """Raises InvalidParameterValue unless the value is from 1 to `value_max`."""
    if not 1 <= value <= value_max:
        raise InvalidParameterValue.of(value, parameter, f"Must be between 1 and {value_max}, if provided.")


async def with_messages(
    engine: Engine, account: str, prefix: str, after: str, limit: int | None
) -> tuple[list[Queue], bool]:
    """Returns the queues that hold messages in any state, with this prefix and in the order of their names from above
    `after`, and whether there may be more. Raises CacheUnavailable."""
    found: list[Queue] = []
    wanted = limit or limits.LIST_RESULTS_MAX
    while candidates := engine.registry.page(account, prefix, after, SEARCH_PAGE):
        held = await filter_nonempty(engine, candidates)
        found += held
        if len(found) > wanted:
            return found[:wanted], limit is not None
        after = candidates[-1].name
    return found, False
