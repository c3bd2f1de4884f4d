"""A Lua script, and the interface of a server that runs scripts, such as `RedisServer`."""

from collections.abc import Sequence
from hashlib import sha1
from typing import Any, Protocol


class Script:
    """Holds a Lua script and its SHA-1, which EVALSHA takes."""

    __slots__ = ("sha", "text")

    def __init__(self, text: str) -> None:
        self.text = text.encode()
        self.sha = sha1(self.text, usedforsecurity=False).hexdigest().encode()


class ScriptRunner(Protocol):
    """Runs Lua scripts on one Redis server, and keeps track of how much memory it has left."""

    @property
    def run_id(self) -> bytes:
        """Identifies the current incarnation of the server: new each time it starts; b"" = never connected. A shard of
        another incarnation is absent."""

    async def run(self, script: Script, keys: Sequence[bytes], arguments: Sequence[bytes | str | int]) -> Any:
        """Runs one script as one atomic step, and returns its reply. Raises CacheUnavailable."""

    async def regained(self) -> bool:
        """Waits briefly for a new connection after ConnectionLost, and returns whether there is one. Raises
        CacheUnavailable if the connection was closed for good."""

    @property
    def sends_budget_bytes(self) -> int:
        """The memory of which the records of sends may take a quarter (`cqs.cache.sends`)."""

    def has_room(self, size: int) -> bool:
        """Returns whether the server may keep that many more bytes of content. If so they count as used until its
        memory is next read."""

    def add_entries(self, count: int) -> None:
        """Counts `count` more entries as using the server's memory, until that is next read."""

    @property
    def memory_max(self) -> int:
        """The server's `maxmemory` in bytes, or 0 if it has none."""

    @property
    def capacity(self) -> int | None:
        """How many messages a shard should hold while memory is short, else None (`cqs.cache.interface.Window`)."""
