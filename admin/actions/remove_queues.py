"""Purges or deletes queues after a typed confirmation. A failure for one queue is reported and does not stop the
others."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from cqs.errors import CqsError, QueueDoesNotExist
from cqs.model.queue import Queue, QueueName
from cqs.service import queues
from cqs.service.archive_rules import order_for_deletion
from cqs.service.engine import Engine
from cqs.telemetry.changes.notes import Change, note
from cqs.util.aio import run_concurrently

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..queries.removal import find_undeletable, find_unpurgeable, join_names
from ..render.formats import counted
from ..responses import find_return_path
from ..views.confirm import QUEUES_MAX, phrase
from .undo import schedule

Do = Callable[[Engine, Queue], Awaitable[None]]
FAILURES_SHOWN_MAX = 5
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
        chosen = [context.queue_named(QueueName(account, name), permission) for name in names]
        return _schedule(context, account, verb, chosen, permission, do, path)

    async def one(name: str) -> None:
        await do(engine, context.queue_named(QueueName(account, name), permission))

    log_items = await _all(context, verb, account, names, one)
    if all(line.error for line in log_items):
        raise _refuse(verb, log_items)
    return ActionResult(_summarize(verb, log_items), path, log_items=log_items)


def _schedule(
    context: RequestContext, account: str, verb: str, chosen: Sequence[Queue], permission: str, do: Do, path: str
) -> ActionResult:
    """Schedules the purge or deletion for after the undo delay. It uses the user's permissions at that time, and spares
    new queues of the same names. What would fail then is refused now. Raises BadInput if all are."""
    past, errors = _PAST[verb], (find_unpurgeable if verb == "purge" else find_undeletable)(context, chosen)
    refused = [Change(queue.arn, f"not {past}", errors[queue.name]) for queue in chosen if queue.name in errors]
    accepted = {queue.name: queue for queue in chosen if queue.name not in errors}
    if not accepted:
        raise _refuse(verb, refused)

    async def work() -> Sequence[Change]:
        present = await context.reauthorize()

        async def one(name: str) -> None:
            queue = present.queue_named(QueueName(account, name), permission)
            if queue.uid != accepted[name].uid:
                raise QueueDoesNotExist
            await do(context.console.engine, queue)

        return await _all(context, verb, account, list(accepted), one)

    names, about = list(accepted), [Change(queue.arn) for queue in accepted.values()]
    uids = tuple(queue.uid for queue in accepted.values()) if verb == "purge" else ()
    log_items = schedule(
        context, permission, join_names(names, "queue"), past, account, about, work, partial(_summarize, verb), uids
    )
    what = names[0] if len(names) == 1 else counted(len(names), "queue")
    text = f"{what} will be {past} in {counted(context.console.pending_changes.wait_s, 'second')}."
    return ActionResult(text + _list_failures(verb, refused), path, log_items=[*log_items, *refused])


async def _all(
    context: RequestContext, verb: str, account: str, names: Sequence[str], one: Callable[[str], Awaitable[None]]
) -> list[Change]:
    """Runs `one` for the queues' names concurrently, but for an archive only after the queues that use it. Returns each
    outcome as a line for the change log."""
    arns = {name: context.find_arn(QueueName(account, name)) for name in names}
    found = {name: queue for name in names if (queue := context.console.engine.registry.get(QueueName(account, name)))}
    rounds = [[queue.name for queue in each] for each in order_for_deletion(list(found.values()))]
    lines: dict[str, Change] = {}

    async def attempt(name: str) -> None:
        try:
            await one(name)
            lines[name] = Change(arns[name], _PAST[verb])
        except CqsError as error:
            lines[name] = Change(arns[name], f"not {_PAST[verb]}", str(error))

    for each in ([name for name in names if name not in found], *rounds):
        await run_concurrently([partial(attempt, name) for name in each], CONCURRENCY_MAX)
    return [lines[name] for name in names]


def _refuse(verb: str, log_items: Sequence[Change]) -> BadInput:
    """Notes each queue's failure for the change log, and returns the error for the page."""
    for line in log_items:
        note(*line)
    return BadInput(_summarize(verb, log_items))


def _summarize(verb: str, log_items: Sequence[Change]) -> str:
    """Describes the result in words, for the page."""
    done = [_name(line) for line in log_items if not line.error]
    what = done[0] if len(done) == 1 else counted(len(done), "queue")
    return (f"{what} {_PAST[verb]}." if done else "Nothing was done.") + _list_failures(verb, log_items)


def _list_failures(verb: str, log_items: Sequence[Change]) -> str:
    """Returns a sentence, after a space, that names the first failures; "" if there are none."""
    failed = [f"{_name(line)}: {line.error}" for line in log_items if line.error]
    more = f" and {len(failed) - FAILURES_SHOWN_MAX} more" if len(failed) > FAILURES_SHOWN_MAX else ""
    return f" Not {_PAST[verb]}: {'; '.join(failed[:FAILURES_SHOWN_MAX])}{more}" if failed else ""


def _name(line: Change) -> str:
    return line.target.split(":", 5)[-1]
