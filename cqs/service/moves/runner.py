"""Executes move tasks concurrently, one batch per step, until each has ended. A task walks through its chosen messages
(`cqs.service.moves.walk`). It walks again while it finds fewer than were counted and still gets on, since a message may
have been hidden at its turn. It fails if chosen messages stay.

A task for all messages that has moved none keeps looking for a while, as on AWS. So a program can cancel a task that it
has just started, and a message that somebody has just looked at is still moved.

A task that resumes after a restart finds what is still there, so it moves nothing twice. If the node that ran the task
has died, the task waits for the messages which that node had taken:

before the store has moved them    they are ready when their lease expires
after the store has moved them     the next fill or sweep finds them in the target; the next leader removes them from
                                   the source's cache before the lease expires and they are delivered once more
"""

import asyncio
from collections.abc import Coroutine

import structlog
from msgspec.structs import replace

from cqs.coherence.paths.transfer import HOLD_MS
from cqs.errors import CqsError, QueueFull
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service import revisibility
from cqs.service.engine import Engine
from cqs.service.history import replayer
from cqs.service.moves import launch
from cqs.service.moves.failures import BUG, FULL, NO_QUEUE, TOO_LONG, UNSUBSCRIBED, explain_rest
from cqs.service.moves.pace import size_batch, time_batch_ms
from cqs.service.moves.scope import read_cutoff, read_scope
from cqs.service.moves.table import ACTIVE, source_of
from cqs.service.moves.walk import Walk
from cqs.store.interface import MoveStatus, MoveTask
from cqs.util.aio import cancel_all
from cqs.util.failures import report_failure, report_progress
from cqs.util.loops import DONE, Loop, Sleep, retry_forever
from cqs.util.retry import Backoff

BATCH_MAX = 100
HELD_POLL_MS = 1_000
"""How often a runner looks again for messages that a mover that died has taken."""
IDLE_MS, IDLE_HIDDEN_MS = 2_000, 60_000
"""For how long after its start a task that has moved nothing goes on: always, and if it has met hidden messages."""
SAVE_EVERY = 1_000
"""Messages between two saves of the progress if the task has no rate."""
GRACE_S = 2.0
"""How long a stopping runner may take to finish its current step."""
LOOK_S = 60.0
"""How often the runner looks for tasks although nothing has woken it."""

_log = structlog.get_logger("cqs.move_tasks")


def build_loop(engine: Engine) -> Loop:
    """Returns a loop that, while this node leads, starts a loop for every active task, including those left by another
    node. When cancelled, it lets their steps in progress finish."""
    running: dict[str, asyncio.Task[None]] = {}
    is_loaded = False

    async def start_all() -> None:
        nonlocal is_loaded
        if not is_loaded:
            await retry_forever(engine.clock, "load_move_tasks", lambda: launch.load_all(engine))
            is_loaded = True
        for handle in [handle for handle, one in running.items() if one.done()]:
            del running[handle]
        for task in engine.moves.active() if engine.cluster.leadership.is_held else []:
            if task.handle not in running:
                running[task.handle] = Mover(engine, task.handle).build_loop().start()
                running[task.handle].add_done_callback(lambda _: engine.moves.wake_runner())

    return Loop(
        "move tasks",
        "Move tasks do not start.",
        start_all,
        LOOK_S,
        engine.clock,
        first_s=0,
        wake=engine.moves.changed,
        on_stop=lambda: cancel_all(running.values()),
    )


