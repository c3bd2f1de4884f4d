"""Makes several Redis servers look like one cache: each call goes to the server of its shard (`cqs.cache.router`). A
server that can't be reached fails the calls on its own shards, and no others."""

import asyncio
import contextlib
from collections.abc import Awaitable, Iterable, Sequence

from cqs.cache.interface import (
    Backlog,
    BackoffRule,
    Counts,
    Entry,
    KeyClaim,
    Outcome,
    Page,
    Residency,
    Revealed,
    ShardState,
    ShardSummary,
    State,
    Taken,
    TakeRequest,
    Ticket,
)
from cqs.cache.overflow import Overflow
from cqs.cache.router import Router
from cqs.cache.server import CacheServer
from cqs.cache.wakeups import ShardWaiters
from cqs.errors import CacheUnavailable
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.pool import Pool, Selection
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import Shard

OTHER_SERVER_S = 1.0
"""How long a call on a shard waits for a server that is not the shard's."""


class RoutedCache:
    """Implements `QueueCache` over several servers, by passing each call to the one that holds its shard.

    `vesting` and `vesting_wait_ms` wait for every server that they ask. So they ask only the prompt servers, or with
    `is_for_slow` only the slow ones."""

    def __init__(self, router: Router, *, is_for_slow: bool = False) -> None:
        self._router = router
        self._is_for_slow = is_for_slow
        self._route = router.wait_for_place

    async def state(self, shard: Shard) -> ShardState:
        server, shard, _ = await self._route(shard)
        return await server.cache.state(shard)

    async def begin_fill(
        self, shard: Shard, retention_ms: int, pool: Pool | None = None, is_partial: bool = False
    ) -> int | None:
        server, shard, _ = await self._route(shard)
        return await server.cache.begin_fill(shard, retention_ms, pool, is_partial)

    async def begin_top_up(self, shard: Shard) -> tuple[int, Overflow] | None:
        server, shard, _ = await self._route(shard)
        return await server.cache.begin_top_up(shard)

    async def fill(
        self, shard: Shard, epoch: int, entries: Sequence[Entry], *, is_last: bool, rest: Overflow | None = None
    ) -> bool:
        server, shard, _ = await self._route(shard)
        return await server.cache.fill(shard, epoch, entries, is_last=is_last, rest=rest)

    async def put(self, shard: Shard, entries: Sequence[Entry], epoch: int | None = None, window: int = 0) -> Residency:
        server, shard, _ = await self._route(shard)
        return await server.cache.put(shard, entries, epoch, window)

    async def find_bodiless(self, shard: Shard, start: int, count: int) -> tuple[int, list[int]]:
        server, shard, _ = await self._route(shard)
        return await server.cache.find_bodiless(shard, start, count)

    async def add_contents(self, shard: Shard, epoch: int, messages: Sequence[Message]) -> int:
        server, shard, _ = await self._route(shard)
        return await server.cache.add_contents(shard, epoch, messages)

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        server, shard, _ = await self._route(shard)
        return await server.cache.take(shard, request)

    async def lock(self, shard: Shard, token: int, hold_ms: int) -> bool:
        server, shard, _ = await self._route(shard)
        return await server.cache.lock(shard, token, hold_ms)

    async def forget_takes(self, shard: Shard, invocations: Sequence[Invocation]) -> None:
        server, shard, _ = await self._route(shard)
        await server.cache.forget_takes(shard, invocations)

    async def find_ready(self, shards: Sequence[Shard], request: TakeRequest) -> dict[Shard, bool]:
        async def list_empty(server: CacheServer, placed: dict[Shard, Shard]) -> list[Shard]:
            named = await server.cache.find_ready(list(placed.values()), request)
            replaying.update(shard for shard, there in placed.items() if named.get(there))
            return [shard for shard, there in placed.items() if there not in named]

        replaying, empty = set[Shard](), set[Shard]()
        with contextlib.suppress(CacheUnavailable):
            by_server = await self._split_by_server(shards)
            empty.update(*await _gather_reached(list_empty(*part) for part in by_server.items()))
        return {shard: shard in replaying for shard in shards if shard not in empty}

    async def hide(
        self, shard: Shard, ticket: Ticket, until_ms: int, may_shorten: bool = True, backoff: BackoffRule | None = None
    ) -> Outcome:
        server, shard, _ = await self._route(shard)
        return await server.cache.hide(shard, ticket, until_ms, may_shorten, backoff)

    async def take_chosen(self, shard: Shard, addresses: Sequence[int], hold_ms: int) -> list[int | None] | None:
        server, shard, _ = await self._route(shard)
        return await server.cache.take_chosen(shard, addresses, hold_ms)

    async def adopt(self, shard: Shard, leased: Entry, number: int) -> Outcome:
        server, shard, _ = await self._route(shard)
        return await server.cache.adopt(shard, leased, number)

    async def fence(self, shard: Shard, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        server, shard, _ = await self._route(shard)
        return await server.cache.fence(shard, tickets, hold_ms)

    async def give_back(self, shard: Shard, tickets: Sequence[Ticket]) -> int:
        server, shard, _ = await self._route(shard)
        return await server.cache.give_back(shard, tickets)

    async def register_pop(self, shard: Shard, tickets: Sequence[Ticket]) -> bool:
        server, shard, _ = await self._route(shard)
        return await server.cache.register_pop(shard, tickets)

    async def remove(self, shard: Shard, addresses: Sequence[int]) -> int:
        server, shard, _ = await self._route(shard)
        return await server.cache.remove(shard, addresses)

    async def filter_removed(self, shard: Shard, addresses: Sequence[int]) -> list[int]:
        server, shard, _ = await self._route(shard)
        return await server.cache.filter_removed(shard, addresses)

    async def reveal(self, shard: Shard, retention_ms: int, limit: int, backoff: BackoffRule | None = None) -> Revealed:
        server, shard, _ = await self._route(shard)
        return await server.cache.reveal(shard, retention_ms, limit, backoff)

    async def redelay(self, shard: Shard, delay_ms: int) -> None:
        server, shard, _ = await self._route(shard)
        await server.cache.redelay(shard, delay_ms)

    async def peek(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        server, shard, _ = await self._route(shard)
        return await server.cache.peek(shard, state, after, limit)

    async def browse(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        server, shard, _ = await self._route(shard)
        return await server.cache.browse(shard, state, after, limit)

    async def lookup(self, shard: Shard, addresses: Sequence[int]) -> list[Entry | None]:
        server, shard, _ = await self._route(shard)
        return await server.cache.lookup(shard, addresses)

    async def counts(self, shard: Shard) -> Counts:
        server, shard, _ = await self._route(shard)
        return await server.cache.counts(shard)

    async def drop(self, shard: Shard, *, keeps_pops: bool = False) -> None:
        server, shard, _ = await self._route(shard)
        await server.cache.drop(shard, keeps_pops=keeps_pops)

    async def configure(self, shard: Shard, pool: Pool | None) -> bool:
        server, shard, _ = await self._route(shard)
        return await server.cache.configure(shard, pool)

    async def reserve_keys(self, shard: Shard, claims: Sequence[KeyClaim]) -> list[int] | None:
        server, shard, _ = await self._route(shard)
        return await server.cache.reserve_keys(shard, claims)

    async def record_sends(
        self, shard: Shard, keyed: Sequence[bytes], is_write: bool, is_everywhere: bool = False
    ) -> list[bytes]:
        async def ask(server: CacheServer) -> list[bytes]:
            asking = server.cache.record_sends(shard, keyed, is_write)
            with contextlib.suppress(TimeoutError):
                return await (asking if server is own else asyncio.wait_for(asking, OTHER_SERVER_S))
            raise CacheUnavailable("A Redis server did not answer in time.")

        own, servers = self._router.locate(shard).server, list(self._router.servers.values())
        at = servers.index(own) if own in servers else 0
        reached = [server for server in servers[at:] + servers[:at] if server.is_reached]
        if not reached:
            raise CacheUnavailable("No Redis server can be reached.")
        answers = await _gather_reached(map(ask, reached if is_everywhere else reached[:2]))
        return [b"".join(records) for records in zip(*answers, strict=True)]

    async def postpone(self, shard: Shard, ticket: Ticket, until_ms: int, is_counted: bool = True) -> Outcome:
        server, shard, _ = await self._route(shard)
        return await server.cache.postpone(shard, ticket, until_ms, is_counted)

    async def list_backlogs(
        self, shard: Shard, selection: Selection, after: str | None, limit: int, is_zone: bool
    ) -> list[Backlog]:
        server, shard, _ = await self._route(shard)
        return await server.cache.list_backlogs(shard, selection, after, limit, is_zone)

    async def scan_zones(
        self, shard: Shard, selection: Selection, states: Sequence[State], after: bytes, limit: int
    ) -> list[bytes]:
        server, shard, _ = await self._route(shard)
        return await server.cache.scan_zones(shard, selection, states, after, limit)

    async def survey(self, shards: Sequence[Shard]) -> list[ShardSummary | None]:
        by_server = await self._split_by_server(shards)

        async def survey_one(server: CacheServer, placed: dict[Shard, Shard]) -> dict[Shard, ShardSummary | None]:
            return dict(zip(placed, await server.cache.survey(list(placed.values())), strict=True))

        if shards and not by_server:
            self._router.route(shards[0])  # raises the reason
        parts = await _gather_reached(survey_one(*part) for part in by_server.items())
        found = {shard: summary for part in parts for shard, summary in part.items()}
        return [found.get(shard) for shard in shards]

    async def vesting(self, limit: int) -> list[Shard]:
        servers = self._list_polled()
        each = max(1, limit // (len(servers) or 1))
        parts = await _gather_reached(self._find_vesting(server, each) for server in servers)
        return [shard for part in parts for shard in part]

    async def _find_vesting(self, server: CacheServer, limit: int) -> list[Shard]:
        """Returns the server's shards that have work now. Drops the copies that moved shards have left behind, which
        would be due again and again."""
        shards = []
        for found in await server.cache.vesting(limit):
            shard = Shard(found.storage_id, found.is_fifo, found.number)
            place = self._router.locate(shard)
            if place.server is server and place.shard == found:
                shards.append(shard)
            elif found.term <= place.shard.term and self._router.is_settled:
                await server.cache.drop(found)
        return shards

    async def vesting_wait_ms(self) -> int | None:
        async def ask(server: CacheServer) -> int | None:
            return await server.cache.vesting_wait_ms()

        waits = await _gather_reached(map(ask, self._list_polled()))
        return min((wait for wait in waits if wait is not None), default=None)

    async def next_vesting_ms(self) -> int | None:
        times = await _gather_reached(server.cache.next_vesting_ms() for server in self._list_serving())
        return min((time for time in times if time is not None), default=None)

    async def _split_by_server(self, shards: Sequence[Shard]) -> dict[CacheServer, dict[Shard, Shard]]:
        """Returns each server's shards, and what it calls them. Leaves out those that the router refuses."""
        await self._router.wait_for_lease()
        by_server: dict[CacheServer, dict[Shard, Shard]] = {}
        for shard in shards:
            with contextlib.suppress(CacheUnavailable):
                server, placed, _ = self._router.route(shard)
                by_server.setdefault(server, {})[shard] = placed
        return by_server

    def _list_polled(self) -> list[CacheServer]:
        return [server for server in self._list_serving() if server.is_slow == self._is_for_slow]

    def _list_serving(self) -> list[CacheServer]:
        """Returns the servers that are in use. Raises CacheUnavailable."""
        if self._router.refusal:
            raise CacheUnavailable(f"Redis: {self._router.refusal}")
        servers = self._router.servers
        return [servers[name] for name in self._router.list.select(ServerState.IN)]


class RoutedWakeups:
    """Implements `Wakeups` over several servers, by passing each call to the one that holds its shard."""

    def __init__(self, router: Router) -> None:
        self._router = router

    def attach(self, sleepers: ShardWaiters) -> None:
        self._router.attach(sleepers)

    def is_subscribed(self, shard: Shard) -> bool:
        with contextlib.suppress(CacheUnavailable):
            server, shard, _ = self._router.route(shard)
            return server.wakeups.is_subscribed(shard)
        return False

    def forward(self, shard: Shard, count: int) -> None:
        server, shard, _ = self._router.locate(shard)
        server.wakeups.forward(shard, count)

    def end(self, shard: Shard, queue_uid: int) -> None:
        server, shard, _ = self._router.locate(shard)
        server.wakeups.end(shard, queue_uid)


async def _gather_reached[T](calls: Iterable[Awaitable[T]]) -> list[T]:
    """Returns the answers of the servers that can be reached. Raises CacheUnavailable when none can."""
    answers = await asyncio.gather(*calls, return_exceptions=True)
    failures = [answer for answer in answers if isinstance(answer, BaseException)]
    for failure in failures:
        if len(failures) == len(answers) or not isinstance(failure, CacheUnavailable):
            raise failure
    return [answer for answer in answers if not isinstance(answer, BaseException)]
