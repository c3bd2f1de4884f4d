"""Finds the queues whose messages wait while nobody polls, and the consumers that receive and never delete.

A queue is unpolled if it has had a consumer, and for QUIET_S it has had ready messages and no poll or delete. A message
in flight may keep a consumer busy, so it puts the verdict off until its lease has ended. The time counts from this
node's start at the earliest, and the store remembers which queues have had a consumer.

The nodes of a cluster announce the queues that are polled, and the consumers that they have found never to delete. So
all come to the same verdict, whichever nodes the consumers call.
"""

import asyncio
from base64 import b64decode, b64encode
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from itertools import batched

import msgspec

from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.receipt import read_received_ms
from cqs.node import consumers
from cqs.node.dead_letter_queues import is_dead_letter_queue
from cqs.service.engine import Engine
from cqs.store.coordination import Announcement
from cqs.telemetry.metrics.consumers import Consumer, Tally
from cqs.util.loops import Loop

CHECK_S = 15.0
QUIET_S = 180.0
"""For how long nobody must have polled, or a consumer must have received without deleting."""
ANNOUNCED_S, SETTLED_S = 30.0, 45.0
"""How old the news of a poll may get before a node repeats it, and for how long no message must have been in flight."""
KEPT_S = 3_600.0
"""For how long a silent consumer stays in the list. It stays longer while its queue is unpolled."""
LAPSED_MIN = 2
"""How many of a consumer's leases must have ended without a delete. Until then it may have long jobs."""
RECHECK_S, VERDICT_S, STOPPED_S = 60.0, 150.0, 600.0
"""How often a suspect is checked, for how long a check holds, and after how long without a message it is let off."""
CHECKED_MAX, NAMED_MAX, SAMPLED_MAX = 10, 20, 500
"""How many queues a round checks, how many suspects of each, and how many receipt handles of each suspect."""
CHECKPOINT, SAVE_S, QUEUES_MAX = "consumed queues", 60.0, 10_000
"""The store's record of the queues that have had a consumer, the least time between two writes, and the most queues in
that record or in an announcement."""
NEWS = "consumers"


class _News(msgspec.Struct, frozen=True):
    polled: list[int] = []
    not_deleting: list[tuple[int, Consumer]] = []


@dataclass(slots=True)
class _Backlog:
    """Follows a queue for as long as it has ready messages."""

    since_s: float
    head_ms: int | None
    busy_s: float = float("-inf")
    """When it last had a message in flight."""


