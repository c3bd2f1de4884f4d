"""Serves ReceiveMessage, and PopMessages, which deletes the messages before it returns them.

Received messages go back to the queue if the answer can't be delivered. A receive that has waited returns only what its
caller may still receive at that time. While the server is behind, a receive pauses and polls again, and is answered
empty if its wait ends first (`cqs.api.patience`).
"""

from collections.abc import Sequence
from operator import attrgetter
from time import perf_counter_ns
from typing import Any

from msgspec.structs import asdict

from cqs.api import patience
from cqs.api.actions import parameters
from cqs.api.actions.message_attributes import AttributeFilter, name_system_attributes, system_attributes, to_wire
from cqs.api.call import MESSAGES_MAX, PARKED, Call, Group, Outcome, Verb
from cqs.api.invocations import digest_receive, identify_receive
from cqs.api.request import HELD, read_held_ms
from cqs.errors import CqsError
from cqs.model import digests, ids
from cqs.model.limits import EXPLAIN_EMPTY, REQUIRE_LEASE
from cqs.model.queue import Queue
from cqs.service import held_back, receive
from cqs.service.receive import Delivery, ReceiveRequest
from cqs.shapes.messages import HeldBackResult, Message, ReceiveMessageRequest, ReceiveMessageResult
from cqs.telemetry.metrics.consumers import HANDLES_MAX

_NOTHING = ReceiveMessageResult(messages=[])
_NO_ATTRIBUTES: dict[str, Any] = {}


def divide(queue: Queue, calls: list[Call]) -> list[Group[Queue]]:
    """Divides equal requests into groups that ask for MESSAGES_MAX messages at most. A receive that can't share a poll
    (`cqs.service.receive`), or that has used a part of its wait, is a group by itself."""
    first, equal, groups, alone = calls[0], [], [], []
    is_new, is_pop = first.polled_s is None, first.action == "PopMessages"
    if is_new and is_pop:
        for call in calls:
            call.given = ReceiveMessageRequest(**asdict(call.given))
    given, is_identified = first.given, is_new and first.engine.tuning.is_retry_dedup_on
    digest = digest_receive(first.request, first.caller) if is_identified else b""
    has_attempt_id = queue.settings.is_fifo and given.receive_request_attempt_id
    is_shared = not (is_pop or queue.is_single_delivery or queue.layout or has_attempt_id)
    for call in calls:
        if is_identified:
            call.invocation = identify_receive(call.request, call.head, digest)
        is_retry = call.invocation is not None and call.invocation.attempt > 1
        if not is_shared or call.is_alone or is_retry or call.waited_ms or HELD in call.head:
            alone.append(Group(queue, [call]))
        else:
            equal.append(call)
    size = MESSAGES_MAX // (given.max_number_of_messages or 1)
    while len(equal) > size > 0:
        groups.append(Group(queue, equal[:size]))
        del equal[:size]
    return [*groups, Group(queue, equal), *alone] if equal else alone


async def serve(groups: list[Group[Queue]]) -> Sequence[Outcome]:
    """Polls once for the calls, and parks those that are to go on. Raises InvalidParameterValue."""
    (group,) = groups
    queue, first = group.target, group.calls[0]
    engine, request = first.engine, _parse(first, queue)
    group.permit = request.permit
    if first.wait is not None:
        for call in group.calls:
            call.target = queue
    elif not _prepare(group):
        return []
    calls = group.calls
    try:
        found = await (receive.resume_all if first.wait else receive.receive_all)(engine, queue, request, calls)
    except CqsError as error:
        return [_meet_error(call, queue, request, error) for call in calls]
    deliveries = [one for share in found if type(share) is list for one in share]
    try:
        messages = _to_messages(queue, first.given, deliveries) if deliveries else []
    except Exception as error:  # It must not fail the calls that have been resumed.
        return [PARKED if share is None else error for share in found]
    outcomes: list[Outcome] = []
    end, holders = 0, engine.metrics.consumers.by_handle
    for share in found:
        call = calls[len(outcomes)]
        if not isinstance(share, list):
            outcomes.append(share or PARKED)
        elif share:
            start, end, call.deliveries = end, end + len(share), share
            call.tally.received += end - start
            for one in share:
                if one.received.is_pop:
                    call.tally.deleted += 1
                else:
                    holders[one.handle] = call.tally
            if engine.consumers is not None:
                _count(call, queue, is_empty=False)
            outcomes.append(ReceiveMessageResult(messages=messages[start:end]))
        else:
            outcomes.append(_end_empty(call, queue))
    if len(holders) > HANDLES_MAX:
        engine.metrics.consumers.drop_old_handles()
    return outcomes


