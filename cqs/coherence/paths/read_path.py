"""Takes messages for a receive: from the cache while it can be trusted, otherwise from the store.

    take ──► check against the store, if the cache is suspect ──► bodies (cache, else store) ──► store the leases
      ▲                                                                                                │
      └───────────────── release: the client is gone, or the store failed; not counted ◄───────────────┘

An idle queue is known to be empty (`cqs.coherence.state.idle`). `cqs.coherence.recovery` has what happens when the
cache is absent (`without_cache`), may have missed a change (`suspect_cache`), or is lost during a receive
(`lost_leases`).
"""

import contextlib
from functools import partial
from time import perf_counter_ns

import msgspec

from cqs.cache.interface import Received, Residency, Taken, TakeRequest
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.loading.deadlines import Deadlines
from cqs.coherence.loading.fill import Filler
from cqs.coherence.loading.top_up import TopUps
from cqs.coherence.paths.read_ahead import ReadAhead
from cqs.coherence.paths.shared_limits import SharedLimits
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.recovery.late_receives import LATE_S, LateReceives
from cqs.coherence.recovery.lost_leases import LostLeases
from cqs.coherence.recovery.suspect_cache import SuspectCache
from cqs.coherence.recovery.without_cache import FromStore, WithoutCache
from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.retries.interface import Retries
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.idle import IdleQueues
from cqs.coherence.state.releases import Releases
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.model.invocation import Invocation
from cqs.model.queue import Queue
from cqs.store.interface import Lease
from cqs.util.fair_semaphore import Permit

__all__ = ["FromStore", "ReadPath"]

DAMAGED_MS = 60_000
"""After this long, a damaged message that stops its group is read again."""


