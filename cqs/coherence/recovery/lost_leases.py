"""Ends a FIFO receive whose leases the cache has lost, or which can't deliver all of its messages, so that no group
stays locked and no message is overtaken.

A lease also blocks the later messages of its group. An attempt id is the client's ReceiveRequestAttemptId: a receive
that is repeated with it gets the same messages."""

import contextlib
from collections.abc import Sequence

from cqs.cache.interface import Outcome, Received, Residency
from cqs.coherence.entries import to_released_lease
from cqs.coherence.loading.fill import Filler
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.releases import Releases
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.util.failures import Work

RELEASE_POLL_S, RELEASE_POLLS_MAX = 0.1, 600
RELEASE_WAIT_S = 2.0
"""How long a receive with an attempt id waits for its messages to be ready again, for the sake of its repeat."""
_DELIVER, _RELEASE = "deliver", "release"
_WORK = Work("lost leases", "Messages of failed receives return only after their visibility timeout.")


class LostLeases(Mechanism):
    """Checks that a FIFO receive still holds its leases, and releases the messages that it must not deliver."""

    filler: Filler
    releases: Releases

    async def confirm_replay(self, queue: Queue, taken: Sequence[Received], attempt_id: str) -> None:
        """Checks that the repeat of a receive may deliver the same messages. Raises ServiceUnavailable if its first try
        has released the messages."""
        if not await self._decide(queue, taken, attempt_id, _DELIVER):
            await self._abandon(queue, taken, attempt_id)

    async def filter_still_held(self, queue: Queue, taken: list[Received], attempt_id: str) -> list[Received]:
        """Returns the messages that the cache still knows as taken by this receive. The others may be anybody's by now.
        Those that the cache has lost are released, and so are all if it does not respond.

            node A                          Redis                       node B
            ──────                          ─────                       ──────
            takes m: lease 5 ──────────────► restarted empty
            is slow to store the lease       ◄───────────────────────── fills it: the store has no lease of m
                                             m: lease 6 ──────────────► takes m, and delivers it
            lease 5 is in the store
            asks: not current ◄───────────── m: lease 6
            delivers nothing
        """
        hidden = [one for one in taken if one.hidden_until_ms > one.received_ms]
        if not hidden:
            return taken
        try:
            outcomes = await self.cache.fence(shard_of(queue), [one.ticket for one in hidden], 0)
        except CacheUnavailable, ServiceUnavailable:
            return await self._abandon(queue, taken, attempt_id)
        if outcomes.count(Outcome.DONE) == len(hidden):
            return taken
        lost = {one.address for one, outcome in zip(hidden, outcomes, strict=True) if outcome is not Outcome.DONE}
        if attempt_id and self.clock.now_ms() < max(one.hidden_until_ms for one in hidden):
            return await self._abandon(queue, taken, attempt_id)
        if attempt_id:
            with contextlib.suppress(ServiceUnavailable):  # The leases have run out, so a repeat would gain nothing.
                await self._abandon(queue, taken, attempt_id)
            return []
        if gone := [one for one, outcome in zip(hidden, outcomes, strict=True) if outcome is Outcome.GONE]:
            await self._abandon(queue, gone, "")
        return await self.skip(queue, taken, lost, "")

    async def skip(self, queue: Queue, taken: list[Received], skipped: set[int], attempt_id: str) -> list[Received]:
        """Returns the taken messages without the `skipped` ones. On a FIFO queue, those behind a skipped message of
        their group are released."""
        stopped: set[str | None] = set()
        kept: list[Received] = []
        behind: list[Received] = []
        for one in taken:
            if one.address not in skipped:
                (behind if one.group in stopped else kept).append(one)
            elif queue.settings.is_fifo:
                stopped.add(one.group)
        if behind and attempt_id:
            return await self._abandon(queue, [*kept, *behind], attempt_id)
        if behind:
            await self.releases.release(queue, behind, "")
        return kept

    async def _abandon(self, queue: Queue, taken: Sequence[Received], attempt_id: str) -> list[Received]:
        """Ends a FIFO receive without its messages, and releases them as soon as the cache allows. Returns none. With
        an attempt id it raises ServiceUnavailable, so that the client repeats the receive."""
        if not attempt_id or await self._decide(queue, taken, attempt_id, _RELEASE):
            releasing = self._release_after_fill(queue, taken)
            await self.background.wait_for(_WORK, "release lost leases", releasing, RELEASE_WAIT_S if attempt_id else 0)
        if attempt_id:
            raise ServiceUnavailable(f"The cache of {queue.name} failed during this receive. Repeat it.")
        return []

    async def _decide(self, queue: Queue, taken: Sequence[Received], attempt_id: str, decision: str) -> bool:
        """Returns whether this decision on the messages of an attempt is the one that counts. The cache, which knew of
        the repeat, may be lost, so the first to ask the store wins. A receive that delivers at its first try never
        asks.

            receive, attempt x                  store                   the same, repeated after a timeout
            ──────────────────                  ─────                   ──────────────────────────────────
            takes m: lease 5, and is slow
                                                "deliver" ◄──────────── takes m: lease 5 again ──► delivered
            finds that the cache is lost
            asks for "release": no ◄─────────── "deliver"               otherwise m would go to another consumer too
        """
        received_ms, window_ms = taken[0].received_ms, limits.ATTEMPT_WINDOW_MS
        if decision == _RELEASE and self.clock.now_ms() - received_ms > window_ms:
            return False  # The store may have forgotten the other decision.
        name = f"attempt {queue.storage_id} {received_ms} {attempt_id}"
        return await self.cluster.coordination.lead(name, decision, 2 * window_ms)

    async def _release_after_fill(self, queue: Queue, taken: Sequence[Received]) -> None:
        """Makes messages ready again without counting the receive, when the cache is lost or does not respond. A fill
        that begins after the write finds the messages released. One that began earlier may lock their group with a
        lease that nobody holds:

            receive                         Redis                       fill
            ───────                         ─────                       ────
            takes m, stores lease 5          loses the shard            reads m with lease 5
            asks: no such message ◄─────────
            stores the release               m: lease 5 ◄────────────── ends
            gives lease 5 back ────────────► m is ready
        """
        with contextlib.suppress(StoreUnavailable, OutcomeUnknown):
            await self.store.lease(queue, [to_released_lease(one) for one in taken])
        for _ in range(RELEASE_POLLS_MAX):
            with contextlib.suppress(CacheUnavailable):
                residency = (await self.cache.state(shard_of(queue))).residency
                if self.filler.is_lost(queue, residency):
                    self.filler.start(queue)
                elif residency is not Residency.INITIALIZING:
                    count = await self.cache.give_back(shard_of(queue), [one.ticket for one in taken])
                    self.waiters.wake(queue.uid, count, queue.shard)
                    break
            await self.clock.sleep(RELEASE_POLL_S)
        self.listener.given_back(queue, taken)
