"""Stops a move: it ends after the current step; messages already moved stay moved."""

from cqs.model.topic import KEPT_ACCOUNT
from cqs.service.moves import tasks as move_tasks
from cqs.service.topics.undelivered import find_subscribers

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..queries.moves import find_task
from ..queries.topics import build_recovery
from ..render.formats import counted


async def task(context: RequestContext, form: Form) -> ActionResult:
    """Cancels the move task that the form names. Raises as `cqs.service.moves.tasks.cancel`."""
    handle = form.text("handle")
    engine = context.console.engine
    found = await find_task(context, handle)
    if found.scope and found.source.account == KEPT_ACCOUNT:
        for subscriber in await find_subscribers(engine, found.scope.subscription_arns):
            await build_recovery(context, *subscriber).authorize_redrive()
    elif found.replay is None:  # The subscriber's account, which alone sees a replay, may always stop it.
        context.queue_named(found.source, "CancelMessageMoveTask")
    moved = await move_tasks.cancel(engine, handle)
    path = context.links.to("/moves/task", handle=handle)
    verb = "replayed" if found.replay else "moved"
    return ActionResult(f"Stopping. {counted(moved, 'message was', 'messages were')} {verb} so far.", path)