def _parse(call: Call, queue: Queue) -> ReceiveRequest:
    """Converts the parameters of a receive into the service's request. Raises InvalidParameterValue."""
    given, caller = call.given, call.caller
    count, visibility_ms, wait_ms = parameters.read_receive(
        given.max_number_of_messages, given.visibility_timeout, given.wait_time_seconds
    )
    if call.waited_ms or HELD in call.head:  # The client's timeout has been running.
        wait_ms = max(0, _get_wait_ms(call, queue) - call.waited_ms)
    return ReceiveRequest(
        count,
        visibility_ms,
        wait_ms,
        attempt_id=(given.receive_request_attempt_id or "") if queue.settings.is_fifo else "",
        receiver_id=caller.sender_id,
        account=caller.account,
        is_pop=call.action == "PopMessages",
        permit=call.executor.admission.create_permit(caller.account, call.operation.action, queue.name),
        reserves_late=call.engine.cluster.router is not None,
        needs_lease=REQUIRE_LEASE in (given.message_attribute_names or ()),
    )


def _prepare(group: Group[Queue]) -> bool:
    """Ends the receives whose clients are gone, and gives the others what they need to be resumed. Returns
    whether any is left."""
    now_s, head, peer = group.calls[0].engine.clock.monotonic_s(), None, ""
    for call in group.calls:
        call.target = group.target
        if call.polled_s is None:
            if call.head is not head or call.request.peer != peer:
                head, peer, tally = call.head, call.request.peer, call.find_tally(group.target)
                tally.polled_s = now_s
            call.polled_s, call.tally = now_s, tally
        if not call.client.is_client_there():
            group.end(call, _NOTHING)
    return bool(group.calls)


def _get_wait_ms(call: Call, queue: Queue) -> int:
    """Returns how long the receive may wait on this server."""
    given = call.given
    *_, wait_ms = parameters.read_receive(
        given.max_number_of_messages, given.visibility_timeout, given.wait_time_seconds
    )
    return max(0, (queue.settings.receive_wait_ms if wait_ms is None else wait_ms) - read_held_ms(call.head))


def _meet_error(call: Call, queue: Queue, request: ReceiveRequest, error: CqsError) -> Outcome:
    if failure := patience.find_failure(call, queue, request, error):
        return failure
    call.held_up_by = error.with_traceback(None)  # Its frames may hold messages.
    call.executor.start(call, _wait_for_server(call, queue))
    return PARKED


async def _wait_for_server(call: Call, queue: Queue) -> Outcome:
    if not await patience.pause(call, queue, _get_wait_ms(call, queue)):
        return _end_empty(call, queue)
    call.resume()
    return PARKED


def _end_empty(call: Call, queue: Queue) -> Outcome:
    if call.engine.consumers is not None:
        _count(call, queue, is_empty=True)
    if EXPLAIN_EMPTY in (call.given.message_attribute_names or ()) and call.client.is_client_there():
        call.executor.start(call, _explain_empty(call, queue))
        return PARKED
    return _NOTHING


async def _explain_empty(call: Call, queue: Queue) -> Outcome:
    return HeldBackResult(held_back=await held_back.explain(call.engine, queue) or "")


def _count(call: Call, queue: Queue, *, is_empty: bool) -> None:
    """Tells the journal of a receive that has ended."""
    assert call.engine.consumers is not None
    given, took_ms = call.given, (perf_counter_ns() - call.started_ns) // 1_000_000
    wait_ms = queue.settings.receive_wait_ms if given.wait_time_seconds is None else given.wait_time_seconds * 1_000
    call.engine.consumers.count(queue, call.action, given.max_number_of_messages or 1, wait_ms, took_ms, is_empty)


def _to_messages(queue: Queue, request: ReceiveMessageRequest, deliveries: Sequence[Delivery]) -> list[Message]:
    """Converts deliveries to their wire form, with the attributes that the request names."""
    is_asked = request.attribute_names or request.message_system_attribute_names
    wanted_system = name_system_attributes(request) if is_asked else None
    wanted = AttributeFilter(request.message_attribute_names) if request.message_attribute_names else None
    address_texts = ids.texts_of([delivery.message.address for delivery in deliveries])
    messages: list[Message] = []
    for delivery in deliveries:
        stored = delivery.message
        chosen = wanted.select(stored.attributes) if wanted is not None and stored.attributes else ()
        message = Message(
            message_id=stored.moved_id or address_texts[len(messages)],
            receipt_handle=delivery.handle,
            md5_of_body=(stored.md5 or digests.raw_of_body(stored.body)).hex(),
            body=stored.body,
            attributes=_select_system_attributes(queue, delivery, wanted_system) if wanted_system else _NO_ATTRIBUTES,
            md5_of_message_attributes=digests.of_attributes(chosen) if chosen else "",
            message_attributes=to_wire(chosen) if chosen else _NO_ATTRIBUTES,
        )
        messages.append(message)
    return messages


def _select_system_attributes(queue: Queue, delivery: Delivery, wanted: frozenset[str]) -> dict[str, str]:
    received = delivery.received
    known = system_attributes(delivery.message, received.receive_count, received.first_receive_ms)
    redrive = queue.settings.redrive
    if redrive and received.receive_count > redrive.receive_count_max and queue.is_own_dead_letter_queue:
        known.setdefault("DeadLetterQueueSourceArn", queue.arn)
    return {name: value for name, value in known.items() if name in wanted}


RECEIVE = Verb(attrgetter("request.body", "request.target", "codec"), divide, serve)
