"""Wakes this node's long polls over Redis pub/sub when another node makes messages ready. The scripts publish
(`scripts/waiters.lua`); this node receives here."""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable

import structlog

from cqs.cache.redis import keys
from cqs.cache.redis.scripts import load
from cqs.cache.redis.shard_scripts import ShardScripts
from cqs.cache.redis.subscriber import NO_PUB_SUB, Subscriber
from cqs.cache.redis.url import Address
from cqs.cache.wakeups import ShardWaiters
from cqs.errors import CacheUnavailable
from cqs.model.sharding.shard import Shard

PING_S = 1.0
_FORWARD = load("forward_wakeup")
_log = structlog.get_logger("cqs.redis")


class RedisWakeups:
    """Implements `Wakeups` with the pub/sub of one server, for the node named in `scripts`. `holds` says whether a
    shard lives on that server."""

    def __init__(
        self,
        scripts: ShardScripts,
        address: Address,
        holds: Callable[[Shard], bool],
        rng: random.Random,
        ping_s: float = PING_S,
    ) -> None:
        self._scripts = scripts
        self._holds = holds
        self._ping_s = ping_s
        self._subscriber = Subscriber(address, rng, scripts.node, self._on_message)
        self._sleepers: ShardWaiters | None = None
        self._calls: set[asyncio.Future[object]] = set()
        self._watch: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Subscribes; keeps retrying if the server can't be reached."""
        await self._subscriber.link.start()
        self._watch = self._subscriber.build_loop(self._ping_s, self._wake_first).start()

    async def close(self) -> None:
        """Ends the subscription. Idempotent."""
        if self._watch is not None:
            self._watch.cancel()
            await asyncio.gather(self._watch, *self._calls, return_exceptions=True)
        await self._subscriber.link.close()

    def resubscribe(self) -> None:
        """Drops the subscription's connection, which may still lead to a process that the scripts have left."""
        if self._subscriber.link.is_connected:
            self._subscriber.link.give_up("the server has been replaced")

    def attach(self, sleepers: ShardWaiters) -> None:
        self._sleepers = sleepers
        self._scripts.reserve = sleepers.reserve

    def is_subscribed(self, shard: Shard) -> bool:
        return self._subscriber.link.is_connected

    @property
    def refusal(self) -> str:
        """Why the server refuses this node's subscription, in words; "" = it does not."""
        return f"{NO_PUB_SUB}: {self._subscriber.link.reason}" if self._subscriber.link.is_refused else ""

    def forward(self, shard: Shard, count: int) -> None:
        self._start(self._send_wakeups(shard, count))

    def end(self, shard: Shard, queue_uid: int) -> None:
        with contextlib.suppress(CacheUnavailable):
            self._start(self._subscriber.link.call(b"PUBLISH", keys.NEWS, b"ended %d" % queue_uid))

    async def _send_wakeups(self, shard: Shard, count: int) -> object:
        """Passes wake-ups on to other nodes. States whether any receive sleeps here at the moment of sending: one that
        looks later registers this node again. One whose first look is in progress must repeat it:

            receive                      this node                     Redis
            ───────                      ─────────                     ─────
                                         a wake-up finds nobody
            first take ──────────────────────────────────────────────► empty: the node is registered
                                         "nobody waits here" ────────► it is no longer
            would sleep, and not be notified
        """
        is_waiting = self._sleepers is not None and self._sleepers.asleep(shard) > 0
        if self._sleepers is not None and not is_waiting:
            self._sleepers.wake_all(shard)
        return await self._scripts.run(_FORWARD, shard, count, int(is_waiting))

    def _start(self, call: Awaitable[object]) -> None:
        task = asyncio.ensure_future(call)
        self._calls.add(task)
        task.add_done_callback(self._done)

    def _done(self, task: asyncio.Future[object]) -> None:
        self._calls.discard(task)
        if not task.cancelled() and task.exception() is not None:
            _log.debug("ring_lost", reason=str(task.exception()))

    def _on_message(self, channel: bytes, payload: bytes) -> None:
        if self._sleepers is None:
            return
        word, _, rest = payload.partition(b" ")
        if channel != keys.NEWS:
            shard, count = keys.parse_shard(word), int(rest)
            woken = self._sleepers.wake(shard, count)
            if woken < count:
                self.forward(shard, count - woken)
        elif word == b"filled":
            self._sleepers.wake_all(keys.parse_shard(rest))
        elif word == b"ended":
            self._sleepers.end(int(rest))

    def _wake_first(self) -> None:
        if self._sleepers is not None:
            self._sleepers.wake_first(self._holds)
