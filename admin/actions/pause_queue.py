"""Pauses and resumes a queue."""

from __future__ import annotations

from cqs.features import UNTAGGED_PAUSES
from cqs.service import pause as service

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..responses import read_back_path


async def pause(context: RequestContext, form: Form) -> ActionResult:
    """Pauses the queue for the chosen time, without the tag unless an older node needs it. Raises BadInput, and what
    `cqs.service.pause` raises."""
    queue = context.queue("PauseQueue")
    seconds = form.number("seconds", "The pause", 1, service.SECONDS_MAX) if form.word("seconds") else None
    engine = context.console.engine
    is_untagged = not await engine.cluster.find_nodes_without(UNTAGGED_PAUSES)
    await service.pause(engine, queue, seconds, is_untagged=is_untagged)
    caveat = "" if is_untagged else " An older node runs, so the pause is the tag cqs:paused, which Terraform removes."
    return ActionResult(f"{queue.name} is paused.{caveat}", context.links.queue(queue), target=queue.arn)


async def resume(context: RequestContext, form: Form) -> ActionResult:
    """Resumes the queue, and returns to the page that the user was on."""
    queue = context.queue("ResumeQueue")
    state = "delivers again" if await service.resume(context.console.engine, queue) else "was not paused"
    return ActionResult(f"{queue.name} {state}.", read_back_path(context, form), target=queue.arn)
