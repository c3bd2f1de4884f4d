"""Purges or deletes queues after a typed confirmation. A failure for one queue is reported and does not stop the
others."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from cqs.errors import CqsError, QueueDoesNotExist
from cqs.model.queue import Queue, QueueName
from cqs.service import queues
from cqs.service.engine import Engine
from cqs.telemetry.changes.notes import Change
from cqs.util.aio import run_concurrently

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..render.formats import counted
from ..responses import find_return_path
from ..views.confirm import QUEUES_MAX, phrase
from .undo import schedule

Do = Callable[[Engine, Queue], Awaitable[None]]
FAILURES_SHOWN_MAX = 5
NAMED_MAX = 3
CONCURRENCY_MAX = 20
"""How many queues are purged or deleted at a time. With two data centres, each takes seconds."""
_PAST = {"purge": "purged", "delete": "deleted"}


async def purge(context: RequestContext, form: Form) -> ActionResult:
    """Purges the chosen queues after the undo delay. Raises BadInput."""
    return await _each(context, form, "purge", "PurgeQueue", queues.purge)


async def delete(context: RequestContext, form: Form) -> ActionResult:
    """Deletes the chosen queues after the undo delay. Raises BadInput."""
    return await _each(context, form, "delete", "DeleteQueue", queues.delete)


async def _each(context: RequestContext, form: Form, verb: str, permission: str, do: Do) -> ActionResult:
    names = list(dict.fromkeys(form.all("chosen")))
    if not 1 <= len(names) <= QUEUES_MAX:
        raise BadInput(f"Choose 1 to {QUEUES_MAX} queues.")
    form.check_typed(phrase(verb, names))
    account, engine = form.word("account", context.account), context.console.engine
    only = len(names) == 1 and verb == "purge"
    path = context.links.queue(QueueName(account, names[0])) if only else context.links.to("/queues")
    path = find_return_path(context, form, path, context.links.to("/queues"))

    if context.console.pending_changes.is_on:
        chosen = {name: context.queue_named(QueueName(account, name), permission) for name in names}
        return _schedule(context, account, verb, chosen, permission, do, path)

    async def one(name: str) -> None:
        await do(engine, context.queue_named(QueueName(account, name), permission))

    log_items = await _all(account, names, one)
    if all(line.error for line in log_items):
        raise CqsError(_summarize(verb, log_items))
    return ActionResult(_summarize(verb, log_items), path, log_items=log_items)


def _schedule(
    context: RequestContext, account: str, verb: str, chosen: Mapping[str, Queue], permission: str, do: Do, path: str
) -> ActionResult:
    """Schedules the purge or deletion for after the undo delay. It uses the user's permissions at that time, and spares
    new queues of the same names."""
    names = list(chosen)

    async def work() -> Sequence[Change]:
        present = await context.reauthorize()

        async def one(name: str) -> None:
            queue = present.queue_named(QueueName(account, name), permission)
            if queue.uid != chosen[name].uid:
                raise QueueDoesNotExist
            await do(context.console.engine, queue)

        return await _all(account, names, one)

    what = names[0] if len(names) == 1 else counted(len(names), "queue")
    will = f"will be {_PAST[verb]}"
    about = [Change(f"{account}/{name}") for name in names]
    log_items = schedule(
        context, permission, f"{_named(names)} {will}", account, about, work, lambda lines: _summarize(verb, lines)
    )
    return ActionResult(
        f"{what} {will} in {counted(context.console.pending_changes.wait_s, 'second')}.", path, log_items=log_items
    )


def _named(names: Sequence[str]) -> str:
    """Joins the names for the undo notice, or the first few if there are many."""
    shown = names[:NAMED_MAX] if len(names) > NAMED_MAX else names[:-1]
    rest = counted(len(names) - NAMED_MAX, "more queue") if len(names) > NAMED_MAX else names[-1]
    return f"{', '.join(shown)} and {rest}" if shown else rest


async def _all(account: str, names: Sequence[str], one: Callable[[str], Awaitable[None]]) -> list[Change]:
    """Runs `one` for each queue concurrently, and returns each outcome as a line for the change log."""

    async def attempt(name: str) -> Change:
        error = ""
        try:
            await one(name)
        except CqsError as problem:
            error = str(problem)
        return Change(f"{account}/{name}", "" if error else "done", error)

    return await run_concurrently([partial(attempt, name) for name in names], CONCURRENCY_MAX)


def _summarize(verb: str, log_items: Sequence[Change]) -> str:
    """Describes the result in words, for the page."""
    past = _PAST[verb]
    done = [line.target.partition("/")[2] for line in log_items if not line.error]
    failed = [f"{line.target.partition('/')[2]}: {line.error}" for line in log_items if line.error]
    what = done[0] if len(done) == 1 else counted(len(done), "queue")
    text = f"{what} {past}." if done else "Nothing was done."
    if failed:
        more = f" and {len(failed) - FAILURES_SHOWN_MAX} more" if len(failed) > FAILURES_SHOWN_MAX else ""
        text += f" Not {past}: {'; '.join(failed[:FAILURES_SHOWN_MAX])}{more}"
    return text
