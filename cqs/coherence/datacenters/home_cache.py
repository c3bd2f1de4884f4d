"""Keeps a data centre's cache from serving the shards of another.

A shard's home is the one data centre that serves it from its cache. A mark is a record in the store that warns nodes
that their cache has missed a change. What a call does depends on the home:

    home here      ──► the cache
    being moved    ──► delivers nothing: filled when the former home has stopped
    elsewhere      ──► treated as absent; changes in the store are passed to the home too: sends are announced at the
                       next heartbeat, deletes and changed leases marked. A FIFO queue is refused (503)

A node that was frozen doubts its FIFO homes for a while (`cqs.cluster.homes`), but its neighbours go on serving them.
So a put or remove that it skips counts as unconfirmed, and is repaired as after an outage:

    node A in dc1                  dc1's cache            node B in dc1
    ─────────────                  ───────────            ─────────────
    append 7, frozen …
    put 7: skipped, so it marks    lacks 7 ◄───────────── put 8; sees the mark, and delivers nothing until the refill

Not used where the store has one data centre; calls go straight to the cache there.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from cqs.cache.interface import (
    BackoffRule,
    Entry,
    Outcome,
    QueueCache,
    Residency,
    ShardState,
    State,
    Taken,
    TakeRequest,
    Ticket,
)
from cqs.cluster.homes import Homes
from cqs.errors import CacheNotAsked, CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.model.pool import Pool
from cqs.model.sharding.shard import Shard

_ANSWERS_ELSEWHERE = {
    "begin_top_up": None, "fill": False, "add_contents": 0, "forget_takes": None, "give_back": 0, "register_pop": False,
    "reserve_keys": None,
}  # fmt: skip
"""The calls that do nothing on a shard whose home is elsewhere, and what they return then."""
_UNCHECKED = {
    "lock", "filter_removed", "reveal", "peek", "browse", "counts", "survey", "drop", "vesting", "vesting_wait_ms",
    "next_vesting_ms", "configure", "record_sends", "list_backlogs", "scan_zones",
}  # fmt: skip
"""The calls that go to this data centre's cache wherever the home is."""


