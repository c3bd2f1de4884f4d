"""Serves SendMessage and SendMessageBatch."""

from collections.abc import Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from cqs.api.actions import parameters
from cqs.api.actions.message_attributes import (
    TRACE_ID,
    digest_as_sent,
    find_trace_header,
    parse_attributes,
    parse_trace_header,
)
from cqs.api.call import LARGE_BYTES, Call, Group, Outcome, Verb
from cqs.api.errors import RequestEntityTooLarge
from cqs.api.invocations import identify_messages, read_attempt
from cqs.errors import (
    NO_DEDUP_ID,
    BatchRequestTooLong,
    InvalidParameterValue,
    MissingParameter,
    SqsError,
    UnsupportedOperation,
)
from cqs.model import limits
from cqs.model.invocation import Invocation
from cqs.model.message import format_sequence
from cqs.model.queue import Queue
from cqs.service import send
from cqs.service.message_rules import MessageInput, size_of
from cqs.service.pools.rules import KEY
from cqs.service.send import Sent
from cqs.shapes.batches import (
    BatchResultErrorEntry,
    SendMessageBatchRequestEntry,
    SendMessageBatchResult,
    SendMessageBatchResultEntry,
)
from cqs.shapes.messages import SendMessageRequest, SendMessageResult
from cqs.shapes.pools import SentEntry, SentResult

_BACKSLASH = ord("\\")
_HUGE_BYTES = 2 * limits.MESSAGE_SIZE_MAX
"""SQS refuses a message of this size with status 413, whatever else is wrong with it."""
type _Entry = SendMessageRequest | SendMessageBatchRequestEntry


class _Batch(NamedTuple):
    """Holds a batch that was read. `checked` has each valid entry with its message, and `failed` the others."""

    checked: list[tuple[SendMessageBatchRequestEntry, MessageInput]]
    failed: list[BatchResultErrorEntry]


def divide(queue: Queue, calls: list[Call]) -> list[Group[Queue]]:
    """Makes a group for each producer of a sharded queue, and otherwise one. A large request is a group by itself, and
    so is a send that may wait. A retry waits for its other attempts, and a send with a pool's key waits for another
    sender. In a cluster, a FIFO send waits for an id that a dead node has reserved."""
    engine, is_fifo = calls[0].engine, queue.settings.is_fifo
    is_identified = engine.tuning.is_retry_dedup_on and not is_fifo
    may_wait = is_fifo and not engine.cluster.is_standalone
    shared, groups = [], []
    for call in calls:
        if is_identified:
            call.call_id, call.attempt = read_attempt(call.request, call.head)
        if may_wait or call.attempt > 1 or len(call.request.body) > LARGE_BYTES or (queue.pool and _has_key(call)):
            groups.append(Group(queue, [call]))
        else:
            shared.append(call)
    if queue.layout is not None:
        by_producer: dict[str, list[Call]] = {}
        for call in shared:
            by_producer.setdefault(call.name_producer(queue), []).append(call)
        return [Group(queue, own) for own in by_producer.values()] + groups
    is_bounded = queue.flow is not None and queue.flow.messages_max is not None
    is_joinable = not is_bounded and send.is_joinable(engine, queue, is_fifo=is_fifo)
    commit = ("FIFO sends" if is_fifo else "sends") if is_joinable else ""
    return [Group(queue, shared, commit), *groups] if shared else groups


def _has_key(call: Call) -> bool:
    return any(KEY in (entry.message_attributes or ()) for entry in getattr(call.given, "entries", [call.given]))


async def serve(groups: list[Group[Queue]]) -> list[Outcome]:
    """Checks the messages, and stores those that follow the rules. Raises as `cqs.service.send.send`."""
    first = groups[0].calls[0]
    engine, parts, batches = first.engine, [], {}
    for group in groups:
        queue, caller, inputs = group.target, group.calls[0].caller, []
        for call in group.calls:
            try:
                if call.action == "SendMessage":
                    identities = identify_messages(call.call_id, caller, queue.uid, (call.given,), call.attempt)
                    inputs.append(send.check(engine, queue, _parse(call, queue, call.given, identities[0])))
                    continue
                batch = batches[id(call)] = _read_batch(call, queue)
            except SqsError as error:
                is_huge = call.action == "SendMessage" and len(call.given.message_body) >= _HUGE_BYTES
                group.end(call, RequestEntityTooLarge(_HUGE_BYTES).hinted(error.text) if is_huge else error)
                continue
            if batch.checked:
                inputs += [one for _, one in batch.checked]
            else:
                group.end(call, _to_batch_result(call, batch, iter(())))
        if inputs:
            parts.append((queue, caller.sender_id, inputs))
    if not parts:
        return []
    if groups[0].commit:
        results = iter(await send.send_all(engine, parts))
    else:
        producer = "" if queue.layout is None else first.name_producer(queue)
        results = iter(await send.send_checked(engine, queue, inputs, caller.sender_id, producer))
    return [
        _to_batch_result(call, batches[id(call)], results)
        if batches and id(call) in batches
        else _to_result(call.given, next(results))
        for group in groups
        for call in group.calls
    ]


