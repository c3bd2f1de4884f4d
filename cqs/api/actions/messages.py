"""Serves SendMessage, ReceiveMessage, PopMessages, DeleteMessage, ChangeMessageVisibility."""

from collections.abc import Sequence
from functools import partial
from time import perf_counter_ns

import msgspec

from cqs.api.actions import parameters
from cqs.api.actions.message_attributes import (
    AttributeFilter,
    find_trace_header,
    parse_attributes,
    parse_trace_header,
    to_wire,
)
from cqs.api.context import Context
from cqs.api.invocations import identify_messages, identify_receives, read_attempt
from cqs.api.patience import receive_patiently
from cqs.api.request import HELD, read_held_ms
from cqs.model import digests, ids
from cqs.model.identity import Caller
from cqs.model.invocation import Invocation
from cqs.model.limits import EXPLAIN_EMPTY, REQUIRE_LEASE
from cqs.model.message import Message as StoredMessage
from cqs.model.message import format_sequence
from cqs.model.queue import Queue
from cqs.service import delete, held_back, receive, send, visibility
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.receive import Delivery, ReceiveRequest
from cqs.shapes.batches import SendMessageBatchRequestEntry
from cqs.shapes.extensions import PopMessagesRequest
from cqs.shapes.messages import (
    DeleteMessageRequest,
    HeldBackResult,
    Message,
    ReceiveMessageRequest,
    ReceiveMessageResult,
    SendMessageRequest,
    SendMessageResult,
)
from cqs.shapes.pools import SentResult
from cqs.shapes.visibility import ChangeMessageVisibilityRequest
from cqs.util.fair_semaphore import Permit

SYSTEM_ATTRIBUTES = frozenset(
    {
        "SenderId",
        "SentTimestamp",
        "ApproximateReceiveCount",
        "ApproximateFirstReceiveTimestamp",
        "SequenceNumber",
        "MessageDeduplicationId",
        "MessageGroupId",
        "AWSTraceHeader",
        "DeadLetterQueueSourceArn",
    }
)


async def send_message(context: Context, request: SendMessageRequest) -> SendMessageResult:
    """Stores one message, and returns its id and digests. Raises what `cqs.service.send.send` raises."""
    queue = await context.queue(request.queue_url)
    (identity,) = identify(context, queue, [request])
    message = parse_message(context.engine, queue, request, find_trace_header(context.head), identity)
    sent = await send.send(context.engine, queue, message, context.caller.sender_id, context.name_producer(queue))
    return to_send_result(request, sent)


def to_send_result(request: SendMessageRequest, sent: send.Sent) -> SendMessageResult:
    """Builds the response to a send. Only that of a duplicate has members beyond AWS's."""
    return (partial(SentResult, duplicate=True, job_id=sent.job_id) if sent.is_duplicate else SendMessageResult)(
        message_id=sent.message_id,
        md5_of_message_body=sent.md5_of_body,
        md5_of_message_attributes=sent.md5_of_attributes,
        md5_of_message_system_attributes=sent.md5_of_system_attributes if request.message_system_attributes else "",
        sequence_number=format_sequence(sent.sequence) if sent.sequence else "",
    )


