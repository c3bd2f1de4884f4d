"""Prepares a starting node to serve. If another node serves, and so maintains the caches, they are used as they are.
Otherwise they may be older than the store, and one of the nodes that are starting refills every queue:

    node A, first                   node B                          node C, later
    ─────────────                   ──────                          ─────────────
    heartbeat: nobody serves        heartbeat: nobody serves
    bootstrap lease: mine           bootstrap lease: A's, so wait   heartbeat: A serves; use what is there
    drop and fill all ═══ serves ─► use what is there, once no node
                                    uses an older list of cache servers
"""

from __future__ import annotations

import asyncio

import structlog

from cqs.cluster.membership import HEARTBEAT_MS, NODE_TTL_MS
from cqs.errors import CannotStart
from cqs.service.engine import Engine

POLL_MS = 200
_log = structlog.get_logger("cqs.bootstrap")


async def start(engine: Engine) -> None:
    """Loads the queues, makes new addresses higher than every stored one, and sees to the caches. A queue whose cache
    is unreachable is filled later; no queue's home moves. Raises StoreUnavailable, OutcomeUnknown; CannotStart for a
    node with peers that does not share its cache."""
    engine.addresses.raise_above(await engine.store.highest_address())
    for queue in await engine.store.queues():
        engine.registry.put(queue)
    if engine.cluster.is_standalone:
        await engine.coherence.filler.refill_all()
    else:
        await _join(engine)


async def _join(engine: Engine) -> None:
    membership, lease = engine.cluster.membership, engine.cluster.bootstrap
    await _check_cache_is_shared(engine)
    is_logged = False
    while True:
        await membership.send_heartbeat()
        if not membership.is_another_serving():
            await lease.renew()
        elif membership.server_lists.is_settled:
            break
        elif not is_logged:
            is_logged = True
            _log.info("waits_for_nodes_to_give_up_their_list_of_redis_servers")
        if lease.is_held and not membership.is_another_serving():
            await _refill_with_heartbeats(engine)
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


async def _refill_with_heartbeats(engine: Engine) -> None:
    """Without heartbeats, other nodes would take this one for dead during a long fill."""
    filling = asyncio.ensure_future(engine.coherence.filler.refill_all())
    try:
        while not filling.done():
            await asyncio.wait((filling,), timeout=HEARTBEAT_MS / 1_000)
            await engine.cluster.membership.send_heartbeat()
            await engine.cluster.bootstrap.renew()
    finally:
        filling.cancel()
    filling.result()
