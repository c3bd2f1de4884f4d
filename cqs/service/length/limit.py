"""Decides how many new messages a queue with a length limit takes.

Each group of sends counts the queue in the cache, which all nodes share, and reserves its places until its messages are
there. So the limit is exact on one server. A node does not know what others have reserved, so sends through different
nodes may all get the last places.

    send A                          send B                      if B counted only the cache
    ──────                          ──────                      ───────────────────────────
    counts 19 of 20, reserves 1
    appends                         counts 19, and A's place    takes the last place too
    puts, and ends                  waits for that end
                                    counts 20: refused          (had A failed, B would get the place)

While the cache can't count a shard, the store is counted now and then, and the nodes share the room that was left:

    the cache has counted every shard ──► room = limit - count - reserved
    it is down, filling or outdated ────► room = limit - last count - nodes * what this node has admitted since
    and there is no recent count ───────► the send waits for one, and must be repeated if that takes too long

Dead letters, archived messages and the copies of a publish do not ask, since nobody would send them again.
"""

import asyncio
from contextlib import AbstractContextManager, nullcontext, suppress

import structlog

from cqs.cache.interface import ShardSummary
from cqs.errors import CacheUnavailable, QueueFull, StoreBehind, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service import counts
from cqs.service.engine import Engine
from cqs.service.length.tally import Tally
from cqs.util.failures import Work, report_progress

SCAN_WAIT_S = 1.0
"""How long after its beginning sends wait for a count in the store. Then they go by the last count."""
FIRST_WAIT_S = 5.0
"""How long a send waits for a count in the store if there is none to go by, as after a restart."""
TRUSTED_S = 60.0
"""For how long after the next count was due sends may go by the last one. Other nodes may have filled the queue."""
REST_S_MIN, REST_PER_SCAN = 1.0, 10
"""After a count in the store, the next one waits REST_PER_SCAN times as long as it took, and at least REST_S_MIN."""
COUNTS_MAX = 4
"""How often a send counts the cache, if only reserved places keep it from fitting."""
LOG_S = 60
_WORK = Work("length limit", "Queues may be taken for fuller or emptier than they are.")
_log = structlog.get_logger("cqs.flow")


async def admit(engine: Engine, queue: Queue, wanted: int) -> AbstractContextManager[int]:
    """Reserves places for up to `wanted` new messages. Enter the result at once: it gives the number of places, and
    keeps them while the caller stores that many messages. The caller calls `refuse` for the others. Raises StoreBehind
    if the queue has not been counted yet, which a repeated call may find otherwise."""
    if not wanted or queue.flow is None or (messages_max := queue.flow.messages_max) is None:
        return nullcontext(wanted)
    tally, nodes = engine.tallies(queue.storage_id), len(engine.cluster.membership.nodes)
    for counts_left in reversed(range(COUNTS_MAX)):
        released = tally.released
        held, uncounted = await _count_cached(engine, queue)
        if uncounted:
            await _count_stored(engine, queue, tally, held, uncounted, messages_max, wanted)
            break
        unsure = tally.reserved - released  # The count may or may not have these messages.
        tally.record(held + unsure, 0, engine.clock.monotonic_s())
        tally.is_cached = True
        if not (counts_left and unsure and held < messages_max < held + unsure + wanted):
            break
        await tally.wait_for_releases()
    return tally.reserve(min(wanted, tally.compute_room(messages_max, nodes)))


def refuse(engine: Engine, queue: Queue, count: int) -> QueueFull:
    """Counts and logs that the queue has refused this many messages, and returns the error for them."""
    assert queue.flow is not None and queue.flow.messages_max is not None
    stats, tally, now_s = (
        engine.metrics.queues.meet(queue),
        engine.tallies(queue.storage_id),
        engine.clock.monotonic_s(),
    )
    stats.refused, stats.refused_ms = stats.refused + count, engine.clock.now_ms()
    if now_s - tally.logged_s >= LOG_S:
        tally.logged_s = now_s
        _log.warning("queue_full", account=queue.account, queue=queue.name, limit=queue.flow.messages_max)
    return QueueFull(queue.name, queue.flow.messages_max)


async def _count_cached(engine: Engine, queue: Queue) -> tuple[int, list[Queue]]:
    """Returns the number of messages in the shards that the cache can count, and the other shards."""
    shards, held, uncounted = queue.list_readable(), 0, []
    try:
        summaries = await engine.coherence.idle.survey(list(map(shard_of, shards)))
    except CacheUnavailable:
        return 0, shards
    for shard, summary in zip(shards, summaries, strict=True):
        if summary is not None and _is_current(engine, shard, summary):
            held += summary.counts.ready + summary.counts.in_flight + summary.counts.delayed
        else:
            uncounted.append(shard)
    return held, uncounted


def _is_current(engine: Engine, queue: Queue, summary: ShardSummary) -> bool:
    """Returns whether the cache has counted the shard, and is not known to have missed a change of it."""
    shard, homes = shard_of(queue), engine.cluster.homes
    is_at_home = homes is None or homes.is_known_here(shard)
    return summary.is_counted and is_at_home and not engine.coherence.is_outdated(shard)


async def _count_stored(
    engine: Engine, queue: Queue, tally: Tally, held: int, shards: list[Queue], messages_max: int, wanted: int
) -> None:
    """Starts `_scan` if that is due, and waits for it a while. Raises StoreBehind unless the tally is then decisive."""
    now_s, nodes = engine.clock.monotonic_s(), len(engine.cluster.membership.nodes)
    if tally.scan is None or tally.scan.done():
        if now_s > max(tally.counted_s, tally.rests_until_s) + TRUSTED_S:
            tally.counted, tally.is_whole = 0, False
        is_share_used = tally.admitted > 0 and tally.compute_room(messages_max, nodes) < wanted
        if is_share_used or now_s >= tally.rests_until_s or not tally.is_decisive(messages_max):
            tally.began_s, tally.is_cached = now_s, False
            work = _scan(engine, queue, tally, held, shards, messages_max)
            tally.scan = engine.background.start(_WORK, f"count {queue.name}", work)
    left_s = tally.began_s + SCAN_WAIT_S - now_s if tally.is_decisive(messages_max) else FIRST_WAIT_S
    if tally.scan is not None and not tally.scan.done() and left_s > 0:
        await asyncio.wait([tally.scan], timeout=left_s)
    if not tally.is_decisive(messages_max):
        raise StoreBehind(f"The messages of {queue.name} are still being counted for its length limit. Try again.")


async def _scan(engine: Engine, queue: Queue, tally: Tally, held: int, shards: list[Queue], messages_max: int) -> None:
    """Counts these shards in the store, up to the limit, and enters them into the tally with the `held` messages of the
    other shards. It gives up if the store fails, or once the cache has counted the queue again."""
    admitted = tally.admitted - (tally.reserved - tally.released)  # The scan may miss the sends that are under way.
    oldest_ms = engine.clock.now_ms() - queue.settings.retention_ms
    await counts.fill(engine, [queue], waits_ms=())
    with suppress(StoreUnavailable):
        for shard in shards:
            async for page in engine.store.scan(shard, has_leases=False):
                if tally.is_cached:
                    return
                held += sum(one.sent_ms > oldest_ms for one in page)
                tally.counted = max(tally.counted, held)
                if held >= messages_max:
                    break
                report_progress()
        if not tally.is_cached:
            tally.record(held, tally.admitted - admitted, engine.clock.monotonic_s(), is_whole=held < messages_max)
    now_s = engine.clock.monotonic_s()
    tally.rests_until_s = now_s + max(REST_S_MIN, REST_PER_SCAN * (now_s - tally.began_s))
