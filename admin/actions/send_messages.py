"""Sends one message, or many as lines; all are checked before the first is sent."""

from __future__ import annotations

from cqs.errors import CqsError, SqsError
from cqs.queue import Queue
from cqs.service.message_lines import batch_lines
from cqs.service.message_rules import MessageInput
from cqs.service.send import send, send_batch

from ..context import ActionResult, RequestContext
from ..forms.message import PartlySent, read_draft, read_many
from ..forms.parse import Form
from ..render.formats import counted


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Raises BadInput, PartlySent, and what `send` raises."""
    queue = context.queue("SendMessage")
    if form.word("lines"):
        return await _many(context, form, queue)
    draft = read_draft(form, queue.settings)
    sent = await send(context.console.engine, queue, draft, context.viewer.caller(queue.account).sender_id)
    path = context.links.queue(queue, "send" if form.is_on("again") else f"messages/{sent.message_id}")
    return ActionResult(f"Sent as {sent.message_id}.", path, target=queue.arn, detail=sent.message_id)


async def _many(context: RequestContext, form: Form, queue: Queue) -> ActionResult:
    lines = read_many(form, queue.settings)
    seen = 0
    for batch in batch_lines(lines):
        seen += len(batch)
        unsent, why = await _send(context, queue, [line.message for line in batch])
        if why is not None:
            rest = [line.text for line in (*(batch[place] for place in unsent), *lines[seen:])]
            raise why if len(rest) == len(lines) else PartlySent(len(lines) - len(rest), rest, why)
    text = f"{counted(seen, 'message')} sent."
    return ActionResult(text, context.links.queue(queue, "messages"), target=queue.arn, detail=f"{seen}")


async def _send(context: RequestContext, queue: Queue, batch: list[MessageInput]) -> tuple[list[int], CqsError | None]:
    """The indexes of messages that were not sent, or whose outcome is unknown, and why."""
    try:
        answers = await send_batch(context.console.engine, queue, batch, context.viewer.caller(queue.account).sender_id)
    except CqsError as error:
        return list(range(len(batch))), error
    refused = {place: answer for place, answer in enumerate(answers) if isinstance(answer, SqsError)}
    return list(refused), next(iter(refused.values()), None)
