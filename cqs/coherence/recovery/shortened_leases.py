"""Undoes a take that was refused because of a stored lease which its holder had just ended.

A change of a lease reaches the cache before the store. In between, a receive that checks the cache against the store
can't tell it from an extension that the cache has missed, so it hides the message:

    node A                         cache                 store               node B, to which the cache is suspect
    ──────                         ─────                 ─────               ──────
    ends lease 5 of m ───────────► m is ready ─────────────────────────────► takes m: lease 6
                                                         lease 5: 1 h ─────► hides m for an hour
    stores that ───────────────────────────────────────► lease 5: ended ───► reads again, and gives lease 6 back
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from cqs.cache.interface import Received
from cqs.clock import Clock
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.releases import Releases
from cqs.errors import StoreUnavailable
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Lease, Store
from cqs.util.tasks import Background

BACKOFF_S = (0.05, 0.15, 0.3, 0.5, 1.0, 2.0, 4.0)
WATCHES_MAX = 64
"""After an outage the cache may have missed many extensions, and watching those is in vain."""


@dataclass(eq=False, kw_only=True)
class ShortenedLeases:
    clock: Clock
    store: Store
    background: Background
    releases: Releases
    fallback_leases: FallbackLeases

    def __post_init__(self) -> None:
        self._watches = 0

    async def watch(self, queue: Queue, hidden: Sequence[Received], leases: Mapping[int, Lease]) -> None:
        """Returns at once. For a few seconds, each message is given back if the lease that hides it ends early."""
        # The cache can only have ended a lease that it has counted. A pool's requeue may take that off the count.
        is_pool = queue.pool is not None
        known = [one for one in hidden if is_pool or one.receive_count > leases[one.address].receive_count]
        if known:
            watched = [(one, leases[one.address]) for one in known]
            await self.background.wait_for("watch shortened leases", self._poll(queue, watched), 0)

    async def _poll(self, queue: Queue, watched: list[tuple[Received, Lease]]) -> None:
        self._watches += 1
        try:
            for pause_s in BACKOFF_S:
                if not watched or self._watches > WATCHES_MAX:
                    return
                await self.clock.sleep(pause_s)
                with contextlib.suppress(StoreUnavailable):
                    watched = await self._give_back_ended(queue, watched)
        finally:
            self._watches -= 1

    async def _give_back_ended(
        self, queue: Queue, watched: list[tuple[Received, Lease]]
    ) -> list[tuple[Received, Lease]]:
        """Returns those whose lease may still end early."""
        stored = await self.store.leases(queue, [one.address for one, _ in watched])
        shard, now_ms = shard_of(queue), self.clock.now_ms()
        own = self.fallback_leases.get_active(shard, now_ms)
        ended, left = [], []
        for (one, old), new in zip(watched, stored, strict=True):
            if new is None or new.receive_number != old.receive_number:
                continue
            if new.hidden_until_ms < old.hidden_until_ms and new.hidden_until_ms <= now_ms:
                ended.append(one)
                if own.get(one.address) == old:  # It was ended through another node, and would stop the next take too.
                    self.fallback_leases.discard(shard, [one.address])
            else:
                left.append((one, old))
        if ended:
            await self.releases.give_back(queue, ended)
        return left
