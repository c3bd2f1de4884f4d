"""Cache servers as one node reaches them: in memory, by a link that can be cut, or with its calls counted."""

import asyncio
from dataclasses import dataclass, field

from cqs.cache.interface import ServerReport, Taken, TakeRequest
from cqs.cache.routed import RoutedCache
from cqs.cache.wakeups import LocalWakeups
from cqs.errors import CacheUnavailable
from cqs.model.sharding.server_list import ListedServer
from cqs.model.sharding.shard import Shard


@dataclass
class MemoryConnector:
    """A `Connector`. `caches` are the servers that exist, by name; `lost` those that this node can't reach."""

    caches: dict
    lost: list[str] = field(default_factory=list)

    def parse(self, address):
        return ListedServer(name=address, url=f"memory://{address}", is_added=True)

    def connect(self, server, holds):
        return MemoryServer(self, server.name)


class MemoryServer:
    """A `CacheServer`."""

    is_short = is_slow = is_behind = False
    memory_ratio = 0.0

    def __init__(self, connector, name):
        self._connector, self._name = connector, name
        self.wakeups = LocalWakeups()
        self.run_id = next((one for one, cache in connector.caches.items() if cache is connector.caches.get(name)), "")
        """The first name of its cache."""
        self.reconnects = 0
        self.is_closed = False

    @property
    def cache(self):
        if not self.is_reached:
            raise CacheUnavailable("cut off by the test")
        return self._connector.caches[self._name]

    @property
    def is_reached(self):
        return self._name in self._connector.caches and self._name not in self._connector.lost

    @property
    def trouble(self):
        return "" if self.is_reached else "can't be reached"

    async def start(self):
        pass

    async def close(self):
        self.is_closed = True

    async def report(self):
        return ServerReport(problems=(self.trouble,) if self.trouble else (), is_lost=not self.is_reached)

    def reconnect(self):
        self.reconnects += 1


class CacheLink:
    """One node's connection to a cache. While `away` is set, that gets the calls."""

    def __init__(self, target):
        self.target, self.away = target, None

    def __getattr__(self, name):
        return getattr(self.away or self.target, name)


class WatchedCache(RoutedCache):
    """Counts how often waiting receives have looked for messages."""

    looks = 0
    looked: asyncio.Event | None = None

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        taken = await self._router.forward("take", shard, request)
        self._count_look(request)
        return taken

    async def find_ready(self, shards, request):
        found = await super().find_ready(shards, request)
        self._count_look(request)
        return found

    def _count_look(self, request):
        self.looks += request.is_waiting
        if request.is_waiting and self.looked is not None:
            self.looked.set()
