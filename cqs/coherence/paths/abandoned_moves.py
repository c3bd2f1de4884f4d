"""Cleans up after a cluster's node that died during a move. One server's start refills its cache instead."""

from collections.abc import AsyncIterator, Sequence

from cqs.cache.interface import Entry, Outcome, State, Ticket
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.paths import pop_path
from cqs.coherence.paths.transfer import ENTRIES_AT_ONCE, HOLD_MS
from cqs.coherence.shared import Mechanism
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of

POP_POLL_S = 0.25


class AbandonedMoves(Mechanism):
    """Corrects the cache of a move's source. Methods raise CacheUnavailable, StoreUnavailable."""

    updates: CacheUpdates

    async def remove_moved(self, source: Queue) -> int:
        """Removes the messages that the dead node had moved from the source's cache. Returns the time when the last of
        the other messages in flight becomes visible (ms), 0 if there are none: that node may have taken them.

        A message that a pop has just deleted looks the same, and a pop delivers only what its own remove finds. So
        such messages are kept hidden until they are gone, or until any pop of them has passed its own deadline:

            a pop                        cache              this node                         if it removed at once
            ─────                        ─────              ─────────                         ─────────────────────
            takes m ───────────────────► m in flight
            store.delete(m) ══ done                         the store has no m
            (slow)                       m in flight ◄───── extends the lease, waits          removes m
            removes m: delivers it ────► m gone ──────────► goes on                           m is lost

        The lease is looked up after the store is read. A pop with a later one finds nothing stored to deliver.
        """
        visible_ms, held = 0, list[tuple[Queue, list[Ticket]]]()
        for shard in source.list_readable():
            async for page in self._scan_in_flight(shard):
                stored = await self.store.filter_stored(shard, [entry.address for entry in page])
                visible_ms = max([visible_ms, *(entry.visible_ms for entry in page if entry.address in stored)])
                gone = [entry.address for entry in page if entry.address not in stored]
                cached = await self.cache.lookup(shard_of(shard), gone) if gone else []
                if tickets := [Ticket(entry.address, entry.receive_number) for entry in cached if entry]:
                    held.append((shard, tickets))
        until_s = self.clock.monotonic_s() + pop_path.LEASE_MS / 1_000
        while held and self.clock.monotonic_s() < until_s:
            held = [(shard, left) for shard, tickets in held if (left := await self._hold_or_remove(shard, tickets))]
            if held:
                await self.clock.sleep(POP_POLL_S)
        for shard, tickets in held:
            await self.updates.remove(shard, [ticket.address for ticket in tickets])
        return visible_ms

    async def _scan_in_flight(self, source: Queue) -> AsyncIterator[list[Entry]]:
        """Yields the cache's entries of a shard's messages in flight, page by page."""
        after: int | None = None
        while True:
            page = await self.cache.peek(shard_of(source), State.IN_FLIGHT, after, ENTRIES_AT_ONCE)
            if page.entries:
                yield page.entries
            if (after := page.after) is None:
                return

    async def _hold_or_remove(self, source: Queue, tickets: Sequence[Ticket]) -> list[Ticket]:
        """Extends and returns the leases that are current, and removes the messages of those that have ended."""
        fenced = list(zip(tickets, await self.cache.fence(shard_of(source), tickets, HOLD_MS), strict=True))
        await self.updates.remove(source, [ticket.address for ticket, outcome in fenced if outcome is Outcome.STALE])
        return [ticket for ticket, outcome in fenced if outcome is Outcome.DONE]
