"""One node's connections to the cache servers of a list, and the place of each shard among them.

The cluster gives the router each new list (`cqs.cluster.server_lists`), in which a server is in use ("in") or out of
use ("out"). It also renews the router's lease, the time for which the list may be trusted. The router refuses a shard

    that is moving                   until every node has given up its former place: `settle`
    while its lease has run out      other nodes may have taken this one for dead, and moved the shard: `renew`
    while the node may not serve     it has not read the list, or stands by: `refusal`
    on another process               than the primary that the list names: `is_usable`

A refusal is a CacheUnavailable, like any other failure of the cache. Calls first wait some seconds for a late renewal.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Coroutine, Mapping
from typing import Any, NamedTuple

import msgspec

from cqs.cache.interface import ServerReport
from cqs.cache.server import CacheServer, Connector
from cqs.cache.wakeups import ShardWaiters
from cqs.errors import CacheUnavailable
from cqs.model.sharding.server_list import ListedServer, ServerList, ServerState
from cqs.model.sharding.shard import Shard
from cqs.util.clock import Clock

PINNED_S, POSTPONED_S_MAX, _PIN_POLL_S = 0.5, 8.0, 0.005
RENEWAL_S_MAX, _RENEWAL_POLL_S = 4.0, 0.02
_PLACES_MAX = 100_000
_OUT = "is out: its queues are served by the other servers"
_NOT_PRIMARY = (
    "other nodes reach another server by this address: unless it is failing over, give all nodes addresses that lead "
    "to the same servers"
)


class Place(NamedTuple):
    """Says on which server a shard lives. `shard` includes the term, a number in its Redis keys that changes with each
    move."""

    server: CacheServer
    shard: Shard
    name: str


class Router:
    """Finds the cache server of each shard, and refuses calls while another node may serve it elsewhere. Belongs to one
    event loop. Until it is told otherwise, it uses the configured list without a time limit."""

    def __init__(self, connector: Connector, clock: Clock, configured: ServerList) -> None:
        self.connector = connector
        self._clock, self._now_s = clock, clock.monotonic_s
        self.configured = self.list = configured
        self._primaries: dict[str, str] = {}
        self.refusal = ""
        """Why no server may be used; "" = they may."""
        self.is_store_failing = False
        """The lease can't be renewed. Standard shards are then served without it: their receives check the store."""
        self.leased_until_s = math.inf
        """When the lease ends, by the monotonic clock."""
        self._wait_ends_s: float | None = None
        """Until when calls wait for the lease that has run out; None if none has waited yet."""
        self._settled = self._pins = 0
        self._change_due_s = -math.inf
        self._sleepers: ShardWaiters | None = None
        self._places: dict[Shard, Place] = {}
        self._left: list[Place] = []
        """Former places of shards, whose memory is still to be freed."""
        self._starting: set[asyncio.Task[None]] = set()
        self._closing: set[asyncio.Task[None]] = set()
        self._connected = {server.name: self._connect(server) for server in configured.servers}
        """The connections by server name. Removed servers stay until their calls have ended."""
        self.servers = self._select_listed()
        """The servers that are in or out, by name."""

    def _select_listed(self) -> Mapping[str, CacheServer]:
        return {name: self._connected[name] for name in self.list.listed}

    @property
    def is_settled(self) -> bool:
        """Whether no shard is moving, and each server has been tried."""
        return self._settled >= self.list.newest_term and not self._starting

    @property
    def is_leased(self) -> bool:
        """Whether no other node can have moved a shard without this one."""
        return self._now_s() < self.leased_until_s

    async def start(self) -> None:
        """Connects to all servers; keeps retrying those that can't be reached."""
        await asyncio.gather(*(server.start() for server in self._connected.values()))

    async def close(self) -> None:
        """Closes the connections to all servers. Idempotent."""
        for task in self._starting:
            task.cancel()
        await asyncio.gather(*(server.close() for server in self._connected.values()))
        await asyncio.gather(*self._starting, *self._closing, return_exceptions=True)

    def attach(self, sleepers: ShardWaiters) -> None:
        """Sets the receives that all servers, also later ones, wake."""
        self._sleepers = sleepers
        for server in self._connected.values():
            server.wakeups.attach(sleepers)

    def locate(self, shard: Shard) -> Place:
        """Returns the shard's place, whether or not it may be used now."""
        return self._places.get(shard) or self._find(shard)

    def route(self, shard: Shard) -> Place:
        """Returns the shard's place, for a call that begins now. Raises CacheUnavailable."""
        place = self._places.get(shard) or self._find(shard)
        if self.refusal:
            raise CacheUnavailable(f"Redis {place.name}: {self.refusal}")
        if place.shard.term > self._settled:
            raise CacheUnavailable(f"The queue is moving to Redis {place.name}.")
        if (primary := self._primaries.get(place.name)) and primary != place.server.run_id:
            raise CacheUnavailable(f"Redis {place.name}: {place.server.trouble or _NOT_PRIMARY}")
        if self._now_s() >= self.leased_until_s and (shard.is_fifo or not self.is_store_failing):
            raise CacheUnavailable(
                "This node can't use Redis until it has read the list of Redis servers from the store again."
            )
        return place

    def forward(self, call: str, shard: Shard, *arguments: object, **named: object) -> Any:
        """Passes this call of `QueueCache` to the shard's server, and returns its awaitable. A call that `route`
        refuses is routed once more, after `wait_for_lease`."""
        try:
            server, placed, _ = self.route(shard)
            method = getattr(server.cache, call)
        except CacheUnavailable:
            return self._forward_later(call, shard, *arguments, **named)
        return method(placed, *arguments, **named)

    async def _forward_later(self, call: str, shard: Shard, *arguments: object, **named: object) -> object:
        await self.wait_for_lease()
        server, placed, _ = self.route(shard)
        return await getattr(server.cache, call)(placed, *arguments, **named)

    @contextlib.asynccontextmanager
    async def pin(self) -> AsyncIterator[None]:
        """Surrounds calls that must all reach one place. They wait for a change of the list that is due, and it for
        them."""
        while self.is_changing:
            await self._clock.sleep(_PIN_POLL_S)
        self._pins += 1
        try:
            yield
        finally:
            self._pins -= 1

    @property
    def is_changing(self) -> bool:
        """Whether a newer list waits for pinned calls."""
        return self._now_s() < self._change_due_s

    async def change(self, servers: ServerList) -> bool:
        """Switches to this list once the pinned calls have ended, and returns whether it did. Call it after each
        heartbeat, which it holds up for PINNED_S at most. While the old list's lease lasts without a break, no node
        serves a moved shard before this one has switched. So the switch may wait for later heartbeats, up to
        POSTPONED_S_MAX."""
        began_s = self._now_s()
        if self._change_due_s == -math.inf:
            self._change_due_s = began_s + POSTPONED_S_MAX
        while self._pins and self._now_s() < began_s + PINNED_S:
            await self._clock.sleep(_PIN_POLL_S)
        if self._pins and self.is_leased and self.is_changing:
            return False
        self._change_due_s = -math.inf
        if servers.revision > self.list.revision:
            self.use(servers)
        return True

    def use(self, servers: ServerList) -> None:
        """Switches to this list at once, and gives up the places that it changes. Receives that wait there look
        again."""
        before, self.list = self.list, servers
        self._primaries = {server.name: server.primary for server in servers.servers if server.primary}
        for name, listed in servers.listed.items():
            known = before.listed.get(name)
            if name in self._connected and (known is None or (listed.is_added and known.url != listed.url)):
                _keep(self._closing, self._connected.pop(name).close())
            if name not in self._connected:
                self._connected[name] = self._connect(listed)
                _keep(self._starting, self._connected[name].start())
        self.servers = self._select_listed()
        places, self._places = self._places, {}
        self._left += [place for shard, place in places.items() if self.locate(shard).shard != place.shard]
        if self._sleepers is not None:
            self._sleepers.wake_first(lambda shard: before.place(shard) != servers.place(shard))

    def renew(self, until_s: float) -> None:
        """Extends the lease on the list: no other node takes this one for dead before `until_s`, by the monotonic
        clock."""
        self.leased_until_s, self.is_store_failing = until_s, False
        if self.is_leased:
            self._wait_ends_s = None

    async def wait_for_lease(self) -> None:
        """Waits for a lease that has run out to be renewed. All waits end RENEWAL_S_MAX after the first one began.
        Calls that were refused at once would go to the store, and so keep it slow:

            slow store ──► late heartbeat ──► calls are refused ──► shards are dirty ──► receives read the store
                ▲                                                                                   │
                └───────────────────────────────────────────────────────────────────────────────────┘
        """
        while not (self.is_leased or self.is_store_failing or self.refusal):
            if self._wait_ends_s is None:
                self._wait_ends_s = self._now_s() + RENEWAL_S_MAX
            if self._now_s() >= self._wait_ends_s:
                return
            await self._clock.sleep(_RENEWAL_POLL_S)

    def settle(self, revision: int) -> None:
        """Records that no live node uses a list older than `revision`, so shards that it moved may be served again.
        Receives that wait for those look again."""
        before, self._settled = self._settled, max(self._settled, revision)
        if self._sleepers is not None and before < min(revision, self.list.newest_term):
            self._sleepers.wake_first(lambda shard: before < self.locate(shard).shard.term <= revision)
        if self._settled >= self.list.newest_term:
            self._free_former_places()

    def _free_former_places(self) -> None:
        listed = self.servers
        for name in [name for name in self._connected if name not in listed]:
            _keep(self._closing, self._connected.pop(name).close())
        left = [place for place in self._left[-_PLACES_MAX:] if listed.get(place.name) is place.server]
        self._left = [place for place in left if not self.is_usable(place.name)]
        if len(self._left) < len(left):
            _keep(self._closing, _drop([place for place in left if self.is_usable(place.name)]))

    def is_usable(self, name: str) -> bool:
        """Returns whether this node reaches the listed server's primary, and may use it."""
        return self._connected[name].is_reached and not self._explain_refusal(name)

    def _explain_refusal(self, name: str) -> str:
        server = self._connected[name]
        is_another = server.is_reached and self._primaries.get(name, server.run_id) != server.run_id
        return self.refusal or (_NOT_PRIMARY if is_another else "")

    def list_lost(self) -> list[str]:
        """Returns the names of the servers that this node can't use now."""
        return [name for name in self.servers if not self.is_usable(name)]

    def list_short(self) -> list[str]:
        """Returns the names of the servers that have no memory left, or hardly any."""
        return [name for name, server in self.servers.items() if server.is_short]

    def count_troubled(self) -> int:
        """Returns how many servers that are in can't (fully) serve their shards."""
        inside = self.list.select(ServerState.IN)
        return sum(bool(self._explain_refusal(name) or self._connected[name].trouble) for name in inside)

    @property
    def run_ids(self) -> Mapping[str, str]:
        """The process that this node reaches now by each name."""
        return {name: server.run_id for name, server in self.servers.items() if server.is_reached}

    async def read_reports(self) -> dict[str, ServerReport]:
        """Returns the status of each server, queried concurrently. Being out counts as a problem while another
        server takes its place, except for a server that is being added."""
        servers, out = self.servers, self.list.select(ServerState.OUT)
        reports, refusals = {}, {name: self._explain_refusal(name) for name in servers}
        is_any_serving = any(map(self.is_usable, self.list.select(ServerState.IN)))
        for name, report in zip(
            servers, await asyncio.gather(*(one.report() for one in servers.values())), strict=True
        ):
            is_replaced = is_any_serving and name in out and out[name].outages > 0
            problems = (refusals[name], *report.problems, _OUT if is_replaced else "")
            reports[name] = msgspec.structs.replace(report, problems=tuple(filter(None, problems)))
        return reports

    def _connect(self, listed: ListedServer) -> CacheServer:
        server = self.connector.connect(listed, lambda shard: self.locate(shard).name == listed.name)
        if self._sleepers is not None:
            server.wakeups.attach(self._sleepers)
        return server

    def _find(self, shard: Shard) -> Place:
        if len(self._places) >= _PLACES_MAX:
            self._places.clear()
        name, term = self.list.place(shard)
        place = self._places[shard] = Place(self._connected[name], msgspec.structs.replace(shard, term=term), name)
        return place


def _keep(tasks: set[asyncio.Task[None]], work: Coroutine[object, object, None]) -> None:
    task = asyncio.create_task(work)
    tasks.add(task)
    task.add_done_callback(tasks.discard)


async def _drop(places: list[Place]) -> None:
    """Drops shards from their former servers. What is not dropped expires."""
    for place in places:
        with contextlib.suppress(CacheUnavailable):
            await place.server.cache.drop(place.shard)
