"""Finds stalled queues: they hold a deliverable message, this node is asked for messages, and it delivers none. This is
the signal for faults that nothing else knows of, so it looks at no cause.

    a receive gets nothing ──► check: m is deliverable ──► a receive gets nothing, ──► check: m still is ──► stalled
                                                           STALL_S or more later

Since nobody has received m in between, that receive should have got it or another message. So other nodes that are
merely faster raise no alarm. Any delivery by this node ends a stall. A check that can't read the store counts as one
that finds m, unless the cache has nothing ready or in flight, and nothing was set aside as damaged.

The store says which messages there are, since the cache may be the broken part. The cache can only clear a suspicion:
it may know that a message is in flight when the store does not. A check reads a shard's oldest SCANNED_MAX messages. If
none is deliverable, it also reads as many from where the last check ended. Queues that deliver are never checked. Of
the queues whose cache has nothing ready, each round checks only a few. Neither is a queue checked while it waits
for its own rate or concurrency.
"""

from collections.abc import Sequence
from contextlib import suppress

import structlog

from cqs.cache.holds import Hold, find_holds
from cqs.cache.interface import SURVEYED_MAX, Counts, Entry, Residency, ShardSummary, State
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model import ids
from cqs.model.pool import Pool, tenant_of
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Engine
from cqs.telemetry.metrics.unserved import Progress, Unserved, Waiting
from cqs.util.failures import isolate
from cqs.util.loops import Loop

STALL_S = 30.0
"""How long a deliverable message must go undelivered before its queue counts as stalled. This is longer than a receive
waits."""
CHECK_S, RECHECK_S = 10.0, 60.0
"""The pause between rounds, and after a check that found nothing deliverable."""
ASKED_S = 300.0
"""A queue without a receive for this long is no longer being asked."""
SCANNED_MAX = 1_000
UNSUSPECTED_MAX = 5
"""How many queues with nothing ready in the cache are checked in one round."""
PAUSE_FACTOR = 9
"""The pause after a check, as a multiple of the time that the check took, up to CHECK_S."""
_log = structlog.get_logger("cqs.stalls")


def build_loop(engine: Engine) -> Loop:
    """Returns the loop, which logs when a stall begins and ends."""
    before: set[QueueName] = set()

    async def check() -> None:
        nonlocal before
        await step(engine)
        stalled = set(engine.metrics.unserved.measure_stalls(engine.clock.monotonic_s()))
        for name in stalled - before:
            _log.warning("queue_stalled", account=name.account, queue=name.name)
        for name in before - stalled:
            _log.info("queue_stall_over", account=name.account, queue=name.name)
        before = stalled

    return Loop("stalls", "Stalled queues are not detected.", check, CHECK_S, engine.clock)


async def step(engine: Engine) -> None:
    """Checks the queues whose receives get nothing, and records which of them are stalled."""
    clock, due, unsuspected = engine.clock, _list_due(engine), 0
    for start in range(0, len(due), SURVEYED_MAX):
        batch = due[start : start + SURVEYED_MAX]
        summaries = await _survey(engine, [shard for queue, _ in batch for shard in queue.list_readable()])
        for queue, unserved in batch:
            own = [summaries[one.storage_id] for one in queue.list_readable()]
            if _is_held_back(engine, queue, own):
                unserved.waiting, unserved.unreadable_s, unserved.is_stalled = None, None, False
                continue
            is_calm = unserved.waiting is None and all(map(_is_calm, own))
            if is_calm and unserved.unreadable_s is None:
                unsuspected += 1
                if unsuspected > UNSUSPECTED_MAX:
                    continue
            began_s = unserved.checked_s = clock.monotonic_s()
            unserved.is_checked = True
            with isolate(queue.arn, retry_s=2 * RECHECK_S):
                try:
                    await _check(engine, queue, unserved)
                    unserved.unreadable_s = None
                except StoreUnavailable:  # It is reported as a stall.
                    is_empty = is_calm and not any(summary and summary.counts.in_flight for summary in own)
                    is_damaged = queue.key in engine.coherence.damaged.count()
                    _note_unreadable(unserved, began_s, is_empty=is_empty and not is_damaged)
            await clock.sleep(min(PAUSE_FACTOR * (clock.monotonic_s() - began_s), CHECK_S))


