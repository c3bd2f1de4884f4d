"""Makes several Redis servers look like one cache: each call goes to the server of its shard (`cqs.cache.router`). A
server that can't be reached fails the calls on its own shards, and no others."""

import asyncio
import contextlib
from collections.abc import Awaitable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from cqs.cache.interface import QueueCache, ShardSummary, TakeRequest
from cqs.cache.router import Router
from cqs.cache.server import CacheServer
from cqs.cache.wakeups import ShardWaiters
from cqs.errors import CacheUnavailable
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import Shard

OTHER_SERVER_S = 1.0
"""How long a call on a shard waits for a server that is not the shard's."""


class RoutedCache:
    """Implements `QueueCache` over several servers, by passing each call to the one that holds its shard. The
    methods here ask several servers. Every other call of the contract is `Router.forward`.

    `vesting` and `vesting_wait_ms` wait for every server that they ask. So they ask only the prompt servers, or with
    `is_for_slow` only the slow ones."""

    def __init__(self, router: Router, *, is_for_slow: bool = False) -> None:
        self._router = router
        self._is_for_slow = is_for_slow
        for name in dir(QueueCache):
            if not name.startswith("_") and not hasattr(self, name):
                setattr(self, name, partial(router.forward, name))

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any: ...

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
