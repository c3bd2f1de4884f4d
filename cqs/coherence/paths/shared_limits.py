"""Holds a rate or a concurrency over all shards of a queue, which may be on different cache servers.

A take counts only its own shard. So the takes of such a queue happen one at a time, under a lock, and each is told what
the other shards have used:

    lock ──► survey the others ──► take what they have left ──► unlock: still ours? ── no ──► give the messages back

    node A                          node B                          without the lock
    ──────                          ──────                          ────────────────
    shard 1 has 0 in flight
                                    shard 0 has 0 in flight
    takes m from shard 0            takes n from shard 1            2 in flight, with a concurrency of 1
"""

from msgspec.structs import replace

from cqs.cache.interface import Residency, ShardSummary, Taken, TakeRequest
from cqs.coherence.loading.fill import Filler
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.idle import IdleQueues
from cqs.coherence.state.releases import Releases
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.util.locks import KeyedLocks

LOCK_MS = 5_000
"""How long the lock of a node that has died stops the queue."""
_BUSY = Taken(received=[], is_over_limit=True, wait_ms=10)
_UNKNOWN = Taken(received=[], is_over_limit=True, wait_ms=1_000)


class SharedLimits(Mechanism):
    """Takes messages from one of several shards, within the limits of their queue."""

    filler: Filler
    idle: IdleQueues
    releases: Releases

    def __post_init__(self) -> None:
        super().__post_init__()
        self._locks = KeyedLocks()

    async def take(self, queue: Queue, request: TakeRequest) -> Taken:
        """Takes what the other shards leave of the limits. Only a replay is served while another node has the lock, or
        while another shard is not in the cache. Raises CacheUnavailable only for the shard that `queue` stands for."""
        shard, token = shard_of(queue), self.shared.rng.getrandbits(53) or 1
        measure = self.metrics.cache.of("take").measure
        if request.request_id or request.retry:
            repeated = await measure(self.cache.take(shard, replace(request, in_flight_max=0)))
            if repeated.received or repeated.revealed or repeated.refusal:
                return repeated
        async with self._locks[queue.uid]:
            if not (is_locked := await self._lock(queue, token, LOCK_MS)):
                return _UNKNOWN if is_locked is None else _BUSY
            try:
                others = await self._survey_others(queue)
                if others is None:
                    return _UNKNOWN
                request = _narrow(queue, request, others)
                if (taken := await measure(self.cache.take(shard, request))).is_outdated:
                    taken = await self.filler.reconfigure_and_take(queue, request)
            finally:
                is_locked = await self._lock(queue, token, 0)
        if is_locked or not taken.received or taken.is_replay or taken.received[0].replaced_number:
            return taken
        await self.releases.give_back(queue, taken.received)
        return replace(_BUSY, dead=taken.dead, expired=taken.expired)

    async def _lock(self, queue: Queue, token: int, hold_ms: int) -> bool | None:
        """Returns as `QueueCache.lock`, or None if the first shard's server can't be reached."""
        try:
            return await self.cache.lock(shard_of(queue.with_shard(0)), token, hold_ms)
        except CacheUnavailable:
            return None

    async def _survey_others(self, queue: Queue) -> list[ShardSummary] | None:
        """Returns the summaries of the queue's other shards, or None unless all are ready. Absent ones are filled."""
        others = [one for one in queue.list_readable() if one.shard != queue.shard]
        try:
            summaries = await self.idle.survey(list(map(shard_of, others)))
        except CacheUnavailable:
            return None
        for other, summary in zip(others, summaries, strict=True):
            if summary is not None and summary.state.residency is Residency.ABSENT:
                self.filler.start(other)
        ready = [one for one in summaries if one is not None and one.state.residency is Residency.READY]
        return ready if len(ready) == len(others) else None


def _narrow(queue: Queue, request: TakeRequest, others: list[ShardSummary]) -> TakeRequest:
    """Returns the request without the slots and the places in flight that the other shards have used."""
    in_flight = sum(one.counts.in_flight for one in others) if queue.flow and queue.flow.concurrency else 0
    paced_us = max([request.paced_us, *(one.paced_us for one in others)])
    return replace(request, in_flight_max=max(0, request.in_flight_max - in_flight), paced_us=paced_us)
