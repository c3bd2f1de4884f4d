"""The contract of one cache server among several (`cqs.cache.router`)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from cqs.cache.interface import QueueCache, ServerReport
from cqs.cache.wakeups import Wakeups
from cqs.sharding.server_list import ListedServer
from cqs.sharding.shard import Shard


class CacheServer(Protocol):
    """One node's connections to one server."""

    @property
    def cache(self) -> QueueCache: ...

    @property
    def wakeups(self) -> Wakeups: ...

    @property
    def run_id(self) -> str:
        """Identifies the process that was last reached, whatever its address; "" = none was."""

    @property
    def is_reached(self) -> bool:
        """Whether it answered recently, and is fit for use. Kept up to date without calls of `cache`."""

    @property
    def is_short(self) -> bool:
        """Whether it answers but has no memory left, or hardly any."""

    @property
    def memory_ratio(self) -> float:
        """The share of its memory limit that is used; 0 if it is not connected, or no limit is known."""

    @property
    def trouble(self) -> str:
        """Why it can't (fully) serve shards, in words; "" = it can."""

    async def start(self) -> None:
        """Connects; returns after one attempt and keeps retrying."""

    async def close(self) -> None:
        """Idempotent."""

    async def report(self) -> ServerReport:
        """The server's current status; never raises."""

    def keep_from(self, run_id: str) -> None:
        """Older nodes reach this process by the server's name, so no other may be used; "" = any may."""

    def doubt(self, run_id: str) -> None:
        """Newer nodes reach this process by the server's name: reconnects once if it is another."""


class Connector(Protocol):
    """Makes the servers of one backend."""

    def parse(self, address: str) -> ListedServer:
        """The server that an operator's address means. Raises InvalidParameterValue."""

    def connect(self, server: ListedServer, holds: Callable[[Shard], bool]) -> CacheServer:
        """The server, not started yet. `holds`: whether a shard lives on it now."""
