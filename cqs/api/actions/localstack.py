"""Serves LocalStack's route for viewing messages without receiving them. It joins pages of PeekMessages, and shows them
as the result of a receive."""

import msgspec

from cqs.api.actions.message_attributes import system_attributes, to_wire
from cqs.api.context import Context
from cqs.cache.interface import State
from cqs.model import digests
from cqs.service import peek
from cqs.service.peek import Peeked
from cqs.shapes.messages import Message
from cqs.shapes.peers import ListMessagesRequest, ListMessagesResult

HANDLE = "SQS/BACKDOOR/ACCESS"
"""LocalStack's placeholder for a receipt handle. No action accepts it."""


async def list_messages(context: Context, request: ListMessagesRequest) -> ListMessagesResult:
    """Lists the messages in flight, ready and delayed, in that order, with all their attributes. The last one of a
    truncated list says so too, since SDKs drop members that they do not know. Raises what `cqs.service.peek.peek`
    raises."""
    queue = await context.queue(request.queue_url)
    wanted = {State.IN_FLIGHT: request.show_invisible, State.READY: True, State.DELAYED: request.show_delayed}
    found, is_truncated = await peek.collect(context.engine, queue, [state for state in wanted if wanted[state]])
    messages = [_show(one, request) for one in found]
    if is_truncated and messages:
        last = messages[-1]
        messages[-1] = msgspec.structs.replace(last, attributes=last.attributes | {"IsTruncated": "true"})
    return ListMessagesResult(messages=messages, is_truncated=is_truncated or None)


def _show(peeked: Peeked, request: ListMessagesRequest) -> Message:
    message = peeked.message
    attributes = system_attributes(message, peeked.receive_count, peeked.first_receive_ms)
    attributes.setdefault("ApproximateFirstReceiveTimestamp", "0")
    if request.show_invisible:
        attributes["IsVisible"] = "false" if peeked.state is State.IN_FLIGHT else "true"
    if request.show_delayed:
        attributes["IsDelayed"] = "true" if peeked.state is State.DELAYED else "false"
    return Message(
        message_id=message.message_id,
        receipt_handle=HANDLE,
        md5_of_body=digests.of_body(message),
        body=message.body,
        attributes=attributes,
        md5_of_message_attributes=digests.of_attributes(message.attributes),
        message_attributes=to_wire(message.attributes),
    )