def _parse(call: Call, queue: Queue, entry: _Entry, identity: tuple[Invocation | None, bytes]) -> MessageInput:
    """Converts a send, or an entry of a batch, into the service's input. Raises InvalidParameterValue for errors in the
    wire format; the service checks the rest."""
    attributes = parse_attributes(entry.message_attributes, call.action) if entry.message_attributes else ()
    delay_ms = trace_header = None
    if entry.delay_seconds is not None:
        delay_ms = parameters.delay_ms(entry.delay_seconds, send.get_delay_s_max(call.engine, queue))
    if entry.message_system_attributes:
        trace_header = parse_trace_header(entry.message_system_attributes, call.action)
    elif TRACE_ID in call.head:
        trace_header = find_trace_header(call.head)
    invocation, md5 = identity
    is_printable = not (call.codec.is_form or _BACKSLASH in call.request.body)  # JSON escapes every control character.
    return MessageInput(
        entry.message_body, attributes, delay_ms, trace_header, entry.message_group_id, entry.message_deduplication_id,
        md5, invocation, is_printable,
    )  # fmt: skip


def _read_batch(call: Call, queue: Queue) -> _Batch:
    """Parses and checks the entries of a batch. Raises what fails the whole call: a bad list of entries, an attribute
    with a list, too many bytes in all, and on a FIFO queue any fault of an entry."""
    parameters.check_entries(call.given)
    entries, batch, size = call.given.entries, _Batch([], []), 0
    identities = identify_messages(call.call_id, call.caller, queue.uid, entries, call.attempt)
    for place, (entry, identity) in enumerate(zip(entries, identities, strict=True), 1):
        if queue.settings.is_fifo:
            _require_fifo_ids(entry, queue)
        try:
            given = _parse(call, queue, entry, identity)
            if len(call.request.body) > LARGE_BYTES:  # A smaller request can't break the rule.
                size += size_of(given)
            batch.checked.append((entry, send.check(call.engine, queue, given, is_entry=True)))
        except UnsupportedOperation:
            raise
        except SqsError as error:
            batch.failed.append(
                parameters.failed_entry(entry.id, error) if entry.message_body else _fail_empty(entry.id, place)
            )
    if size > limits.BATCH_SIZE_MAX:
        raise BatchRequestTooLong(size, limits.BATCH_SIZE_MAX)
    if batch.failed and queue.settings.is_fifo:
        first = batch.failed[0]
        raise InvalidParameterValue(first.message).hinted(
            f"The entry {first.id} fails the whole batch of a FIFO queue."
        )
    return batch


def _fail_empty(entry_id: str, place: int) -> BatchResultErrorEntry:
    text = f"No Value Found for SendMessageBatchRequestEntry.{place}.MessageBody."
    return BatchResultErrorEntry(id=entry_id, sender_fault=True, code="EmptyValue", message=text)


def _require_fifo_ids(entry: SendMessageBatchRequestEntry, queue: Queue) -> None:
    if not entry.message_group_id:
        raise InvalidParameterValue(str(MissingParameter.named("MessageGroupId")))
    if entry.message_deduplication_id is None and not queue.settings.is_content_dedup:
        raise InvalidParameterValue(NO_DEDUP_ID)


def _to_result(request: SendMessageRequest, sent: Sent | SqsError) -> Outcome:
    """Builds the response to a send. Only that of a duplicate has members beyond AWS's."""
    if not isinstance(sent, Sent):
        return sent
    own, system = request.message_attributes, request.message_system_attributes
    return (partial(SentResult, duplicate=True, job_id=sent.job_id) if sent.is_duplicate else SendMessageResult)(
        message_id=sent.message_id,
        md5_of_message_body=sent.md5_of_body,
        md5_of_message_attributes=digest_as_sent(own, sent.md5_of_attributes) if own else "",
        md5_of_message_system_attributes=digest_as_sent(system) if system else "",
        sequence_number=format_sequence(sent.sequence) if sent.sequence else "",
    )


def _to_batch_result(call: Call, batch: _Batch, results: Iterator[Sent | SqsError]) -> SendMessageBatchResult:
    """Takes the results of the batch's messages, and sorts its entries into successful and failed ones."""
    successful, stored = list[SendMessageBatchResultEntry](), []
    for entry, _ in batch.checked:
        sent = next(results)
        if isinstance(sent, SqsError):
            batch.failed.append(parameters.failed_entry(entry.id, sent))
            continue
        stored.append(sent)
        own, system = entry.message_attributes, entry.message_system_attributes
        build = partial(SentEntry, duplicate=True, job_id=sent.job_id) if sent.is_duplicate else None
        successful.append(
            (build or SendMessageBatchResultEntry)(
                id=entry.id,
                message_id=sent.message_id,
                md5_of_message_body=sent.md5_of_body,
                md5_of_message_attributes=digest_as_sent(own, sent.md5_of_attributes) if own else "",
                md5_of_message_system_attributes=digest_as_sent(system) if system else "",
                sequence_number=format_sequence(sent.sequence) if sent.sequence else "",
            )
        )
    if stored and call.engine.on_batch is not None:
        call.engine.on_batch(stored[0].message_id, len(stored), _list_repeatable(stored))
    return SendMessageBatchResult(successful=successful, failed=batch.failed)


def _list_repeatable(stored: Sequence[Sent]) -> str:
    """Returns the ids of a batch for the journal if it may have duplicates, and otherwise ""."""
    may_repeat = any(one.sequence or one.is_duplicate for one in stored)
    return " ".join([one.message_id for one in stored]) if may_repeat else ""


SEND = Verb(attrgetter("given.queue_url"), divide, serve, is_send=True)
SEND_BATCH = SEND.for_batches()
