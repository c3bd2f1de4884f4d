"""Several nodes in one process: each has its own engine; they share a store, a cache, a cluster, and a clock.

town = Town()
a, b = await town.node("a"), await town.node("b")
queue = await a.create("orders")
await town.beat()                                   every node sends one heartbeat
await town.kill("a")                                a sends no more heartbeats, and its last one expires
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable

import msgspec
import pytest

from cqs.cache.routed import RoutedCache
from cqs.cache.router import Router
from cqs.cluster.cluster import build_clustered
from cqs.cluster.membership import NODE_TTL_MS
from cqs.coherence.recovery import dirty_marks
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.node import heartbeat
from cqs.queue import Queue
from cqs.sharding.server_list import build_configured
from cqs.sharding.shard import shard_of
from cqs.store.coordination import MemoryCluster, MemoryCoordination, Node
from cqs.store.scans import StoreScans
from cqs.testing.clock import ManualClock
from cqs.testing.listener import RecordingListener
from tests.cache_servers import MemoryConnector
from tests.engine import BODY_BUDGET_BYTES, Bench, FailingCache, FailingStore, make_bench, sleeping

DATACENTERS = ("dc1", "dc2")
PLACE = "redis-1"
"""The name of the one cache server."""


def configure(version: int, *names: str):
    return build_configured(version, {name: f"memory://{name}" for name in names})


class CacheLink:
    """One node's connection to a cache, which `Cut` redirects."""

    def __init__(self, target):
        self.target = target

    def __getattr__(self, name):
        return getattr(self.target, name)


class Town:
    """What the nodes share. With `servers`, the names of several cache servers, calls pass each node's router."""

    def __init__(self, *servers: str) -> None:
        self.clock = ManualClock()
        self.store = FailingStore(self.clock)
        self.cache = FailingCache(self.clock, random.Random(0), BODY_BUDGET_BYTES)
        self.caches: dict[str, FailingCache] = {}
        self.shared = MemoryCluster(self.clock)
        self.links: dict[str, CacheLink] = {}
        self.nodes: dict[str, Bench] = {}
        self.lost: dict[str, list[str]] = {}
        self._lives = 0
        self.servers = {name: self.make_cache() for name in servers}
        self.configured = configure(1, *(servers or [PLACE]))
        if not servers:
            self.shared.server_lists = dict.fromkeys(DATACENTERS, msgspec.structs.replace(self.configured, revision=1))

    def make_cache(self) -> FailingCache:
        return FailingCache(self.clock, random.Random(len(self.nodes)), BODY_BUDGET_BYTES)

    def cache_of(self, datacenter: str) -> FailingCache:
        """Returns the cache of a data centre; each has its own."""
        if not datacenter:
            return self.cache
        if datacenter not in self.caches:
            self.caches[datacenter] = FailingCache(self.clock, random.Random(0), BODY_BUDGET_BYTES)
        return self.caches[datacenter]

    def pause_of(self, name: str) -> Callable[[int], Awaitable[None]]:
        """Returns a pause during which that node's beats go on, and all others are stopped."""

        async def pause(duration_ms: int) -> None:
            self.clock.advance_ms(duration_ms)
            await self.beat(name)

        return pause

    async def node(self, name: str, datacenter: str = "", *, is_cache_shared: bool = True, configured=None) -> Bench:
        """Starts a node; an earlier node of the same name is its previous incarnation. `datacenter`: "" = there is only
        one."""
        self._lives += 1
        now_ms = self.clock.now_ms()
        lost = self.lost[name] = []
        connector = MemoryConnector(self.servers or {PLACE: self.cache_of(datacenter)}, lost)
        router = Router(connector, self.clock, configured or self.configured)
        cluster = build_clustered(
            MemoryCoordination(self.shared, datacenter or "dc1"),
            self.clock,
            Node(name=name, started_ms=now_ms, beat_ms=now_ms),
            str(self._lives),
            datacenter=datacenter,
            remote_datacenters=[one for one in DATACENTERS if datacenter and one != datacenter],
            is_cache_shared=is_cache_shared,
            router=router,
        )
        link = self.links[name] = CacheLink(self.cache_of(datacenter))
        bench = await make_bench(
            store=self.store,
            clock=self.clock,
            seed=self._lives,
            listener=RecordingListener(),
            cache=self.cache_of(datacenter),
            link=RoutedCache(router) if self.servers else link,
            cluster=cluster,
            scans=StoreScans(deep_scan=self.store.scan),
        )
        self.nodes[name] = bench
        return bench

    async def beat(self, *names: str) -> None:
        """Sends one heartbeat from each of these nodes, or from all."""
        for name in names or list(self.nodes):
            await heartbeat.step(self.nodes[name].engine)

    async def lose_cache(self, queue: Queue) -> None:
        """Makes the shared cache unreachable; each node has announced that it serves the queue from the store."""
        self.cache.cut()
        await self.make_known(queue, *self.nodes)

    async def make_known(self, queue: Queue, *names: str) -> None:
        """These nodes mark the queue's cache contents as unreliable, and all nodes have read the marks."""
        for name in names:
            await self.nodes[name].engine.coherence.marks.try_publish(shard_of(queue))
        self.clock.advance_ms(round(dirty_marks.FRESH_S * 1_000))
        await self.beat()

    async def kill(self, name: str) -> None:
        """The node dies without notice, and the other nodes have detected it."""
        del self.nodes[name]
        self.clock.advance_ms(NODE_TTL_MS)
        await self.beat()


class Cut:
    """Makes the shared cache unreachable for one node only."""

    def __init__(self, town: Town, name: str) -> None:
        self._town, self._name = town, name
        self.bench = town.nodes[name]
        self._link = town.links[name]
        self._whole = self._link.target

    def cut(self, *, is_known: bool = True) -> None:
        """`is_known`: the node has detected it."""
        away = FailingCache.__new__(FailingCache)
        away.__dict__.update(self._town.cache.__dict__)
        away.cut()
        self._link.target = away
        if is_known:
            self._town.lost[self._name].append(PLACE)

    def mend(self) -> None:
        self._link.target = self._whole
        self._town.lost[self._name].clear()


async def two_nodes(queue: str = "orders") -> tuple[Town, Bench, Bench, Queue]:
    """Nodes a and b of a town, and a queue that both know."""
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    made = await a.create(queue)
    await town.beat()
    return town, a, b, made


_wait_until_visible = DirtyMarks.wait_until_visible


def waits_for_marks(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """From now on nodes do not wait until their marks are known. Returns the list of waits skipped, in ms."""
    waits: list[int] = []

    async def pause(ms: int) -> None:
        waits.append(ms)

    monkeypatch.setattr(
        DirtyMarks, "wait_until_visible", lambda marks, shard: sleeping(marks, pause, _wait_until_visible(marks, shard))
    )
    return waits
