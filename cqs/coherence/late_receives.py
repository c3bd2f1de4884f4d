"""Gives the consumer its visibility timeout back when a slow store has used it up during the receive.

this receive                        cache                    another receive
────────────                        ─────                    ───────────────
takes m for 30 s ─────────────────► hidden
checks m with a slow store …        30 s later: ready
renews the lease ─────────────────► hidden for 30 s          without that: takes m, and both deliver it
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from cqs.cache.interface import Outcome, Received
from cqs.coherence.entries import to_leases
from cqs.coherence.releases import Releases
from cqs.coherence.shared import Mechanism
from cqs.errors import CacheUnavailable
from cqs.queue import Queue
from cqs.sharding.shard import shard_of

LATE_S = 2.0
"""A receive that is quicker is never late, however short its timeout."""


@dataclass(eq=False)
class LateReceives(Mechanism):
    """Renews the leases that a receive from a standard queue or a pool has used up by half or more."""

    releases: Releases

    async def renew(self, queue: Queue, leased: list[Received], took_s: float) -> list[Received]:
        """Returns the messages that may be delivered, after a receive that took so long. One whose lease needs a
        renewal and gets none is left out: another receive has it, or it is given back. Never raises."""
        took_ms, kept, renewed, unknown = round(took_s * 1_000), [], [], []
        for one in leased:
            if one.hidden_until_ms <= one.received_ms or one.hidden_until_ms - self.clock.now_ms() > took_ms:
                kept.append(one)
                continue
            later = replace(one, hidden_until_ms=one.hidden_until_ms + took_ms)
            try:
                outcome = await self.cache.hide(shard_of(queue), one.ticket, later.hidden_until_ms, may_shorten=False)
            except CacheUnavailable:
                outcome = Outcome.GONE
            if outcome is Outcome.DONE:
                kept.append(later)
                renewed.append(later)
            elif outcome is Outcome.GONE:
                unknown.append(one)
        if renewed and self.shared.is_leases_on:
            self.store.lease_soon(queue, to_leases(renewed))
        if unknown:
            await self.releases.release(queue, unknown, "")
        return kept
