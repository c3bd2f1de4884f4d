"""Prepares a starting node to serve. If another node serves, and so maintains the caches, they are used as they are.
Otherwise they may be older than the store, and one of the nodes that are starting drops every shard. It fills none:
that is left to their first use, and for queues that hold messages to the counts and the sweep.

    node A, first                   node B                          node C, later
    ─────────────                   ──────                          ─────────────
    heartbeat: nobody serves        heartbeat: nobody serves
    bootstrap lease: mine           bootstrap lease: A's, so wait   heartbeat: A serves; use what is there
    drop all ════════════ serves ─► use what is there, once all nodes
                                    use one list of cache servers
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import structlog

from cqs.cache.interface import SURVEYED_MAX
from cqs.cluster.membership import HEARTBEAT_MS, NODE_TTL_MS
from cqs.errors import CacheUnavailable, CannotStart, StoreUnavailable
from cqs.queue import Queue
from cqs.service.engine import Engine
from cqs.sharding.shard import shard_of

POLL_MS = 200
READ_S_MAX = 45.0
_log = structlog.get_logger("cqs.bootstrap")


async def start(engine: Engine) -> None:
    """Loads the queues, makes new addresses higher than every stored one, and sees to the caches. A queue whose cache
    is unreachable is filled later; no queue's home moves. Raises StoreUnavailable, OutcomeUnknown; CannotStart for a
    node with peers that does not share its cache."""
    engine.addresses.raise_above(await engine.store.highest_address())
    for queue in await _read_queues(engine):
        engine.registry.put(queue)
    if engine.cluster.is_standalone:
        await engine.coherence.expiry.guard.start()
        await engine.coherence.filler.refill_all()
    else:
        await _join(engine)


async def _read_queues(engine: Engine) -> list[Queue]:
    """Cassandra asks no spare replica for a read of a whole table. So after one of its nodes has died, this read times
    out until the others have noticed."""
    until_s = engine.clock.monotonic_s() + READ_S_MAX
    while True:
        try:
            return await engine.store.queues()
        except StoreUnavailable as error:
            if engine.cluster.is_standalone or engine.clock.monotonic_s() >= until_s:
                raise
            _log.warning("retrying", step="read the queues", reason=str(error), after_ms=HEARTBEAT_MS)
        await engine.clock.sleep(HEARTBEAT_MS / 1_000)


async def _join(engine: Engine) -> None:
    membership, lease = engine.cluster.membership, engine.cluster.bootstrap
    await _check_cache_is_shared(engine)
    while True:
        await membership.send_heartbeat()
        if membership.is_settled:
            if membership.is_another_serving():
                break
            await lease.renew()
            if lease.is_held:
                await _drop_shards(engine)
                break
        await engine.clock.sleep(POLL_MS / 1_000)
    membership.start_serving()
    await membership.send_heartbeat()
    await lease.resign()


async def _check_cache_is_shared(engine: Engine) -> None:
    """A node that does not share its cache must be the only one. Waits out one that has just died."""
    membership = engine.cluster.membership
    for _ in range(NODE_TTL_MS // POLL_MS + 1):
        await membership.send_heartbeat()
        if engine.cluster.is_cache_shared or not membership.others:
            return
        await engine.clock.sleep(POLL_MS / 1_000)
    raise CannotStart(
        f"node {membership.others[0].name} serves the same keyspace, but this node does not share its cache: "
        "give all nodes the same Redis servers (--redis), or this one another keyspace"
    )


async def _drop_shards(engine: Engine) -> None:
    """Sends heartbeats meanwhile, or other nodes would take this one for dead."""
    queues, beat_s = engine.registry.list_shards(), engine.clock.monotonic_s()
    problems: set[str] = set()

    async def drop(queue: Queue) -> None:
        try:
            await engine.cache.drop(shard_of(queue))
        except CacheUnavailable as error:
            problems.add(str(error))

    for start in range(0, len(queues), SURVEYED_MAX):
        batch = queues[start : start + SURVEYED_MAX]
        await _note_backlogs(engine, batch)
        await asyncio.gather(*map(drop, batch))
        if engine.clock.monotonic_s() - beat_s >= HEARTBEAT_MS / 1_000:
            beat_s = engine.clock.monotonic_s()
            await engine.cluster.membership.send_heartbeat()
            await engine.cluster.bootstrap.renew()
    if problems:
        _log.warning("cache_unreachable_at_start", reason=min(problems), served="from the store until it is reached")
    engine.coherence.sweep.unseen = queues


async def _note_backlogs(engine: Engine, queues: Sequence[Queue]) -> None:
    """What a shard held is not trusted, but it makes its queue active long before the sweep would."""
    with suppress(CacheUnavailable):
        for queue, snapshot in zip(queues, await engine.cache.survey(list(map(shard_of, queues))), strict=True):
            if snapshot is not None:
                engine.coherence.activity.record(queue, snapshot)
