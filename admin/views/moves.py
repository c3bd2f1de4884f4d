"""Moves of messages between queues: the service's move tasks and this console's jobs, with their progress."""

import shlex

import msgspec
from aiohttp import web

from cqs.errors import ResourceNotFound
from cqs.service.moves.table import ACTIVE
from cqs.store.interface import MoveStatus, MoveTask

from ..context import RequestContext
from ..queries.queue_list import QueueListOptions, find
from ..snippets import named, snippets
from ..state.jobs import Job
from .dead_letters import target_name

SHOWN_MAX = 100
_ENDS = {MoveStatus.COMPLETED: "done", MoveStatus.CANCELLED: "stopped", MoveStatus.CANCELLING: "stopping"}


class Move(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the progress of a move task or a console job in one form. `total` is 0 if it is unknown."""

    title: str
    path: str
    status: str
    is_running: bool
    done: int
    total: int
    failed: int = 0
    seen: int = 0
    expiries_removed: int = 0
    rate: int = 0
    who: str = ""
    problem: str = ""
    started_ms: int
    ended_ms: int = 0
    stop_path: str
    handle: str = ""


async def show_all(context: RequestContext) -> web.StreamResponse:
    """Lists the account's moves and jobs, newest first, running ones before those that have ended."""
    moves = [describe_job(context, job) for job in context.console.jobs.in_account(context.account)]
    engine = context.console.engine
    for queue in find(engine, context.account, QueueListOptions(kind="dead_letter", order="name")):
        moves += [describe_task(context, task) for task in engine.moves.of_source(queue.key, 10)]
    moves.sort(key=lambda move: (move.is_running, move.started_ms), reverse=True)
    return context.page("moves.html", moves=moves[:SHOWN_MAX])


async def show_task(context: RequestContext) -> web.StreamResponse:
    """Shows a move task's own page. Raises ResourceNotFound."""
    task = context.console.engine.moves.get(context.query("handle"))
    if task is None or not context.viewer.sees(task.source.account):
        raise ResourceNotFound("There is no such move, or it ended long ago.")
    cancel = ("CancelMessageMoveTask", {"TaskHandle": task.handle})
    return context.page(
        "move.html",
        move=describe_task(context, task),
        snippets=snippets(context, cancel, cqs=f"redrive --cancel {shlex.quote(named(context, task.source_arn))}"),
    )


async def show_job(context: RequestContext) -> web.StreamResponse:
    """Shows a job's own page. Raises ResourceNotFound."""
    return context.page("move.html", move=describe_job(context, get_job(context)), snippets=[])


def get_job(context: RequestContext) -> Job:
    """Returns the job that the path names. Raises ResourceNotFound."""
    job = context.console.jobs.get(context.path_number("job"))
    if job is None or not context.viewer.sees(job.account):
        raise ResourceNotFound(
            "There is no such job, or it ended long ago. A job is known only to the worker process that started it."
        )
    return job


def describe_task(context: RequestContext, task: MoveTask) -> Move:
    """Converts a move task of the service for display."""
    return Move(
        title=f"{task.source.name} to {target_name(task)}",
        path=context.links.to("/moves/task", handle=task.handle),
        status=_ENDS.get(task.status, task.status.value.lower()),
        is_running=task.status in ACTIVE,
        done=task.moved,
        total=task.total or 0,
        rate=task.rate_max,
        problem=task.failure,
        started_ms=task.started_ms,
        stop_path=context.links.to("/moves/task/stop"),
        handle=task.handle,
    )


def describe_job(context: RequestContext, job: Job) -> Move:
    """Converts a console job for display."""
    path = context.links.to(f"/moves/job/{job.number}")
    return Move(
        title=job.title,
        path=path,
        status=job.status.value,
        is_running=job.is_running,
        done=job.done,
        total=job.total,
        failed=job.failed,
        seen=job.seen,
        expiries_removed=job.expiries_removed,
        who=job.who,
        problem=job.problem,
        started_ms=job.started_ms,
        ended_ms=job.ended_ms,
        stop_path=context.links.to(f"/moves/job/{job.number}/stop"),
    )
