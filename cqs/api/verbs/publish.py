"""Serves Publish and PublishBatch."""

import asyncio
import re
from collections.abc import Sequence
from operator import attrgetter

from cqs.api.actions import parameters
from cqs.api.actions.message_attributes import TRACE_ID, find_trace_header, parse_value
from cqs.api.actions.sns.lookup import find_topic
from cqs.api.admission import name_target
from cqs.api.call import LARGE_BYTES, PARKED, Call, Group, Outcome, Verb, weigh
from cqs.api.gate import authorize_request
from cqs.api.invocations import read_attempt, read_invocation
from cqs.api.peer_names import translate_arn
from cqs.api.producers import name_producer
from cqs.errors import EmptyBatchRequest, InvalidParameter, SqsError, TooManyEntriesInBatchRequest
from cqs.model import limits
from cqs.model.message import format_sequence
from cqs.model.topic import Notification, Published
from cqs.service.queue_rules import FIFO_SUFFIX
from cqs.service.topics.publish import Origin, Result, publish_all
from cqs.service.topics.registry import CompiledTopic
from cqs.shapes import topics as shapes

_PHONE_NUMBER = re.compile(r"\+?[0-9]{1,15}")
_NO_SMS = "This server sends no SMS"


def divide(_: None, calls: list[Call]) -> list[Group[None]]:
    """Makes one group. A retry, a large request and each publish to a FIFO topic is a group by itself."""
    given = calls[0].given
    is_fifo = (getattr(given, "target_arn", None) or given.topic_arn or "").endswith(FIFO_SUFFIX)
    shared, groups = [], []
    for call in calls:
        if call.engine.tuning.is_retry_dedup_on:
            call.call_id, call.attempt = read_attempt(call.request, call.head)
        if is_fifo or call.attempt > 1 or len(call.request.body) > LARGE_BYTES:
            groups.append(Group(None, [call]))
        else:
            shared.append(call)
    return [Group(None, shared), *groups] if shared else groups


async def serve(groups: list[Group[None]]) -> list[Outcome]:
    """Sends a copy of each message to each matching subscriber of the topic. Raises as `publish_all`."""
    (group,) = groups
    engine, compiled, publishes = group.calls[0].engine, None, []
    for call in group.calls:
        try:
            if compiled is None or "Policy" in compiled.topic.attributes:
                compiled = await _find_topic(call)
            publishes.append((_list_notifications(call), _describe_origin(call)))
        except SqsError as error:
            group.end(call, error)
    if compiled is None or not publishes:
        return []
    results = await publish_all(engine, compiled, publishes)
    return [_to_outcome(call, result) for call, result in zip(group.calls, results, strict=True)]


async def _find_topic(call: Call) -> CompiledTopic:
    """Returns the call's topic, after checking that the caller may publish to it."""
    given = call.given
    if call.caller.policy:
        await authorize_request(call, call.operation.action, given)
    if call.action != "Publish":
        return await find_topic(call, translate_arn(call, given.topic_arn))
    parameter, arn = _choose_destination(given)
    return await find_topic(call, translate_arn(call, arn), parameter)


def _choose_destination(given: shapes.PublishInput) -> tuple[str, str]:
    """Returns the parameter that names the topic, and its value. Raises InvalidParameter."""
    topic, target, phone = given.topic_arn, given.target_arn, given.phone_number
    if (topic and target) or (phone and (topic or target)):
        first, second = "TopicArn" if topic else "TargetArn", "PhoneNumber" if phone else "TargetArn"
        raise InvalidParameter(f"{first} Reason: Both {first} and {second} specified. Use only one or the other.")
    if phone:
        reason = _NO_SMS if _PHONE_NUMBER.fullmatch(phone) else f"{phone} is not valid to publish to"
        raise InvalidParameter(f"PhoneNumber Reason: {reason}")
    if target and ":sns:" in target and target.count(":") == 6:
        hint = "This is the ARN of a subscription. Give that of its topic."
        raise InvalidParameter(f"TargetArn Reason: {target} is not valid to publish to", hint)
    if target:
        return "TargetArn", target
    if topic is None:
        raise InvalidParameter("TopicArn or TargetArn Reason: no value for required parameter")
    return "TopicArn", topic


def _list_notifications(call: Call) -> list[Notification]:
    entries: Sequence[shapes.PublishedMessage] = [call.given]
    if call.action != "Publish":
        entries = call.given.publish_batch_request_entries
        if not entries:
            raise EmptyBatchRequest("PublishBatchRequestEntry")
        if len(entries) > limits.BATCH_ENTRIES_MAX:
            raise TooManyEntriesInBatchRequest(len(entries))
        parameters.check_ids(call.given.publish_batch_request_entries)
    trace_header = find_trace_header(call.head) if TRACE_ID in call.head else None
    return [
        Notification(
            message=one.message,
            subject=one.subject,
            structure=one.message_structure or None,
            attributes=tuple(
                [
                    parse_value(name, value.data_type, value.string_value, value.binary_value)
                    for name, value in one.message_attributes.items()
                ]
            ),
            group=one.message_group_id,
            dedup_id=one.message_deduplication_id,
            trace_header=trace_header,
        )
        for one in entries
    ]


def _describe_origin(call: Call) -> Origin:
    producer = name_producer(call.caller, call.request, call.head, call.proxies)
    invocation = read_invocation(call.request, call.head, call.caller) if call.call_id else None
    return Origin(call.access.mode, call.base_urls.of(call.head), producer, invocation, call.action != "Publish")


async def _await_outcome(call: Call, task: asyncio.Task[Result]) -> Outcome:
    return _to_outcome(call, await task)


def _to_outcome(call: Call, published: Result | asyncio.Task[Result]) -> Outcome:
    if isinstance(published, asyncio.Task):
        row = call.operation.action
        call.permit = call.executor.admission.create_permit(call.caller.account, row, name_target(call.given))
        call.permit.resize(weigh([call]))  # That of its group ends now.
        call.executor.start(call, _await_outcome(call, published))
        return PARKED
    if isinstance(published, Exception):
        return published
    if call.action == "Publish":
        (one,) = published
        assert isinstance(one, Published)
        return shapes.PublishResponse(message_id=one.message_id, sequence_number=format_sequence(one.sequence))
    answer = shapes.PublishBatchResponse(successful=[], failed=[])
    for entry, one in zip(call.given.publish_batch_request_entries, published, strict=True):
        if isinstance(one, Published):
            sequence = format_sequence(one.sequence)
            answer.successful.append(
                shapes.PublishBatchResultEntry(id=entry.id, message_id=one.message_id, sequence_number=sequence)
            )
        else:
            answer.failed.append(
                shapes.BatchResultErrorEntry(id=entry.id, code="InvalidParameter", message=one.text, sender_fault=True)
            )
    return answer


PUBLISH = Verb(attrgetter("given.topic_arn", "given.target_arn", "given.phone_number"), divide, serve, is_send=True)
PUBLISH_BATCH = Verb(attrgetter("given.topic_arn"), divide, serve, is_send=True).for_batches()
