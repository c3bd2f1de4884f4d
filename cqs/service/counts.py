"""Counts the messages of queues.

Counts come from the cache. A shard (one part of a queue) may be absent from it, and is then either empty or lost. To
fill a shard is to load it from the store. What happens to an absent shard depends on the caller, and on whether its
queue is active, which means recently sent to or known to hold messages:

    a task needs this queue's counts ───────► it is filled and counted; else the store is counted, or the call fails
    a client asks for this queue's counts ──► the same for a moment; then it gets what has been counted so far
    a listing or a sample, an active queue ──► lost: filled one after another, for a few seconds per count
    a listing or a sample, any other queue ──► taken for empty (`cqs.coherence.queues.activity`)

Without the refill, the counts of a backlog that nobody touches would stay 0 after Redis has lost it, and an autoscaler
that starts consumers by those counts would start none. Where several data centres share the store, a node fills only
the shards that its own data centre serves, since a fill would take a shard over from the other.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from cqs.cache.interface import Counts, Entry, Residency, ShardSummary, State
from cqs.coherence.shared import LOAD_POLL_S, LOAD_S_MAX
from cqs.errors import CacheUnavailable, CqsError
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Engine

FILL_WAITS_MS = (2, 5, 10, 20, 50, 100, 200, 400, 600, 600)
"""The pauses between checks of whether a shard has been filled."""
STORED_MAX = 20_000
"""How many messages of a shard one call counts in the store."""
ESTIMATE_WAITS_MS = FILL_WAITS_MS[:6]
ESTIMATE_SCAN_S = 0.3
"""How long an estimate goes on counting in the store, unless it has found no ready message yet."""
OLDER_SCAN_S = 2.0
_SUMMED = [name for name in Counts.__struct_fields__ if name not in ("oldest_ms", "head_ms")]


async def count(engine: Engine, queue: Queue) -> Counts:
    """Returns how many messages are ready, in flight and delayed. Raises CacheUnavailable rather than count only some
    of them; StoreUnavailable."""
    shards = queue.list_readable()
    snapshots = await _take_snapshots(engine, shards)
    if not all(snapshot.is_counted for snapshot in snapshots):
        await fill(engine, [queue])
        snapshots = await _take_snapshots(engine, shards)
    until_s = engine.clock.monotonic_s() + LOAD_S_MAX
    while (
        engine.cluster.election
        and not all(one.is_counted for one in snapshots)
        and engine.clock.monotonic_s() < until_s
    ):
        engine.cluster.membership.check_serving()
        await fill(engine, [queue])
        await engine.clock.sleep(LOAD_POLL_S)
        snapshots = await _take_snapshots(engine, shards)
    pairs = zip(shards, snapshots, strict=True)
    return add_counts(
        [one.counts if one.is_counted else await _count_stored(engine, shard, one) for shard, one in pairs]
    )


async def estimate(engine: Engine, queue: Queue) -> Counts:
    """Returns the counts without waiting for a deep queue to be counted, as after a restart or while a cache server
    does not answer. They are then too low, but the queue never looks empty. Raises StoreUnavailable."""
    shards = queue.list_readable()
    snapshots: Sequence[ShardSummary | None] = [None] * len(shards)
    with suppress(CacheUnavailable):
        snapshots = await _take_snapshots(engine, shards)
        if not all(map(_is_enough, snapshots)):
            await fill(engine, [queue], ESTIMATE_WAITS_MS)
            snapshots = await _take_snapshots(engine, shards)
    until_s, found = engine.clock.monotonic_s() + ESTIMATE_SCAN_S, []
    for shard, snapshot in zip(shards, snapshots, strict=True):
        counts = Counts() if snapshot is None else snapshot.counts
        if not _is_enough(snapshot):
            stored, is_whole = await _scan(engine, shard, until_s)
            # More follow the scanned messages, even if all of those are hidden or expired.
            counts = stored if is_whole else replace(stored, ready=max(1, stored.ready, counts.ready))
        found.append(counts)
    return add_counts(found)


def _is_enough(snapshot: ShardSummary | None) -> bool:
    """Returns whether an estimate would gain nothing from the store."""
    return snapshot is not None and (snapshot.is_counted or _is_deep(snapshot))


def _is_deep(snapshot: ShardSummary) -> bool:
    """Returns whether more messages are known than one call would count in the store."""
    return snapshot.counts.ready > STORED_MAX


async def count_each(engine: Engine, queues: Sequence[Queue]) -> list[Counts]:
    """Counts the messages of each queue for a listing. Unlike `estimate`, it surveys the cache once for all queues,
    and does not fill idle ones. Raises CacheUnavailable, StoreUnavailable."""
    snapshots = iter(await _take_snapshots(engine, _list_readable(queues)))
    is_idle = engine.coherence.filler.is_idle
    counted = []
    for queue in queues:
        own = [(shard, next(snapshots)) for shard in queue.list_readable()]
        is_known = all(one.is_counted or is_idle(shard, one.state.residency) for shard, one in own)
        counted.append(add_counts([one.counts for _, one in own]) if is_known else await estimate(engine, queue))
    return counted


async def _count_stored(engine: Engine, queue: Queue, snapshot: ShardSummary) -> Counts:
    if not _is_deep(snapshot):
        found, is_whole = await _scan(engine, queue)
        if is_whole:
            return found
    raise CacheUnavailable(
        f"The messages of {queue.name} are still being counted, or another data centre serves it. Try again."
    )


async def _scan(engine: Engine, queue: Queue, until_s: float = math.inf) -> tuple[Counts, bool]:
    """Counts a shard's messages in the store, and returns whether these are all. It stops after STORED_MAX, and after
    `until_s` once it has found a ready one."""
    found, scanned, oldest_ms = Counts(), 0, engine.clock.now_ms() - queue.settings.retention_ms
    async for page in engine.coherence.entries.scan(queue):
        found = add_counts([found, count_entries([entry for entry in page if entry.sent_ms > oldest_ms])])
        scanned += len(page)
        if scanned > STORED_MAX or (found.ready and engine.clock.monotonic_s() >= until_s):
            return found, False
    return found, True


async def count_older(engine: Engine, queue: Queue, age_ms: int) -> tuple[int, bool]:
    """Counts the unexpired messages that are at least `age_ms` old, in the store, and returns whether these are all. It
    stops after OLDER_SCAN_S. A moved message keeps its age, so it may be anywhere. Raises StoreUnavailable."""
    now_ms, until_s, found = engine.clock.now_ms(), engine.clock.monotonic_s() + OLDER_SCAN_S, 0
    for shard in queue.list_readable():
        async for page in engine.coherence.entries.scan(shard):
            if engine.clock.monotonic_s() >= until_s:
                return found, False
            found += sum(age_ms <= now_ms - entry.sent_ms < queue.settings.retention_ms for entry in page)
            await asyncio.sleep(0)
    return found, True


def count_entries(entries: Sequence[Entry]) -> Counts:
    """Counts messages that were read from the store."""
    states = Counter(one.state for one in entries)
    return Counts(
        ready=states[State.READY],
        in_flight=states[State.IN_FLIGHT],
        delayed=states[State.DELAYED],
        oldest_ms=_find_earliest(one.sent_ms for one in entries if one.state is not State.DELAYED),
        head_ms=_find_earliest(one.sent_ms for one in entries if one.state is State.READY),
    )


def add_counts(shards: Sequence[Counts]) -> Counts:
    """Returns the counts of a queue, from those of its shards."""
    sums = {name: sum(getattr(one, name) for one in shards) for name in _SUMMED}
    oldest_ms = _find_earliest(one.oldest_ms for one in shards)
    return Counts(**sums, oldest_ms=oldest_ms, head_ms=_find_earliest(one.head_ms for one in shards))


def complete_age(engine: Engine, shard: Queue, summary: ShardSummary) -> ShardSummary:
    """Returns the summary with the time of the oldest message corrected from the store (`cqs.node.ages`), if the cache
    knows it only from a sample."""
    stored_ms = engine.metrics.depths.stored_oldest_ms.get(shard.storage_id)
    if stored_ms is None or summary.is_age_exact:
        return summary
    return replace(
        summary, counts=replace(summary.counts, oldest_ms=_find_earliest([stored_ms, summary.counts.oldest_ms]))
    )


def _find_earliest(times_ms: Iterable[int | None]) -> int | None:
    return min((one for one in times_ms if one is not None), default=None)


async def fill(engine: Engine, queues: Sequence[Queue], waits_ms: Sequence[int] = FILL_WAITS_MS) -> None:
    """Fills the shards that are absent, so that their counts are right, and waits for that: up to two seconds by
    default. Never raises."""
    filler, homes = engine.coherence.filler, engine.cluster.homes
    with suppress(CqsError):
        unready = await _filter_unready(engine, list(filter(filler.has_room, _list_readable(queues))))
        unready = [queue for queue in unready if homes is None or await homes.is_here(shard_of(queue))]
        for queue in unready:
            filler.start(queue)
        for wait_ms in waits_ms:
            if not unready:
                return
            await engine.clock.sleep(wait_ms / 1_000)
            unready = await _filter_unready(engine, unready)


async def _filter_unready(engine: Engine, queues: Sequence[Queue]) -> list[Queue]:
    snapshots = await _take_snapshots(engine, queues)
    return [queue for queue, one in zip(queues, snapshots, strict=True) if not one.is_counted]


async def filter_nonempty(engine: Engine, queues: Sequence[Queue]) -> list[Queue]:
    """Returns the queues that hold messages in any state. Shards that the cache has lost are filled before they are
    counted; if that takes too long, the queue is assumed to hold some. Raises CacheUnavailable."""
    shards = _list_readable(queues)
    snapshots = await _take_snapshots(engine, shards)
    lost = [
        shard
        for shard, one in zip(shards, snapshots, strict=True)
        if engine.coherence.filler.is_lost(shard, one.state.residency)
    ]
    if lost:
        with suppress(CqsError):
            await engine.coherence.filler.fill_lost(lost)
        snapshots = await _take_snapshots(engine, shards)
    holding = {shard.uid for shard, one in zip(shards, snapshots, strict=True) if _may_hold(engine, shard, one)}
    return [queue for queue in queues if queue.uid in holding]


def _list_readable(queues: Sequence[Queue]) -> list[Queue]:
    return [shard for queue in queues for shard in queue.list_readable()]


def _may_hold(engine: Engine, queue: Queue, snapshot: ShardSummary) -> bool:
    counts, state = snapshot.counts, snapshot.state.residency
    is_unknown = state is Residency.INITIALIZING or engine.coherence.filler.is_lost(queue, state)
    return bool(is_unknown or counts.ready or counts.in_flight or counts.delayed)


async def _take_snapshots(engine: Engine, queues: Sequence[Queue]) -> list[ShardSummary]:
    snapshots = await engine.coherence.idle.survey([shard_of(queue) for queue in queues])
    found = [complete_age(engine, queue, one) for queue, one in zip(queues, snapshots, strict=True) if one is not None]
    if len(found) < len(queues):
        raise CacheUnavailable("One of the cache servers does not answer.")
    return found
