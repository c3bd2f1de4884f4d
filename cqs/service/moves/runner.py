"""Executes move tasks concurrently, one batch per step, until each has ended. A move task (StartMessageMoveTask) moves
the messages of a dead-letter queue to other queues. Each step takes a batch as a receive does, so a lease hides the
batch while it is moved. A task with a scope finds its batches as `cqs.service.moves.selected` says.

A task moves only as many messages as were ready when it began, so messages that fail again and come back do not go
round in circles. Delayed and in-flight messages stay. A task resumed after a restart takes what is still there, so it
moves nothing twice. If the node that ran a task has died, the task waits for the messages which that node had taken.

A message without a target stays (`cqs.service.moves.targets`), and the task fails after moving the others. Every take
would return that message again, so the task finds the others as a task with a scope does.

    take (a lease) ──► new addresses and ids ──► move (`cqs.coherence.paths.transfer`) ──► progress

before the store has moved them    failure: released, ready again; crash: ready when the lease expires, for which
                                   the next leader's runner waits
after the store has moved them     crash: the next fill or sweep finds them in the target; the next leader removes them
                                   from the source's cache before the lease expires and they are delivered once more
"""

import asyncio
import math
from collections.abc import Coroutine, Sequence
from itertools import groupby

import msgspec
import structlog

from cqs.cache.interface import Received, TakeRequest
from cqs.errors import CqsError, QueueFull
from cqs.model import ids, limits
from cqs.model.dead_letter_reason import remove_failure
from cqs.model.jobs.job_body import remove_past_expiry
from cqs.model.jobs.job_id import keep_job_id
from cqs.model.message import Message
from cqs.model.message_filter import EVERYTHING
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service import revisibility
from cqs.service.engine import Engine
from cqs.service.length import limit
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.pace import size_batch, time_batch_ms
from cqs.service.moves.selected import Selected
from cqs.service.moves.table import ACTIVE, source_of
from cqs.service.moves.targets import NO_QUEUE, Targets
from cqs.service.pools import rules as pool_rules
from cqs.store.interface import Move, MoveScope, MoveStatus, MoveTask
from cqs.util.aio import cancel_all
from cqs.util.failures import report_failure, report_progress
from cqs.util.loops import DONE, Loop, Sleep, retry_forever
from cqs.util.retry import Backoff

BATCH_MAX = 100
LEASE_MS = 60_000
"""How long taken messages stay hidden if a step never finishes; far longer than a step takes."""
HELD_POLL_MS = 1_000
"""How often a runner looks again for messages that a mover that died has taken."""
SAVE_EVERY = 1_000
"""Messages between two saves of the progress if the task has no rate."""
GRACE_S = 2.0
"""How long a stopping runner may take to finish its current step."""
LOOK_S = 60.0
"""How often the runner looks for tasks although nothing has woken it."""
BUG = "InternalError: the server met a bug, which its log shows. The messages that were not moved are still there."
TOO_LONG = "MessageMoveTaskTimedOut"
_UNBOUNDED = 1 << 31

_log = structlog.get_logger("cqs.move_tasks")


def build_loop(engine: Engine) -> Loop:
    """Returns a loop that, while this node leads, starts a loop for every active task, including those left by another
    node. When cancelled, it lets their steps in progress finish."""
    running: dict[str, asyncio.Task[None]] = {}
    is_loaded = False

    async def start_all() -> None:
        nonlocal is_loaded
        if not is_loaded:
            await retry_forever(engine.clock, "load_move_tasks", lambda: move_tasks.load_all(engine))
            is_loaded = True
        for handle in [handle for handle, one in running.items() if one.done()]:
            del running[handle]
        for task in engine.moves.active() if engine.cluster.leadership.is_held else []:
            if task.handle not in running:
                running[task.handle] = _Mover(engine, task.handle).build_loop().start()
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


class _Mover:
    """Executes one task until it has ended, or this node no longer leads. It waits for an unavailable store or cache. A
    bug ends the task as FAILED."""

    def __init__(self, engine: Engine, handle: str) -> None:
        self._engine, self._handle, self._backoff = engine, handle, Backoff()
        self._held_until_ms: int | None = None
        self._selected = Selected()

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
            wait_ms = await _finish_on_cancel(step(engine, handle, self._held_until_ms, self._selected))
        except Exception as error:
            self._selected = Selected()
            _log.warning("move_task_step_failed", reason=report_failure(error))
            if not isinstance(error, CqsError) and (task := engine.moves.get(handle)) and task.status in ACTIVE:
                await _finish_on_cancel(_end(engine, task, MoveStatus.FAILED, BUG))
            return Sleep(self._backoff.take_s())
        self._backoff.reset()
        return DONE if wait_ms is None else Sleep(wait_ms / 1_000)


