"""Decides how a receive takes its messages when the cache could not serve it.

While a shard is absent or being filled, the store serves (`cqs.coherence.recovery.fallback`). While it is dirty (has
missed a change) or unreachable from this node, the store serves once the other nodes know, and nothing is delivered
until then (`cqs.coherence.state.dirty_marks`). A take from the store makes many reads, so a shard has one at a time,
and the receives that arrive meanwhile share the next. A shard may have to wait for its fill, or for its turn if it has
had no messages lately (`cqs.coherence.recovery.searches`).

The store knows neither the order of a FIFO queue nor the limits of a queue or a pool. A pair's cache is never out of
reach, so on a pair the receives of such queues wait until it is filled. Elsewhere, a queue with limits is served from
the store only if a rate is its only limit, it has one shard, and no node reaches that shard's cache server
(`cqs.coherence.recovery.rate_shares`). That rate must be one delivery a second or more: the store does not know when
the cache last delivered, nor the cache when the store did.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import msgspec

from cqs.cache.interface import Received, Taken, TakeRequest
from cqs.coherence.loading.fill import Filler
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.recovery.rate_shares import RateShares
from cqs.coherence.recovery.searches import Searches
from cqs.coherence.retries.interface import Retries
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.util.coalescer import SerialCoalescer
from cqs.util.fair_semaphore import Permit

FILL_WAIT_S = 2.0
TAKE_MESSAGES_MAX = 100


class FromStore(msgspec.Struct, frozen=True):
    """Holds the result of a take for which the cache could not be used. The messages are leased and have their
    contents."""

    received: list[Received]


Retake = Callable[..., Awaitable[Taken | FromStore]]


class WithoutCache(Mechanism):
    """Decides whether a take that the cache could not serve goes to the store, waits for a fill, or gets nothing.
    Methods raise StoreUnavailable, OutcomeUnknown."""

    registry_sync: RegistrySync
    peers: ClusterRegistrySync | None
    marks: DirtyMarks | None
    filler: Filler
    fallback: Fallback
    searches: Searches
    shares: RateShares
    retries: Retries

    def __post_init__(self) -> None:
        super().__post_init__()
        self._takes = SerialCoalescer(TAKE_MESSAGES_MAX)

    async def take(
        self,
        queue: Queue,
        request: TakeRequest,
        retake: Retake,
        *,
        is_usable: bool,
        is_cache_only: bool,
        may_give_up: bool,
        permit: Permit | None,
    ) -> Taken | FromStore:
        """Takes messages from the store where that is safe. `retake` repeats the take from the cache. `is_usable` says
        that the shard is reachable and not dirty."""
        shard = shard_of(queue)
        needs_cache = is_cache_only or queue.pool or shard.is_fifo or queue.is_limited
        if self.cluster.election is not None and may_give_up and needs_cache:
            await self.filler.fill_now(queue, FILL_WAIT_S)
            return await retake(is_cache_only=True, may_give_up=False)
        # The store serves no FIFO queue, and a mark would stop it on the nodes that reach the cache, too.
        if is_cache_only or (queue.settings.is_fifo and not is_usable):
            return FromStore([])
        rate = _find_shared_rate(queue)
        if queue.is_limited and not (rate and self.cluster.is_out_of_reach(shard)):
            return FromStore([])
        if permit is not None:
            permit.resize(0)
        with self.searches.admit(queue, is_waiting=request.is_waiting) as is_admitted:
            if not is_admitted or await self.searches.must_wait_for_fill(queue):
                return FromStore([])
            if self.marks and not (is_usable or await self.marks.try_publish(shard)):
                if request.is_waiting:  # The page is read while the mark spreads.
                    self.searches.enqueue(queue)
                return FromStore([])
            key = shard, queue.version, request.visibility_ms, may_give_up
            take = partial(self._take_from_store, queue, request, may_give_up, permit)
            wanted = range(request.count_max)
            if rate:
                taken, start = await self.shares.take(queue, rate, lambda left: take(wanted[:left])), 0
            else:
                taken, start = await self._takes.call(key, wanted, take)
        if taken is None:
            return await retake(may_give_up=False)
        start = start if request.visibility_ms else 0  # What stays visible is there for every receive.
        received = taken[start : start + request.count_max]
        received = await self.retries.filter_needed(queue, received, [one.message for one in received if one.message])
        if received and is_usable:
            self.filler.hurry(queue)
        if received or not is_usable:
            return FromStore(received)
        return await retake(is_cache_only=True)  # The fill may have ended meanwhile.

    async def _take_from_store(
        self, queue: Queue, request: TakeRequest, may_give_up: bool, permit: Permit | None, wanted: Sequence[int]
    ) -> list[Received] | None:
        """Takes a message for each of `wanted`. Returns nothing where others may deliver the same messages without
        checking the store: nodes that still reach the cache, or another data centre. A shard is also absent if another
        node has just purged or deleted the queue, whose messages may remain in the store for some time."""
        cluster, shard = self.cluster, shard_of(queue)
        if cluster.membership.is_partitioned_from(cluster.locate(shard)):
            return []
        if cluster.homes is not None and not await cluster.homes.may_serve_from_store(shard):
            return []
        is_known = self.marks and shard in self.marks.own and self.peers and not self.peers.may_be_retired(queue)
        if not (is_known or await self.registry_sync.is_current(queue)):
            return []
        request = msgspec.structs.replace(request, count_max=len(wanted))
        shared = permit and permit.fork()  # The take may outlast the receive that began it.
        try:
            return await self.fallback.take(queue, request, may_give_up, shared)
        finally:
            if shared is not None:
                shared.resize(0)


def _find_shared_rate(queue: Queue) -> float | None:
    """Returns the queue's rate, if that is all that the nodes must share to serve it from the store."""
    flow = queue.flow
    return None if flow is None or flow.concurrency or flow.is_slow or queue.readable_count > 1 else flow.rate