class HomeCache:
    """Wraps a `QueueCache` so that it serves only the shards whose home is this data centre. Raises CacheUnavailable if
    the home can't be read: nothing is known of the shard then."""

    def __init__(self, cache: QueueCache, homes: Homes) -> None:
        self._cache = cache
        self._homes = homes

    def __getattr__(self, name: str) -> Any:
        if name in _UNCHECKED:
            return getattr(self._cache, name)
        if name in _ANSWERS_ELSEWHERE:
            return partial(self._call_if_here, name)
        raise AttributeError(name)

    async def _call_if_here(self, name: str, shard: Shard, *arguments: object, **named: object) -> object:
        if await self._is_here(shard):
            return await getattr(self._cache, name)(shard, *arguments, **named)
        return _ANSWERS_ELSEWHERE[name]

    async def state(self, shard: Shard) -> ShardState:
        if await self._may_be_filled(shard):
            return await self._cache.state(shard)
        return ShardState(Residency.ABSENT, 0)

    async def begin_fill(
        self, shard: Shard, retention_ms: int, pool: Pool | None = None, is_partial: bool = False
    ) -> int | None:
        """Begins a fill, after moving the home here if it may move, since this data centre has traffic. Also raises
        StoreUnavailable, OutcomeUnknown."""
        homes = self._homes
        if not await homes.is_here(shard) and await homes.may_take(shard):
            await self._cache.drop(shard)
            await homes.take(shard)
        return (
            await self._cache.begin_fill(shard, retention_ms, pool, is_partial) if await homes.is_here(shard) else None
        )

    async def put(self, shard: Shard, entries: Sequence[Entry], epoch: int | None = None, window: int = 0) -> Residency:
        if await self._may_be_filled(shard):
            return await self._cache.put(shard, entries, epoch, window)
        if shard.is_fifo:
            await self._pass_on(shard)
        else:
            sent = [entry.address for entry in entries if entry.state is not State.IN_FLIGHT]
            self._homes.unannounced.setdefault(shard, []).extend(sent)
        return Residency.ABSENT

    async def find_bodiless(self, shard: Shard, start: int, count: int) -> tuple[int, list[int]]:
        return await self._cache.find_bodiless(shard, start, count) if await self._is_here(shard) else (0, [])

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        if await self._is_here(shard):
            return await self._cache.take(shard, request)
        return Taken(received=[], residency=Residency.ABSENT)

    async def find_ready(self, shards: Sequence[Shard], request: TakeRequest) -> dict[Shard, bool]:
        here = dict.fromkeys([shard for shard in shards if await self._is_here(shard)])
        found = await self._cache.find_ready(list(here), request) if here else {}
        return {shard: found.get(shard, False) for shard in shards if shard in found or shard not in here}

    async def hide(
        self, shard: Shard, ticket: Ticket, until_ms: int, may_shorten: bool = True, backoff: BackoffRule | None = None
    ) -> Outcome:
        if await self._is_here(shard):
            return await self._cache.hide(shard, ticket, until_ms, may_shorten, backoff)
        _refuse_fifo(shard)
        await self._mark_dirty(shard)
        raise CacheUnavailable("Another data centre serves this queue.")

    async def take_chosen(self, shard: Shard, addresses: Sequence[int], hold_ms: int) -> list[int | None] | None:
        if await self._is_here(shard):
            return await self._cache.take_chosen(shard, addresses, hold_ms)
        raise CacheUnavailable("Another data centre serves this queue.")

    async def adopt(self, shard: Shard, leased: Entry, number: int) -> Outcome:
        if await self._is_here(shard):
            return await self._cache.adopt(shard, leased, number)
        raise CacheUnavailable("Another data centre serves this queue.")

    async def fence(self, shard: Shard, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        if not await self._is_here(shard):
            _refuse_fifo(shard)
        return await self._cache.fence(shard, tickets, hold_ms)

    async def remove(self, shard: Shard, addresses: Sequence[int]) -> int:
        if await self._may_be_filled(shard):
            return await self._cache.remove(shard, addresses)
        await self._pass_on(shard)
        return 0

    async def lookup(self, shard: Shard, addresses: Sequence[int]) -> list[Entry | None]:
        if await self._may_be_filled(shard):
            return await self._cache.lookup(shard, addresses)
        return [None] * len(addresses)

    async def redelay(self, shard: Shard, delay_ms: int) -> None:
        await self._cache.redelay(shard, delay_ms)
        if not await self._is_here(shard):
            await self._mark_dirty(shard)

    async def postpone(self, shard: Shard, ticket: Ticket, until_ms: int, is_counted: bool = True) -> Outcome:
        if await self._is_here(shard):
            return await self._cache.postpone(shard, ticket, until_ms, is_counted)
        await self._mark_dirty(shard)
        raise CacheUnavailable("Another data centre serves this queue.")

    async def _is_here(self, shard: Shard) -> bool:
        try:
            return await self._homes.is_here(shard)
        except (StoreUnavailable, OutcomeUnknown) as error:
            raise CacheNotAsked(f"It is not known which data centre serves this queue: {error}") from error

    async def _may_be_filled(self, shard: Shard) -> bool:
        """Returns whether a node of this data centre may have filled the shard. Each node times a new home's grace from
        when it heard of the move, so a neighbour may serve a standard shard already. It would never learn of a put or
        remove that this node skipped."""
        return await self._is_here(shard) or (not shard.is_fifo and self._homes.is_known_here(shard))

    async def _pass_on(self, shard: Shard) -> None:
        """Tells the home of a change that this cache did not get. Raises CacheUnavailable if that fails, or if a FIFO
        shard's home is this data centre."""
        if shard.is_fifo and self._homes.is_known_here(shard):
            raise CacheNotAsked("It is not certain that this data centre still serves this queue. Try again.")
        await self._mark_dirty(shard)

    async def _mark_dirty(self, shard: Shard) -> None:
        try:
            await self._homes.mark(shard)
        except (StoreUnavailable, OutcomeUnknown) as error:
            raise CacheNotAsked(
                f"The data centre that serves this queue could not be told of the change: {error}"
            ) from error


def _refuse_fifo(shard: Shard) -> None:
    if shard.is_fifo:
        raise ServiceUnavailable("Another data centre serves this queue, or did a moment ago. Try again.")