async def _begin(engine: Engine, handle: str) -> int:
    """Cleans up after another node that may have executed the task until it died. Returns until when that node may
    still hold messages that it has not moved (ms). Ending a task needs no cache."""
    task = engine.moves.get(handle)
    if task is None or task.status is not MoveStatus.RUNNING:
        return 0
    source = source_of(task, engine.registry)
    if source is None:
        return 0
    report_progress(LEASE_MS / 1_000)
    held_until_ms = await engine.coherence.transfer.remove_moved(source)
    return min(held_until_ms, engine.clock.now_ms() + LEASE_MS)


async def step(engine: Engine, handle: str, held_until_ms: int = 0, selected: Selected | None = None) -> int | None:
    """Moves one batch. Returns how long to wait before the next step (ms), or None if the task has ended. With nothing
    ready it ends, but not before `held_until_ms`. Raises CqsError if the store or cache failed; the next step may
    succeed. `selected` carries the position of a search for matches from step to step."""
    task = engine.moves.get(handle)
    if task is None or task.status not in ACTIVE:
        return None
    began_s = engine.clock.monotonic_s()
    source = source_of(task, engine.registry)
    status, failure = _status(engine, task, source, engine.clock.now_ms())
    if status is MoveStatus.RUNNING and source is not None:
        selected = selected or Selected()
        if scope := task.scope or selected.rest:
            status, failure = await _move_selected(engine, source, task, scope, selected)
        else:
            status, failure = await _move_some(engine, source, task, held_until_ms, selected)
    after = engine.moves.get(handle)
    assert after is not None, "an active task stays in the table"
    if status is not MoveStatus.RUNNING:
        await _end(engine, after, status, failure)
        return None
    if after.moved // SAVE_EVERY > task.moved // SAVE_EVERY or (task.rate_max and after.moved > task.moved):
        await engine.store.save_move_task(after)
    due_ms = time_batch_ms(task.rate_max, after.moved - task.moved)
    return max(0, due_ms - round((engine.clock.monotonic_s() - began_s) * 1_000))


def _status(engine: Engine, task: MoveTask, source: Queue | None, now_ms: int) -> tuple[MoveStatus, str]:
    """Returns RUNNING, or how and why the task ends instead of moving another batch."""
    if task.status is MoveStatus.CANCELLING:
        return MoveStatus.CANCELLED, ""
    if source is None or (task.target_arn and engine.registry.of_arn(task.target_arn) is None):
        return MoveStatus.FAILED, NO_QUEUE
    if task.scope is None and task.moved >= task.to_move:
        return MoveStatus.COMPLETED, ""
    if now_ms - task.started_ms > limits.MOVE_TASK_MS_MAX:
        return MoveStatus.FAILED, TOO_LONG
    return MoveStatus.RUNNING, ""


async def _move_some(
    engine: Engine, source: Queue, task: MoveTask, held_until_ms: int, selected: Selected
) -> tuple[MoveStatus, str]:
    """Takes and moves one batch. Returns RUNNING, or how and why the task ends after it."""
    request = TakeRequest(
        count_max=min(size_batch(task.rate_max, task.moved, BATCH_MAX), task.to_move - task.moved),
        visibility_ms=LEASE_MS,
        retention_ms=source.settings.retention_ms,
        in_flight_max=_UNBOUNDED,
    )
    shards = await _list_oldest_first(engine, source)
    for shard in shards:
        taken = await engine.coherence.transfer.take(shard, request)
        if taken.received or taken.is_unfinished:
            targets = Targets()
            failure = await move_batch(engine, shard, task, taken.received, targets)
            if targets.stayed:
                end_id = ids.text_of(engine.addresses.next(engine.store.partition_count))
                selected.rest = MoveScope(EVERYTHING, end_id, task.to_move, count_max=task.to_move)
            return (MoveStatus.FAILED, failure) if failure else (MoveStatus.RUNNING, "")
        if await engine.coherence.read_path.wait_for_more(shard, taken):
            return MoveStatus.RUNNING, ""
    if engine.clock.now_ms() >= held_until_ms:
        return MoveStatus.COMPLETED, ""
    await engine.clock.sleep(HELD_POLL_MS / 1_000)
    for shard in shards:
        await revisibility.reveal(engine, shard_of(shard))
    return MoveStatus.RUNNING, ""


async def _move_selected(
    engine: Engine, source: Queue, task: MoveTask, scope: MoveScope, selected: Selected
) -> tuple[MoveStatus, str]:
    """Moves the next matches. Returns RUNNING, or how and why the task ends after them."""
    allowed = _UNBOUNDED if scope.count_max is None else scope.count_max - task.moved - selected.targets.stayed
    count_max = min(size_batch(task.rate_max, task.moved, BATCH_MAX), allowed)
    async with engine.coherence.transfer.movers:
        found = await selected.take(engine, source, scope, count_max) if count_max > 0 else None
        if found is None:
            return MoveStatus.FAILED if selected.failure else MoveStatus.COMPLETED, selected.failure
        for number, run in groupby(found, lambda one: one.shard):
            shard, pending = source.with_shard(number), {one.message.address: one.message for one in run}
            if _is_cancelling(engine, task):
                break
            try:
                await _move_part(engine, shard, task, list(pending.values()), pending, selected.targets)
            except QueueFull as error:
                return MoveStatus.FAILED, _explain_full(error)
    return MoveStatus.RUNNING, ""


