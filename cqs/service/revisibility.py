"""Makes messages ready when their delay or visibility timeout ends, which is called revealing them, and wakes the
receives that wait for them. Each node runs this as a background worker.

The CQS paper scans all hidden messages. Here the cache has an index of shards by the time when their next message is
due, called `vesting`. So `reveal` costs only what is due, and idle queues cost nothing.

The worker's poll asks the cache how long it is until the next work, and the worker sleeps until then. Delays and
visibility timeouts last a second or more, so a poll finds them well before they end, whichever node has set them. Only
what enters the cache just before it is due, as in a fill, may wait for the next poll.

Nodes that reach the same cache servers take turns by the clock, so together they poll as often as one node would. Each
also stands in for the next one, which may have died:

    time      0             200           400           600 ms
    turn      A             B             C             A
                               ▲  └── A looks, STAND_IN_MS later
                               m is due, as A's poll has told

Turns only save polls: any node may reveal any shard at any time. If clocks or views of the cluster differ, a message is
late by one round at most.

Slow cache servers have a worker of their own, so that the messages of the others are not late.

A node with peers leaves alone a shard whose queue it does not know. The queue may be new:

    node A                                 cache                       node B
    ──────                                 ─────                       ──────
    creates the queue, sends, receives     m in flight
                                           m is due ─────────────────► does not know the queue: if it dropped the
    B learns of it a heartbeat later                                   shard, m would come back without its lease
"""

import contextlib
import math
from collections.abc import Container

import structlog

from cqs.cache.interface import QueueCache
from cqs.cache.routed import RoutedCache
from cqs.cluster.cluster import Cluster
from cqs.errors import CacheUnavailable, CqsError
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.service.engine import Engine
from cqs.util.failures import isolate, report_failure, report_progress
from cqs.util.loops import Loop, Sleep

SHARDS_MAX, MESSAGES_MAX = 100, 1_000
PAUSE_MIN_MS, PAUSE_MAX_MS = 5, 200
"""The bounds of a pause on a node that takes turns with no other."""
TURN_MS, STAND_IN_MS = 200, 50
"""The length of a node's turn, in which the cache servers are polled once, and how much later its stand-in checks."""
SLOW_CHECK_S = 0.5

_log = structlog.get_logger("cqs.revisibility")


def build_loop(engine: Engine) -> Loop:
    effect = "Messages do not become visible after their delay or visibility timeout."
    return Loop("revisibility", effect, _Worker(engine).take_turn, PAUSE_MAX_MS / 1_000, engine.clock, first_s=0)


def build_slow_loops(engine: Engine) -> list[Loop]:
    """Returns the loop for slow cache servers, which `build_loop` leaves out, if the node has cache servers."""
    router = engine.cluster.router
    if router is None:
        return []
    worker = _Worker(engine, RoutedCache(router, is_for_slow=True))

    async def take_turn() -> Sleep | None:
        return await worker.take_turn() if any(server.is_slow for server in router.servers.values()) else None

    effect = "Messages on a slow Redis server do not become visible after their delay or visibility timeout."
    return [Loop("slow revisibility", effect, take_turn, SLOW_CHECK_S, engine.clock)]


class _Worker:
    """Reveals due messages, with pauses until the next work is due and it is this node's turn. It keeps its pace while
    the cache is unavailable, and logs when that begins and ends."""

    def __init__(self, engine: Engine, index: QueueCache | None = None) -> None:
        self._index = index or engine.cache
        self._engine, self._is_failing, self._is_due = engine, False, True
        self._due_ms: int | None = None
        """When the work is due for which the pause ends, if it ends for any."""

    async def take_turn(self) -> Sleep:
        engine, clock = self._engine, self._engine.clock
        if self._due_ms is not None:
            engine.metrics.due_lag.observe(max(0, clock.now_ms() - self._due_ms) * 1_000_000)
            self._due_ms = None
        try:
            if not self._is_due:
                engine.coherence.expiry.retry()
            while self._is_due and await step(engine, self._index):
                report_progress()
                await clock.sleep(0)
            wait_ms = await self._index.vesting_wait_ms()
            if self._is_failing:
                _log.info("revisibility_resumed")
            self._is_failing = False
        except CqsError as error:
            reason = report_failure(error)
            if not self._is_failing:
                _log.warning("revisibility_failed", reason=reason)
            self._is_failing, wait_ms = True, PAUSE_MAX_MS
        now_ms = clock.now_ms()
        pause_ms = _compute_pause_ms(engine.cluster, now_ms, math.inf if wait_ms is None else wait_ms)
        self._is_due = wait_ms is not None and wait_ms <= pause_ms
        if wait_ms is not None and pause_ms == max(wait_ms, PAUSE_MIN_MS) and not self._is_failing:
            self._due_ms = now_ms + wait_ms
        return Sleep(pause_ms / 1_000)


def _compute_pause_ms(cluster: Cluster, now_ms: int, wait_ms: float) -> float:
    """Returns the time until this node looks again, if the next work is due in `wait_ms`. The last PAUSE_MIN_MS before
    its turn count as part of it, or a timer that fires early would cause a second poll."""
    me, others = cluster.membership.me, cluster.membership.others
    peers = [one.name for one in others if one.is_open and (one.servers, one.lost) == (me.servers, me.lost)]
    if not peers:
        return min(max(wait_ms, PAUSE_MIN_MS), PAUSE_MAX_MS)
    round_ms, start_ms = (len(peers) + 1) * TURN_MS, sum(name < me.name for name in peers) * TURN_MS
    since_ms = (now_ms - start_ms + PAUSE_MIN_MS) % round_ms - PAUSE_MIN_MS
    if since_ms + wait_ms < TURN_MS:
        return max(wait_ms, PAUSE_MIN_MS)
    if since_ms + wait_ms < 2 * TURN_MS:
        return min(wait_ms + STAND_IN_MS, round_ms - since_ms)
    return round_ms - since_ms


async def step(engine: Engine, index: QueueCache | None = None) -> bool:
    """Reveals what is due in up to SHARDS_MAX shards, MESSAGES_MAX each; True if there may be more. If that fails for a
    shard, raises CacheUnavailable once the others are done, since they are leased to this node.
    Also resumes deleting expired messages after a failure. `index` is asked what is due, by default the cache."""
    engine.coherence.expiry.retry()
    shards = await (index or engine.cache).vesting(SHARDS_MAX)
    is_more, failure = len(shards) == SHARDS_MAX, None
    for shard in shards:
        with isolate(shard.storage_id):
            try:
                is_more |= await reveal(engine, shard)
            except CacheUnavailable as error:
                failure = error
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
        await engine.coherence.registry_sync.drop_unknown(shard)
        return False
    backoff = engine.registry.build_backoff(queue)
    revealed = await engine.cache.reveal(shard, queue.settings.retention_ms, MESSAGES_MAX, backoff)
    freed = revealed.visible + revealed.unblocked + revealed.backed_off
    freed += len(revealed.expired) if queue.settings.is_fifo or queue.pool else 0
    if freed:
        engine.waiters.ready_shards.add(queue)
        engine.waiters.wake(queue.uid, freed, queue.shard)
    if revealed.is_check_due:
        engine.coherence.filler.start_top_up(queue)
    if revealed.visible:
        engine.listener.revealed(queue, revealed.visible)
    engine.coherence.expiry.schedule(queue, revealed.expired)
    return revealed.visible + revealed.backed_off + len(revealed.expired) >= MESSAGES_MAX
