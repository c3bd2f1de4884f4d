"""Runs scripts on the shards of one server, with the keys and first arguments that all scripts share."""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from typing import Any

from cqs.cache.redis import keys
from cqs.cache.redis.script import Script, ScriptRunner
from cqs.cache.wakeups import Reservation
from cqs.model.sharding.shard import Shard

_Call = Coroutine[object, object, Any]


@lru_cache(maxsize=100_000)
def _keys_of(shard: Shard) -> tuple[bytes, bytes]:
    return keys.state_key(shard), keys.VESTING


class ShardScripts:
    """Runs scripts on shards with the arguments that all of them take: the time to use (empty for the server's own),
    the incarnation of the server, how long an idle shard is kept, and the calling node with the number of its receives
    that are reserved for the call."""

    def __init__(self, server: ScriptRunner, keep_ms: int, now_ms: Callable[[], int] | None, node: bytes) -> None:
        self._server = server
        self._keep = b"%d" % keep_ms
        self._now_ms = now_ms
        self.node = node
        self.reserve: Callable[[Shard, int], Reservation | None] = lambda _shard, _count_max: None

    def run(
        self,
        script: Script,
        shard: Shard,
        *words: bytes | str | int,
        freed: int = 0,
        held: list[Reservation] | None = None,
    ) -> _Call:
        """Runs the script on the shard. Raises CacheUnavailable.

        The script makes up to `freed` messages ready. For each, the caller must wake a sleeping receive of this node,
        in the event loop iteration in which this returns. Other nodes are notified of the messages left over. A caller
        that wakes receives only after the last of several calls gives each the same `held`, from `hold_reservations`.
        """
        reservation = self.reserve(shard, freed) if freed else None
        caller = self.node if reservation is None else b"%b %d" % (self.node, reservation.count)
        now = b"%d" % self._now_ms() if self._now_ms else b""
        call = self._server.run(script, _keys_of(shard), (now, self._server.run_id, self._keep, caller, *words))
        if reservation is None:
            return call
        if held is None:
            return _release_after(call, reservation)
        held.append(reservation)
        return call

    def run_on_server(self, script: Script, shards: Sequence[Shard], *words: bytes | int) -> _Call:
        """Runs the script in one step on these shards, if any, and on the server's schedule of due shards (the vesting
        index). Raises CacheUnavailable."""
        all_keys = (*map(keys.state_key, shards), keys.VESTING)
        now = b"%d" % self._now_ms() if self._now_ms else b""
        return self._server.run(script, all_keys, (now, self._server.run_id, self._keep, self.node, *words))


async def _release_after(call: _Call, reservation: Reservation) -> Any:
    try:
        return await call
    finally:
        asyncio.get_running_loop().call_soon(reservation.release)


@contextmanager
def hold_reservations() -> Iterator[list[Reservation]]:
    """Keeps the reservations of several calls until the end, so that no receive is reserved for two of them."""
    held: list[Reservation] = []
    try:
        yield held
    finally:
        for reservation in held:
            asyncio.get_running_loop().call_soon(reservation.release)
