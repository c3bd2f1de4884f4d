"""Stores new move tasks, and keeps each node's table of tasks in step with the store (see `cqs.service.moves.tasks`).
Functions raise StoreUnavailable, and those that write also OutcomeUnknown."""

import contextlib
from collections.abc import AsyncIterator, Iterable

import msgspec

from cqs.errors import CqsError, InvalidParameterValue, OutcomeUnknown, StoreUnavailable
from cqs.service.engine import Engine
from cqs.service.moves.table import ACTIVE, RUNNING_ALREADY, is_orphan
from cqs.store.coordination import Announcement
from cqs.store.interface import MoveStatus, MoveTask

STARTED, CANCELLED = "move task", "move task cancelled"
"""The kinds of announcement by which a node tells the others that it has started or cancelled a task."""
START_MS = 10_000
"""How long the lock for starting a task lasts, which is far longer than a start takes."""


async def launch(engine: Engine, task: MoveTask) -> None:
    """Stores and announces a task. Also raises InvalidParameterValue if its source has an active one, and OverLimit."""
    async with lock_source(engine, task):
        await refresh(engine)
        with engine.moves.starting(task):
            await save_new(engine, task)
    await announce(engine, task)


async def announce(engine: Engine, task: MoveTask) -> None:
    await engine.cluster.announcements.publish(Announcement(STARTED, task.handle))


async def save_new(engine: Engine, task: MoveTask) -> None:
    """Stores a new task, and adds it to the table. Its start comes after all others of its source, even if the clock
    was set back, since only the newest are kept. If the store's outcome is unknown, it reads the task back: a stored
    but unknown task would run after the next restart, long after its caller had given it up."""
    after_ms = max((other.started_ms + 1 for other in engine.moves.of_source(task.source, 1)), default=0)
    task = msgspec.structs.replace(task, started_ms=max(task.started_ms, after_ms))
    try:
        await engine.store.save_move_task(task)
    except OutcomeUnknown:
        engine.moves.is_loaded = False
        with contextlib.suppress(StoreUnavailable):
            await load_all(engine)
        if engine.moves.get(task.handle) is None:
            raise
    engine.moves.put(engine.moves.get(task.handle) or task)


@contextlib.asynccontextmanager
async def lock_source(engine: Engine, task: MoveTask) -> AsyncIterator[None]:
    """Serializes the starts of a source's tasks across nodes, so that each sees what the previous one saved. Raises
    InvalidParameterValue while another start is in progress."""
    coordination, name = engine.cluster.coordination, f"move task {task.source.account}/{task.source.name}"
    if not await coordination.lead(name, task.handle, START_MS):
        raise InvalidParameterValue(RUNNING_ALREADY)
    try:
        yield
    finally:
        with contextlib.suppress(CqsError):
            await coordination.resign(name, task.handle)


async def refresh(engine: Engine) -> None:
    """Reads what other nodes have changed into the table. Raises StoreUnavailable."""
    if not (engine.moves.is_loaded and engine.cluster.is_standalone):
        await load_all(engine)


async def load_all(engine: Engine, resumed: str = "") -> None:
    """Loads the store's tasks into the table, except ended ones of deleted queues; the leader keeps its own newer
    state of active tasks, except of the one with the handle `resumed`. Raises StoreUnavailable."""
    table, is_led_here = engine.moves, engine.cluster.leadership.is_held
    for task in reversed(await engine.store.move_tasks()):
        known = table.get(task.handle)
        if known is None and is_orphan(task, engine.registry, engine.clock.now_ms()):
            continue
        is_own = is_led_here and task.handle != resumed
        if known is None or not is_own or task.moved > known.moved or _is_over(task, known):
            is_cancelled = known is not None and known.status is MoveStatus.CANCELLING and task.status in ACTIVE
            table.put(msgspec.structs.replace(task, status=MoveStatus.CANCELLING) if is_cancelled else task)
    table.is_loaded = True


def _is_over(task: MoveTask, known: MoveTask) -> bool:
    return known.status in ACTIVE and task.status not in ACTIVE


async def apply(engine: Engine, announcements: Iterable[Announcement]) -> None:
    """Applies other nodes' starts and cancels. Raises StoreUnavailable, OutcomeUnknown."""
    handles = {kind: [one.subject for one in announcements if one.kind == kind] for kind in (STARTED, CANCELLED)}
    if any(engine.moves.get(handle) is None for handle in handles[STARTED] + handles[CANCELLED]):
        await load_all(engine)
    for handle in handles[CANCELLED]:
        task = engine.moves.get(handle)
        if task is None:
            continue
        if task.status is MoveStatus.RUNNING:
            engine.moves.put(msgspec.structs.replace(task, status=MoveStatus.CANCELLING))
        elif task.status not in ACTIVE and engine.cluster.leadership.is_held:
            await engine.store.save_move_task(task)
