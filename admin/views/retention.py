"""Confirmation before a shorter retention period removes messages: how many, and a text to type."""

from dataclasses import replace

from aiohttp import web

from cqs.model.queue import Queue
from cqs.service.counts import count_older
from cqs.util.plural import count_period

from ..context import RequestContext
from ..forms.parse import BadInput, Form
from ..render.links import PREFIX
from ..render.refusal import Refusal
from ..responses import read_back_path
from ..security.csrf import FIELD

_TYPED = "typed"


async def confirm_retention(context: RequestContext, form: Form, queue: Queue, planned: Queue) -> web.Response | None:
    """Returns a page that warns of the messages which expire when the queue becomes `planned`, and posts the same form
    again. Returns None if no message would, or the user has confirmed it. Raises BadInput if the user has cancelled,
    so that the first form comes back as it was entered, and StoreUnavailable."""
    if form.has("cancel"):
        raise BadInput("You cancelled, so nothing was changed.")
    engine, retention_ms = context.console.engine, planned.settings.retention_ms
    if retention_ms >= queue.settings.retention_ms or form.word(_TYPED) == queue.name:
        return None
    count, is_whole = await count_older(engine, queue, retention_ms)
    if is_whole and not count:
        return None
    back, problems = read_back_path(context, form), {}
    if form.has(_TYPED):
        try:
            form.check_typed(queue.name)
        except BadInput as error:
            problems = dict(error.problems)
    refusal = Refusal(problems, {_TYPED: form.text(_TYPED)}, back)
    return replace(context, refusal=refusal).page(
        "confirm_retention.html",
        queue=queue,
        before=count_period(queue.settings.retention_ms // 1_000),
        after=count_period(retention_ms // 1_000),
        count=count,
        is_whole=is_whole,
        is_dead_lettering=engine.coherence.expiry.is_dead_lettering(planned),
        error=problems.get(_TYPED),
        action=context.links.path(context.request.rel_url.raw_path.removeprefix(PREFIX)),
        fields=[(name, value) for name, value in form.items() if name not in (FIELD, _TYPED, "back")],
        back=back,
    )
