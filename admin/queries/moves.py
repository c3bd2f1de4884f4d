"""Finds move tasks, which any node may have started, and says in plain words how each stands."""

from contextlib import suppress

import msgspec
from msgspec.structs import replace

from cqs.errors import ResourceNotFound, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.topic import KEPT_ACCOUNT, Subscription, Topic
from cqs.service.history import replays
from cqs.service.moves import launch
from cqs.service.moves.failures import explain_failure
from cqs.service.moves.table import ACTIVE
from cqs.service.topics import rules
from cqs.store.interface import MoveStatus, MoveTask

from ..context import RequestContext
from ..render.formats import counted, cut
from .topics import find_subscriber, may_read_topic

_STATES = {
    MoveStatus.RUNNING: ("running", "flight"),
    MoveStatus.CANCELLING: ("stopping", "flight"),
    MoveStatus.CANCELLED: ("stopped", ""),
    MoveStatus.FAILED: ("failed", "danger"),
    MoveStatus.COMPLETED: ("done", "good"),
}
_LABEL_MAX = 100
_GONE = "Messages may have been deleted or moved first, or may have expired."


class Move(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a move task for display. `tone` is the colour of its `status` and its `problem`."""

    task: MoveTask
    title: str
    path: str
    status: str
    tone: str
    problem: str
    topic: Topic | None = None
    subscription: Subscription | None = None
    """This and `topic` are those of a replay."""

    @property
    def is_running(self) -> bool:
        return self.task.status in ACTIVE

    @property
    def done(self) -> int:
        """How many of the task's total are handled. A replay's total includes those that the filter leaves out."""
        return self.task.moved + (self.task.skipped if self.task.replay else 0)

    @property
    def total(self) -> int | None:
        """The task's total. It grows with a replay that goes on to the messages published since its start."""
        return max(self.task.total, self.done) if self.task.replay and self.task.total else self.task.total


def describe_task(context: RequestContext, task: MoveTask) -> Move:
    """Converts a move task for display. It is "done" only if it has moved something, and all that it expected."""
    status, tone = _STATES[task.status]
    problem = explain_failure(task)
    missing = (task.total or 0) - task.moved
    if task.replay:
        if task.status is MoveStatus.COMPLETED and not task.moved:
            reason = "The subscription's filter matched no message." if task.skipped else "The range had no message."
            status, tone, problem = "nothing replayed", "flight", reason
    elif task.status is MoveStatus.COMPLETED and not task.moved:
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


async def describe_with_names(context: RequestContext, task: MoveTask) -> Move:
    """Returns what `describe_task` does. A replay also gets its topic and subscriber, if they still exist, the viewer
    may read them, and the store answers."""
    move = describe_task(context, task)
    if task.replay is None:
        return move
    topic_arn, subscription_id = rules.parse_subscription_arn(task.source_arn)
    with suppress(StoreUnavailable):
        compiled = await context.console.engine.topics.find(rules.parse_arn(topic_arn))
        if compiled and may_read_topic(context, topic := compiled.topic):
            move = replace(move, topic=topic)
            if one := topic.find_subscription(subscription_id):
                title = f"History of {topic.name} to {cut(find_subscriber(context, topic, one).label, _LABEL_MAX)}"
                move = replace(move, title=title, subscription=one)
    return move


def _write_title(task: MoveTask) -> str:
    if task.replay:
        return f"History of {task.source_arn.split(':')[5]} to a subscriber"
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


async def find_latest_replay(context: RequestContext, topic: Topic, subscription: Subscription) -> Move | None:
    """Returns the subscription's newest replay, if it has one and the viewer sees the subscriber's account."""
    await refresh_tasks(context)
    tasks = context.console.engine.moves.of_source(replays.name_source(topic, subscription), 1)
    return next((describe_task(context, task) for task in tasks if context.viewer.sees(task.account)), None)


async def refresh_tasks(context: RequestContext) -> None:
    """Reads what other nodes have done. While the store is down, pages show what this node knows."""
    with suppress(StoreUnavailable):
        await launch.refresh(context.console.engine)
