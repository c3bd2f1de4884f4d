"""Serves ImportMessages and ContinueImport, which store exported messages with their delays and receive counts."""

from collections.abc import Callable, Sequence
from functools import partial

from cqs.api.actions import parameters
from cqs.api.actions.exports import find_history
from cqs.api.actions.message_attributes import parse_attributes
from cqs.api.actions.sns.kept import find_recovery
from cqs.api.context import Context
from cqs.auth.restrictions import authorize_identity
from cqs.errors import BatchRequestTooLong, InvalidParameterValue, SqsError
from cqs.model import limits
from cqs.model.queue import Queue, name_of_arn
from cqs.service import import_checkpoints
from cqs.service import import_messages as importing
from cqs.service.history import importing as history_import
from cqs.service.history.entries import create_queue
from cqs.service.message_rules import MessageInput, size_of
from cqs.service.topics.recovery import to_kept
from cqs.shapes.batches import BatchResultErrorEntry
from cqs.shapes.extensions import ImportEntry, ImportMessagesRequest, ImportMessagesResult
from cqs.shapes.transfer import ContinueImportRequest, ContinueImportResult


async def import_messages(context: Context, request: ImportMessagesRequest) -> ImportMessagesResult:
    """Stores the entries up to the first that violates a rule, so that none overtakes it. Also requires permission to
    send. Raises what `cqs.service.import_messages.store` raises."""
    queue = await _find_queue(context, request.queue_url)
    imports, failed = _parse_entries(request.entries, partial(_parse_entry, context, queue))
    stored = await importing.store(context.engine, queue, imports, context.caller.sender_id) if imports else []
    return ImportMessagesResult(message_ids=stored, failed=failed)


async def continue_import(context: Context, request: ContinueImportRequest) -> ContinueImportResult:
    """Stores all entries or none, and advances the checkpoint from which an interrupted import resumes. Raises what
    `cqs.service.import_checkpoints.advance` raises. A call with only an empty id asks whether the server encrypts."""
    can_encrypt = context.engine.tuning.is_all_encrypted or not context.engine.tuning.is_encryption_feigned
    if request == ContinueImportRequest(import_id=""):
        return ContinueImportResult(can_encrypt=can_encrypt)
    if len(list(filter(None, (request.queue_url, request.subscription_arn, request.topic_arn)))) != 1:
        raise InvalidParameterValue("Give either a QueueUrl or a SubscriptionArn, or a TopicArn.")
    old, new = request.old_checkpoint, request.new_checkpoint
    if request.entries and new == old:
        raise InvalidParameterValue.of(new, "NewCheckpoint", "Must differ from OldCheckpoint if there are entries.")
    if request.topic_arn:
        checkpoint, failed = await _continue_history(context, request.topic_arn, request)
        return ContinueImportResult(checkpoint=checkpoint, failed=failed, can_encrypt=can_encrypt)
    if request.beginning_archive_time is not None:
        raise InvalidParameterValue("BeginningArchiveTime needs a TopicArn.")
    if request.queue_url:
        queue = await context.engine.coherence.registry_sync.reread(await _find_queue(context, request.queue_url))
        parse: Callable[[ImportEntry], importing.Imported] = partial(_parse_entry, context, queue)
    else:
        queue, parse = await (await find_recovery(context, request.subscription_arn or "")).open_kept(), _parse_copy
    imports, failed = _parse_entries(request.entries, parse) if request.entries else ([], None)
    checkpoint = await import_checkpoints.advance(
        context.engine, queue, request.import_id, old, old if failed else new, imports, context.caller.sender_id
    )
    return ContinueImportResult(checkpoint=checkpoint, failed=failed, can_encrypt=can_encrypt)


