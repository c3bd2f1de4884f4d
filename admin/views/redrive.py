"""Confirmation before a redrive: how many dead letters it will move, where to, and which will stay."""

from collections.abc import Iterable
from functools import partial

from aiohttp import web

from cqs.errors import InvalidParameterValue
from cqs.model.cutoff import Cutoff
from cqs.model.limits import MOVE_RATE_MAX
from cqs.model.message_filter import Filter
from cqs.model.queue import Queue
from cqs.service import counts, matches
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.scope import preview
from cqs.service.moves.targets import predict_staying
from cqs.service.topics.recovery import list_subscribers

from ..context import RequestContext
from ..forms.confirmed import write_confirmed
from ..forms.letter_filter import read_letter_filter
from ..forms.parse import BadInput
from ..forms.queue import to_arn
from ..queries.dead_letters import find_former_sources
from ..queries.moves import find_running, refresh_tasks
from ..queries.topics import build_recovery

NEEDED = {
    "all": ("StartMessageMoveTask",),
    "chosen": ("ResendMessage", "DeleteMessage"),
    "matching": ("PeekMessages", "ResendMessage", "DeleteMessage"),
}
"""The permissions that each kind of redrive needs on the dead-letter queue. Sending is checked for each target."""
PAUSED_NAMED_MAX = 3
_NONE = matches.Matches(0, 0, is_whole=True)


async def confirm(context: RequestContext) -> web.StreamResponse:
    """Counts the dead letters that match the URL, or all of them, and offers to move them. Raises BadInput,
    AccessDenied, CacheUnavailable, StoreUnavailable."""
    engine, wanted = context.console.engine, read_letter_filter(context.query, context.now_ms)
    which = "matching" if wanted.is_filtering or context.query("which") == "matching" else "all"
    queue, *_ = [context.queue(one) for one in NEEDED[which]]
    target = find_target(context, queue, context.query("target").strip())
    await refresh_tasks(context)
    held, shown = await counts.count(engine, queue), await preview(engine, queue, wanted.to_filter())
    return context.page(
        "confirm_redrive.html",
        queue=queue,
        tab="dead",
        which=which,
        wanted=wanted,
        target=target,
        held=held,
        running=await find_running(context, queue),
        matches=shown.matches,
        staying=_NONE if target else await _count_staying(context, queue, wanted, shown.cutoff),
        stopped=shown.stopped,
        confirmed=write_confirmed(shown),
        pauses=describe_pauses(context, queue, list_targets(context, queue, target, wanted.source)),
        rate_max=MOVE_RATE_MAX,
        back=context.links.queue(queue, context.find_letters_page(queue), **wanted.write()),
    )


async def _count_staying(context: RequestContext, queue: Queue, wanted: Filter, cutoff: Cutoff) -> matches.Matches:
    """Counts the matches that a redrive without a target would leave."""
    engine = context.console.engine
    subscribers = await list_subscribers(engine, queue, partial(build_recovery, context))
    is_staying = predict_staying(engine, queue, await limit_targets(context, queue), subscribers)
    return await matches.count(engine, queue, lambda one: wanted.matches(one) and is_staying(one), wanted, cutoff)


async def limit_targets(context: RequestContext, queue: Queue) -> frozenset[str] | None:
    """Returns the ARNs of the queues to which the viewer may return messages, or None if that is every queue."""
    engine = context.console.engine
    if move_tasks.limit_targets(engine, queue, context.authorize) is None:
        return None
    former = filter(None, map(engine.registry.of_arn, await find_former_sources(engine, queue)))
    origins = [*engine.registry.list_origins(queue), *former]
    return frozenset(one.arn for one in origins if context.may_on_queue("SendMessage", one))


def find_target(context: RequestContext, queue: Queue, name: str) -> Queue | None:
    """Returns the queue that a redrive from `queue` names, or None for an empty name. Raises BadInput, AccessDenied."""
    if not name:
        return None
    target = context.console.engine.registry.of_arn(to_arn(name, queue.key, queue.region))
    if target is None or not context.viewer.sees(target.account):
        raise BadInput("Redrive to: there is no such queue.", "target")
    context.queue_named(target.key, "SendMessage")
    if target.key == queue.key:
        raise BadInput("Redrive to: that is the queue itself.", "target")
    try:
        move_tasks.check_target(context.console.engine, queue, target.arn)
    except InvalidParameterValue as error:
        raise BadInput(f"Redrive to: {error.text[0].lower()}{error.text[1:]}", "target") from error
    return target


def list_targets(context: RequestContext, queue: Queue, target: Queue | None, source: str | None) -> list[Queue]:
    """Returns the queues to which a redrive may send: its target, or else those whose dead letters it selects."""
    if target is not None:
        return [target]
    return [one for one in context.console.engine.registry.list_origins(queue) if source in (None, one.name)]


def describe_pauses(context: RequestContext, queue: Queue | None, targets: Iterable[Queue | None]) -> list[str]:
    """Returns a sentence if the queue that a redrive empties is paused, and one if any of its targets are."""
    told = []
    if queue is not None and queue.is_paused(context.now_ms):
        told.append(f"{queue.name} is paused, which does not stop a redrive.")
    names = [one.name for one in targets if one and one.is_paused(context.now_ms) and context.viewer.sees(one.account)]
    if names:
        more = f" and {len(names) - PAUSED_NAMED_MAX:,} more" if len(names) > PAUSED_NAMED_MAX else ""
        subject = f"{', '.join(names[:PAUSED_NAMED_MAX])}{more} {'is' if len(names) == 1 else 'are'}"
        told.append(f"{subject} paused: messages that go there are not delivered until the pause ends.")
    return told
