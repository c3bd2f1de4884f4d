"""How many messages a queue holds, and refilling shards that a count finds lost.

    Redis restarts, or is flushed ──► every shard absent ──► queue in use: the next send or receive fills it
                                                        └──► idle queue: the next count finds it absent and fills it

Without this, the counts of an idle queue would stay 0, and an autoscaler that starts consumers by those counts would
start none: its messages would wait for ever. Shards are filled one after another, for a few seconds per count. Where
several data centres share the store, only shards known to be at home here are filled, since a fill moves a home.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from cqs.cache.interface import Counts, Residency, Sight
from cqs.errors import CacheUnavailable, CqsError
from cqs.queue import Queue
from cqs.service.engine import Engine
from cqs.sharding.shard import shard_of


async def count(engine: Engine, queue: Queue) -> Counts:
    """How many messages are ready, in flight and delayed, according to the cache. If the cache has lost the queue, the
    counts are 0 until it is filled; the fill is started. Raises CacheUnavailable."""
    (snapshot,) = await _take_snapshots(engine, [queue])
    if engine.coherence.filler.is_lost(queue, snapshot.state.residency):
        engine.coherence.filler.start_lost([queue])
    return snapshot.counts


async def filter_nonempty(engine: Engine, queues: Sequence[Queue]) -> list[Queue]:
    """The queues that hold messages in any state. Shards that the cache has lost are filled before they are counted; if
    that takes too long, the queue is assumed to hold some. Raises CacheUnavailable."""
    snapshots = await _take_snapshots(engine, queues)
    lost = [
        queue
        for queue, one in zip(queues, snapshots, strict=True)
        if engine.coherence.filler.is_lost(queue, one.state.residency)
    ]
    if lost:
        with suppress(CqsError):
            await engine.coherence.filler.fill_lost(lost)
        snapshots = await _take_snapshots(engine, queues)
    return [queue for queue, one in zip(queues, snapshots, strict=True) if _may_hold(engine, queue, one)]


def _may_hold(engine: Engine, queue: Queue, snapshot: Sight) -> bool:
    counts, state = snapshot.counts, snapshot.state.residency
    is_unknown = state is Residency.INITIALIZING or engine.coherence.filler.is_lost(queue, state)
    return bool(is_unknown or counts.ready or counts.in_flight or counts.delayed)


async def _take_snapshots(engine: Engine, queues: Sequence[Queue]) -> list[Sight]:
    snapshots = await engine.cache.survey([shard_of(queue) for queue in queues])
    found = [snapshot for snapshot in snapshots if snapshot is not None]
    if len(found) < len(queues):
        raise CacheUnavailable("One of the cache servers does not answer.")
    return found
