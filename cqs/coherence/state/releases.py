"""Undoes a receive that has taken (hidden) messages and does not deliver them, for example because its client left."""

import contextlib
from collections.abc import Sequence

from cqs.cache.interface import Received
from cqs.coherence.entries import to_released_lease
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of


class Releases(Mechanism):
    """Makes messages ready again that a receive has taken and does not deliver."""

    fallback_leases: FallbackLeases

    async def release(self, queue: Queue, taken: Sequence[Received], attempt_id: str) -> None:
        """Makes the messages ready again in their old position, without counting the receive. With an attempt id
        (ReceiveRequestAttemptId) they stay hidden, since its retry may hold them by now:

            receive, attempt x                     the same, retried when the connection broke
            ──────────────────                     ───────────────────────────────────────────
            takes m: lease 5
                                                   takes m: lease 5 again ──► delivered, and being processed
            the lease can't be stored, or the
            client is gone: m is released          … and m goes to another consumer as well
        """
        if attempt_id:
            return
        await self.give_back(queue, taken)
        self.fallback_leases.discard(shard_of(queue), [one.address for one in taken])
        if queue.settings.is_fifo or self.shared.is_leases_on:
            self.store.lease_soon(queue, [to_released_lease(one) for one in taken])

    async def give_back(self, queue: Queue, taken: Sequence[Received]) -> None:
        """Makes the messages ready again in the cache, and leaves their stored leases as they are. That is
        reported first, so that no kill leaves their next delivery looking early."""
        self.listener.given_back(queue, taken)
        with contextlib.suppress(CacheUnavailable):
            self.waiters.wake(
                queue.uid, await self.cache.give_back(shard_of(queue), [one.ticket for one in taken]), queue.shard
            )
