"""Moves of messages between queues, and replays of topics: the service's move tasks, with their progress."""

import shlex

from aiohttp import web

from cqs.model.limits import MOVE_TASKS_LISTED_MAX
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.service.moves.table import ACTIVE, source_of

from ..context import RequestContext
from ..forms.letter_filter import read_letter_filter
from ..queries.moves import describe_with_names, find_task, refresh_tasks
from ..snippets import named, snippets

SHOWN_MAX = 100


async def show_all(context: RequestContext) -> web.StreamResponse:
    """Lists the account's moves, newest first, running ones before those that have ended."""
    await refresh_tasks(context)
    table = context.console.engine.moves
    sources = [task.source for task in table.newest() if task.account == context.account]
    tasks = [task for one in sources for task in table.of_source(one, MOVE_TASKS_LISTED_MAX)]
    tasks.sort(key=lambda task: (task.status in ACTIVE, task.started_ms), reverse=True)
    return context.page("moves.html", moves=[await describe_with_names(context, task) for task in tasks[:SHOWN_MAX]])


async def show_task(context: RequestContext) -> web.StreamResponse:
    """Shows a move task's own page, which leads back to the dead letters that the URL's filter selects. Raises
    BadInput, ResourceNotFound."""
    task = await find_task(context, context.query("handle"))
    cancel = ("CancelMessageMoveTask", {"TaskHandle": task.handle})
    command = f"redrive --cancel {shlex.quote(named(context, task.source_arn))}"
    is_internal = task.source.account in INTERNAL_ACCOUNTS
    return context.page(
        "move.html",
        move=await describe_with_names(context, task),
        source=None if is_internal else source_of(task, context.console.engine.registry),
        asked=read_letter_filter(context.query, context.now_ms).write(),
        snippets=None if is_internal else snippets(context, cancel, cqs=command),
    )
