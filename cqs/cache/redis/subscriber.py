"""The connection on which a node hears the wake-ups of one Redis server (`cqs.cache.redis.wakeups`). A wake-up tells a
long poll that a message is ready.

Besides the connection for scripts, each server has one connection that subscribes to this node's channel and to the
broadcast channel, once, when it connects. Subscriptions are not per queue, so a long poll costs no command. It is a
separate connection because Redis closes a subscriber with 32 MiB of unread output, which a few large receives can
reach.

A connection that was lost, or silent for `ping_s` plus the timeout of a call, may have missed notifications. Until it
is back, and once more then, one receive of each shard is woken every `ping_s` to look.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Callable

from cqs.cache.redis import keys
from cqs.cache.redis.connection import Connection, Send
from cqs.cache.redis.url import Address
from cqs.errors import CacheUnavailable

NO_PUB_SUB = "it refuses pub/sub, so long polls look for messages once a second"


async def subscribe(send: Send, node: bytes) -> None:
    """Subscribes to the node's channel and the broadcast channel. Raises CacheUnavailable, also if the user may not
    publish: scripts ignore that refusal, so a subscriber would wait in vain."""
    await send(b"PUBLISH", keys.WAKE + node + b":probe", b"")
    await send(b"HELLO", 3)
    await asyncio.gather(*(send(b"SUBSCRIBE", channel) for channel in (keys.WAKE + node, keys.NEWS)))


class Subscriber:
    """Keeps the pub/sub connection on which this node gets one server's wake-ups."""

    def __init__(
        self, address: Address, rng: random.Random, node: bytes, on_message: Callable[[bytes, bytes], None]
    ) -> None:
        self._node = node
        self._connections = 0
        self.link = Connection(address, rng, self._subscribe, on_push=lambda push: on_message(push[1], push[2]))

    async def watch(self, ping_s: float, wake_first: Callable[[], None]) -> None:
        """Checks the connection for ever, and calls `wake_first` when a notification may have been missed."""
        connections = self._connections
        while True:
            await asyncio.sleep(ping_s)
            with contextlib.suppress(CacheUnavailable):
                await self.link.call(b"PING")
            if not self.link.is_connected or connections != self._connections:
                connections = self._connections
                wake_first()

    async def _subscribe(self, send: Send) -> None:
        await subscribe(send, self._node)
        self._connections += 1