def _is_held_back(engine: Engine, queue: Queue, summaries: Sequence[ShardSummary | None]) -> bool:
    """Returns whether the queue's own limits explain its empty receives. A rate does if any node has used it lately."""
    known = [one for one in summaries if one is not None and one.state.residency is not Residency.INITIALIZING]
    shards = known if len(known) == len(summaries) else None
    holds = find_holds(queue, shards, engine.clock.now_ms(), late_ms=round(1_000 * STALL_S))
    return any(map(holds.get, (Hold.RATE, Hold.CONCURRENCY)))


def _note_unreadable(unserved: Unserved, now_s: float, *, is_empty: bool) -> None:
    if is_empty:
        unserved.unreadable_s, unserved.is_stalled = None, False
    elif unserved.unreadable_s is None:
        unserved.unreadable_s = now_s
    elif not unserved.is_stalled and unserved.asked_s - unserved.unreadable_s >= STALL_S:
        unserved.waiting_s, unserved.is_stalled = unserved.unreadable_s, True


def _list_due(engine: Engine) -> list[tuple[Queue, Unserved]]:
    """Lists the queues to check, the longest unchecked first. Forgets queues that are gone, paused, or no longer
    asked."""
    by_uid, now_s, due = engine.metrics.unserved.by_uid, engine.clock.monotonic_s(), []
    for uid, one in list(by_uid.items()):
        queue = engine.registry.get(one.name)
        if queue is None or queue.uid != uid or now_s - one.asked_s > ASKED_S or queue.is_paused(engine.clock.now_ms()):
            del by_uid[uid]
        elif (
            one.waiting
            or one.unreadable_s is not None
            or now_s - one.checked_s >= (RECHECK_S if one.is_checked else CHECK_S)
        ):
            due.append((queue, one))
    return sorted(due, key=lambda pair: pair[1].checked_s)


async def _survey(engine: Engine, shards: Sequence[Queue]) -> dict[int, ShardSummary | None]:
    """Returns each shard's summary by storage id, or None for one whose cache does not answer."""
    summaries: Sequence[ShardSummary | None] = [None] * len(shards)
    with suppress(CacheUnavailable):
        summaries = await engine.coherence.idle.survey(list(map(shard_of, shards)))
    return {shard.storage_id: summary for shard, summary in zip(shards, summaries, strict=True)}


def _is_calm(summary: ShardSummary | None) -> bool:
    return summary is not None and summary.state.residency is Residency.READY and not summary.counts.ready


async def _check(engine: Engine, queue: Queue, unserved: Unserved) -> None:
    """Updates whether a queue is stalled. Chooses the newest deliverable message to watch, since the oldest may be
    about to expire."""
    asked_s = unserved.asked_s
    found = [one for shard in queue.list_readable() for one in await _list_deliverable(engine, shard, unserved)]
    unserved.withheld &= {one.address for one in found}
    waiting = unserved.waiting
    if waiting is None or waiting not in found:
        rest = (one for one in found if one.address not in unserved.withheld)
        unserved.waiting = max(rest, key=lambda one: one.address, default=None)
        unserved.waiting_s, unserved.is_stalled = engine.clock.monotonic_s(), False
    elif not unserved.is_stalled and asked_s - unserved.waiting_s >= STALL_S:
        unserved.is_stalled = await _is_sound(engine, queue.with_shard(waiting.shard), waiting.address)
        if not unserved.is_stalled:
            unserved.withheld.add(waiting.address)
            unserved.waiting = None


