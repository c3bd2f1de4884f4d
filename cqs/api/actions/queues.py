"""Serves CreateQueue, GetQueueUrl, ListQueues, ListDeadLetterSourceQueues, GetQueueAttributes, SetQueueAttributes,
PurgeQueue, DeleteQueue."""

import structlog

from cqs.api import attributes, peer_names
from cqs.api.actions import parameters
from cqs.api.context import Context
from cqs.auth.authorize import check_not_denied
from cqs.auth.restrictions import authorize_policy
from cqs.cache.interface import Counts
from cqs.errors import InvalidAttributeName, MissingParameter
from cqs.model.identity import Mode
from cqs.model.options.table import ATTRIBUTES, FIFO_SWITCHES
from cqs.model.queue import Queue, QueueName, Redrive
from cqs.service import counts as counting
from cqs.service import queues
from cqs.service.archive_rules import authorize_archive
from cqs.service.encryption import report_queue
from cqs.service.queue_rules import FIFO_SUFFIX
from cqs.shapes.queues import (
    AttributeValue,
    CreateQueueRequest,
    CreateQueueResult,
    DeleteQueueRequest,
    GetQueueAttributesRequest,
    GetQueueAttributesResult,
    GetQueueUrlRequest,
    GetQueueUrlResult,
    ListDeadLetterSourceQueuesRequest,
    ListDeadLetterSourceQueuesResult,
    ListQueuesRequest,
    ListQueuesResult,
    PurgeQueueRequest,
    SetQueueAttributesRequest,
)

_LOGGED_MAX = 20
_log = structlog.get_logger("cqs.api")


async def create_queue(context: Context, request: CreateQueueRequest) -> CreateQueueResult:
    key = QueueName(context.caller.account, request.queue_name)
    changes = _parse_changes(context, _select_known(context, request))
    tags = request.tags or {}
    if context.caller.policy:
        planned = await context.engine.coherence.registry_sync.read_current(key) or context.plan_queue(key)
        context.authorize(context.action, planned)
        if tags:
            context.authorize("TagQueue", planned)
        await _authorize_changes(context, planned, changes)
    if changes.get("is_sse_managed") and context.access.mode is not Mode.OPEN:
        await _authorize_encrypting(context, key)
    await authorize_archive(context.engine, key, tags, context.authorize)
    queue = await queues.create(context.engine, key, changes, tags, context.read_region())
    return CreateQueueResult(queue_url=context.queue_url(queue))


async def get_queue_url(context: Context, request: GetQueueUrlRequest) -> GetQueueUrlResult:
    account = peer_names.translate_account(context, request.queue_owner_aws_account_id or context.caller.account)
    queue = await context.queue_named(QueueName(account, request.queue_name))
    return GetQueueUrlResult(queue_url=context.queue_url(queue))


async def list_queues(context: Context, request: ListQueuesRequest) -> ListQueuesResult:
    """Returns the queues of the caller's account."""
    found, token = queues.page(
        context.engine,
        context.caller.account,
        request.queue_name_prefix or "",
        request.next_token or "",
        parameters.page_limit(request.max_results),
    )
    return ListQueuesResult(queue_urls=[context.queue_url(queue) for queue in found], next_token=token)


async def list_dead_letter_source_queues(
    context: Context, request: ListDeadLetterSourceQueuesRequest
) -> ListDeadLetterSourceQueuesResult:
    queue = await context.queue(request.queue_url)
    found, token = queues.dead_letter_sources(
        context.engine, queue, request.next_token or "", parameters.page_limit(request.max_results)
    )
    return ListDeadLetterSourceQueuesResult(
        queue_urls=[context.queue_url(source) for source in found], next_token=token
    )


async def get_queue_attributes(context: Context, request: GetQueueAttributesRequest) -> GetQueueAttributesResult:
    queue = await context.queue(request.queue_url)
    names = attributes.expand_names(request.attribute_names or ())
    counts = await counting.estimate(context.engine, queue) if attributes.needs_counts(names) else Counts()
    reported = report_queue(context.engine.tuning, queue)
    return GetQueueAttributesResult(attributes=attributes.read(reported, names, counts))


async def set_queue_attributes(context: Context, request: SetQueueAttributesRequest) -> None:
    queue = await context.queue(request.queue_url)
    if not request.attributes:
        raise MissingParameter.named("Attribute.Name")
    changes = _parse_changes(context, request.attributes)
    if context.caller.policy:
        await _authorize_changes(context, await context.engine.coherence.registry_sync.reread(queue), changes)
    await queues.change_settings(context.engine, queue, changes)


async def purge_queue(context: Context, request: PurgeQueueRequest) -> None:
    await queues.purge(context.engine, await context.queue(request.queue_url))


async def delete_queue(context: Context, request: DeleteQueueRequest) -> None:
    await queues.delete(context.engine, await context.queue(request.queue_url))


async def _authorize_encrypting(context: Context, key: QueueName) -> None:
    """Checks a create that asks for encryption. It would change an existing queue, so that queue's Deny holds. Raises
    AccessDenied."""
    existing = await context.engine.coherence.registry_sync.read_current(key)
    if existing is not None and not existing.settings.asks_for_encryption:
        context.add_circumstances()
        check_not_denied(context.caller, "SetQueueAttributes", existing)


async def _authorize_changes(context: Context, queue: Queue, changes: dict[str, object]) -> None:
    """Checks that a user with a policy of its own may make these changes to the queue. A redrive policy moves messages,
    so it takes the right to move them by hand."""
    if "policy" in changes:
        authorize_policy(context.caller, queue.arn, queue.settings.policy, str(changes["policy"]))
    redrive = changes.get("redrive")
    if isinstance(redrive, Redrive) and redrive != queue.settings.redrive:
        context.authorize("PopMessages", queue)
        await context.authorize_named("SendMessage", redrive.target_arn)


def _select_known(context: Context, request: CreateQueueRequest) -> dict[str, AttributeValue]:
    """Returns the attributes of a CreateQueue that its type of queue has. Tools written for ElasticMQ pass all
    properties of a template's queue, such as QueueName and Tags. Raises InvalidAttributeName for those, unless the
    server is lenient. To a standard queue, FIFO's boolean attributes are unknown even if they are false."""
    given, is_fifo = request.attributes or {}, request.queue_name.endswith(FIFO_SUFFIX)
    unknown = [
        name
        for name, value in given.items()
        if (value is not None and name not in ATTRIBUTES)
        or (name in FIFO_SWITCHES and not is_fifo and str(value).lower() == "false")
    ]
    if not unknown:
        return given
    if not context.engine.tuning.is_lenient_attributes:
        hint = "The server's setting lenient_attributes = true passes over it."
        raise InvalidAttributeName.unknown(unknown[0]).hinted(hint)
    names = [name[:100] for name in unknown[:_LOGGED_MAX]]
    _log.warning("attributes_ignored", queue=request.queue_name[:100], attributes=names)
    return {name: given[name] for name in given.keys() - unknown}


def _parse_changes(context: Context, given: dict[str, AttributeValue]) -> dict[str, object]:
    """Converts attributes into changes of `Settings`. A null is as if the attribute were left out."""
    texts = {name: str(value) for name, value in given.items() if value is not None}
    return attributes.parse_changes(peer_names.translate_attributes(context, texts))