class Mover:
    """Executes one task until it has ended, or this node no longer leads. It waits for an unavailable store or cache. A
    bug ends the task as FAILED."""

    def __init__(self, engine: Engine, handle: str) -> None:
        self._engine, self._handle, self._backoff = engine, handle, Backoff()
        self._held_until_ms: int | None = None
        self._walk, self._replayer = Walk(), replayer.Replayer(engine, handle)

    def build_loop(self) -> Loop:
        effect = "A move task does not go on."
        return Loop("move task", effect, self._take_turn, 0, self._engine.clock, subject=self._handle)

    async def _take_turn(self) -> Sleep:
        engine, handle = self._engine, self._handle
        if not engine.cluster.leadership.is_held:
            return DONE
        try:
            if self._held_until_ms is None:
                self._held_until_ms = await _begin(engine, handle)
                return Sleep(0)  # That may have taken longer than this node leads.
            wait_ms = await _finish_on_cancel(self.step(may_idle=True))
        except Exception as error:
            self._walk, self._replayer = Walk(), replayer.Replayer(engine, handle)
            _log.warning("move_task_step_failed", reason=report_failure(error))
            if not isinstance(error, CqsError) and (task := engine.moves.get(handle)) and task.status in ACTIVE:
                await _finish_on_cancel(_end(engine, task, MoveStatus.FAILED, BUG))
            return Sleep(self._backoff.take_s())
        self._backoff.reset()
        return DONE if wait_ms is None else Sleep(wait_ms / 1_000)

    async def step(self, *, may_idle: bool = False) -> int | None:
        """Moves one batch. Returns how long to wait before the next step (ms), or None if the task has ended. Raises
        CqsError if the store or cache failed. Without `may_idle`, a task that has moved nothing ends at once."""
        engine, task = self._engine, self._engine.moves.get(self._handle)
        if task is None or task.status not in ACTIVE:
            return None
        began_s = engine.clock.monotonic_s()
        if task.replay:
            return await self._replay(task, began_s)
        source = source_of(task, engine.registry)
        status, failure = _status(engine, task, source, engine.clock.now_ms())
        if status is MoveStatus.RUNNING and source is not None:
            status, failure = await self._advance(source, task)
            if may_idle and status is not MoveStatus.RUNNING and self._is_idling(task, status):
                self._walk = Walk()
                return HELD_POLL_MS
        after, walk = engine.moves.get(task.handle), self._walk
        assert after is not None, "an active task stays in the table"
        if status is not MoveStatus.RUNNING:
            after = replace(after, stayed=walk.targets.stayed + walk.held, skipped=walk.skipped)
            await _end(engine, after, status, failure)
            return None
        if after.moved // SAVE_EVERY > task.moved // SAVE_EVERY or (task.rate_max and after.moved > task.moved):
            await engine.store.save_move_task(after)
        due_ms = time_batch_ms(task.rate_max, after.moved - task.moved)
        return max(0, due_ms - round((engine.clock.monotonic_s() - began_s) * 1_000))

    async def _replay(self, task: MoveTask, began_s: float) -> int | None:
        """Takes a step of a replay. It has no time limit, since a subscriber may be slow for as long as it likes."""
        engine, is_cancelled = self._engine, task.status is MoveStatus.CANCELLING
        due_ms, status, failure = (0, MoveStatus.CANCELLED, "") if is_cancelled else await self._replayer.step()
        if status is MoveStatus.RUNNING:
            return max(0, due_ms - round((engine.clock.monotonic_s() - began_s) * 1_000))
        await _end(engine, engine.moves.get(task.handle) or task, status, failure)
        return None

    async def _advance(self, source: Queue, task: MoveTask) -> tuple[MoveStatus, str]:
        """Moves the next messages. Returns RUNNING, or how and why the task ends after them."""
        engine, walk, scope = self._engine, self._walk, read_scope(task)
        count_max = size_batch(task.rate_max, task.moved, BATCH_MAX)
        if scope.count_max is not None:
            count_max = min(count_max, scope.count_max - task.moved - walk.targets.stayed)
        try:
            is_unfinished = count_max > 0 and await walk.advance(engine, source, task, scope, count_max)
        except QueueFull as error:
            return MoveStatus.FAILED, f"{FULL}: {error} The messages that were not moved are still there."
        if scope.is_of_subscription and not walk.targets.subscribers:
            return MoveStatus.FAILED, UNSUBSCRIBED
        if is_unfinished:
            return MoveStatus.RUNNING, ""
        is_short = scope.count is None or task.moved + walk.targets.stayed + walk.held < scope.count
        left = walk.held + (walk.hidden + len(walk.damaged) if is_short else 0)
        if left and (walk.moved or await self._wait_for_held(source)):
            self._walk = Walk()
            return MoveStatus.RUNNING, ""
        if is_short and scope.filter.is_empty and not walk.skipped:
            for shard in source.list_readable():
                await engine.coherence.transfer.remove_vanished(shard, read_cutoff(scope).end)
        failure = walk.targets.failure or (explain_rest(left, walk.damaged) if left else "")
        if failure and engine.registry.list_archive_sources(source):
            failure += " Until they are moved or deleted, a repeat takes no messages that were archived later."
        return MoveStatus.FAILED if failure else MoveStatus.COMPLETED, failure

    def _is_idling(self, task: MoveTask, status: MoveStatus) -> bool:
        """Returns whether a task that would end with this status looks again instead."""
        scope, walk = read_scope(task), self._walk
        if task.moved or walk.moved or not scope.filter.is_empty or scope.is_of_subscription:
            return False
        idle_ms = IDLE_HIDDEN_MS if walk.hidden and status is MoveStatus.COMPLETED else IDLE_MS
        return 0 <= self._engine.clock.now_ms() - task.started_ms < idle_ms

    async def _wait_for_held(self, source: Queue) -> bool:
        """Waits a moment if a mover that died may still hold messages, and returns whether it did."""
        engine = self._engine
        if engine.clock.now_ms() >= (self._held_until_ms or 0):
            return False
        await engine.clock.sleep(HELD_POLL_MS / 1_000)
        for shard in source.list_readable():
            await revisibility.reveal(engine, shard_of(shard))
        return True


