"""Deletes the messages that the user has selected in a queue, or changes when they are visible
(`cqs.service.by_id`)."""

from collections.abc import Sequence
from contextlib import suppress

from cqs.cache.interface import State
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model import ids, limits
from cqs.model.queue import Queue
from cqs.service.by_id import IDS_MAX, PERMISSION_OF, Change, Miss, change
from cqs.service.engine import Engine
from cqs.service.peek import look_up
from cqs.telemetry.changes import notes

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..forms.queue import read_duration
from ..render.formats import counted
from ..responses import find_return_path
from .undo import schedule

IDS_PER_LINE = 90
_PAST = {
    Change.DELETE: "deleted",
    Change.REVEAL: "made visible",
    Change.HASTEN: "sent now",
    Change.HIDE: "hidden for longer",
}


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Deletes the chosen messages after the undo delay, or changes when they are visible. Raises BadInput,
    AccessDenied, and what `by_id.change` raises."""
    what = Change(form.chosen("do", "What to do", tuple(Change)))
    queue = context.queue(PERMISSION_OF[what])
    wanted = list(dict.fromkeys(form.all("chosen")))
    if not 1 <= len(wanted) <= IDS_MAX:
        raise BadInput(f"Choose 1 to {IDS_MAX:,} messages.")
    hide_ms = (
        read_duration(form.word("for"), "Hide for", 0, limits.VISIBILITY_S_MAX, "for") if what is Change.HIDE else 0
    )
    sender_id, pending_changes = context.viewer.caller(queue.account).sender_id, context.console.pending_changes
    is_gone = len(wanted) == 1 and what is not Change.HIDE
    lists = (context.links.queue(queue, page) for page in ("messages", "dead-letters", "archive"))
    path = find_return_path(context, form, *lists) if is_gone else _back(context, form, queue)
    if what is Change.DELETE and pending_changes.is_on:
        gone: list[Miss] = []

        async def work() -> list[notes.Change]:
            (await context.reauthorize()).queue_named(queue.key, PERMISSION_OF[what])
            gone.extend(await change(context.console.engine, queue, wanted, what, sender_id))
            return _lines(queue, f"deleted, {len(gone)} already gone", wanted)

        def summarize(_: object) -> str:
            done = f"{counted(len(wanted) - len(gone), 'message')} of {queue.name} deleted."
            return f"{done} {counted(len(gone), 'was', 'were')} already gone." if gone else done

        which, about = f"{counted(len(wanted), 'message')} of {queue.name}", _lines(queue, what, wanted)
        log_items = schedule(context, "ChangeMessages", which, "deleted", queue.account, about, work, summarize)
        wait = counted(pending_changes.wait_s, "second")
        text = f"{which} will be deleted in {wait}, unless consumers delete them first."
    else:
        missed = await change(context.console.engine, queue, wanted, what, sender_id, hide_ms)
        text = await _describe_outcome(context.console.engine, queue, what, wanted, missed)
        log_items = _lines(queue, what, wanted)
    return ActionResult(text, path, log_items=log_items)


async def _describe_outcome(
    engine: Engine, queue: Queue, what: Change, wanted: Sequence[str], missed: Sequence[Miss]
) -> str:
    """Says what has become of the messages. On a queue with a back-off, a message that leaves flight is not visible
    yet, and is out of reach of further changes of its visibility."""
    has_backoff = what in (Change.REVEAL, Change.HIDE) and engine.registry.build_backoff(queue) is not None
    waiting = {one for one in wanted if has_backoff and await _is_backing_off(engine, queue, one)}
    untouched = {one.message_id for one in missed}
    changed = len(set(wanted) - untouched - waiting)
    told = [f"{counted(changed, 'message')} {_PAST[what]}."] if changed or not waiting else []
    if began := len(waiting - untouched):
        told.append(f"{counted(began, 'message')} will become visible after the queue's back-off.")
    if already := len(waiting & untouched):
        told.append(f"{counted(already, 'message was', 'messages were')} not changed, since a back-off has begun.")
    if gone := len(untouched - waiting):
        told.append(f"{counted(gone, 'was', 'were')} already gone or in another state.")
    return " ".join(told)


async def _is_backing_off(engine: Engine, queue: Queue, address_text: str) -> bool:
    """Returns whether the message is delayed after a receive; False if that can't be found out now."""
    if (address := ids.parse(address_text.lower())) is not None:
        with suppress(CacheUnavailable, StoreUnavailable):
            for shard in queue.list_readable():
                if entry := await look_up(engine, shard, address):
                    return entry.state is State.DELAYED and entry.receive_count > 0
    return False


def _lines(queue: Queue, what: str, message_ids: Sequence[str]) -> list[notes.Change]:
    """Lists all IDs for the change log, as many per line as fit."""
    return [
        notes.Change(
            queue.arn, f"{what} ({place + 1:,} to {place + len(some):,} of {len(message_ids):,}): {', '.join(some)}"
        )
        for place in range(0, len(message_ids), IDS_PER_LINE)
        for some in [message_ids[place : place + IDS_PER_LINE]]
    ]


def _back(context: RequestContext, form: Form, queue: Queue) -> str:
    wanted = form.text("back")
    return wanted if context.links.is_ours(wanted) else context.links.queue(queue, "messages")
