"""Finds the messages that keep failing, among those that are redelivered (`cqs.telemetry.metrics.redeliveries`). In a
FIFO queue, each of them blocks its group.

A check looks the watched messages up, since other nodes may have delivered or deleted them. It asks the store for those
that the cache lacks. If the store does not answer either, the last result stands. A node of a cluster also samples the
messages in flight, so that it finds the failures of consumers that only call other nodes.
"""

from collections import deque
from contextlib import suppress
from operator import attrgetter

from cqs.cache.interface import Entry, State
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.service.engine import Engine
from cqs.telemetry.metrics.redeliveries import GRACE_MS, SAMPLES_MAX, SUSPECT_MS, WATCHED_MS, Streak, Watched
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import Loop

CHECK_S = 15.0
FORGOTTEN_MS = 600_000
"""A message is forgotten if it is not redelivered this long after its delivery was to end. Then a long job has it, or
no consumer is left."""
SAMPLED_QUEUES_MAX, SAMPLED_MAX = 50, 20
"""Of how many queues a round samples the messages in flight, and how many in each shard."""
FAILED_MIN = 5
"""How many messages of a streak must have come back. Fewer are no backlog, and are watched one by one."""
PAUSE_FACTOR = 9
"""The pause after a queue, as a multiple of the time that it took, up to CHECK_S."""


