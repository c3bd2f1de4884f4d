"""Edits a message and sends it again, to its own queue or another, and optionally deletes the original."""

from cqs.errors import QueueDoesNotExist
from cqs.model import limits
from cqs.model.queue import Queue, QueueName
from cqs.service.by_id import Edits, resend
from cqs.service.peek import find

from ..context import ActionResult, RequestContext
from ..forms.message import read_draft, restore_unedited
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Sends the edited message to the chosen queue, and deletes the original if the form says so. Raises BadInput,
    ResourceNotFound when the original no longer exists, and what `resend` raises."""
    source = context.queue("ResendMessage")
    is_original_deleted = form.is_on("is_original_deleted")
    if is_original_deleted:
        context.queue("DeleteMessage")
    message_id = context.parts["message"]
    original = (await find(context.console.engine, source, message_id)).message
    with Problems() as problems:
        target = source
        with problems.check("target"):
            target = _find_target(context, source, form.word("target", source.name))
        draft = restore_unedited(read_draft(form, problems, target.settings), original)
        if original.group and form.has("group") and draft.group is None:
            problems.add("group", f"A copy can't be without a group. Enter {original.group} again, or another one.")
    edits = Edits(
        body=draft.body,
        attributes=draft.attributes,
        delay_ms=draft.delay_ms,
        group=draft.group,
        dedup_id=draft.dedup_id,
    )
    sender_id = context.viewer.caller(source.account).sender_id
    resent = await resend(
        context.console.engine, source, target, message_id, edits, sender_id, is_original_deleted=is_original_deleted
    )
    new_id = resent.sent.message_id
    if resent.is_duplicate:
        raise BadInput(f"Not sent: {new_id} has the same deduplication ID. The original remains.", "dedup_id")
    expiry = " The job had expired, and will now run without an expiry." if resent.is_expiry_removed else ""
    gone = " The original was deleted." if resent.is_original_deleted else " The original remains."
    path = context.links.queue(target, f"messages/{new_id}")
    detail = f"{message_id} as {new_id} to {target.name}"
    return ActionResult(f"Sent to {target.name} as {new_id}.{gone}{expiry}", path, target=source.arn, detail=detail)


def _find_target(context: RequestContext, source: Queue, name: str) -> Queue:
    if not limits.QUEUE_NAME.fullmatch(name):
        raise BadInput(f"To: {name[:100]!r} is not a valid queue name." if name else "Enter the queue to send it to.")
    try:
        return context.queue_named(QueueName(source.account, name), "SendMessage")
    except QueueDoesNotExist:
        raise BadInput(f"The queue {name} does not exist.") from None