async def receive_message(
    context: Context, request: ReceiveMessageRequest, is_pop: bool = False
) -> ReceiveMessageResult:
    """Leases messages to the caller, and in a long poll waits for some. Raises what `cqs.service.receive.receive`
    raises. The messages go back to the queue if the answer can't be delivered, unless they were popped. A receive that
    waited returns only what its caller may still receive at that time. While the server is behind, a receive
    waits and is answered empty (`cqs.api.patience`)."""
    queue = await context.queue(request.queue_url)

    def is_still_wanted() -> bool:
        context.confirm(queue)
        return context.client.is_client_there()

    options = parse_receive(context.engine, request, queue, context.caller, context.permit, is_pop)
    if not context.client.is_client_there():
        return ReceiveMessageResult(messages=[])
    if context.engine.tuning.is_retry_dedup_on:
        call_id, attempt = read_attempt(context.head)
        invocations = identify_receives(context.request, [call_id], context.caller, attempt)
        options = msgspec.structs.replace(options, invocations=invocations)
    wait_ms, began_ns = receive.get_wait_ms(queue, options), perf_counter_ns()
    if HELD in context.head or context.request.waited_ms:  # The client's timeout has been running.
        left_ms = wait_ms - read_held_ms(context.head) - context.request.waited_ms
        options = msgspec.structs.replace(options, wait_ms=max(0, left_ms))
    deliveries = await receive_patiently(context, queue, options, is_still_wanted)
    if consumers := context.engine.consumers:
        action, took_ms = "PopMessages" if is_pop else "ReceiveMessage", (perf_counter_ns() - began_ns) // 1_000_000
        consumers.count(queue, action, options.count_max, wait_ms, context.request.waited_ms + took_ms, not deliveries)
    if deliveries:
        context.deliveries = deliveries
        context.undelivered = partial(receive.release, context.engine, queue, deliveries, options.attempt_id)
    elif EXPLAIN_EMPTY in (request.message_attribute_names or ()) and context.client.is_client_there():
        if context.permit is not None:
            context.permit.resize(0)
        return HeldBackResult(held_back=await held_back.explain(context.engine, queue) or "")
    return ReceiveMessageResult(messages=to_messages(request, deliveries) if deliveries else [])


def parse_receive(
    engine: Engine,
    request: ReceiveMessageRequest,
    queue: Queue,
    caller: Caller,
    permit: Permit | None,
    is_pop: bool = False,
) -> ReceiveRequest:
    """Converts the parameters of a receive into the service's options. Raises InvalidParameterValue."""
    return ReceiveRequest(
        count_max=parameters.receive_count(request.max_number_of_messages),
        visibility_ms=request.visibility_timeout and parameters.optional_visibility_ms(request.visibility_timeout),
        wait_ms=request.wait_time_seconds and parameters.wait_ms(request.wait_time_seconds),
        attempt_id=(request.receive_request_attempt_id or "") if queue.settings.is_fifo else "",
        receiver_id=caller.sender_id,
        account=caller.account,
        is_pop=is_pop,
        needs_lease=REQUIRE_LEASE in (request.message_attribute_names or ()),
        permit=permit,
        reserves_late=engine.cluster.router is not None,
    )


async def pop_messages(context: Context, request: PopMessagesRequest) -> ReceiveMessageResult:
    """Receives as `receive_message` does, but deletes the messages before it returns them."""
    return await receive_message(context, ReceiveMessageRequest(**msgspec.structs.asdict(request)), is_pop=True)


async def delete_message(context: Context, request: DeleteMessageRequest) -> None:
    """Deletes the message of a receipt handle. Raises what `cqs.service.delete.delete` raises."""
    queue = await context.queue(request.queue_url)
    if consumers := context.engine.consumers:
        consumers.count(queue, "DeleteMessage", 1)
    await delete.delete(context.engine, queue, request.receipt_handle)


def identify(
    context: Context, queue: Queue, entries: Sequence[SendMessageRequest | SendMessageBatchRequestEntry]
) -> Sequence[tuple[Invocation, bytes] | None]:
    """Returns what `parse_message` needs to make a retry of each message known. FIFO sends have their own ids."""
    if not context.engine.tuning.is_retry_dedup_on or queue.settings.is_fifo:
        return [None] * len(entries)
    call_id, attempt = read_attempt(context.head)
    return identify_messages(call_id, context.caller, queue.uid, entries, attempt) or [None] * len(entries)


