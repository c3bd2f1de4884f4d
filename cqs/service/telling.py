"""A node that alone has lost a cache server asks another node to update it.

    node A, cut off                          store                     node B, which tends the server
    ───────────────                          ─────                     ──────────────────────────────
    store.append(m) ═══════════════════════► m
    cache.put(m) … no answer: dirty
    each BEAT_MS: "addresses: m …" ────────► news ───────────────────► reads m ── there: puts it; gone: removes it
    m is clean, unless dirty again ◄──────── news ◄─────────────────── "told"

So messages sent through A can be received through B by the next beat, however long A stays cut off. What is not
confirmed is told again: the announcement may have failed, or B may have died before it heard, or acted on, it. Until
then, A's mark stands, and a FIFO queue hands out nothing. Of a shard that is dirty as a whole, A tells just that, and B
drops it, so that it is filled anew.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import structlog

from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.queue import Queue
from cqs.service import marking, repair, residency
from cqs.service.engine import Engine
from cqs.service.membership import LIFE_MS
from cqs.sharding.shard import shard_of
from cqs.store.coordination import Announcement

TELL, TOLD = "addresses", "addresses told"
WHOLE, DROPPED = "shard", "shard dropped"
BATCH, BATCHES_MAX = 500, 20
"""Addresses per news item, and items per shard and beat."""
AGAIN_S = LIFE_MS / 1_000
"""A node that died before it confirmed the news is known to be dead by then."""
_log = structlog.get_logger("cqs.telling")


async def tell(engine: Engine) -> None:
    """Raises StoreUnavailable, OutcomeUnknown."""
    cluster = engine.cluster
    life = cluster.membership.me.life
    for shard in engine.dirt.shards():
        if not cluster.membership.is_lost_here_alone(cluster.place(shard)):
            continue
        if engine.dirt.is_whole(shard):
            stand = engine.dirt.tell_whole(shard, cluster.leadership.now_s, AGAIN_S)
            if stand:
                await cluster.coordination.announce(Announcement(WHOLE, f"{life}/{shard.storage_id}/{stand}/"))
            continue
        for _ in range(BATCHES_MAX):
            number, addresses = engine.dirt.tell(shard, BATCH, cluster.leadership.now_s, AGAIN_S)
            if not addresses:
                break
            words = " ".join(f"{address:x}" for address in addresses)
            await cluster.coordination.announce(Announcement(TELL, f"{life}/{shard.storage_id}/{number}/{words}"))


async def hear(engine: Engine, news: Iterable[Announcement]) -> None:
    """Raises StoreUnavailable, OutcomeUnknown."""
    answers = {TELL: TOLD, WHOLE: DROPPED}
    for one in news:
        if one.kind not in (TELL, TOLD, WHOLE, DROPPED):
            continue
        life, storage_id, number, words = one.subject.split("/")
        queue = engine.registry.of_storage(int(storage_id))
        if queue is None:
            continue
        cluster, shard = engine.cluster, shard_of(queue)
        if one.kind in answers:
            if cluster.membership.tends(cluster.place(shard)) and await _do(engine, queue, one.kind, words):
                await cluster.coordination.announce(Announcement(answers[one.kind], f"{life}/{storage_id}/{number}/"))
        elif life == cluster.membership.me.life:
            done = engine.dirt.confirm if one.kind == TOLD else engine.dirt.forget
            done(shard, int(number))


async def _do(engine: Engine, queue: Queue, kind: str, words: str) -> bool:
    if kind == WHOLE:
        return await _drop(engine, queue)
    return await _make_true(engine, queue, [int(word, 16) for word in words.split()])


async def _drop(engine: Engine, queue: Queue) -> bool:
    """False: the cache does not answer. It is told again."""
    try:
        await engine.cache.drop(shard_of(queue))
    except CacheUnavailable:
        return False
    _log.warning("shard_dropped_to_be_filled", queue=queue.name, reason="a node that is cut off changed much of it")
    residency.ensure(engine, queue)
    return True


async def _make_true(engine: Engine, queue: Queue, addresses: Sequence[int]) -> bool:
    """False: the store does not answer for this queue. The rest of the news does not wait for it: it is told again."""
    try:
        await repair.make_true(engine, queue, addresses)
    except CacheUnavailable:
        await marking.unconfirmed(engine, shard_of(queue), addresses)
    except (StoreUnavailable, OutcomeUnknown):
        return False
    return True