async def _is_sound(engine: Engine, shard: Queue, address: int) -> bool:
    if shard.settings.is_fifo and not await engine.scans.filter_confirmed(shard, [address]):
        return False
    return bool(await engine.coherence.entries.filter_intact(shard, [address]))


async def _list_deliverable(engine: Engine, shard: Queue, unserved: Unserved) -> list[Waiting]:
    """Lists some deliverable messages. The reading stays where it finds any, so that the next check sees them again."""
    front, rest = await _read_entries(engine, shard, 0)
    found = await _filter_deliverable(engine, shard, front)
    if rest is None or any(one.address not in unserved.withheld for one in found):
        unserved.progress.pop(shard.storage_id, None)
        return found
    progress = unserved.progress.setdefault(shard.storage_id, Progress(rest, set()))
    behind, rest = await _read_entries(engine, shard, max(rest, progress.start))
    if shard.settings.is_fifo:
        summary = (await _survey(engine, [shard]))[shard.storage_id]
        end = (
            summary.window.overflow.lowest if summary and summary.window else ids.END
        )  # The overflow waits by the rules.
        behind = [one for one in behind if one.group not in progress.groups and one.address < end]
        rest = rest if rest is not None and rest < end else None
    found = await _filter_deliverable(engine, shard, front + behind)
    if all(one.address in unserved.withheld for one in found):
        if rest is None:
            del unserved.progress[shard.storage_id]
        else:
            progress.start = rest
            progress.groups.update(one.group for one in behind if shard.settings.is_fifo)
    return found


async def _filter_deliverable(engine: Engine, shard: Queue, entries: Sequence[Entry]) -> list[Waiting]:
    counts: Counts | None = None
    if entries:
        with suppress(CacheUnavailable):
            counts = await engine.cache.counts(shard_of(shard))
    in_flight = max(sum(one.state is State.IN_FLIGHT for one in entries), counts.in_flight if counts else 0)
    if in_flight >= ((shard.flow and shard.flow.concurrency) or engine.tuning.in_flight_max):
        return []
    is_paced = counts is not None and not counts.ready_tenants
    if shard.settings.is_fifo:
        heads = {one.group: one for one in sorted(entries, key=lambda one: one.sequence, reverse=True)}
        entries = list(heads.values())
    ready = [one for one in entries if one.state is State.READY and not _may_wait(shard.pool, one, in_flight, is_paced)]
    return [Waiting(shard.shard, one.address, one.receive_count, one.visible_ms) for one in ready]


async def _read_entries(engine: Engine, shard: Queue, start: int) -> tuple[list[Entry], int | None]:
    """Returns the unexpired entries from an address on, and where more may follow. Where the cache hides a message for
    a time that has not ended, that entry is given."""
    stored: list[Entry] = []
    async for page in engine.coherence.entries.scan(shard, start):
        stored += page
        if len(stored) >= SCANNED_MAX:
            break
    rest = stored[SCANNED_MAX - 1].address + 1 if len(stored) >= SCANNED_MAX else None
    now_ms = engine.clock.now_ms()
    stored = [one for one in stored[:SCANNED_MAX] if one.sent_ms > now_ms - shard.settings.retention_ms]
    cached: Sequence[Entry | None] = [None] * len(stored)
    with suppress(CacheUnavailable):
        cached = await engine.cache.lookup(shard_of(shard), [one.address for one in stored])
    return [
        known if known and known.state is not State.READY and known.visible_ms > now_ms else one
        for one, known in zip(stored, cached, strict=True)
    ], rest


def _may_wait(pool: Pool | None, entry: Entry, in_flight: int, is_paced: bool) -> bool:
    """Returns whether a limit of the pool may hold the message back. Whose messages are in flight is not known.
    `is_paced` says that no tenant waits for its turn, as one whose rate is not used up would."""
    if pool is None:
        return False
    limits = pool.get_limits(tenant_of(entry.group))
    may_be_full = in_flight and (limits.concurrency or pool.zone_concurrency)
    return bool(limits.is_paused or (is_paced and limits.rate) or may_be_full)
