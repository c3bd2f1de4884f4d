"""Undo: schedules irreversible changes with a delay, cancels them, and restores changed settings.

The change log records a delayed change when it is requested, and again with its outcome: done, failed, cancelled, or
dropped because the server stopped. Both times there is a line for each thing affected, in the log of the node that
accepted the change. Any node can undo it (`cqs.admin.state.relay`).
"""

from collections.abc import Awaitable, Callable, Sequence

from aiohttp import web
from msgspec.structs import replace

from cqs.errors import CqsError, OutcomeUnknown
from cqs.model.queue import Queue, QueueName
from cqs.service.archive_rules import authorize_archive
from cqs.service.queues import put_back
from cqs.telemetry.changes.notes import Change

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..render.formats import counted, cut
from ..responses import log, read_back_path
from ..state.notices import Notice, Phase, Restoration
from ..state.pending import DROPPED, INTERNAL_ERROR, Outcome, Work
from ..views.retention import confirm_retention

TEXT_MAX = 300
_TOO_LATE = "Too late: this was already done or cancelled, or it has been changed again since."
_UNKNOWN = (
    "Nothing was undone, because this node has not heard of the change. If it is not too late, undo it in the console "
    "of the node that accepted it."
)
_NO_ANSWER = (
    "The node that holds this change did not answer, so it may not have been undone. Look at the queue, and at "
    "Changes on the node that accepted the change."
)


async def act(context: RequestContext, form: Form) -> ActionResult | web.StreamResponse:
    """Cancels a pending change, or restores a queue's settings. It asks first if that would delete messages. Raises
    BadInput when it is too late, AccessDenied, OutcomeUnknown, and what `queues.put_back` raises."""
    notice = await context.console.relay.find(context.path_number("number"))
    if notice is None and not context.console.engine.cluster.is_standalone:
        raise BadInput(_UNKNOWN)
    if notice is None or not notice.is_undoable or not context.viewer.sees(notice.account):
        raise BadInput(_TOO_LATE)
    text = "Cancelled: nothing was done."
    if restoration := notice.restoration:
        key = QueueName(notice.account, restoration.queue)
        await context.console.engine.coherence.registry_sync.read_current(key)
        queue = context.queue_named(key, "SetQueueAttributes")
        await authorize_archive(context.console.engine, queue.key, restoration.new_tags, context.authorize)
        settings = replace(queue.settings, retention_ms=restoration.retention_ms)
        planned = replace(queue, settings=settings, tags=restoration.tags)
        if page := await confirm_retention(context, form, queue, planned):
            return page
        text = "The settings were restored."
        if restoration.is_retention_longer:
            text += " Messages that expired under the shorter retention period do not come back."
    await _undo(context, notice)
    return ActionResult(text, read_back_path(context, form), target=notice.target, detail=f"{text} ({notice.text})")


async def _undo(context: RequestContext, notice: Notice) -> None:
    """Undoes the change, here or on the node that holds it. Raises as `act`."""
    console, who = context.console, context.viewer.name
    if await console.pending_changes.undo(notice.number, who):
        return
    notice = console.pending_changes.notices.get(notice.number) or notice
    answer = await console.relay.ask_to_undo(notice, who) if notice.is_undoable else notice
    if answer is None:
        raise OutcomeUnknown(_NO_ANSWER)
    if answer.phase is not Phase.UNDONE:
        raise CqsError(answer.outcome) if answer.phase is Phase.OFFERED else BadInput(_TOO_LATE)


def schedule(
    context: RequestContext,
    action: str,
    what: str,
    past: str,
    account: str,
    targets: Sequence[Change],
    work: Callable[[], Awaitable[Sequence[Change]]],
    summarize: Callable[[Sequence[Change]], str],
    purged_uids: tuple[int, ...] = (),
) -> list[Change]:
    """Runs the work after the undo delay, logs its result, and shows the text from `summarize` on the pages. Until then
    they say "`what` will be `past`". `targets` has a log line for each thing affected. Returns the lines to log now.
    Raises TooManyPendingChanges."""

    def describe(state: str) -> list[Change]:
        return [one._replace(detail=f"{state}: {one.detail}" if one.detail else state) for one in targets]

    def fail(error: str) -> list[Change]:
        return [one._replace(error=error) for one in describe(f"not {past}")]

    async def do() -> Outcome:
        log_items: Sequence[Change] = fail(INTERNAL_ERROR)
        try:
            log_items = await work()
        except CqsError as error:
            log_items = fail(str(error))
            raise
        finally:
            await log(context, action, *log_items)
        return Outcome(summarize(log_items), any(one.error for one in log_items))

    async def cancelled(who: str) -> None:
        await log(context, action, *describe(f"not {past}, cancelled by {who}"))

    async def dropped() -> None:
        await log(context, action, *fail(DROPPED))

    pending_changes = context.console.pending_changes
    target = targets[0].target if len({one.target for one in targets}) == 1 else ""
    pending_changes.begin(f"{what} will be {past}", account, Work(do, cancelled, dropped), target, purged_uids)
    return describe(f"to be {past} in {counted(pending_changes.wait_s, 'second')}")


def offer(context: RequestContext, before: Queue, text: str, steps: int = 1) -> None:
    """Offers to restore the settings and tags that a queue had `before`, for a while. `steps`: how many writes the
    change took; if the queue's version does not match that, somebody else has changed it too, and nothing is
    offered."""
    engine = context.console.engine
    now = engine.registry.get(before.key)
    if now is None or now.uid != before.uid or not steps or now.version != before.version + steps:
        return
    retention_ms = before.settings.retention_ms
    restoration = Restoration(
        queue=before.name,
        tags=dict(before.tags),
        new_tags=dict(before.tags.items() - now.tags.items()),
        retention_ms=retention_ms,
        is_retention_longer=retention_ms > now.settings.retention_ms,
    )
    text = cut(text, TEXT_MAX)
    context.console.pending_changes.offer(text, before, restoration, lambda: put_back(engine, before, now))
