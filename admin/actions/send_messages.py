"""Sends one message, or many as lines; all are checked before the first is sent."""

from __future__ import annotations

from collections.abc import Iterator

from cqs import limits
from cqs.errors import CqsError, SqsError
from cqs.queue import Queue
from cqs.service.message_rules import MessageInput, size_of
from cqs.service.send import send, send_batch

from ..context import ActionResult, RequestContext
from ..forms.message import PartlySent, numbered_lines, read_draft, read_lines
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
    drafts = read_lines(form.text("lines"), queue.settings)
    lines = [line for _, line in numbered_lines(form.text("lines"))]
    seen = 0
    for batch in _batches(drafts):
        own = lines[seen : seen + len(batch)]
        seen += len(batch)
        unsent, why = await _send(context, queue, batch)
        if why is not None:
            rest = [*(own[place] for place in unsent), *lines[seen:]]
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


def _batches(drafts: list[MessageInput]) -> Iterator[list[MessageInput]]:
    """As many at a time as SQS accepts, by number and by size."""
    batch: list[MessageInput] = []
    size = 0
    for draft in drafts:
        own = size_of(draft)
        if batch and (len(batch) == limits.BATCH_ENTRIES_MAX or size + own > limits.BATCH_SIZE_MAX):
            yield batch
            batch, size = [], 0
        batch.append(draft)
        size += own
    if batch:
        yield batch
