"""Deletes the entries that histories no longer keep, and counts the others. The leader does this once a minute.

A checkpoint for each history says how far that has come, so an entry is read when it is counted, when it is taken off
the count, and when it is deleted, and never in between:

    addresses    ──── deleted ────┤── to be deleted ──├──────── counted ────────┤── new ──►
                               `deleted`            `start`                   `end`

A deletion can't be undone. So a round reads the clocks first, then the topic, and then the replays. A history that is
switched on or lengthened after that, and a replay that begins after that, has only later entries:

    the leader                                  another node
    ──────────                                  ────────────
    reads the time t; the history is off
                                                switches it on; publishes m, whose time is t - its clock's error
    deletes what is before t - SETTLED_MS

An import adds older entries. It first moves the history's beginning back, so a round reads the topic again between
finding entries and deleting them.

Functions raise StoreUnavailable and OutcomeUnknown.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cqs.model import ids
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import HISTORY_ACCOUNT, Topic, TopicName
from cqs.service.engine import Engine
from cqs.service.history import entries, replays
from cqs.service.moves.table import ACTIVE
from cqs.telemetry.metrics.queues import OTHER
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import Loop, Sleep

PERIOD_S, BUSY_PERIOD_S = 60.0, 5.0
TURN_S, READ_S = 5.0, 0.5
"""How long a round counts, and then deletes, in one history; and how long `read_size` counts."""
DELETED_AT_ONCE = 500


class Size(NamedTuple):
    """Holds how many messages a history keeps, and their bytes as they were published."""

    messages: int = 0
    bytes: int = 0


class Tally(msgspec.Struct, frozen=True, kw_only=True):
    """A stored format: the size of the entries from the address `start` to before `end`. Both are 0 if none is counted.
    The entries before `deleted` are gone."""

    deleted: int = 0
    start: int = 0
    end: int = 0
    messages: int = 0
    bytes: int = 0

    @property
    def size(self) -> Size:
        """An entry that was stored too late to be counted is taken off the count all the same."""
        return Size(max(0, self.messages), max(0, self.bytes))

    def add(self, places: Sequence[entries.Place], sign: int) -> Tally:
        size = sum(one.size for one in places)
        return replace(self, messages=self.messages + sign * len(places), bytes=self.bytes + sign * size)


def build_loop(engine: Engine) -> Loop:
    async def take_turn() -> Sleep | None:
        if not engine.cluster.leadership.is_held:
            engine.metrics.history_sizes = {}
            return None
        return None if await run_round(engine) else Sleep(BUSY_PERIOD_S)

    effect = "The histories of topics keep their expired messages."
    return Loop("history upkeep", effect, take_turn, PERIOD_S, engine.clock)


async def read_size(engine: Engine, topic: Topic) -> Size:
    """Returns the size of the topic's history. Of what has changed since the last round, it counts as much as it can
    within READ_S."""
    if topic.history is None:
        return Size()
    tally = _decode(await engine.store.read_checkpoint(_name_checkpoint(topic.uid)))
    return (await _count(engine, topic, tally, entries.find_start(engine, topic), ids.END, READ_S))[0].size


async def forget_count(engine: Engine, topic: Topic) -> None:
    """Has the next round count the history anew. Call it after storing entries with old addresses."""
    name = _name_checkpoint(topic.uid)
    while text := await engine.store.read_checkpoint(name):
        await engine.store.replace_checkpoint(name, text, "")


async def discard(engine: Engine, history: Queue) -> None:
    """Deletes all that is left of the history of a topic that is gone. Idempotent."""
    if text := await engine.store.read_checkpoint(name := _name_checkpoint(history.uid)):
        await engine.store.replace_checkpoint(name, text, "")
    await engine.store.drop(history, engine.clock.now_ms())


async def run_round(engine: Engine) -> bool:
    """Gives each history a turn, and updates the gauges. Returns False if one has work left. In a store that has never
    had a history, this is one small read."""
    if not await engine.store.read_checkpoint(entries.IN_USE):
        return True
    sizes, is_done = dict[TopicName, tuple[int, int]](), True
    for key in await engine.store.list_names():
        if key.account == HISTORY_ACCOUNT and engine.cluster.leadership.is_held:
            with isolate(key.name):
                is_done &= await _take_turn(engine, key, sizes)
            report_progress()
    engine.metrics.history_sizes = sizes
    return is_done


async def _take_turn(engine: Engine, key: QueueName, sizes: dict[TopicName, tuple[int, int]]) -> bool:
    """Tends one history, and adds its size to `sizes`. A history's queue is created after its topic, so one without a
    topic is left over. But another data centre's topic may arrive here after its queue."""
    expiry = engine.coherence.expiry
    settled_ms = await expiry.read_earlier_clock_ms() - expiry.guard.read().ahead_ms - entries.SETTLED_MS
    if (queue := await engine.store.find(key)) is None:
        return True
    topic = await engine.store.read_topic(TopicName(queue.tags["account"], queue.tags["topic"]))
    if topic is None or topic.uid != queue.uid:
        if engine.cluster.global_store is None:
            await discard(engine, queue)
        return True
    with isolate(f"{key.name} (replays)"):
        await replays.start_missing(engine, topic)
    size, is_done = await _tend(engine, topic, settled_ms)
    if topic.history:
        label = topic.key if engine.metrics.topics.get(topic.key) else TopicName("", OTHER)
        messages, size_bytes = sizes.get(label, (0, 0))
        sizes[label] = messages + size.messages, size_bytes + size.bytes
    return is_done


