"""Takes messages for a receive: from the cache while it can be trusted, otherwise from the store.

    take ──► check against the store, if the cache is suspect ──► bodies (cache, else store) ──► store the leases
      ▲                                                                                                │
      └───────────────── release: the client is gone, or the store failed; not counted ◄───────────────┘

While a shard is absent or being filled, the store serves (`cqs.coherence.recovery.fallback`). While it is dirty or
unreachable from this node, the store serves once the other nodes know, and nothing is delivered until then
(`cqs.coherence.recovery.dirty_marks`). An idle queue is known to be empty (`cqs.coherence.idle`).

The store knows neither the order of a FIFO queue nor the limits of a pool. A pair's cache is never out of reach, so
there their receives wait for it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import msgspec

from cqs import limits
from cqs.cache.interface import Outcome, QueueCache, Received, Residency, State, Taken, TakeRequest
from cqs.cache.long_poll import Waiters
from cqs.cache.wakeups import Wakeups
from cqs.clock import Clock
from cqs.cluster.cluster import Cluster
from cqs.coherence.deadlines import Deadlines
from cqs.coherence.entries import to_entry, to_leases, to_released_lease, to_state
from cqs.coherence.expiry import Expiry
from cqs.coherence.idle import IdleQueues
from cqs.coherence.loading.fill import Filler
from cqs.coherence.loading.top_up import TopUps
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.coherence.recovery.dirty_set import DirtySet
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.registry_sync import RegistrySync
from cqs.errors import CacheUnavailable, CqsError, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.event_listener import EventListener
from cqs.metrics.node import NodeMetrics
from cqs.pool import Pool
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Lease, Store, Stored
from cqs.util.tasks import Background

RELEASE_POLL_S, RELEASE_POLLS_MAX = 0.1, 600
RELEASE_WAIT_S = 2.0
"""How long a receive with an attempt id waits for its messages to be ready again, for the sake of its repeat."""
FILL_WAIT_S = 2.0
DAMAGED_MS = 60_000
"""After so long, a damaged message that stops its group is read again."""
_DELIVER, _RELEASE = "deliver", "release"


class FromStore(msgspec.Struct, frozen=True):
    """The result of a take for which the cache could not be used. The messages are leased and have their contents."""

    received: list[Received]


@dataclass(eq=False, kw_only=True)
class ReadPath:
    """Methods that return messages raise StoreUnavailable, OutcomeUnknown."""

    clock: Clock
    background: Background
    store: Store
    cache: QueueCache
    cluster: Cluster
    waiters: Waiters
    wakeups: Wakeups
    listener: EventListener
    metrics: NodeMetrics
    registry_sync: RegistrySync
    dirty: DirtySet
    marks: DirtyMarks
    expiry: Expiry
    filler: Filler
    top_ups: TopUps
    fallback: Fallback
    fallback_leases: FallbackLeases
    write_path: WritePath
    idle: IdleQueues
    deadlines: Deadlines
    is_leases_on: bool
    """Whether the leases of standard queues are stored, too."""

    async def take(
        self, queue: Queue, request: TakeRequest, is_cache_only: bool = False, *, may_give_up: bool = True
    ) -> Taken | FromStore:
        """Hides the next messages and returns them. Those of a `Taken` must pass `lease` before they are delivered; its
        expired ones are being deleted. A FIFO queue returns nothing while its cache may lack a message.
        `is_cache_only`: nothing is taken from the store. `may_give_up`: a take from the store may be given up for the
        cache. That happens only once, since a cache that looks ready may refuse every take. Raises Lapsed on a node
        that may not serve."""
        self.cluster.membership.check_serving()
        if self.deadlines.is_outdated():
            await self.deadlines.correct()
        shard = shard_of(queue)
        is_usable = shard not in self.dirty
        if is_usable and not (queue.settings.is_fifo and self.marks.is_suspect(shard)):
            try:
                taken = await self.cache.take(shard, request)
                if taken.is_outdated:
                    taken = await self.filler.reconfigure_and_take(queue, request)
            except CacheUnavailable:
                is_usable = False
            else:
                if taken.residency is Residency.READY:
                    if not request.visibility_ms:
                        self.waiters.wake(queue.uid, len(taken.received), queue.shard)
                    if taken.revealed:
                        self.waiters.wake(queue.uid, taken.revealed, queue.shard)
                        self.listener.revealed(queue, taken.revealed)
                    if taken.expired:
                        self.expiry.schedule(queue, taken.expired)
                    if taken.is_low:
                        self.top_ups.start(queue)
                    return taken
                if taken.residency is Residency.ABSENT and shard not in self.idle:
                    self.filler.start(queue)
        if shard in self.idle:
            return Taken(received=[])
        if self.cluster.election is not None and may_give_up and (is_cache_only or queue.pool or shard.is_fifo):
            await self.filler.fill_now(queue, FILL_WAIT_S)
            return await self.take(queue, request, is_cache_only=True, may_give_up=False)
        if is_cache_only:
            return FromStore([])
        # The store serves no FIFO queue, and a mark would stop it on the nodes that reach the cache, too.
        if not is_usable and (queue.settings.is_fifo or not await self.marks.try_publish(shard)):
            return FromStore([])
        received = await self._take_from_store(queue, request, may_give_up)
        if received is None:
            return await self.take(queue, request, may_give_up=False)
        if received or not is_usable:
            return FromStore(received)
        return await self.take(queue, request, is_cache_only=True)  # The fill may have ended meanwhile.

    def check_serving(self) -> None:
        """After a take. Raises ServiceUnavailable while a node with another cache serves, or may."""
        if refusal := self.cluster.membership.exclusion.refusal:
            raise ServiceUnavailable(refusal)

    async def wait_for_more(self, queue: Queue, taken: Taken) -> bool:
        """After an empty take: whether the window has only run dry, so that the take should be repeated now. A client
        that receives until the first empty response then drains a deep queue."""
        return taken.is_low and not taken.is_over_limit and await self.top_ups.wait(queue)

    async def _take_from_store(self, queue: Queue, request: TakeRequest, may_give_up: bool) -> list[Received] | None:
        """Returns nothing where others may deliver the same messages without checking the store: nodes that still reach
        the cache, or another data centre. A shard is also absent if another node has just purged or deleted the queue,
        whose messages may remain in the store for some time."""
        cluster, shard = self.cluster, shard_of(queue)
        if cluster.membership.is_partitioned_from(cluster.locate(shard)):
            return []
        if cluster.homes is not None and not await cluster.homes.may_serve_from_store(shard):
            return []
        if not await self.registry_sync.is_current(queue):
            return []
        return await self.fallback.take(queue, request.count_max, request.visibility_ms, may_give_up)

    async def lease(self, queue: Queue, taken: list[Received], attempt_id: str, is_replay: bool) -> list[Received]:
        """Returns those of the messages just taken that may be delivered, with their contents. On an error all are
        released. With an attempt id it raises ServiceUnavailable where it would otherwise leave a group locked.

        Leases are stored so that visibility timeouts and receive counts survive the loss of the cache. A standard
        receive does not wait for the write, so messages received in the last 20 ms before a crash may be redelivered.
        A FIFO receive waits, since order within a group depends on it. So does one of a marked shard, which other nodes
        may be serving from the store; like them, it then reads whose lease is there
        (`cqs.coherence.recovery.fallback`).
        """
        self.deadlines.has_new_leases = True
        if is_replay and not await self._decide(queue, taken, attempt_id, _DELIVER):
            return await self._abandon(queue, taken, attempt_id)
        taken = leased = await self.drop_stale(queue, taken, attempt_id)
        if not taken:
            return taken
        is_complete = all([one.message for one in taken])
        is_contested = self.is_leases_on and not queue.settings.is_fifo and shard_of(queue) in self.marks
        try:
            if not is_complete:
                leased = await self._load_contents(queue, taken)
                leased = await self.hold_damaged(queue, leased, attempt_id)
            if queue.settings.is_fifo:
                await self.store.lease(queue, to_leases(leased))
                leased = await self._filter_still_held(queue, leased, attempt_id)
            elif is_contested or (queue.pool is not None and self._must_store_lease(queue.pool)):
                await self.store.lease(queue, to_leases(leased))
            elif self.is_leases_on:
                self.store.lease_soon(queue, to_leases(leased))
        except (StoreUnavailable, OutcomeUnknown):
            await self.release(queue, taken, attempt_id)
            raise
        if is_contested:
            leased = await self.drop_stale(queue, leased, attempt_id)
        if is_complete:
            return leased
        await self.write_path.remove_from_cache(queue, [one.address for one in leased if one.message is None])
        return [one for one in leased if one.message is not None]

    async def hold_damaged(self, queue: Queue, read: list[Received], attempt_id: str) -> list[Received]:
        """On a FIFO queue, keeps in flight the damaged ones among the messages without contents, so that none of their
        group overtakes them, and releases those behind them. Returns the others."""
        if not queue.settings.is_fifo:
            return read
        damaged = [one for one in read if one.message is None and (queue.storage_id, one.address) in self.store.damage]
        for one in damaged:
            with contextlib.suppress(CacheUnavailable):
                await self.cache.hide(shard_of(queue), one.ticket, self.clock.now_ms() + DAMAGED_MS)
        return await self._skip(queue, read, {one.address for one in damaged}, attempt_id)

    def _must_store_lease(self, pool: Pool) -> bool:
        """The server that takes over counts the messages in flight by their leases."""
        return pool.may_block and self.is_leases_on and self.cluster.election is not None

    async def drop_stale(self, queue: Queue, taken: list[Received], attempt_id: str) -> list[Received]:
        """Returns the messages that exist and that nobody else holds. While the cache is suspect, the store decides:

        node A, partitioned from the cache                node B, or A itself when the cache is back
        ──────────────────────────────────                ──────────────────────────────────────────
        deletes m: the cache still has it ready           takes m ── the store has no m ──► removed, not delivered
        delivers n from the store, for 30 s               takes n ── n is leased ──► hidden until that lease ends
        """
        shard, now_ms = shard_of(queue), self.clock.now_ms()
        leases = self.fallback_leases.get_active(shard, now_ms)
        is_suspect = self.marks.is_suspect(shard)
        may_be_purged = (is_suspect or self.cluster.homes is not None) and self.registry_sync.is_stale(queue.key)
        if not (leases or is_suspect or may_be_purged):
            return taken
        try:
            if may_be_purged and not await self.registry_sync.is_current(queue):
                return []
            gone, stored = await self._read_truth(queue, taken) if is_suspect else (set[int](), {})
            outrun = await self._renumber(queue, taken, stored) if stored and not shard.is_fifo else set[int]()
            leases = {**leases, **{one.address: one for one in stored.values() if one.hidden_until_ms > now_ms}}
            left = [one for one in taken if one.address not in gone and one.address not in outrun]
            foreign = [one for one in left if _is_foreign(one, leases.get(one.address))]
            for one in foreign:
                lease = leases[one.address]
                if to_state(queue, lease) is State.DELAYED:
                    await self.cache.postpone(shard, one.ticket, lease.hidden_until_ms, False)
                else:
                    await self.cache.hide(shard, one.ticket, lease.hidden_until_ms)
        except CqsError as error:
            if not attempt_id:  # Not `release`: the lease that it stores would replace another receiver's.
                await self._give_back(queue, taken)
            if not isinstance(error, CacheUnavailable):
                raise
            if attempt_id:
                raise ServiceUnavailable from error
            return []
        await self.write_path.remove_from_cache(queue, sorted(gone))
        return await self._skip(queue, left, {one.address for one in foreign}, attempt_id)

    async def _skip(self, queue: Queue, taken: list[Received], skipped: set[int], attempt_id: str) -> list[Received]:
        """Returns the others. On a FIFO queue, those behind a skipped message of their group are released."""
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
            await self.release(queue, behind, "")
        return kept

    async def _read_truth(self, queue: Queue, taken: Sequence[Received]) -> tuple[set[int], dict[int, Lease]]:
        """The addresses that the store does not have, and the leases that it has."""
        addresses = [one.address for one in taken]
        stored = await self.store.filter_stored(queue, addresses)
        leases = await self.store.leases(queue, addresses)
        return set(addresses) - stored, {lease.address: lease for lease in leases if lease is not None}

    async def _renumber(self, queue: Queue, taken: Sequence[Received], stored: Mapping[int, Lease]) -> set[int]:
        """The store keeps the lease with the highest number, so it would ignore one below that of a receive that the
        cache has missed. Such messages are given back, and the next take numbers them higher. Returns them."""
        known = [(one, stored[one.address]) for one in taken if one.address in stored]
        outrun = [(one, lease) for one, lease in known if lease.receive_number > one.receive_number]
        if outrun:
            found = [Stored(one.address, one.sent_ms, 0, one.group, one.sequence, lease) for one, lease in outrun]
            await self.cache.put(shard_of(queue), [to_entry(queue, one, self.clock.now_ms()) for one in found])
            await self.cache.give_back(shard_of(queue), [one.ticket for one, _ in outrun])
        return {one.address for one, _ in outrun}

    async def _load_contents(self, queue: Queue, taken: list[Received]) -> list[Received]:
        """Adds the contents that the cache lacked. A message that stays without was deleted or is corrupted."""
        wanted = [one.address for one in taken if one.message is None]
        self.metrics.queues.meet(queue).bodies_from_store += len(wanted)
        found = {message.address: message for message in await self.store.read(queue, wanted)}
        return [msgspec.structs.replace(one, message=one.message or found.get(one.address)) for one in taken]

    async def _filter_still_held(self, queue: Queue, taken: list[Received], attempt_id: str) -> list[Received]:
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
        except (CacheUnavailable, ServiceUnavailable):
            return await self._abandon(queue, taken, attempt_id)
        lost = {one.address for one, outcome in zip(hidden, outcomes, strict=True) if outcome is not Outcome.DONE}
        if not lost:
            return taken
        if attempt_id:
            return await self._abandon(queue, taken, attempt_id)
        if gone := [one for one, outcome in zip(hidden, outcomes, strict=True) if outcome is Outcome.GONE]:
            await self._abandon(queue, gone, "")
        return await self._skip(queue, taken, lost, "")

    async def _abandon(self, queue: Queue, taken: Sequence[Received], attempt_id: str) -> list[Received]:
        """Ends a FIFO receive without its messages, and releases them as soon as the cache allows. Returns none. With
        an attempt id it raises ServiceUnavailable, so that the client repeats the receive."""
        if not attempt_id or await self._decide(queue, taken, attempt_id, _RELEASE):
            releasing = self._release_after_fill(queue, taken)
            await self.background.wait_for("release lost leases", releasing, RELEASE_WAIT_S if attempt_id else 0)
        if attempt_id:
            raise ServiceUnavailable(f"The cache of {queue.name} failed during this receive. Repeat it.")
        return []

    async def _decide(self, queue: Queue, taken: Sequence[Received], attempt_id: str, decision: str) -> bool:
        """Whether this decision on the messages of an attempt is the one that counts. The cache, which knew of the
        repeat, may be lost, so the first to ask the store wins. A receive that delivers at its first try never asks.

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
        """As `release`, for a cache that is lost or does not respond. A fill that begins after the write finds the
        messages released. One that began earlier may lock their group with a lease that nobody holds:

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

    async def release(self, queue: Queue, taken: Sequence[Received], attempt_id: str) -> None:
        """Makes the messages ready again in their old position, without counting the receive. With an attempt id they
        stay hidden, since its retry may hold them by now:

            receive, attempt x                     the same, retried when the connection broke
            ──────────────────                     ───────────────────────────────────────────
            takes m: lease 5
                                                   takes m: lease 5 again ──► delivered, and being processed
            the lease can't be stored, or the
            client is gone: m is released          … and m goes to another consumer as well
        """
        if attempt_id:
            return
        await self._give_back(queue, taken)
        self.fallback_leases.discard(shard_of(queue), [one.address for one in taken])
        if queue.settings.is_fifo or self.is_leases_on:
            self.store.lease_soon(queue, [to_released_lease(one) for one in taken])

    async def _give_back(self, queue: Queue, taken: Sequence[Received]) -> None:
        with contextlib.suppress(CacheUnavailable):
            self.waiters.wake(
                queue.uid, await self.cache.give_back(shard_of(queue), [one.ticket for one in taken]), queue.shard
            )
        self.listener.given_back(queue, taken)

    def gets_wakeups(self, queue: Queue) -> bool:
        """Whether this node is notified when the queue's messages become ready."""
        if queue.layout is None:
            return self.wakeups.is_subscribed(shard_of(queue))
        return all(self.wakeups.is_subscribed(shard_of(shard)) for shard in queue.list_readable())

    def forward_wakeup(self, queue: Queue) -> None:
        """Passes an unused wake-up for this shard to another waiting receive, here or on another node."""
        if not self.waiters.wake_spare(queue.uid, 1, queue.shard):
            self.wakeups.forward(shard_of(queue), 1)


def _is_foreign(received: Received, lease: Lease | None) -> bool:
    return lease is not None and lease.receive_number != received.receive_number
