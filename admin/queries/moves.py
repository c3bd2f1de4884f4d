"""Finds move tasks, which any node may have started, and says in plain words how each stands."""

from contextlib import suppress

import msgspec

from cqs.errors import ResourceNotFound, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.topic import KEPT_ACCOUNT
from cqs.service.moves import launch
from cqs.service.moves.failures import explain_failure
from cqs.service.moves.table import ACTIVE
from cqs.store.interface import MoveStatus, MoveTask

from ..context import RequestContext
from ..render.formats import counted

_STATES = {
    MoveStatus.RUNNING: ("running", "flight"),
    MoveStatus.CANCELLING: ("stopping", "flight"),
    MoveStatus.CANCELLED: ("stopped", ""),
    MoveStatus.FAILED: ("failed", "danger"),
    MoveStatus.COMPLETED: ("done", "good"),
}
_GONE = "Messages may have been deleted or moved first, or may have expired."


class Move(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a move task for display. `tone` is the colour of its `status` and its `problem`."""

    task: MoveTask
    title: str
    path: str
    status: str
    tone: str
    problem: str

    @property
    def is_running(self) -> bool:
        return self.task.status in ACTIVE


def describe_task(context: RequestContext, task: MoveTask) -> Move:
    """Converts a move task for display. It is "done" only if it has moved something, and all that it expected."""
    status, tone = _STATES[task.status]
    problem = explain_failure(task)
    missing = (task.total or 0) - task.moved
    if task.status is MoveStatus.COMPLETED and not task.moved:
        status, tone, problem = "nothing moved", "flight", f"No message was ready to move. {_GONE}"
    elif task.status is MoveStatus.COMPLETED and missing > 0:
        status, tone = "partly moved", "flight"
        problem = f"{counted(missing, 'message was', 'messages were')} not found. {_GONE}"
    return Move(
        task=task,
        title=_write_title(task),
        path=context.links.to("/moves/task", handle=task.handle),
        status=status,
        tone=tone,
        problem=problem,
    )


def _write_title(task: MoveTask) -> str:
    if task.scope and task.scope.is_of_subscription:
        which = "Kept copies" if task.source.account == KEPT_ACCOUNT else task.source.name
        return f"{which} to a subscriber of {task.scope.subscription_arns[0].split(':')[5]}"
    return f"{task.source.name} to {task.target_arn.rpartition(':')[2] or 'where each came from'}"


async def find_task(context: RequestContext, handle: str) -> MoveTask:
    """Returns the task of this handle. Raises ResourceNotFound."""
    await refresh_tasks(context)
    task = context.console.engine.moves.get(handle)
    if task is None or not context.viewer.sees(task.account):
        raise ResourceNotFound("There is no such move, or it ended long ago.")
    return task


async def find_running(context: RequestContext, queue: Queue) -> Move | None:
    """Returns the move that is emptying the queue, if any. Every node hears of a start but not of an end, so the store
    is read only while a task seems to run."""
    table = context.console.engine.moves
    if any(task.status in ACTIVE for task in table.of_source(queue.key, 1)):
        await refresh_tasks(context)
    return next((describe_task(context, task) for task in table.of_source(queue.key, 1) if task.status in ACTIVE), None)


async def refresh_tasks(context: RequestContext) -> None:
    """Reads what other nodes have done. While the store is down, pages show what this node knows."""
    with suppress(StoreUnavailable):
        await launch.refresh(context.console.engine)