def parse_message(
    engine: Engine,
    queue: Queue,
    request: SendMessageRequest | SendMessageBatchRequestEntry,
    trace_header: str | None,
    identity: tuple[Invocation, bytes] | None = None,
) -> MessageInput:
    """Converts a send, or an entry of a batch, into the service's input. `trace_header` is for a message without one of
    its own, and `identity` is from `identify_messages`. Raises InvalidParameterValue for errors in the wire format; the
    service checks the rest."""
    invocation, md5 = identity or (None, b"")
    return MessageInput(
        body=request.message_body,
        attributes=parse_attributes(request.message_attributes) if request.message_attributes else (),
        delay_ms=None
        if request.delay_seconds is None
        else parameters.delay_ms(request.delay_seconds, send.get_delay_s_max(engine, queue)),
        trace_header=parse_trace_header(request.message_system_attributes)
        if request.message_system_attributes
        else trace_header,
        group=request.message_group_id,
        dedup_id=request.message_deduplication_id,
        md5=md5,
        invocation=invocation,
    )


def _wanted_system(request: ReceiveMessageRequest) -> frozenset[str]:
    """Returns the names in AttributeNames and MessageSystemAttributeNames, combined. Unknown names select nothing."""
    if not request.attribute_names and not request.message_system_attribute_names:
        return frozenset()
    names = frozenset((*(request.attribute_names or ()), *(request.message_system_attribute_names or ())))
    return SYSTEM_ATTRIBUTES if "All" in names or "ALL" in names else names


def to_messages(request: ReceiveMessageRequest, deliveries: Sequence[Delivery]) -> list[Message]:
    """Converts deliveries to their wire form, with the attributes that the request names."""
    wanted_system = _wanted_system(request)
    wanted = AttributeFilter(request.message_attribute_names) if request.message_attribute_names else None
    address_texts = ids.texts_of([delivery.message.address for delivery in deliveries])
    messages = []
    for place, delivery in enumerate(deliveries):
        stored = delivery.message
        chosen = wanted.select(stored.attributes) if wanted is not None and stored.attributes else ()
        message = Message(
            message_id=stored.moved_id or address_texts[place],
            receipt_handle=delivery.handle,
            md5_of_body=digests.of_body(stored),
            body=stored.body,
            attributes=_wanted_attributes(delivery, wanted_system) if wanted_system else {},
            md5_of_message_attributes=digests.of_attributes(chosen) if chosen else "",
            message_attributes=to_wire(chosen) if chosen else {},
        )
        messages.append(message)
    return messages


def _wanted_attributes(delivery: Delivery, wanted: frozenset[str]) -> dict[str, str]:
    received = delivery.received
    known = system_attributes(delivery.message, received.receive_count, received.first_receive_ms)
    return {name: value for name, value in known.items() if name in wanted}


def system_attributes(message: StoredMessage, receive_count: int, first_receive_ms: int) -> dict[str, str]:
    """Returns all system attributes that the message has. `receive_count` and `first_receive_ms` are those in its
    queue; the reported values also include the queues that received it before it became a dead letter."""
    receive_count += message.earlier_receives
    known = {
        "SenderId": message.sender_id,
        "SentTimestamp": str(message.sent_ms),
        "ApproximateReceiveCount": str(receive_count),
        "ApproximateFirstReceiveTimestamp": str(message.earlier_first_ms or first_receive_ms) if receive_count else "",
        "SequenceNumber": format_sequence(message.sequence) if message.dedup_id else "",  # only FIFO messages have both
        "MessageDeduplicationId": message.dedup_id or "",
        "MessageGroupId": message.group or "",
        "AWSTraceHeader": message.trace_header or "",
        "DeadLetterQueueSourceArn": message.source_arn or "",
    }
    return {name: value for name, value in known.items() if value}


async def change_message_visibility(context: Context, request: ChangeMessageVisibilityRequest) -> None:
    """Sets for how long from now a received message stays hidden."""
    queue = await context.queue(request.queue_url)
    timeout_ms = parameters.visibility_ms(request.visibility_timeout)
    if consumers := context.engine.consumers:
        consumers.count(queue, "ChangeMessageVisibility", 1)
    await visibility.change(context.engine, queue, request.receipt_handle, timeout_ms, context.read_invocation())
