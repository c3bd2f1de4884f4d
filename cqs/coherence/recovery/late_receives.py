"""Gives the consumer its visibility timeout back when a slow store has used it up during the receive.

this receive                        cache                    another receive
────────────                        ─────                    ───────────────
takes m for 30 s ─────────────────► hidden
checks m with a slow store …        30 s later: ready
renews the lease ─────────────────► hidden for 30 s          without that: takes m, and both deliver it
"""

from msgspec.structs import replace

from cqs.cache.interface import Outcome, Received
from cqs.coherence.entries import to_leases
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.releases import Releases
from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of

LATE_S = 2.0
"""A receive that is quicker is never late, however short its timeout."""


class LateReceives(Mechanism):
    """Renews the leases that a receive from a standard queue or a pool has used up by half or more."""

    releases: Releases

    async def renew(self, queue: Queue, leased: list[Received], began_s: float) -> list[Received]:
        """Returns the messages that may be delivered by a receive that began at that monotonic time. It leaves out
        those that another receive has by now, and gives back those whose lease is ending and can't be renewed. Raises
        StoreUnavailable, OutcomeUnknown, after giving all back."""
        if not any(self._is_half_used(one, began_s) for one in leased):
            return leased
        kept, renewed, ending = list[Received](), list[Received](), list[Received]()
        for one in leased:
            if not self._is_half_used(one, began_s):
                kept.append(one)
                continue
            later = replace(one, hidden_until_ms=one.hidden_until_ms + self._measure_ms(began_s))
            outcome = await self._extend(queue, later)
            if outcome is Outcome.DONE:
                kept.append(later)
                renewed.append(later)
            elif outcome is Outcome.GONE:
                (kept if one.hidden_until_ms - self.clock.now_ms() > LATE_S * 1_000 else ending).append(one)
        if ending:
            await self.releases.give_back(queue, ending)  # `release` would forget another receive's newer lease.
        if renewed and self.shared.is_leases_on:
            try:
                await self.store.lease(queue, to_leases(renewed))  # Other nodes may be serving from the store.
            except StoreUnavailable, OutcomeUnknown:
                await self.releases.give_back(queue, kept)
                raise
        return kept

    def _measure_ms(self, began_s: float) -> int:
        return round((self.clock.monotonic_s() - began_s) * 1_000)

    def _is_half_used(self, one: Received, began_s: float) -> bool:
        left_ms = one.hidden_until_ms - self.clock.now_ms()
        return one.hidden_until_ms > one.received_ms and left_ms <= self._measure_ms(began_s)

    async def _extend(self, queue: Queue, later: Received) -> Outcome:
        try:
            return await self.cache.hide(shard_of(queue), later.ticket, later.hidden_until_ms, may_shorten=False)
        except CacheUnavailable:
            return Outcome.GONE