async def _begin(engine: Engine, handle: str) -> int:
    """Cleans up after another node that may have executed the task until it died. Returns until when that node may
    still hold messages that it has not moved (ms). Ending a task needs no cache."""
    task = engine.moves.get(handle)
    if task is None or task.status is not MoveStatus.RUNNING:
        return 0
    if task.replay:
        await launch.load_all(engine, handle)  # Its position, which may have gone back since this node read it.
    source = source_of(task, engine.registry)
    if source is None or engine.coherence.abandoned_moves is None:
        return 0
    report_progress(HOLD_MS / 1_000)
    held_until_ms = await engine.coherence.abandoned_moves.remove_moved(source)
    return min(held_until_ms, engine.clock.now_ms() + HOLD_MS)


def _status(engine: Engine, task: MoveTask, source: Queue | None, now_ms: int) -> tuple[MoveStatus, str]:
    """Returns RUNNING, or how and why the task ends instead of moving another batch."""
    if task.status is MoveStatus.CANCELLING:
        return MoveStatus.CANCELLED, ""
    if source is None or (task.target_arn and engine.registry.of_arn(task.target_arn) is None):
        return MoveStatus.FAILED, NO_QUEUE
    if now_ms - task.started_ms > limits.MOVE_TASK_MS_MAX:
        return MoveStatus.FAILED, TOO_LONG
    return MoveStatus.RUNNING, ""


async def _end(engine: Engine, task: MoveTask, status: MoveStatus, failure: str) -> None:
    """Records that the task has ended. It updates the table first: a later cancel finds an ended task and can't
    overwrite what is being saved."""
    if scope := task.replay:
        await retry_forever(engine.clock, "finish_replay", lambda: replayer.finish(engine, scope, status))
    ended = replace(task, status=status, failure=failure)
    engine.moves.put(ended)
    await retry_forever(engine.clock, "save_move_task", lambda: engine.store.save_move_task(ended))
    _log.info("move_task_ended", source=task.source.name, status=status, moved=task.moved, reason=failure)


async def _finish_on_cancel[T](work: Coroutine[object, object, T]) -> T:
    """Awaits `work`; a cancellation gives it up to GRACE_S to finish."""
    task = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait([task], timeout=GRACE_S)
        task.cancel()
        raise
