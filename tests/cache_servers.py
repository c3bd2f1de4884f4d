"""Cache servers in memory, as one node reaches them."""

from __future__ import annotations

from dataclasses import dataclass, field

from cqs.cache.interface import ServerReport
from cqs.cache.wakeups import LocalWakeups
from cqs.errors import CacheUnavailable
from cqs.sharding.server_list import ListedServer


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

    is_short = False
    memory_ratio = 0.0

    def __init__(self, connector, name):
        self._connector, self._name = connector, name
        self.wakeups = LocalWakeups()
        self.run_id = str(id(connector.caches[name])) if name in connector.caches else ""
        self.required, self.doubted = "", []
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
        return ServerReport(problems=(self.trouble,) if self.trouble else ())

    def keep_from(self, run_id):
        self.required = run_id

    def doubt(self, run_id):
        self.doubted.append(run_id)
