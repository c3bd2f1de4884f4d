"""ImportMessages."""

from __future__ import annotations

from cqs import limits
from cqs.api.actions import parameters
from cqs.api.actions.message_attributes import parse_attributes
from cqs.api.context import Context
from cqs.errors import BatchRequestTooLong, InvalidParameterValue, SqsError
from cqs.queue import Queue, name_of_arn
from cqs.service import import_messages as importing
from cqs.service.message_rules import MessageInput, size_of
from cqs.shapes.extensions import ImportEntry, ImportMessagesRequest, ImportMessagesResult


async def import_messages(context: Context, request: ImportMessagesRequest) -> ImportMessagesResult:
    """Stores the entries up to the first that violates a rule, so that none overtakes it. Also requires permission to
    send. Raises what `cqs.service.import_messages.store` raises."""
    queue = await context.queue(request.queue_url)
    context.access.authorize(context.caller, "SendMessage", queue)
    if not 1 <= len(request.entries) <= limits.IMPORT_ENTRIES_MAX:
        reason = f"Must be 1 to {limits.IMPORT_ENTRIES_MAX} entries."
        raise InvalidParameterValue.of(len(request.entries), "Entries", reason)
    imports: list[importing.Imported] = []
    failed = None
    try:
        for entry in request.entries:
            imports.append(_parse_entry(context, queue, entry))
    except SqsError as error:
        failed = parameters.failed_entry(str(len(imports)), error)
    size = sum(size_of(one.given) for one in imports)
    if size > limits.BATCH_SIZE_MAX and len(imports) > 1:  # a dead letter's failure may come on top of a full size
        raise BatchRequestTooLong(size, limits.BATCH_SIZE_MAX)
    stored = await importing.store(context.engine, queue, imports, context.caller.sender_id) if imports else []
    return ImportMessagesResult(message_ids=stored, failed=failed)


def _parse_entry(context: Context, queue: Queue, entry: ImportEntry) -> importing.Imported:
    given = MessageInput(
        body=entry.message_body,
        attributes=parse_attributes(entry.message_attributes),
        trace_header=entry.trace_header,
        group=entry.message_group_id,
        dedup_id=entry.message_deduplication_id,
    )
    importing.check(given, queue.settings)
    importing.check_time(queue, entry.visible_at, context.engine.clock.now_ms())
    if entry.dead_letter_queue_source_arn is not None:
        _check_source(context, queue, entry.dead_letter_queue_source_arn)
    return importing.Imported(
        given=given,
        visible_ms=entry.visible_at,
        receive_count=entry.receive_count,
        first_receive_ms=entry.first_receive_timestamp,
        source_arn=entry.dead_letter_queue_source_arn,
    )


def _check_source(context: Context, queue: Queue, arn: str) -> None:
    """A move task sends a dead letter to its source, so that must be a queue that the caller may send to."""
    name = name_of_arn(arn) if limits.QUEUE_ARN.fullmatch(arn) else None
    if name is None or name.account != queue.account:
        raise InvalidParameterValue.of(arn[:200], "DeadLetterQueueSourceArn", "Must be a queue of the same account.")
    if (source := context.engine.registry.get(name)) is not None:
        context.access.authorize(context.caller, "SendMessage", source)
