"""Sends one message, or many as lines; all are checked before the first is sent."""

from collections.abc import Sequence

from msgspec.structs import replace

from cqs.errors import CqsError, QueueFull
from cqs.model import ids, limits
from cqs.model.queue import Queue
from cqs.service.message_lines import batch_lines
from cqs.service.message_rules import MessageInput
from cqs.service.send import Sent, send_batch
from cqs.util.plural import plural

from ..context import ActionResult, RequestContext
from ..forms.message import PartlySent, add_dedup_id, read_draft, read_many
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems
from ..render.formats import counted

_WINDOW = f"in the last {counted(limits.DEDUP_WINDOW_MS // 60_000, 'minute')}"


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Sends the form's message, or one for each of its lines. Raises BadInput, also for a single message that is a
    duplicate; PartlySent; and what `send_batch` raises."""
    queue = context.queue("SendMessage")
    if form.text("lines"):
        return await _many(context, form, queue)
    with Problems() as problems:
        draft = add_dedup_id(read_draft(form, problems, queue.settings), queue.settings)
    (sent,) = await _send(context, queue, [draft])
    if isinstance(sent, CqsError):
        raise sent
    if sent.is_duplicate and queue.settings.is_fifo:
        same = "deduplication id" if draft.dedup_id else "body"
        text = f"Not sent: {sent.message_id} was sent with the same {same} {_WINDOW}. Enter a new deduplication id."
        raise BadInput(text, "dedup_id")
    if sent.is_duplicate:
        raise BadInput(f"Not sent: {sent.message_id} has the same key. Edit that message, or change the key.")
    path = context.links.queue(queue, "send" if form.is_on("again") else f"messages/{sent.message_id}")
    return ActionResult(f"Sent as {sent.message_id}.", path, target=queue.arn, detail=sent.message_id)


async def _many(context: RequestContext, form: Form, queue: Queue) -> ActionResult:
    lines = read_many(form, queue.settings)
    seen = stored = duplicates = 0
    for batch in batch_lines(lines):
        seen += len(batch)
        answers = await _send(context, queue, [line.message for line in batch])
        stored += sum(isinstance(one, Sent) and not one.is_duplicate for one in answers)
        duplicates += sum(isinstance(one, Sent) and one.is_duplicate for one in answers)
        if why := next((one for one in answers if isinstance(one, CqsError)), None):
            if not (stored or duplicates or isinstance(why, QueueFull)):
                raise why
            unsent = [line for line, one in zip(batch, answers, strict=True) if isinstance(one, CqsError)]
            outcome = f"{stored:,} of {len(lines):,} {plural(stored, 'was', 'were')} sent."
            rest = [line.text for line in (*unsent, *lines[seen:])]
            raise PartlySent(outcome + _describe_duplicates(queue, duplicates), rest, why)
    text = f"{counted(stored, 'message')} sent.{_describe_duplicates(queue, duplicates)}"
    path = context.links.queue(queue, "messages")
    return ActionResult(text, path, target=queue.arn, detail=f"{stored}", is_warning=duplicates > 0)


def _describe_duplicates(queue: Queue, count: int) -> str:
    why = f"had the same deduplication id or body {_WINDOW}" if queue.settings.is_fifo else "has the same key"
    return f" {counted(count, 'was', 'were')} not stored, because another message {why}." if count else ""


async def _send(context: RequestContext, queue: Queue, batch: list[MessageInput]) -> Sequence[Sent | CqsError]:
    """Sends the batch, and returns a result for each message. An error stands for a message that was not sent, or whose
    outcome is unknown. Unlike in the API, `is_duplicate` is also set for a FIFO queue."""
    engine = context.console.engine
    before = engine.addresses.next(engine.store.partition_count)
    try:
        answers = await send_batch(engine, queue, batch, context.viewer.caller(queue.account).sender_id)
    except CqsError as error:
        return [error] * len(batch)
    seen: set[str] = set()
    for place, one in enumerate(answers):
        if queue.settings.is_fifo and isinstance(one, Sent):  # A duplicate is answered with the id of the first.
            is_new = one.message_id not in seen and (ids.parse(one.message_id) or 0) > before
            answers[place] = replace(one, is_duplicate=not is_new)
            seen.add(one.message_id)
    return answers
