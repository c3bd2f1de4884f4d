"""Executes the move task of a replay, one page or batch per step.

A step reads the topic first, and delivers only entries that an earlier step has found. So it knows of each publish that
was late for one of them (`cqs.service.history.catch_up`), and of a newer ReplayPolicy.

The task stores its position after each batch. After a crash it sends its last batch again, which a FIFO queue ignores
within its deduplication window.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from cqs.coherence.sequence_order import Batch
from cqs.model import ids
from cqs.model.cutoff import Cutoff, parse_cutoff
from cqs.model.history import Replay, Stage
from cqs.model.queue import Queue, name_of_arn
from cqs.model.topic import Subscription, Topic
from cqs.service.engine import Engine
from cqs.service.history import entries, rules
from cqs.service.history.catch_up import edit_replay
from cqs.service.history.delivery import Delivery
from cqs.service.history.entries import Place
from cqs.service.length import limit
from cqs.service.moves.pace import size_batch, time_batch_ms
from cqs.service.topics.problems import find_problem
from cqs.service.topics.undelivered import find_subscribers
from cqs.store.interface import MoveStatus, MoveTask, ReplayScope

MARGIN_MS, CLUSTER_MARGIN_MS = 100, 1_000
"""How far a horizon stays behind the clock, so that few publishes are late."""
JOIN_MS_MAX = 2_000
"""Publishes wait while a subscription joins, so it joins only when it lags by at most this much beyond the margin."""
FULL_POLL_MS = 500
"""How often a replay looks whether a queue with a length limit has room, or a range that has not ended has more."""
COUNT_S_MAX = 2.0
"""How long a replay counts its entries before it begins. If that is not enough, its total stays unknown."""
END_WAIT_MS_MAX = 5_000
"""How long a replay waits for its range of time to end. If that ends later, the replay follows the publishes."""


class Progress(NamedTuple):
    """Says how long to wait before the next step, or how and why the task ends."""

    wait_ms: int = 0
    status: MoveStatus = MoveStatus.RUNNING
    failure: str = ""


@dataclass(eq=False)
class Replayer:
    """Takes the steps of one task. After an error, it must not be used again."""

    engine: Engine
    handle: str
    _pages: AsyncIterator[Batch[Place]] | None = None
    _page: Batch[Place] = field(default_factory=lambda: Batch([], 0))
    """The places that were found and are not delivered yet."""
    _delivery: Delivery | None = None
    _repeats_left: int = entries.READ_COUNT_MAX
    """How many of the next entries may have been sent before this replayer began."""
    _has_found: bool = True
    """Whether there were entries before the current horizon. An earlier replayer may have delivered them all."""
    _is_final: bool = False
    """Whether the pages go to the end of the replay, and not only to a horizon."""

    @property
    def _task(self) -> MoveTask:
        task = self.engine.moves.get(self.handle)
        assert task is not None, "an active task stays in the table"
        return task

    @property
    def _scope(self) -> ReplayScope:
        assert self._task.replay is not None
        return self._task.replay

    async def step(self) -> Progress:
        """Finds a page of entries, or delivers a batch of them. Raises CqsError if the store or the cache failed."""
        scope = self._scope
        found = await find_subscribers(self.engine, [scope.subscription_arn])
        if not found:
            return Progress(0, MoveStatus.FAILED, "The subscription has ended.")
        ((topic, subscription),) = found
        replay = subscription.replay if scope.replay_id else None
        if scope.replay_id and (replay is None or replay.id != scope.replay_id or replay.stage is Stage.FAILED):
            return Progress(0, MoveStatus.CANCELLED)
        if replay and replay.stage is Stage.COMPLETED:
            return Progress(0, MoveStatus.COMPLETED)
        if topic.history is None:
            return Progress(0, MoveStatus.FAILED, "The topic no longer keeps a history.")
        if not scope.start_id:
            return await self._begin(topic)
        if replay and replay.late_ids:
            return await self._deliver_late(topic, subscription, replay)
        if self._page.messages:
            return await self._deliver_next(
                topic, subscription, is_joining=bool(replay and replay.stage is Stage.JOINING)
            )
        catching_up = replay if replay and not replay.joined_ms and scope.until_ms is None else None
        if await self._read_page(topic, catching_up):
            return Progress()
        if catching_up and not self._is_final:
            return await self._move_horizon(topic, subscription, catching_up)
        return Progress(0, MoveStatus.COMPLETED) if self._is_final else Progress(FULL_POLL_MS)

    async def _begin(self, topic: Topic) -> Progress:
        """Fixes the start of the range of time, and counts its entries if it is over or will soon be."""
        engine, scope, left_ms = self.engine, self._scope, self._measure_left_ms()
        if 0 < left_ms <= END_WAIT_MS_MAX:
            return Progress(min(left_ms, FULL_POLL_MS))
        start, until_s = entries.find_start(engine, topic, scope.since_ms), engine.clock.monotonic_s() + COUNT_S_MAX
        count: int | None = None
        counted, cutoff = 0, self._read_cutoff()
        async for page in entries.scan(engine, topic, start, cutoff.end):
            counted += sum(one.address in cutoff for one in page)
            if engine.clock.monotonic_s() >= until_s:
                break
        else:
            count = None if left_ms else counted
        await self._save(replace(scope, start_id=ids.text_of(start), count=count))
        return Progress()

    @property
    def _margin_ms(self) -> int:
        return MARGIN_MS if self.engine.cluster.is_standalone else CLUSTER_MARGIN_MS

    def _measure_left_ms(self) -> int:
        """Returns for how long entries may still be stored before the ending point; 0 if there is none."""
        engine, until_ms = self.engine, self._scope.until_ms
        return max(0, until_ms + self._margin_ms + engine.cluster.skew_ms - engine.clock.now_ms()) if until_ms else 0

    def _read_cutoff(self) -> Cutoff:
        """Returns the end of the range of time. For a subscription that catches up, that is the present."""
        scope = self._scope
        if scope.cutoff:
            return parse_cutoff(scope.cutoff)
        return Cutoff(
            min(ids.END, ids.first_at(scope.until_ms or self._read_now_ms() + self.engine.cluster.skew_ms + 1))
        )

    def _read_now_ms(self) -> int:
        """Returns the time of new addresses, which is ahead of the clock after that was set back."""
        return ids.ms_of(self.engine.addresses.next())

    def _read_position(self) -> tuple[int, Place]:
        scope = self._scope
        return ids.parse(scope.start_id) or 0, Place(scope.last_sequence, ids.parse(scope.last_id) or 0)

    async def _read_page(self, topic: Topic, catching_up: Replay | None) -> bool:
        """Reads the next page before the horizon or the cutoff. Returns False if there is none."""
        cutoff = self._read_cutoff()
        if self._pages is None:
            start, last = self._read_position()
            end, self._is_final = cutoff.end, True
            if catching_up and catching_up.stage is not Stage.JOINING:
                end, self._is_final = ids.first_at(catching_up.horizon_ms), False
            elif self._measure_left_ms():
                end, self._is_final = ids.first_at(max(0, self.engine.clock.now_ms() - entries.SETTLED_MS)), False
            self._pages = entries.scan_in_order(self.engine, topic, start, end, last, is_final=self._is_final)
        if (page := await anext(self._pages, None)) is None:
            self._pages = None
            return False
        self._page = Batch([one for one in page.messages if catching_up or one.address in cutoff], page.next)
        self._has_found |= bool(page.messages)
        return True

    async def _deliver_next(self, topic: Topic, subscription: Subscription, *, is_joining: bool) -> Progress:
        """Delivers the next batch. While publishes wait, it heeds neither the rate nor the queue's length limit, which
        their own copies would pass too."""
        engine, task, places = self.engine, self._task, self._page.messages
        target, problem = await _find_target(engine, topic, subscription)
        if problem:
            return Progress(0, MoveStatus.FAILED, f"The subscriber {subscription.label} {problem}.")
        rate = 0 if is_joining else task.rate_max
        count = entries.count_readable(places, size_batch(rate, task.moved, entries.READ_COUNT_MAX))
        with nullcontext(count) if is_joining or target is None else await limit.admit(engine, target, count) as room:
            if not room:
                return Progress(FULL_POLL_MS)
            moved = await self._send(topic, subscription, places[:room], is_retry=self._repeats_left > 0)
        last, rest = places[room - 1], places[room:]
        self._page, self._repeats_left = Batch(rest, self._page.next), self._repeats_left - room
        start_id = ids.text_of(min(self._page.next, last.address, *(one.address for one in rest)))
        position = replace(
            self._scope, start_id=start_id, last_sequence=last.sequence, last_id=ids.text_of(last.address)
        )
        await self._save(position, moved, room - moved)
        return Progress(time_batch_ms(rate, moved))

    async def _deliver_late(self, topic: Topic, subscription: Subscription, replay: Replay) -> Progress:
        """Delivers the late entries whose turn has passed, and searches again from the others on."""
        engine, noted, (start, last) = self.engine, replay.late_ids[: entries.READ_COUNT_MAX], self._read_position()
        stored = await engine.store.describe(topic.as_history(), [ids.parse(one) or 0 for one in noted])
        places = sorted(map(entries.locate, stored))
        passed = [one for one in places if one[:2] <= last[:2]]
        while count := entries.count_readable(passed):
            await self._send(topic, subscription, passed[:count], is_retry=True)
            del passed[:count]
        self._pages, self._page = None, Batch([], 0)
        await self._save(replace(self._scope, start_id=ids.text_of(min([start, *(one.address for one in places)]))))

        def forget(_: Topic, now: Replay) -> Replay:
            return replace(now, late_ids=tuple(one for one in now.late_ids if one not in noted))

        await edit_replay(engine, topic, subscription, replay.id, forget)
        return Progress()

    async def _send(self, topic: Topic, subscription: Subscription, places: Sequence[Place], *, is_retry: bool) -> int:
        engine = self.engine
        if self._delivery is None or self._delivery.version != topic.version:
            self._delivery = Delivery(engine, topic, subscription, self._scope.replay_id or self.handle)
        async with engine.coherence.transfer.movers:
            found = await entries.read(engine, topic, [one.address for one in places])
            return await self._delivery.send(found, is_retry=is_retry)

    async def _move_horizon(self, topic: Topic, subscription: Subscription, replay: Replay) -> Progress:
        """Goes on after all entries before the horizon are delivered: to a later horizon, or to joining."""
        horizon_ms, has_found, self._has_found = self._read_now_ms() - self._margin_ms, self._has_found, False
        if 0 <= (left_ms := self._task.started_ms + self._margin_ms - self.engine.clock.now_ms()) <= self._margin_ms:
            return Progress(left_ms + 1)  # All that was published before the start is then paced.
        is_near = replay.horizon_ms and (not has_found or horizon_ms - replay.horizon_ms <= JOIN_MS_MAX)

        def move(_: Topic, now: Replay) -> Replay:
            if is_near and not now.late_ids:
                return replace(now, stage=Stage.JOINING)
            return replace(now, horizon_ms=max(now.horizon_ms, horizon_ms))

        await edit_replay(self.engine, topic, subscription, replay.id, move)
        return Progress()

    async def _save(self, scope: ReplayScope, moved: int = 0, skipped: int = 0) -> None:
        task = self._task
        task = replace(task, replay=scope, moved=task.moved + moved, skipped=task.skipped + skipped)
        self.engine.moves.put(task)
        await self.engine.store.save_move_task(task)


async def _find_target(engine: Engine, topic: Topic, subscription: Subscription) -> tuple[Queue | None, str]:
    """Returns the subscribed queue, and why it takes no copies. A webhook's backlog takes all, even while it fails."""
    if (name := name_of_arn(subscription.endpoint) if subscription.is_queue else None) is None:
        return None, ""

    def explain(queue: Queue | None) -> str:
        receiving = replace(subscription, replay=None)
        return find_problem(engine.tuning.mode, topic, receiving, lambda _: queue, engine.clock.now_ms())

    if explain(target := engine.registry.get(name)):
        target = await engine.coherence.registry_sync.read_current(name)
    return target, explain(target)


async def finish(engine: Engine, scope: ReplayScope, status: MoveStatus) -> None:
    """Records in the subscription that the replay of its ReplayPolicy has ended. Unless the policy has an ending point,
    the subscription then gets new messages, even if the replay has failed. Idempotent. Raises StoreUnavailable,
    OutcomeUnknown."""

    def end(topic: Topic, replay: Replay) -> Replay:
        joined_ms = replay.joined_ms or (0 if scope.until_ms else rules.choose_joined_ms(topic, engine.clock.now_ms()))
        stage = Stage.COMPLETED if status is MoveStatus.COMPLETED else Stage.FAILED
        return Replay(id=replay.id, stage=stage, joined_ms=joined_ms)

    arns = [scope.subscription_arn] if scope.replay_id else []
    for topic, subscription in await find_subscribers(engine, arns, may_be_pending=True):
        await edit_replay(engine, topic, subscription, scope.replay_id, end)
