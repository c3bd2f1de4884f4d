"""Undo: schedules irreversible changes with a delay, cancels them, and restores changed settings.

The change log records a delayed change when it is requested, and again with its outcome: done, failed, cancelled, or
dropped because the server stopped. A change is held by the worker process that accepted it. The other workers of the
node reach it by RPC; other nodes can't.
"""

from collections.abc import Awaitable, Callable, Sequence

import msgspec

from cqs.errors import CqsError
from cqs.model.queue import Queue, QueueName
from cqs.service.archive_rules import authorize_archive
from cqs.service.queues import put_back
from cqs.telemetry.changes.notes import Change

from ..console import Console
from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..render.formats import counted
from ..responses import log, read_back_path
from ..state.pending import PendingChange

_PENDING, _UNDO = "pending", "undo"
"""The names of the RPCs that describe and undo another worker's change, given its number."""
_TOO_LATE = "Too late: this was already done or cancelled, or somebody has changed it since."
_NOT_HERE = f"{_TOO_LATE} Or it is pending on another node; only that node's console can undo it."
_INTERNAL_ERROR = "The console had an internal error. The server's log has the details."
_DROPPED = "The server stopped before it was done."


class _Undoable(msgspec.Struct, frozen=True):
    """A change that can be undone, as workers describe it to each other."""

    account: str = ""
    queue: str = ""
    target: str = ""
    text: str = ""
    tags: dict[str, str] = {}


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Cancels a pending change, or restores a queue's settings. Raises BadInput when it is too late, AccessDenied, and
    what `reversal.put_back` raises."""
    number = context.path_number("number")
    pending = context.console.pending_changes.get(number)
    if pending is not None:
        undoable = _describe(pending)
        await _check(context, undoable)
        text = _undo_text(pending) if await context.console.pending_changes.undo(pending) else ""
    else:
        undoable, text = await _undo_in_other_worker(context, str(number)) if number else (_Undoable(), "")
    if not text:
        raise BadInput(_TOO_LATE if context.console.about.nodes is None else _NOT_HERE)
    return ActionResult(text, read_back_path(context, form), target=undoable.target, detail=f"{text} ({undoable.text})")


def schedule(
    context: RequestContext,
    action: str,
    text: str,
    account: str,
    targets: Sequence[Change],
    work: Callable[[], Awaitable[Sequence[Change]]],
    summarize: Callable[[Sequence[Change]], str],
) -> list[Change]:
    """Runs the work after the undo delay, logs its result, and shows the text from `summarize` on the pages if a part
    failed. `text` says what will be done, and `targets` has a log line for each thing affected. Returns the lines to
    log now. Raises TooManyPendingChanges."""

    async def do() -> str:
        log_items: Sequence[Change] = [one._replace(error=_INTERNAL_ERROR) for one in targets]
        try:
            log_items = await work()
        except CqsError as error:
            log_items = [one._replace(error=str(error)) for one in targets]
            raise
        finally:
            await log(context, action, *log_items)
        return summarize(log_items) if any(one.error for one in log_items) else ""

    async def dropped() -> None:
        await log(context, action, *(one._replace(error=_DROPPED) for one in targets))

    pending_changes = context.console.pending_changes
    pending_changes.begin(text, account, do, dropped, targets[0].target)
    wait = f"to be done in {counted(pending_changes.wait_s, 'second')}"
    return [one._replace(detail=f"{wait}: {one.detail}" if one.detail else wait) for one in targets]


def offer(context: RequestContext, before: Queue, text: str, steps: int = 1) -> None:
    """Offers to restore the settings and tags that a queue had `before`, for a while. `steps`: how many writes the
    change took; if the queue's version does not match that, somebody else has changed it too, and nothing is
    offered."""
    engine = context.console.engine
    now = engine.registry.get(before.key)
    if now is None or now.uid != before.uid or not steps or now.version != before.version + steps:
        return
    version = now.version
    tags = dict(before.tags.items() - now.tags.items())
    context.console.pending_changes.offer(text, before.key, lambda: put_back(engine, before, version), tags)


def listen(console: Console) -> None:
    """Lets the node's other workers undo what is kept in this one."""
    pending_changes = console.pending_changes

    async def describe(number: str) -> bytes:
        pending = pending_changes.get(int(number))
        return b"" if pending is None else msgspec.json.encode(_describe(pending))

    async def undo(number: str) -> bytes:
        pending = pending_changes.get(int(number))
        try:
            return b"" if pending is None or not await pending_changes.undo(pending) else _undo_text(pending).encode()
        except CqsError:
            return b""

    console.engine.workers.answer(_PENDING, describe)
    console.engine.workers.answer(_UNDO, undo)


def _undo_text(pending: PendingChange) -> str:
    return "Restored to what it was." if pending.restore is not None else "Cancelled: nothing was done."


def _describe(pending: PendingChange) -> _Undoable:
    return _Undoable(pending.account, pending.queue, pending.target, pending.text, dict(pending.tags))


async def _check(context: RequestContext, undoable: _Undoable) -> None:
    """Raises BadInput for a change of an account that the viewer may not see, AccessDenied."""
    if not context.viewer.sees(undoable.account):
        raise BadInput(_TOO_LATE)
    if undoable.queue:
        queue = context.queue_named(QueueName(undoable.account, undoable.queue), "SetQueueAttributes")
        await authorize_archive(context.console.engine, queue.key, undoable.tags, context.authorize)


async def _undo_in_other_worker(context: RequestContext, number: str) -> tuple[_Undoable, str]:
    """Undoes a change that another worker holds. Returns the change and the text of the result, which is "" if nothing
    was undone. No other worker uses the same number."""
    workers = context.console.engine.workers
    found = [
        msgspec.json.decode(undoable, type=_Undoable)
        for undoable in (await workers.ask(_PENDING, number)).values()
        if undoable
    ]
    if not found:
        return _Undoable(), ""
    for undoable in found:
        await _check(context, undoable)
    return found[0], "".join(text.decode() for text in (await workers.ask(_UNDO, number)).values())