class Sampler:
    """Watches the messages that other nodes redeliver, by sampling those in flight."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self._redeliveries = engine, engine.metrics.redeliveries
        self._unsampled: deque[int] = deque()
        """The uids of the queues that wait for their turn."""

    def choose(self) -> set[int]:
        """Returns the uids of the next queues that have messages in flight, and one old enough to be watched."""
        engine = self._engine
        if not self._unsampled:
            old_ms = engine.clock.now_ms() - WATCHED_MS
            held = (one for one in engine.metrics.depths.held() if one.counts.in_flight)
            self._unsampled.extend(one.uid for one in held if (one.counts.oldest_ms or old_ms) < old_ms)
        return {self._unsampled.popleft() for _ in range(min(SAMPLED_QUEUES_MAX, len(self._unsampled)))}

    async def sample(self, queue: Queue) -> None:
        for shard in queue.list_readable():
            with suppress(CacheUnavailable):
                page = await self._engine.cache.browse(shard_of(shard), State.IN_FLIGHT, None, SAMPLED_MAX)
                for one in sorted(page.entries, key=attrgetter("sequence")):
                    if one.receive_count > 1 and one.first_receive_ms:
                        self._redeliveries.record(shard, one, self._engine.clock.now_ms(), one.visible_ms)


class FailureFinder:
    """Keeps `Redeliveries.failing` up to date."""

    def __init__(self, engine: Engine, sampler: Sampler | None = None) -> None:
        self._engine, self._redeliveries, self._sampler = engine, engine.metrics.redeliveries, sampler

    def build_loop(self) -> Loop:
        return Loop("failing", "Messages that keep failing are not detected.", self.step, CHECK_S, self._engine.clock)

    async def step(self) -> None:
        """Checks each queue that has watched messages. Forgets those that are gone or paused, and the queues of topics,
        whose retries are deliberate."""
        engine, clock, by_uid = self._engine, self._engine.clock, self._redeliveries.by_uid
        sampled = self._sampler.choose() if self._sampler else set()
        for uid in sampled.union(by_uid, self._redeliveries.streaks, self._redeliveries.failing):
            queue, began_s = engine.registry.of_uid(uid), clock.monotonic_s()
            if queue is None or queue.account in INTERNAL_ACCOUNTS or queue.is_paused(clock.now_ms()):
                self._redeliveries.forget(uid)
                continue
            with isolate(queue.arn, retry_s=8 * CHECK_S):
                if self._sampler and uid in sampled:
                    await self._sampler.sample(queue)
                await self._check(queue)
                with suppress(StoreUnavailable):
                    if (streak := self._redeliveries.streaks.get(uid)) and not await self._check_streak(queue, streak):
                        self._redeliveries.streaks.pop(uid, None)
            self._publish(queue)
            report_progress(CHECK_S)
            await clock.sleep(min(PAUSE_FACTOR * (clock.monotonic_s() - began_s), CHECK_S))
        self._redeliveries.count = sum(len(watched) for shards in by_uid.values() for watched in shards.values())

    async def _check(self, queue: Queue) -> None:
        by_shard = self._redeliveries.by_uid.get(queue.uid, {})
        readable = {shard.storage_id: shard for shard in queue.list_readable()}
        for storage_id, watched in list(by_shard.items()):
            if shard := readable.get(storage_id):
                before = dict(watched)
                with suppress(StoreUnavailable):
                    entries = await self._read(shard, [one.address for one in before.values()])
                    now_ms = self._engine.clock.now_ms()
                    for key, one in before.items():
                        if not _update(one, entries.get(one.address), now_ms):
                            watched.pop(key, None)
            if not (shard and watched):
                del by_shard[storage_id]
        if not self._redeliveries.by_uid.get(queue.uid):
            self._redeliveries.by_uid.pop(queue.uid, None)

    async def _check_streak(self, queue: Queue, streak: Streak) -> bool:
        """Finds out which samples have come back, and returns whether the streak goes on. Raises StoreUnavailable."""
        samples, entries = dict(streak.samples), dict[int, Entry]()
        readable = {shard.storage_id: shard for shard in queue.list_readable()}
        if any(storage_id not in readable for storage_id, _ in streak.failed.values()):
            return False
        for storage_id, shard in readable.items():
            if addresses := [address for address, (where, _) in samples.items() if where == storage_id]:
                entries |= await self._read(shard, addresses)
        now_ms = self._engine.clock.now_ms()
        for address, (_, one) in samples.items():
            entry = entries.get(address)
            if entry is None or entry.state is State.DELAYED or entry.first_receive_ms > one.watched_ms:
                return False
            is_back = entry.state is State.READY and entry.receive_count == one.receive_count
            if entry.receive_count > one.receive_count or is_back:
                streak.failed[address], streak.until_ms = streak.samples.pop(address), now_ms
                streak.failed_ms = streak.failed_ms or now_ms
                streak.is_failing |= (
                    len(streak.failed) >= FAILED_MIN
                    and now_ms - streak.failed_ms >= SUSPECT_MS
                    and now_ms - streak.first_receive_ms >= WATCHED_MS + SUSPECT_MS + GRACE_MS
                )
            elif entry.receive_count < one.receive_count or now_ms - one.hidden_until_ms >= FORGOTTEN_MS:
                del streak.samples[address]
        streak.failed = dict(list(streak.failed.items())[-SAMPLES_MAX:])
        return now_ms - streak.until_ms < FORGOTTEN_MS

    def _publish(self, queue: Queue) -> None:
        """Lists the queue's failing messages for the metrics and the console, one for each FIFO group."""
        uid, get_key = queue.uid, attrgetter("group" if queue.settings.is_fifo else "address")
        streak, by_shard = self._redeliveries.streaks.get(uid), self._redeliveries.by_uid.get(uid, {})
        failing = {get_key(one): one for _, one in streak.failed.values()} if streak and streak.is_failing else {}
        failing |= {get_key(one): one for watched in by_shard.values() for one in watched.values() if one.is_failing}
        if failing:
            self._redeliveries.failing[uid] = sorted(failing.values(), key=attrgetter("first_receive_ms"))
        else:
            self._redeliveries.failing.pop(uid, None)

    async def _read(self, shard: Queue, addresses: list[int]) -> dict[int, Entry]:
        """Returns the entries of the messages that still exist, by address. Raises StoreUnavailable."""
        found: dict[int, Entry] = {}
        with suppress(CacheUnavailable):
            found = {one.address: one for one in await self._engine.cache.lookup(shard_of(shard), addresses) if one}
        stored = await self._engine.coherence.entries.load(shard, [one for one in addresses if one not in found])
        return found | {one.address: one for one in stored}


def _update(one: Watched, entry: Entry | None, now_ms: int) -> bool:
    """Updates a message from its present entry, and returns whether to go on watching it. A suspect whose timeout was
    extended may be a long job, so it fails only once it is delivered again. A back-off is no failure, and hides
    none: unlike a pool's retry, it keeps the time of the first receive."""
    if entry is None or (entry.state is State.DELAYED and not entry.first_receive_ms):
        return False
    is_hidden = entry.state is State.IN_FLIGHT and entry.visible_ms > now_ms
    if is_hidden:
        one.record(entry.receive_count, now_ms, entry.visible_ms)
    elif entry.state is State.DELAYED:
        one.record(entry.receive_count, now_ms, entry.visible_ms)
        one.hidden_until_ms = entry.visible_ms
    elif entry.receive_count >= one.receive_count:
        one.hidden_until_ms = min(one.hidden_until_ms, now_ms)
    is_extended = is_hidden and entry.visible_ms > one.hidden_until_ms
    if one.suspect_ms and now_ms - one.suspect_ms >= GRACE_MS and (one.has_failed_since or not is_extended):
        one.is_failing = True
    is_retry = entry.first_receive_ms > one.watched_ms
    return not is_retry and now_ms - one.hidden_until_ms < FORGOTTEN_MS