async def _list_oldest_first(engine: Engine, source: Queue) -> list[Queue]:
    """Returns the shards by their oldest ready message, so that what comes back to one does not overtake the
    others'."""
    shards = source.list_readable()
    if len(shards) == 1:
        return shards
    summaries = await engine.coherence.idle.survey(list(map(shard_of, shards)))
    sent_ms = [(one.counts.head_ms or 0) if one and one.counts.ready else math.inf for one in summaries]
    return sorted(shards, key=lambda shard: sent_ms[shard.shard])


async def _end(engine: Engine, task: MoveTask, status: MoveStatus, failure: str) -> None:
    """Records that the task has ended. It updates the table first: a later cancel finds an ended task and can't
    overwrite what is being saved."""
    ended = msgspec.structs.replace(task, status=status, failure=failure)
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


async def move_batch(
    engine: Engine, source: Queue, task: MoveTask, received: Sequence[Received], targets: Targets
) -> str:
    """Moves the messages taken from the shard `source`, and counts them in the table. Returns why the task must fail,
    or "". Messages without a target queue become ready again, and so do those that a cancel overtakes. Raises CqsError
    if the store or cache failed; what was not moved then becomes ready again, too."""
    transfer, pending = engine.coherence.transfer, {one.address: one for one in received}
    failure = ""
    try:
        async with transfer.movers:
            async for messages in transfer.read_contents(source, received):
                if _is_cancelling(engine, task) or _explain_damage(engine, source, pending, messages):
                    break
                await _move_part(engine, source, task, messages, pending, targets)
    except QueueFull as error:
        failure = _explain_full(error)
    except CqsError:
        await transfer.release(source, pending.values())
        raise
    await transfer.release(source, pending.values())
    return _explain_damage(engine, source, pending, ()) or failure


def _is_cancelling(engine: Engine, task: MoveTask) -> bool:
    present = engine.moves.get(task.handle)
    return present is not None and present.status is MoveStatus.CANCELLING


def _explain_full(error: QueueFull) -> str:
    return f"OverLimit: {error} The messages that were not moved are still there."


def _explain_damage(engine: Engine, source: Queue, pending: dict[int, Received], read: Sequence[Message]) -> str:
    """Returns why nothing more may leave a FIFO queue, or "" if no damaged message holds it up."""
    unread = pending.keys() - {one.address for one in read} if source.settings.is_fifo else ()
    damaged = [address for address in unread if (source.storage_id, address) in engine.store.damage]
    return f"Message {ids.text_of(min(damaged))} is damaged, and its group may not overtake it." if damaged else ""


async def _move_part[T](
    engine: Engine,
    source: Queue,
    task: MoveTask,
    messages: Sequence[Message],
    pending: dict[int, T],
    targets: Targets,
) -> None:
    """Moves those of the messages that have a target, and removes them from `pending`. Raises QueueFull once a target
    has got the messages that fit."""
    batches: dict[int, tuple[Queue, list[Move]]] = {}
    revived: set[int] = set()
    for message in messages:
        if (target := targets.choose(engine, task, source, message)) is None:
            continue
        new = _as_new_message(engine, task, source, target, message)
        batches.setdefault(target.uid, (target, []))[1].append(Move(message.address, new))
        if new.body != message.body:
            revived.add(new.address)
    for target, moves in batches.values():
        room = await limit.admit(engine, target, len(moves))
        arrived = await engine.coherence.transfer.move(source, target, moves[:room])
        engine.moves.count(task.handle, len(arrived), sum(one.address in revived for one in arrived))
        for move in moves[:room]:
            del pending[move.old_address]
        if room < len(moves):
            raise limit.refuse(engine, target, len(moves) - room)


def _as_new_message(engine: Engine, task: MoveTask, source: Queue, target: Queue, message: Message) -> Message:
    """Returns the message as if it were sent to the target now: with a new id and time, and without its history. A job
    keeps its own id."""
    now_ms = engine.clock.now_ms()
    delay_ms, is_retry = target.settings.delay_ms, pool_rules.is_retry(message, source, target)
    attributes = remove_failure(message.attributes) if is_retry else message.attributes
    body = message.body
    if target.pool and task.scope and task.scope.is_expiry_removed:
        body = remove_past_expiry(body, now_ms)
    if pool_rules.may_be_job(source, target, engine.registry.of_arn(message.source_arn or "")):
        attributes = keep_job_id(message, body, attributes)
    return msgspec.structs.replace(
        message,
        address=engine.addresses.next(engine.store.partition_count),
        body=body,
        md5=message.md5 if body == message.body else b"",
        attributes=attributes,
        sent_ms=now_ms,
        visible_ms=now_ms + delay_ms if delay_ms else 0,
        sequence=pool_rules.read_sequence(message.attributes) if target.pool else 0,
        moved_id=None,
        source_arn=None,
        invocation=None,
        earlier_receives=0,
        earlier_first_ms=0,
    )
