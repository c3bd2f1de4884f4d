"""Redrives dead letters, which sends them back to be processed again. Every redrive is a move task
(`cqs.service.moves.tasks`), of which a queue has one at a time, whichever node, page or command has started it.

A redrive of all needs the same permissions as StartMessageMoveTask. One of selected or matching messages also lets
expired jobs run, so it needs those of ResendMessage with DeleteOriginal, and PeekMessages if it searches.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from aiohttp import web

from cqs.errors import InvalidParameterValue
from cqs.model import ids, limits
from cqs.model.message_filter import EVERYTHING, Filter
from cqs.service.matches import take_cutoff
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.scope import Confirmed
from cqs.service.moves.table import RUNNING_ALREADY
from cqs.service.topics.recovery import list_subscribers

from ..context import ActionResult, RequestContext
from ..forms.confirmed import read_confirmed
from ..forms.letter_filter import read_letter_filter
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems
from ..queries.dead_letters import find_former_sources
from ..queries.topics import build_recovery
from ..responses import redirect
from ..views.dead_letters import SHOWN_MAX
from ..views.redrive import NEEDED, describe_pauses, find_target, limit_targets, list_targets


async def act(context: RequestContext, form: Form) -> ActionResult | web.StreamResponse:
    """Starts a move task for all dead letters, or for the chosen or matching ones. It takes none that came after the
    page that counted them. A form with `preview` in place of `which` only leads to that page. Raises BadInput,
    AccessDenied, and what `move_tasks.start` raises."""
    which = form.chosen("preview" if form.has("preview") else "which", "Which", tuple(NEEDED), "chosen")
    queue, *_ = [context.queue(one) for one in NEEDED[which]]
    name, asked = form.word("target"), read_letter_filter(form.text, context.now_ms)
    with Problems() as problems:
        with problems.check("target"):
            target = find_target(context, queue, name)
        with problems.check("rate"):
            rate = form.number("rate", "Messages per second", 1, limits.MOVE_RATE_MAX, 0)
    if form.has("preview"):
        return redirect(context.links.queue(queue, "redrive", target=name, rate=rate or "", **asked.write()))
    notes = describe_pauses(
        context, queue, list_targets(context, queue, target, None if which == "all" else asked.source)
    )
    engine, target_arn = context.console.engine, target.arn if target else ""
    wanted, confirmed = None, read_confirmed(form)
    if which == "chosen":
        wanted = _read_chosen(form)
        confirmed = Confirmed(await take_cutoff(engine, queue), len(wanted.any_id or ()))
    elif which == "matching":
        wanted = asked.to_filter()
    else:
        for permission, one in move_tasks.list_permissions(engine, queue, target_arn):
            context.authorize(permission, one)
        if await find_former_sources(engine, queue):
            wanted = EVERYTHING  # Without a filter, only a queue that is in use as such can be redriven.
        if asked.is_filtering:
            notes.append("The filter has no effect on a redrive of all.")
    allowed = None if target else await limit_targets(context, queue)
    subscribers = await list_subscribers(engine, queue, None if target else partial(build_recovery, context))
    with explain_running(queue.name):
        handle = await move_tasks.start(
            engine,
            queue.arn,
            target_arn,
            rate,
            allowed,
            wanted,
            confirmed=confirmed,
            is_expiry_removed=which != "all",
            subscribers=subscribers,
        )
    path = context.links.to("/moves/task", {"handle": handle, **asked.write()})
    return ActionResult(" ".join(["The move has started.", *notes]), path)


@contextmanager
def explain_running(what: str, kind: str = "redrive") -> Iterator[None]:
    """Turns the refusal of a second redrive or replay of `what` into BadInput."""
    try:
        yield
    except InvalidParameterValue as error:
        if error.text != RUNNING_ALREADY:
            raise
        raise BadInput(
            f"A {kind} of {what} is already running, so no other was started. Wait for it to end, or stop it."
        ) from error


def _read_chosen(form: Form) -> Filter:
    """Returns the filter of the chosen addresses. Its range of times saves reading the rest of the queue. Raises
    BadInput."""
    chosen = {ids.parse(one.lower()) for one in form.all("chosen")}
    addresses = [one for one in chosen if one is not None]
    if not 1 <= len(chosen) <= SHOWN_MAX or None in chosen:
        raise BadInput(f"Choose 1 to {SHOWN_MAX:,} messages.")
    since_ms, last_ms = ids.ms_of(min(addresses)), ids.ms_of(max(addresses))
    return Filter(any_id=frozenset(map(ids.text_of, addresses)), since_ms=since_ms, until_ms=last_ms + 1)
