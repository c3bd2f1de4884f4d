"""One message: its body in several forms, its attributes and its history; the body as a download."""

from aiohttp import web

from cqs.cache.interface import State
from cqs.errors import ResourceNotFound
from cqs.model import digests, ids
from cqs.model.dead_letter_reason import read_failure, remove_failure
from cqs.model.envelopes import read_envelope
from cqs.model.jobs.job_body import read_task
from cqs.model.jobs.job_id import read_job_id
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.service.by_id import Change
from cqs.service.peek import Peeked, find

from ..context import RequestContext
from ..exports import attachment
from ..queries.consumers import find_last_consumer
from ..queries.history import read_journal, read_recent
from ..queries.home import read_home_status
from ..render.bodies import KINDS, attribute_text, format_body
from ..responses import redirect
from ..snippets import Params, Snippets, labelled_snippets, queue_url, snippets

ID_LENGTH_MAX = 200


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the message; if it no longer exists, what is still known about it."""
    if _is_queue_gone(context):
        return redirect(context.links.to("/search", id=_read_id(context)))
    queue = context.queue("GetMessage")
    try:
        found = await _found(context, queue)
    except ResourceNotFound as error:
        return await _gone(context, queue, error)
    message = found.message
    envelope = read_envelope(message.body)
    recent_events = context.console.recent_events
    holders = recent_events.holders(queue, [message.address])
    return context.page(
        "message.html",
        queue=queue,
        tab="messages",
        found=found,
        message=message,
        holder=holders.get(message.address),
        last_consumer=await find_last_consumer(context, queue, found),
        names=await context.names(),
        body=format_body(message.body, context.query("view")),
        envelope=envelope,
        published=format_body(envelope.message, "") if envelope else None,
        kinds=KINDS,
        attributes=[(one, attribute_text(one)) for one in remove_failure(message.attributes)],
        task=read_task(message.body),
        job_id=read_job_id(message),
        failure=read_failure(message.attributes),
        md5=digests.of_body(message),
        history=await read_recent(context, recent_events.follow([message.message_id, ids.text_of(message.address)])),
        expires_ms=message.sent_ms + queue.settings.retention_ms,
        address=ids.text_of(message.address),
        snippets=snippets(context, ("SendMessage", send_params(queue_url(context, queue), message))),
        acts=_acts(context, queue, found),
    )


async def show_journal(context: RequestContext) -> web.StreamResponse:
    """Shows the message's events in the event journal, even if it no longer exists; only on request, because it reads
    files. A page of its own, or a part of the message's page."""
    if _is_queue_gone(context):
        return redirect(context.links.to("/search", id=_read_id(context)))
    queue, address = context.queue("GetMessage"), _read_id(context)
    found, _ = await read_journal(context, address)
    names = await context.names()
    return context.page(
        "journal.html", queue=queue, tab="messages", address=address, found=found, names=names, is_still=True
    )


async def download_body(context: RequestContext) -> web.StreamResponse:
    """Returns the unchanged body as an attachment, which a browser never displays."""
    queue = context.queue("GetMessage")
    message = (await _found(context, queue)).message
    name = f"{queue.name}-{message.message_id}.txt"
    return attachment(message.body.encode("utf-8", "surrogatepass"), name, "application/octet-stream")


def send_params(url: str, message: Message) -> Params:
    """Returns the SendMessage parameters that send the same message again."""
    params: dict[str, object] = {"QueueUrl": url, "MessageBody": message.body}
    if attributes := remove_failure(message.attributes):
        params["MessageAttributes"] = {
            one.name: {
                "DataType": one.data_type,
                "BinaryValue" if one.is_binary else "StringValue": attribute_text(one),
            }
            for one in attributes
        }
    if message.group is not None:
        params["MessageGroupId"] = message.group
    if message.dedup_id is not None:
        params["MessageDeduplicationId"] = message.dedup_id
    return params


def _acts(context: RequestContext, queue: Queue, found: Peeked) -> Snippets:
    url, message_id = queue_url(context, queue), found.message.message_id
    one = {"QueueUrl": url, "MessageIds": [message_id]}
    acts: list[tuple[str, str, Params]] = [("Resend", "ResendMessage", {"QueueUrl": url, "MessageId": message_id})]
    if found.state is State.IN_FLIGHT:
        acts.append(("Make visible now", "ChangeMessages", one | {"Change": Change.REVEAL.value}))
        hide = one | {"Change": Change.HIDE.value, "VisibilityTimeout": 300}
        acts.append(("Hide for longer", "ChangeMessages", hide))
    elif found.state is State.DELAYED and not queue.settings.is_fifo:
        acts.append(("Send now", "ChangeMessages", one | {"Change": Change.HASTEN.value}))
    acts.append(("Delete", "ChangeMessages", one | {"Change": Change.DELETE.value}))
    return labelled_snippets(context, *acts)


async def _gone(context: RequestContext, queue: Queue, error: ResourceNotFound) -> web.StreamResponse:
    address = _read_id(context)
    return context.page(
        "message_gone.html",
        status=404,
        queue=queue,
        where=await read_home_status(context, queue),
        tab="messages",
        address=address,
        history=await read_recent(context, context.console.recent_events.follow([address])),
        names=await context.names(),
        problem=error.text,
        doubt=error.hint,
    )


def _read_id(context: RequestContext) -> str:
    return context.parts["message"][:ID_LENGTH_MAX].lower()


def _is_queue_gone(context: RequestContext) -> bool:
    """Returns whether a page was asked for with a message's id, in a missing queue of an account that the viewer
    sees."""
    name = QueueName(context.parts["account"], context.parts["queue"])
    is_id = ids.parse(_read_id(context)) is not None
    is_missing = context.viewer.sees(name.account) and not context.console.engine.registry.has(name)
    return is_id and is_missing and not context.is_refresh


async def _found(context: RequestContext, queue: Queue) -> Peeked:
    return await find(context.console.engine, queue, context.parts["message"][:ID_LENGTH_MAX])