class ConsumerWatch:
    """Keeps `unpolled` and `not_deleting` of the node's `Consumers` up to date, and drops old tallies."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self._consumers = engine, engine.metrics.consumers
        self._polled_s: dict[int, float] = {}
        """For each queue that has had a consumer, its last sign of life on any node."""
        self._announced_s: dict[int, float] = {}
        self._backlogs: dict[int, _Backlog] = {}
        self._checked_s: dict[int, float] = {}
        self._saved: set[int] | None = None
        self._saved_s = float("-inf")
        consumers.listen(engine)
        engine.cluster.announcements.listeners[NEWS] = self._take_news

    def build_loop(self) -> Loop:
        effect = "Consumers that are gone or never delete are not detected."
        return Loop("consumers", effect, self.step, CHECK_S, self._engine.clock)

    async def step(self) -> None:
        engine = self._engine
        polled, suspects = await self._fold()
        self._find_unpolled()
        self._drop_verdicts()
        if polled:
            await self._announce(_News(polled=polled[:QUEUES_MAX]))
        with suppress(StoreUnavailable, OutcomeUnknown):
            now_s = engine.clock.monotonic_s()
            self._checked_s = {uid: at_s for uid, at_s in self._checked_s.items() if uid in suspects}
            due = sorted((self._checked_s.get(uid, float("-inf")), uid) for uid in suspects)
            chosen = [uid for at_s, uid in due[:CHECKED_MAX] if now_s - at_s >= RECHECK_S]
            await asyncio.gather(*(self._check(uid, suspects[uid]) for uid in chosen))
            await self._save()

    async def _fold(self) -> tuple[list[int], dict[int, list[Tally]]]:
        """Samples the tallies. Returns the queues whose polls are news, and by queue the consumers to check."""
        engine, polled, old = self._engine, [], set[Tally]()
        suspects = defaultdict[int, list[Tally]](list)
        for batch in batched(list(self._consumers.by_uid.items()), 100, strict=False):
            now_s = engine.clock.monotonic_s()
            for uid, tallies in batch:
                if (queue := engine.registry.of_uid(uid)) is None:
                    old.update(tallies.values())
                    continue
                for one in tallies.values():
                    one.fold(now_s)
                    if now_s - one.seen_s >= KEPT_S and uid not in self._consumers.unpolled:
                        old.add(one)
                    if _is_suspect(one, now_s) and not self._is_exempt(queue):
                        suspects[uid].append(one)
                seen_s = now_s if engine.waiters.count(uid) else max(one.seen_s for one in tallies.values())
                self._polled_s[uid] = max(seen_s, self._polled_s.get(uid, seen_s))
                announced_s = self._announced_s.get(uid, float("-inf"))
                if seen_s > announced_s and now_s - announced_s >= ANNOUNCED_S:
                    polled.append(uid)
            await asyncio.sleep(0)
        self._consumers.forget(old)
        uids = engine.registry.uids
        for uid in [uid for uid in self._polled_s if uid not in uids]:
            del self._polled_s[uid]
            self._announced_s.pop(uid, None)
        return polled, suspects

    def _is_exempt(self, queue: Queue) -> bool:
        engine = self._engine
        return (
            queue.is_paused(engine.clock.now_ms())
            or engine.registry.is_archive(queue.key)
            or is_dead_letter_queue(engine, queue)
        )

    def _find_unpolled(self) -> None:
        """A node that can't reach the store hears of no polls, so it starts anew. An older release announces none, so
        beside one it is a sign of life that the next message has changed."""
        engine, membership, now_s = self._engine, self._engine.cluster.membership, self._engine.clock.monotonic_s()
        is_mixed = len({(node.version, node.features) for node in (membership.me, *membership.others)}) > 1
        backlogs, unpolled = {}, {}
        for depth in () if membership.store_problem else engine.metrics.depths.held():
            uid, counts, queue = depth.uid, depth.counts, engine.registry.of_uid(depth.uid)
            is_waiting = counts.ready and uid in self._polled_s and uid not in engine.metrics.depths.uncounted
            if not is_waiting or queue is None or self._is_exempt(queue):
                continue
            backlog = self._backlogs.get(uid)
            if backlog is None or (is_mixed and backlog.head_ms != counts.head_ms):
                backlog = _Backlog(now_s, counts.head_ms)
            backlogs[uid] = backlog
            if counts.in_flight:
                backlog.busy_s = now_s
            quiet_s = now_s - max(backlog.since_s, self._polled_s[uid])
            if quiet_s >= QUIET_S and now_s - backlog.busy_s >= SETTLED_S:
                unpolled[uid] = quiet_s
        self._backlogs, self._consumers.unpolled = backlogs, unpolled

    def _drop_verdicts(self) -> None:
        """Drops the verdicts that are too old, and those on consumers that have since deleted through this node."""
        now_s, verdicts = self._engine.clock.monotonic_s(), self._consumers.not_deleting
        for uid, named in list(verdicts.items()):
            queue, tallies = self._engine.registry.of_uid(uid), self._consumers.by_uid.get(uid, {})
            for consumer, until_s in list(named.items()):
                deleted_s = tallies[consumer].deleted_s if consumer in tallies else None
                if until_s <= now_s or (deleted_s is not None and deleted_s > until_s - VERDICT_S):
                    del named[consumer]
            if not named or queue is None or self._is_exempt(queue):
                del verdicts[uid]

    async def _check(self, uid: int, suspects: list[Tally]) -> None:
        """Names those suspects whose leases have ended, and that have not deleted through another node either."""
        engine, now_s = self._engine, self._engine.clock.monotonic_s()
        self._checked_s[uid] = now_s
        if (queue := engine.registry.of_uid(uid)) is None:
            return
        since_ms = {
            one: engine.clock.now_ms() - round(1_000 * (now_s - one.undeleted[0] + CHECK_S))
            for one in suspects[:NAMED_MAX]
            if one.undeleted
        }
        handles: dict[Tally, list[str]] = {one: [] for one in since_ms}
        for handle, one in self._consumers.by_handle.items():
            if one in handles and len(handles[one]) < SAMPLED_MAX and read_received_ms(handle) >= since_ms[one]:
                handles[one].append(handle)
        try:
            held = await consumers.count_held(engine, queue, [(each, one) for one in handles for each in handles[one]])
        except CacheUnavailable:
            return
        lapsed = [one for one in handles if len(handles[one]) - held.get(one, 0) >= LAPSED_MIN]
        if not lapsed:
            return
        listing = await consumers.list_consumers(engine, queue)
        deleted_ms = {row.consumer: row.deleted_ms for row in listing.rows}
        named = []
        for one in lapsed:
            if deleted_ms.get(one.consumer, 0) > since_ms[one] + 1_000 * CHECK_S:
                one.undeleted = []
            elif not listing.silent_nodes:
                named.append((uid, one.consumer))
        if named:
            await self._announce(_News(not_deleting=named))

    async def _announce(self, news: _News) -> None:
        self._record(news)
        await self._engine.cluster.announcements.publish(Announcement(NEWS, msgspec.json.encode(news).decode()))

    def _take_news(self, subject: str) -> None:
        with suppress(msgspec.DecodeError):
            news = msgspec.json.decode(subject, type=_News)
            self._record(news)
            self._polled_s |= dict.fromkeys(news.polled, self._engine.clock.monotonic_s())

    def _record(self, news: _News) -> None:
        now_s = self._engine.clock.monotonic_s()
        self._announced_s |= dict.fromkeys(news.polled, now_s)
        for uid, consumer in news.not_deleting:
            self._consumers.not_deleting.setdefault(uid, {})[consumer] = now_s + VERDICT_S

    async def _save(self) -> None:
        """Reads once which queues have had a consumer, and as the leader records new ones. Raises StoreUnavailable,
        OutcomeUnknown."""
        engine, now_s = self._engine, self._engine.clock.monotonic_s()
        if self._saved is None:
            self._saved = _decode(await engine.store.read_checkpoint(CHECKPOINT))
            self._polled_s = dict.fromkeys(self._saved, now_s) | self._polled_s
        uids = sorted(self._polled_s)[:QUEUES_MAX]
        if engine.cluster.leadership.is_held and now_s - self._saved_s >= SAVE_S and not self._saved.issuperset(uids):
            self._saved_s = now_s
            old = await engine.store.read_checkpoint(CHECKPOINT)
            new = b64encode(b"".join(uid.to_bytes(6) for uid in uids)).decode()
            if old == new or await engine.store.replace_checkpoint(CHECKPOINT, old, new):
                self._saved = set(uids)


def _is_suspect(one: Tally, now_s: float) -> bool:
    """Returns whether a consumer has got messages for QUIET_S, and still does, without deleting one."""
    first_s, last_s = one.undeleted or (now_s, now_s)
    return now_s - first_s >= QUIET_S and last_s - first_s >= QUIET_S / 2 and now_s - last_s < STOPPED_S


def _decode(text: str) -> set[int]:
    return {int.from_bytes(uid) for uid in batched(b64decode(text), 6, strict=False)}