class ReadPath(Mechanism):
    """Takes a shard's messages for a receive, adds their contents, and stores their leases. Methods that return
    messages raise StoreUnavailable, OutcomeUnknown."""

    marks: DirtyMarks | None
    peers: ClusterRegistrySync | None
    dirty: DirtySet
    fallback_leases: FallbackLeases
    filler: Filler
    idle: IdleQueues
    deadlines: Deadlines
    expiry: Expiry
    top_ups: TopUps
    updates: CacheUpdates
    retries: Retries
    releases: Releases
    lost_leases: LostLeases
    suspect: SuspectCache
    without_cache: WithoutCache
    limits: SharedLimits
    late: LateReceives
    read_ahead: ReadAhead
    faults: FaultRecorder

    def __post_init__(self) -> None:
        super().__post_init__()
        self._takes = self.metrics.cache.of("take")

    async def take(
        self,
        queue: Queue,
        request: TakeRequest,
        is_cache_only: bool = False,
        *,
        may_give_up: bool = True,
        permit: Permit | None = None,
    ) -> Taken | FromStore:
        """Hides the next messages and returns them. If the result is a `Taken`, its messages must pass through `lease`
        before they are delivered, and its expired messages are being deleted. A FIFO queue returns nothing while its
        cache may lack a message. With `is_cache_only`, nothing is taken from the store. With `may_give_up`, a take from
        the store may be given up for the cache. That happens only once, since a cache that looks ready may refuse every
        take. With `permit`, a take from the store reserves memory for what it finds, and may raise Overloaded. Raises
        Deposed on a node that may not serve."""
        if self.exclusion.may_refuse:
            self.cluster.membership.check_serving()
        shard, guard, marks = queue.cache_shard, self.deadlines.guard, self.marks
        if guard.is_watching and guard.look():
            await self.deadlines.correct()
        if self.idle.active is not None and shard not in self.idle.active and not request.retry:
            return Taken(received=[])  # The cache must learn of a retry, so that its first attempt takes nothing.
        if marks and marks.is_outdated():
            await marks.catch_up()
            self.cluster.membership.check_serving()
        is_stopped = marks and shard.is_fifo and marks.is_suspect(shard)
        is_usable = shard not in self.dirty.by_shard
        if is_usable and not is_stopped:
            try:
                if queue.layout is not None and queue.layout.readable > 1 and queue.is_limited:
                    taken = await self.limits.take(queue, request)
                else:
                    started_ns = perf_counter_ns()
                    try:
                        taken = await self.cache.take(shard, request)
                    except Exception as error:
                        self._takes.count_failure(error)
                        raise
                    self._takes.duration.observe(perf_counter_ns() - started_ns)
                    if taken.is_outdated:
                        taken = await self.filler.reconfigure_and_take(queue, request)
            except CacheUnavailable:
                is_usable = False
            else:
                if taken.residency is Residency.READY:
                    if taken.revealed or taken.expired or taken.is_low or not request.visibility_ms:
                        self._follow_up(queue, request, taken)
                    if taken.received and self.faults.tell is not None:
                        self.faults.note_taken(queue)
                    return taken
                if taken.residency is Residency.ABSENT and shard not in self.idle:
                    self.filler.start(queue, may_be_empty=True)
        if shard in self.idle:
            return Taken(received=[])
        retake = partial(self.take, queue, request, permit=permit)
        return await self.without_cache.take(
            queue,
            request,
            retake,
            is_usable=is_usable,
            is_cache_only=is_cache_only,
            may_give_up=may_give_up,
            permit=permit,
        )

    def _follow_up(self, queue: Queue, request: TakeRequest, taken: Taken) -> None:
        """Acts on what a take has found besides its messages."""
        if not request.visibility_ms:
            self.waiters.wake(queue.uid, len(taken.received), queue.shard)
        if taken.revealed:
            self.waiters.wake(queue.uid, taken.revealed, queue.shard)
            self.listener.revealed(queue, taken.revealed)
        if taken.expired:
            self.expiry.schedule(queue, taken.expired)
        if taken.is_low and not taken.is_over_limit:
            self.top_ups.start(queue)

    async def give_back_superseded(self, queue: Queue, taken: Taken) -> Taken:
        """Makes the messages ready again that were taken for nobody, and returns the take without them."""
        if unwanted := [one for one in taken.received if one.address in taken.superseded]:
            await self.releases.give_back(queue, unwanted)
        wanted = [one for one in taken.received if one.address not in taken.superseded]
        return msgspec.structs.replace(taken, received=wanted)

    async def forget_takes(self, queue: Queue, invocations: list[Invocation]) -> None:
        """Tells the cache that these calls deliver nothing of their take, and may take again. Never raises."""
        with contextlib.suppress(CacheUnavailable):
            await self.cache.forget_takes(queue.cache_shard, invocations)

    def check_serving(self) -> None:
        """Checks after a take that this node may still deliver. Raises ServiceUnavailable while a node with another
        cache serves, or may."""
        if self.exclusion.may_refuse and (refusal := self.exclusion.refusal):
            raise ServiceUnavailable(refusal)

    async def wait_for_more(self, queue: Queue, taken: Taken) -> bool:
        """Returns whether an empty take should be repeated, because the store has messages that are not in the cache
        yet. It then waits briefly for them to be loaded. A client that receives until the first empty response then
        drains a deep queue."""
        return taken.is_low and not taken.is_over_limit and await self.top_ups.wait(queue)

    async def lease(
        self, queue: Queue, taken: list[Received], attempt_id: str, is_replay: bool, began_s: float
    ) -> list[Received]:
        """Returns those of the messages just taken that may be delivered, with their contents. On an error all are
        released. With an attempt id it raises ServiceUnavailable where it would otherwise leave a group locked.
        `began_s` is from before the take, by the monotonic clock.

        Leases are stored so that visibility timeouts and receive counts survive the loss of the cache. A standard
        receive does not wait for the write, so messages received in the last 20 ms before a crash may be redelivered. A
        FIFO receive waits, since order within a group depends on it. So does a receive from a shard that is marked as
        dirty, which other nodes may be serving from the store; like them, it then reads whose lease is there
        (`cqs.coherence.recovery.fallback`).
        """
        self.deadlines.has_new_leases = True
        if is_replay:
            await self.lost_leases.confirm_replay(queue, taken, attempt_id)
        shard, marks, peers = queue.cache_shard, self.marks, self.peers
        is_suspect = (marks and marks.is_suspect(shard, began_s)) or (peers and peers.is_stale(queue.key))
        if is_suspect or shard in self.fallback_leases.by_shard:
            taken = await self.suspect.drop_stale(queue, taken, attempt_id, began_s)
        if not taken:
            return taken
        if self.read_ahead.due_in:
            self.read_ahead.note_taken(queue, len(taken))
        leased, is_complete = taken, all([one.message for one in taken])
        is_marked = marks and (marks.own or marks.foreign) and shard in marks
        is_contested = is_marked and self.shared.is_leases_on and not shard.is_fifo
        try:
            if not is_complete:
                leased = await self._load_contents(queue, taken)
                leased = await self.hold_damaged(queue, leased, attempt_id)
            leases = [
                Lease(one.address, one.hidden_until_ms, one.receive_count, one.first_receive_ms, one.receive_number)
                for one in leased
            ]
            if shard.is_fifo:
                await self.store.lease(queue, leases)
                leased = await self.lost_leases.filter_still_held(queue, leased, attempt_id)
            elif is_contested or ((queue.pool or queue.flow) and self._must_store_lease(queue)):
                await self.store.lease(queue, leases)
            elif self.shared.is_leases_on:
                self.store.lease_soon(queue, leases)
        except StoreUnavailable, OutcomeUnknown:
            await self.releases.release(queue, taken, attempt_id)
            raise
        if is_contested:
            leased = await self.suspect.drop_stale(queue, leased, attempt_id, began_s)
        if not is_complete:
            await self.updates.remove_taken(queue, [one for one in leased if one.message is None])
            leased = [one for one in leased if one.message is not None]
        if self.clock.monotonic_s() - began_s >= LATE_S and not queue.settings.is_fifo:
            return await self.late.renew(queue, leased, began_s)
        return leased

    async def hold_damaged(self, queue: Queue, read: list[Received], attempt_id: str) -> list[Received]:
        """Keeps a FIFO queue's damaged messages in flight, so that none of their group overtakes them, and releases
        those behind them. Only messages without contents count as damaged. Returns the others."""
        if not queue.settings.is_fifo:
            return read
        damaged = [one for one in read if one.message is None and (queue.storage_id, one.address) in self.store.damage]
        for one in damaged:
            with contextlib.suppress(CacheUnavailable):
                await self.cache.hide(queue.cache_shard, one.ticket, self.clock.now_ms() + DAMAGED_MS)
        return await self.lost_leases.skip(queue, read, {one.address for one in damaged}, attempt_id)

    def _must_store_lease(self, queue: Queue) -> bool:
        """Returns whether a receive waits until its leases are stored, for the sake of a limit. A new cache counts the
        messages in flight by their leases."""
        is_counted = queue.pool is not None and queue.pool.may_block and self.cluster.election is not None
        return self.shared.is_leases_on and (is_counted or bool(queue.flow and queue.flow.concurrency))

    async def _load_contents(self, queue: Queue, taken: list[Received]) -> list[Received]:
        """Adds the contents that the cache lacked. A message that stays without was deleted or is corrupted. Second
        copies of a send are left out."""
        wanted = [one.address for one in taken if one.message is None]
        self.metrics.queues.meet(queue).bodies_from_store += len(wanted)
        found = {message.address: message for message in await self.store.read(queue, wanted)}
        self.read_ahead.note_read(queue, found.values())
        taken = await self.retries.filter_needed(queue, taken, list(found.values()))
        return [msgspec.structs.replace(one, message=one.message or found.get(one.address)) for one in taken]

    def gets_wakeups(self, queue: Queue) -> bool:
        """Returns whether this node is notified when the queue's messages become ready."""
        if queue.layout is None:
            return self.shared.wakeups.is_subscribed(queue.cache_shard)
        return all(self.shared.wakeups.is_subscribed(shard.cache_shard) for shard in queue.list_readable())