async def _tend(engine: Engine, topic: Topic, settled_ms: int) -> tuple[Size, bool]:
    """Counts, stores the count, and deletes only what that count no longer has. So a crash leaves the count right."""
    name, history, first_ms = _name_checkpoint(topic.uid), topic.history, settled_ms
    if history:
        first_ms = max(history.since_ms - engine.cluster.skew_ms, settled_ms - history.retention_ms)
    start, end = ids.first_at(max(0, first_ms)), ids.first_at(max(0, settled_ms))
    before = _decode(text := await engine.store.read_checkpoint(name))
    tally, is_counted = await _count(engine, topic, before, start, end, TURN_S)
    if tally != before:
        if not await engine.store.replace_checkpoint(name, text, _encode(tally)):
            return tally.size, False
        text = _encode(tally)
    deleted, is_deleted = await _delete(engine, topic, tally.deleted, min(start, tally.start or start))
    if deleted > tally.deleted:
        await engine.store.replace_checkpoint(name, text, _encode(replace(tally, deleted=deleted)))
    return tally.size, is_counted and is_deleted


async def _count(engine: Engine, topic: Topic, tally: Tally, start: int, end: int, time_s: float) -> tuple[Tally, bool]:
    """Moves the tally towards this range of addresses. Also returns whether the time was enough."""
    until_s = engine.clock.monotonic_s() + time_s
    if start >= tally.end:
        tally = Tally(deleted=tally.deleted)
    async for page in entries.scan(engine, topic, tally.start, min(start, tally.end)):
        tally = replace(tally.add(page, -1), start=page[-1].address + 1)
        if engine.clock.monotonic_s() >= until_s:
            return tally, False
    async for page in entries.scan(engine, topic, max(start, tally.end), end):
        tally = replace(tally.add(page, 1), start=tally.start or page[0].address, end=page[-1].address + 1)
        if engine.clock.monotonic_s() >= until_s:
            return tally, False
    return tally, True


async def _delete(engine: Engine, topic: Topic, deleted: int, end: int) -> tuple[int, bool]:
    """Deletes the entries before `end` that no replay has yet to reach. Returns up to where, and whether the time was
    enough. Only a store with tombstones goes on from `deleted`: the others also find an entry that was stored late."""
    queue, until_s, is_checked = topic.as_history(), engine.clock.monotonic_s() + TURN_S, False
    async for page in entries.scan(engine, topic, deleted if engine.scans.exhaustive_scan else 0, end):
        current = await engine.topics.find(topic.key)
        if current is None or current.topic.history != topic.history:
            return deleted, False
        if not is_checked:
            end, is_checked = min(end, await _find_needed(engine, topic)), True
        places = [one for one in page if one.address < end]
        while batch := places[: entries.count_readable(places, DELETED_AT_ONCE)]:
            await engine.metrics.store.of("delete").measure(engine.store.delete(queue, [one.address for one in batch]))
            deleted, places = batch[-1].address + 1, places[len(batch) :]
            if engine.clock.monotonic_s() >= until_s:
                return deleted, False
        if page[-1].address >= end:
            break
    return deleted, True


async def _find_needed(engine: Engine, topic: Topic) -> int:
    """Returns the lowest address that an active replay of the topic may still read."""
    scopes = [task.replay for task in await engine.store.move_tasks() if task.replay and task.status in ACTIVE]
    starts = [ids.parse(one.start_id) for one in scopes if one.subscription_arn.startswith(f"{topic.arn}:")]
    return min(filter(None, starts), default=ids.END)


def _name_checkpoint(uid: int) -> str:
    return f"history {uid:x}"


def _encode(tally: Tally) -> str:
    return msgspec.json.encode(tally).decode()


def _decode(text: str) -> Tally:
    return msgspec.json.decode(text or "{}", type=Tally)
