"""The form for sending one message, or one per line; empty, or with a message to edit and send again."""

import shlex
from contextlib import suppress

import msgspec
from aiohttp import web

from cqs.errors import AccessDenied, CqsError, QueueDoesNotExist, ResourceNotFound
from cqs.model import limits
from cqs.model.dead_letter_reason import is_added
from cqs.model.pool import DELIVER_AT
from cqs.model.queue import Queue, QueueName, name_of_arn
from cqs.service.peek import find

from ..context import RequestContext
from ..forms.message import KINDS, LINE_FORMATS, LINES_MAX, PartlySent, typed_attributes, write_attributes
from ..forms.parse import Form
from ..snippets import ELLIPSIS, Params, Snippets, named, queue_url, snippets
from .new_queue import NAMES_MAX


class Fields(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the values of the send form, as they are shown or were entered."""

    body: str = ""
    attributes: list[tuple[str, str, str]]
    delay: str = ""
    group: str = ""
    dedup_id: str = ""
    trace_header: str = ""
    lines: str = ""
    line_format: str = ""
    lines_group: str = ""
    target: str = ""
    is_original_deleted: bool = True


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the empty form."""
    queue = context.queue("SendMessage")
    return _page(context, queue, Fields(attributes=write_attributes(None), target=queue.name))


async def edit(context: RequestContext) -> web.StreamResponse:
    """Shows the form, filled with an existing message. A dead letter goes to its source and stays, since the copy has
    neither its source nor its failure."""
    queue = context.queue("ResendMessage")
    context.queue("GetMessage")
    message = (await find(context.console.engine, queue, context.parts["message"][:200])).message
    is_copy = context.query("copy") == "1"
    is_dead = message.source_arn not in (None, "", queue.arn) or any(map(is_added, message.attributes))
    source = name_of_arn(message.source_arn or "")
    home = source.name if source is not None and source.account == queue.account else ""
    target = "" if is_copy else context.query("to") or (home if is_dead else queue.name)
    fields = Fields(
        body=message.body,
        attributes=write_attributes(message),
        group=message.group or "",
        target=target,
        is_original_deleted=not (is_copy or is_dead),
    )
    return _page(context, queue, fields, original=context.parts["message"])


async def retry(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the form again, as it was entered, without what was sent; the form for a new message if the original no
    longer exists."""
    queue = context.queue("SendMessage")
    rest = "\n".join(error.rest) if isinstance(error, PartlySent) else form.text("lines")
    fields = Fields(
        body=form.text("body"),
        attributes=typed_attributes(form),
        delay=form.text("delay"),
        group=form.text("group"),
        dedup_id=form.text("dedup_id"),
        trace_header=form.text("trace_header"),
        lines=rest,
        line_format=form.text("format"),
        lines_group=form.text("lines_group"),
        target=form.text("target", queue.name),
        is_original_deleted=form.is_on("is_original_deleted"),
    )
    original, problem = context.parts.get("message", "")[:200], str(error)
    if original and isinstance(error, ResourceNotFound):
        original, problem = "", f"{error} What you typed can be sent as a new message."
        with suppress(QueueDoesNotExist, AccessDenied):
            queue = context.queue_named(QueueName(queue.account, fields.target or queue.name), "SendMessage")
    heading = "Not all were sent." if isinstance(error, PartlySent) else "Not done."
    return _page(context, queue, fields, original=original, error=problem, heading=heading)


def _page(
    context: RequestContext, queue: Queue, fields: Fields, *, original: str = "", error: str = "", heading: str = ""
) -> web.StreamResponse:
    """Renders the form. `original` is the ID of the message being edited, or "" for a new one."""
    names = [one.name for one in context.console.engine.registry.page(queue.account, "", "", NAMES_MAX)]
    return context.page(
        "send.html",
        status=422 if error else 200,
        queue=queue,
        tab="messages",
        fields=fields,
        original=original,
        schedule=next((name for name, _, _ in fields.attributes if name == DELIVER_AT), ""),
        kinds=KINDS,
        names=names,
        line_formats=LINE_FORMATS,
        error=error,
        error_heading=heading,
        size_max=queue.settings.message_size_max,
        delay_max=limits.DELAY_S_MAX,
        lines_max=LINES_MAX,
        snippets=_snippets(context, queue, original),
        many=_many(context, queue),
    )


def _snippets(context: RequestContext, queue: Queue, original: str) -> Snippets:
    url = queue_url(context, queue)
    if original:
        new: Params = {"MessageId": original, "MessageBody": ELLIPSIS, "DeleteOriginal": True}
        return snippets(context, ("ResendMessage", {"QueueUrl": url, **new}))
    return snippets(context, ("SendMessage", {"QueueUrl": url, **_blank(queue)}))


def _many(context: RequestContext, queue: Queue) -> Snippets:
    entries = [{"Id": str(number), **_blank(queue)} for number in (1, 2)]
    batch = {"QueueUrl": queue_url(context, queue), "Entries": entries}
    words = f"send --lines {shlex.quote(named(context, queue.arn))} < lines.txt"
    return snippets(context, ("SendMessageBatch", batch), cqs=words)


def _blank(queue: Queue) -> dict[str, str]:
    fifo = {"MessageGroupId": ELLIPSIS, "MessageDeduplicationId": ELLIPSIS} if queue.settings.is_fifo else {}
    return {"MessageBody": ELLIPSIS} | fifo
