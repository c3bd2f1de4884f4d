"""The worker that makes due messages ready again and wakes the receives that wait for them.

The CQS paper scans the whole hidden hash, O(h). Here the cache's `vesting` index names the shards with due work, so
`reveal` costs only what is due, and idle queues cost nothing.

Nodes that reach the same cache servers take turns by the clock, so together they poll as often as one node would:

    time      0        50       100      150      200 ms
    turn      A        B        C        A        B          if B dies, what is due in its turns waits for C's

Turns only save polls: any node may reveal any shard at any time. If clocks or views of the cluster differ, a message is
late by one round at most.

A node with peers leaves alone a shard whose queue it does not know. The queue may be new:

    node A                                 cache                       node B
    ──────                                 ─────                       ──────
    creates the queue, sends, receives     m in flight
                                           m is due ─────────────────► does not know the queue: if it dropped the
    B learns of it a heartbeat later                                   shard, m would come back without its lease
"""

from __future__ import annotations

import contextlib
from collections.abc import Container
from itertools import cycle

import structlog

from cqs.cluster.membership import Membership
from cqs.errors import CacheUnavailable, CqsError
from cqs.queue import Queue
from cqs.service.engine import Engine
from cqs.sharding.shard import Shard, shard_of
from cqs.util.tasks import report_failure

SHARDS_MAX, MESSAGES_MAX = 100, 1_000
PAUSE_MIN_MS, PAUSE_MAX_MS = 5, 50
"""The bounds of a pause; a due message is late by at most the upper one, which is also the length of a turn."""
ASK_EVERY = 10
"""While nothing is due, the time of the next work is read once in so many steps: nearly all is known long before."""

_log = structlog.get_logger("cqs.revisibility")


async def run(engine: Engine) -> None:
    """Runs for ever, step by step, with pauses until the next work is due and it is this node's turn. Survives an
    unavailable cache; logs when that begins and ends."""
    is_failing, next_ms = False, None
    for number in cycle(range(ASK_EVERY)):
        try:
            is_more = await step(engine)
            if not number or (next_ms is not None and next_ms <= engine.clock.now_ms()):
                next_ms = await engine.cache.next_vesting_ms()
            if is_failing:
                _log.info("revisibility_resumed")
            is_failing = False
        except CqsError as error:
            if not is_failing:
                _log.warning("revisibility_failed", reason=str(error))
            is_failing, is_more, next_ms = True, False, None
        now_ms = engine.clock.now_ms()
        left_ms = PAUSE_MAX_MS if next_ms is None else next_ms - now_ms
        pause_ms = 0 if is_more else min(max(left_ms, PAUSE_MIN_MS), PAUSE_MAX_MS)
        others_ms = 0 if is_more else _compute_wait_for_turn_ms(engine.cluster.membership, now_ms + pause_ms)
        await engine.clock.sleep((pause_ms + others_ms) / 1_000)
        if not others_ms and next_ms is not None and next_ms <= engine.clock.now_ms():
            engine.metrics.due_lag.observe((engine.clock.now_ms() - next_ms) * 1_000_000)


def _compute_wait_for_turn_ms(membership: Membership, at_ms: int) -> int:
    """From `at_ms` to this node's next turn; 0 during one. The last PAUSE_MIN_MS of a turn are left to the next node,
    or a timer that fires early would cause a second poll."""
    me = membership.me
    peers = [one.name for one in membership.others if one.is_open and (one.servers, one.lost) == (me.servers, me.lost)]
    if not peers:
        return 0
    round_ms = (len(peers) + 1) * PAUSE_MAX_MS
    since_ms = (at_ms - sum(name < me.name for name in peers) * PAUSE_MAX_MS) % round_ms
    return 0 if since_ms < PAUSE_MAX_MS - PAUSE_MIN_MS else round_ms - since_ms


async def step(engine: Engine) -> bool:
    """Reveals what is due in up to SHARDS_MAX shards, MESSAGES_MAX each; True if there may be more. If that fails for a
    shard, raises CacheUnavailable once the others are done, since they are leased to this node.
    Also resumes deleting expired messages after a failure."""
    engine.coherence.expiry.retry()
    shards = await engine.cache.vesting(SHARDS_MAX)
    is_more, failure = len(shards) == SHARDS_MAX, None
    for shard in shards:
        try:
            is_more |= await reveal(engine, shard)
        except CacheUnavailable as error:
            failure = error
        except Exception as error:
            report_failure(error, shard.storage_id)
    if failure is not None:
        raise failure
    return is_more


async def settle(engine: Engine, queue: Queue, fields: Container[str]) -> None:
    """Applies these settings to existing messages and receives: a FIFO queue's delay, retention, waiting receives.
    Idempotent."""
    is_delay_new = queue.settings.is_fifo and "delay_ms" in fields
    for shard in map(shard_of, queue.list_readable()):
        if is_delay_new:
            await engine.cache.redelay(shard, queue.settings.delay_ms)
        if is_delay_new or "retention_ms" in fields:
            with contextlib.suppress(CacheUnavailable):
                await reveal(engine, shard)
    engine.waiters.wake_all(queue.uid)


async def reveal(engine: Engine, shard: Shard) -> bool:
    """Reveals what is due in the shard and applies the queue's current retention; True if there may be more. Raises
    CacheUnavailable."""
    queue = engine.registry.of_storage(shard.storage_id)
    if queue is None:
        if engine.cluster.is_standalone:
            await engine.cache.drop(shard)
        return False
    revealed = await engine.cache.reveal(shard, queue.settings.retention_ms, MESSAGES_MAX)
    freed = (
        revealed.visible + revealed.unblocked + (len(revealed.expired) if queue.settings.is_fifo or queue.pool else 0)
    )
    if freed:
        engine.waiters.ready_shards.add(queue)
        engine.waiters.wake(queue.uid, freed, queue.shard)
    if revealed.is_check_due:
        engine.coherence.top_ups.start(queue)
    if revealed.visible:
        engine.listener.revealed(queue, revealed.visible)
    engine.coherence.expiry.schedule(queue, revealed.expired)
    return revealed.visible + len(revealed.expired) >= MESSAGES_MAX
