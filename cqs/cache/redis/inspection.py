"""Read-only views of shards: snapshots and pages.

Snapshots take one script per SURVEYED_MAX shards, so that thousands of queues do not cost a call each.

`browse` lists the messages in one state in the order in which Redis holds them, at a cost that does not grow with the
shard. Callers see a page's starting point as one number; for the script it is a position and the item before it:

    part (1 byte) │ position (6 bytes) │ the item before it: of a list, or the member of a sorted set

`peek` lists them in address order. Redis keeps no such order, so a page scans the whole shard, in
steps of a few hundred messages so that other calls can run in between; it changes nothing.
"""

from collections.abc import Awaitable, Callable, Sequence
from heapq import nsmallest
from typing import Any, NamedTuple, cast

from cqs.cache.interface import Counts, Entry, Page, Residency, ShardState, ShardSummary, State
from cqs.cache.redis.codec import RESIDENCY, decode_address, decode_entry, decode_overflow, encode_address
from cqs.cache.redis.replies import Reply
from cqs.cache.redis.scripts import load
from cqs.cache.redis.shard_scripts import ShardScripts
from cqs.model.sharding.shard import Shard

SCANNED_MAX = 500
_SURVEY, _SCAN = load("survey"), load("scan")
_ABSENT = ShardSummary(ShardState(Residency.ABSENT, 0), Counts())


async def look(scripts: ShardScripts, shards: Sequence[Shard], capacity: int | None) -> list[ShardSummary]:
    """Returns the summaries of up to SURVEYED_MAX shards, from one script. Raises CacheUnavailable."""
    return [_decode_summary(words, capacity) for words in await scripts.run_on_server(_SURVEY, shards)]


def _decode_summary(words: list[Any], capacity: int | None) -> ShardSummary:
    if not words:
        return _ABSENT
    residency, epoch, paced, *numbers = words
    ready, in_flight, delayed, groups, noisy, oldest, head, standing, tenants, zones, *overflow = numbers
    is_ready = RESIDENCY[residency] is Residency.READY
    summary = ShardSummary(
        ShardState(RESIDENCY[residency], int(epoch)),
        Counts(
            ready=ready,
            in_flight=in_flight,
            delayed=delayed,
            oldest_ms=int(oldest) if oldest else None,
            head_ms=int(head) if head else None,
            groups_in_flight=groups,
            noisy_groups=noisy,
            ready_tenants=tenants,
            ready_zones=zones,
        ),
        stranded=max(0, ready - standing) if is_ready else 0,
        paced_us=int(paced or 0),
    )
    return summary.with_overflow(decode_overflow(overflow[0]), capacity, int(overflow[1])) if overflow else summary


PARTS_MAX = 3
_PLACE_BYTES = 6


class Cursor(NamedTuple):
    """Says where a page begins, in the terms of `browse.lua`."""

    part: int = 1
    place: int = 0
    before: bytes = b""


def decode_cursor(after: int | None) -> Cursor:
    """Unpacks a page's starting point. None, and any number not made by `encode_cursor`, means the start."""
    raw = b"" if after is None or after < 0 else after.to_bytes((after.bit_length() + 7) // 8, "big")
    if len(raw) <= _PLACE_BYTES or raw[0] > PARTS_MAX:
        return Cursor()
    return Cursor(raw[0], int.from_bytes(raw[1 : 1 + _PLACE_BYTES], "big"), raw[1 + _PLACE_BYTES :])


def encode_cursor(spot: Sequence[object]) -> int | None:
    """Packs a page's starting point into one number. Returns None when there is no next page."""
    part, place, before = cast("tuple[int, int, bytes]", tuple(spot))
    if not part:
        return None
    return int.from_bytes(bytes([part]) + place.to_bytes(_PLACE_BYTES, "big") + before, "big")


def decode_page(reply: Reply) -> Page:
    """Decodes the script's answer."""
    end, *found = cast("list[list[object]]", reply)
    page = Page([], encode_cursor(end), [])
    for part, place, before, word, *known in found:
        address = decode_address(cast(bytes, word))
        entry, after = decode_entry(address, cast("list[bytes | None]", known)), encode_cursor((part, place, before))
        assert entry is not None and after is not None
        page.entries.append(entry)
        page.afters.append(after)
    return page


async def peek_page(
    scripts: ShardScripts,
    shard: Shard,
    look: Callable[[Sequence[int]], Awaitable[list[Entry | None]]],
    state: State,
    after: int | None,
    limit: int,
) -> Page:
    """Returns the first `limit` messages in that state above `after`. `look` is `QueueCache.lookup`."""
    above = b"" if after is None else encode_address(after)
    found: list[bytes] = []
    cursor = b"0"
    while True:
        cursor, words = await scripts.run(_SCAN, shard, state, cursor, SCANNED_MAX)
        found = nsmallest(limit + 1, {word for word in words if word > above}.union(found))
        if cursor == b"0":
            break
    addresses = [decode_address(word) for word in found]
    entries = [entry for entry in await look(addresses[:limit]) if entry is not None and entry.state is state]
    return Page(entries, addresses[limit - 1] if len(addresses) > limit else None)
