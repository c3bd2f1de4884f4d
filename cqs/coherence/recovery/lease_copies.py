"""Copies leases from the store into the cache, and withdraws a lease from both if its message was not delivered. A
lease is the numbered record of one receive, which keeps the message hidden.

A receive from the store writes its lease before it knows that it may deliver. Whoever copies that lease keeps its
number, and reads the store again afterwards. So one of the two sides ends the copy, whichever comes second:

    a receive from the store       store          cache             a repair, or a receive from a suspect cache
    ────────────────────────       ─────          ─────             ───────────────────────────────────────────
    leases m ────────────────────► lease 5 ───────────────────────► reads lease 5
    gives way to a rival
    `withdraw`: ─────────────────► released
    gives lease 5 back ─────────────────────────► not there yet
                                                  lease 5 ◄──────── `adopt`
                                   released ──────────────────────► reads again
                                                  m is ready ◄───── gives it back; otherwise m is hidden for nobody

A fill does not read again, but it skips messages that the shard knows. So `withdraw` enters the message first.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from cqs.cache.interface import Entry, Outcome, QueueCache, Received, Ticket
from cqs.cache.long_poll import Waiters
from cqs.clock import Clock
from cqs.coherence.entries import Entries, to_released_lease
from cqs.coherence.loading.epochs import Epochs
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.errors import CacheUnavailable
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Lease, Store


@dataclass(eq=False, kw_only=True)
class LeaseCopies:
    """Copies leases that were given from the store into the cache, and withdraws those of undelivered messages. Methods
    raise StoreUnavailable, OutcomeUnknown."""

    clock: Clock
    store: Store
    cache: QueueCache
    waiters: Waiters
    entries: Entries
    epochs: Epochs
    fallback_leases: FallbackLeases

    async def adopt(self, queue: Queue, leases: Sequence[tuple[int, Entry]]) -> bool:
        """Hides messages in the cache under these leases, each in place of the receive number that is paired with it.
        Returns False if the cache refused one. Also raises CacheUnavailable."""
        if not leases:
            return True
        shard = shard_of(queue)
        outcomes = [await self.cache.adopt(shard, lease, number) for number, lease in leases]
        tickets = [_to_ticket(lease) for _, lease in leases]
        own = self.fallback_leases.get_active(shard, self.clock.now_ms())
        known = [own.get(one.address) for one in tickets]
        known += await self.store.leases(queue, [one.address for one in tickets])
        valid = {_to_ticket(lease) for lease in known if lease is not None and lease.hidden_until_ms}
        await self._give_back(queue, [one for one in tickets if one not in valid])
        return Outcome.STALE not in outcomes

    async def withdraw(self, queue: Queue, stored: Sequence[Received], unstored: Sequence[Received]) -> None:
        """Ends the leases of messages that were chosen from the store and are not delivered. An `unstored` lease was
        known to this node alone, and its release would replace another receiver's lease in the store."""
        if stored:
            await self.store.lease(queue, [to_released_lease(one) for one in stored])
            epoch = self.epochs.observe(shard_of(queue))
            if entries := await self.entries.load(queue, [one.address for one in stored]):
                with suppress(CacheUnavailable):
                    await self.epochs.put_fenced(queue, entries, epoch)
        await self._give_back(queue, [one.ticket for one in (*stored, *unstored)])

    async def _give_back(self, queue: Queue, tickets: Sequence[Ticket]) -> None:
        if tickets:
            with suppress(CacheUnavailable):  # The cache repeats it when its server answers.
                self.waiters.wake(queue.uid, await self.cache.give_back(shard_of(queue), tickets), queue.shard)


def _to_ticket(lease: Lease | Entry) -> Ticket:
    return Ticket(lease.address, lease.receive_number)