async def _continue_history(
    context: Context, arn: str, request: ContinueImportRequest
) -> tuple[str, BatchResultErrorEntry | None]:
    """Does the work of ContinueImport for a topic. A history takes no entry twice, so a batch that broke off is simply
    stored again."""
    engine, compiled = context.engine, await find_history(context, arn, "SetTopicAttributes", "Publish")
    topic, old, base_url = compiled.topic, request.old_checkpoint, context.base_urls.of(context.head)

    def parse(entry: ImportEntry) -> history_import.ImportedEntry:
        given, sequence = _parse_input(entry, is_published=True), int(entry.published_sequence or 0)
        return history_import.check(topic, given, entry.published_id, sequence, base_url, engine.clock.now_ms())

    imports, failed = _parse_entries(request.entries, parse) if request.entries else ([], None)
    advance = partial(import_checkpoints.advance, engine, topic.as_history(), request.import_id, old)
    if (checkpoint := await advance(old, (), "")) != old or failed:
        return checkpoint, failed
    if request.beginning_archive_time is not None:
        await history_import.begin_earlier(engine, topic, request.beginning_archive_time)
    await create_queue(engine, compiled)
    await history_import.store(engine, topic, imports)
    return await advance(request.new_checkpoint, (), ""), None


async def _find_queue(context: Context, url: str) -> Queue:
    queue = await context.queue(url)
    context.authorize("SendMessage", queue)
    return queue


def _parse_entries[T: importing.Imported](
    entries: Sequence[ImportEntry], parse: Callable[[ImportEntry], T]
) -> tuple[list[T], BatchResultErrorEntry | None]:
    """Returns the entries up to the first that violates a rule, and which rule that is."""
    if not 1 <= len(entries) <= limits.IMPORT_ENTRIES_MAX:
        raise InvalidParameterValue.of(len(entries), "Entries", f"Must be 1 to {limits.IMPORT_ENTRIES_MAX} entries.")
    imports: list[T] = []
    failed = None
    try:
        for entry in entries:
            imports.append(parse(entry))
    except SqsError as error:
        failed = parameters.failed_entry(str(len(imports)), error)
    size = sum(size_of(one.given) for one in imports)
    if size > limits.BATCH_SIZE_MAX and len(imports) > 1:  # a dead letter's failure may come on top of a full size
        raise BatchRequestTooLong(size, limits.BATCH_SIZE_MAX)
    return imports, failed


def _parse_copy(entry: ImportEntry) -> importing.Imported:
    return importing.Imported(given=to_kept(_parse_input(entry)), arrived_ms=entry.arrived_at)


def _parse_input(entry: ImportEntry, *, is_published: bool = False) -> MessageInput:
    if (entry.published_id or entry.published_sequence) and not is_published:
        raise InvalidParameterValue("PublishedId and PublishedSequence are only for the history of a topic.")
    return MessageInput(
        body=entry.message_body,
        attributes=parse_attributes(entry.message_attributes, "ImportMessages"),
        trace_header=entry.trace_header,
        group=entry.message_group_id,
        dedup_id=entry.message_deduplication_id,
        is_encrypted=entry.encrypted,
    )


def _parse_entry(context: Context, queue: Queue, entry: ImportEntry) -> importing.Imported:
    given = _parse_input(entry)
    importing.check(given, queue.settings)
    if entry.dead_letter_queue_source_arn is not None:
        _check_source(context, queue, entry.dead_letter_queue_source_arn)
    imported = importing.Imported(
        given=given,
        arrived_ms=entry.arrived_at,
        visible_ms=entry.visible_at,
        receive_count=entry.receive_count,
        first_receive_ms=entry.first_receive_timestamp,
        source_arn=entry.dead_letter_queue_source_arn,
        is_expired=entry.expired,
    )
    importing.check_time(queue, imported, context.engine.clock.now_ms())
    return imported


def _check_source(context: Context, queue: Queue, arn: str) -> None:
    """Checks the source queue that an imported dead letter names. A move task sends a dead letter to its source, so
    that must be a queue that the caller may send to."""
    name = name_of_arn(arn) if limits.QUEUE_ARN.fullmatch(arn) else None
    if name is None or name.account != queue.account:
        raise InvalidParameterValue.of(arn[:200], "DeadLetterQueueSourceArn", "Must be a queue of the same account.")
    if (source := context.engine.registry.get(name)) is not None:
        context.authorize("SendMessage", source)
    else:
        authorize_identity(context.caller, "SendMessage", arn)
