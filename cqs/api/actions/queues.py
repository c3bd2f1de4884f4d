"""Serves CreateQueue, GetQueueUrl, ListQueues, ListDeadLetterSourceQueues, GetQueueAttributes, SetQueueAttributes,
PurgeQueue, DeleteQueue."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import structlog

from cqs.api import attributes, peer_names
from cqs.api.actions import parameters
from cqs.api.context import Context
from cqs.api.request import is_from_command
from cqs.auth.authorize import check_not_denied
from cqs.auth.policy import parser
from cqs.auth.policy.normal_form import normalize
from cqs.auth.restrictions import authorize_policy
from cqs.cache.interface import Counts
from cqs.errors import (
    InvalidAttributeName,
    InvalidAttributeValue,
    InvalidParameterValue,
    MissingParameter,
    OverLimit,
    UnfitDeadLetterQueue,
)
from cqs.model.identity import Mode
from cqs.model.limits import POLICY_SIZE_MAX
from cqs.model.options.redrive import parse_redrive
from cqs.model.options.table import ATTRIBUTES, FIFO_SWITCHES
from cqs.model.queue import Queue, QueueName, Redrive
from cqs.service import counts as counting
from cqs.service import queues
from cqs.service.archive_rules import authorize_archive
from cqs.service.encryption import report_queue
from cqs.service.queue_rules import check_name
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
    if request.queue_name is None:
        raise InvalidParameterValue("Value for parameter QueueName is invalid. Reason: Must specify a queue name.")
    key, texts = QueueName(context.caller.account, request.queue_name), _read_texts(context, request.attributes or {})
    is_fifo = texts.get("FifoQueue", "").lower() == "true"
    check_name(key.name, is_fifo=is_fifo)
    planned = None
    if context.caller.policy:
        planned = await context.engine.coherence.registry_sync.read_current(key) or context.plan_queue(key)
        context.authorize(context.action, planned)
    if context.engine.tuning.is_lenient_attributes:
        texts = _select_known(key.name, texts, is_fifo=is_fifo)
    try:
        changes = await _parse_changes(context, key, texts, is_fifo=is_fifo, is_new=True)
    except OverLimit as error:
        raise InvalidParameterValue(error.text).hinted(error.hint) from error
    except InvalidAttributeName as error:
        if _list_unknown(texts, is_fifo=is_fifo):
            error.hinted("The server's setting lenient_attributes = true passes over it.")
        raise
    tags = request.tags or {}
    if planned is not None:
        if tags:
            context.authorize("TagQueue", planned)
        await _authorize_changes(context, planned, changes)
    if changes.get("is_sse_managed") and context.access.mode is not Mode.OPEN:
        await _authorize_encrypting(context, key)
    await authorize_archive(context.engine, key, tags, context.authorize)
    with _quoting_redrive(texts):
        queue = await queues.create(context.engine, key, changes, tags, context.read_region(), are_tags_compared=True)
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
    texts = _read_texts(context, request.attributes)
    changes = await _parse_changes(context, queue.key, texts, is_fifo=queue.settings.is_fifo, is_new=False)
    if context.caller.policy:
        await _authorize_changes(context, await context.engine.coherence.registry_sync.reread(queue), changes)
    with _quoting_redrive(texts):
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


def _read_texts(context: Context, given: dict[str, AttributeValue]) -> dict[str, str]:
    """Returns the attributes as texts. A null is as if the attribute were left out."""
    texts = {name: str(value) for name, value in given.items() if value is not None}
    return peer_names.translate_attributes(context, texts)


def _list_unknown(texts: Mapping[str, str], *, is_fifo: bool) -> list[str]:
    """Returns the attributes that a lenient CreateQueue passes over. Tools written for ElasticMQ pass all properties
    of a template's queue, such as QueueName and Tags, and give a standard queue FIFO's switches as false."""
    return [
        name
        for name, text in texts.items()
        if name not in ATTRIBUTES or (name in FIFO_SWITCHES and not is_fifo and text.lower() == "false")
    ]


def _select_known(queue_name: str, texts: dict[str, str], *, is_fifo: bool) -> dict[str, str]:
    """Returns the attributes without the unknown ones, which it logs."""
    if not (unknown := _list_unknown(texts, is_fifo=is_fifo)):
        return texts
    _log.warning("attributes_ignored", queue=queue_name, attributes=[name[:100] for name in unknown[:_LOGGED_MAX]])
    return {name: texts[name] for name in ATTRIBUTES if name in texts and name not in unknown}


async def _parse_changes(
    context: Context, key: QueueName, texts: dict[str, str], *, is_fifo: bool, is_new: bool
) -> dict[str, object]:
    """Converts attributes into changes of `Settings`, in SQS's order, and with the checks that a call gets beyond those
    of a file. A command's policy is taken as it is, since an import restores it, perhaps before its users. Raises as
    `attributes.parse_changes`."""
    changes: dict[str, object] = {}
    policy = "" if is_from_command(context.head) else texts.get("Policy", "")
    for name in attributes.sort_for_checking(texts, is_fifo=is_fifo, is_new=is_new):
        text = texts[name]
        if name in FIFO_SWITCHES and not is_fifo:
            raise InvalidAttributeName.unknown(name)
        if name == "RedrivePolicy":
            parse_redrive(name, text, needs_count=True)
        if name == "Policy" and policy:
            await _check_principals(context, key, policy)
        changes |= attributes.parse_changes({name: text})
    return changes | {"policy": normalize(policy)} if policy else changes


async def _check_principals(context: Context, key: QueueName, policy: str) -> None:
    """Raises InvalidAttributeValue if an enforced policy newly names a user or role that the caller's account lacks."""
    engine, account = context.engine, context.caller.account
    if context.access.mode is not Mode.ENFORCED or engine.accounts is None:
        return
    if len(policy) > POLICY_SIZE_MAX or not (named := parser.list_users(policy, account)):
        return
    if stored := await engine.coherence.registry_sync.read_current(key):
        named -= parser.list_users(stored.settings.policy, account)
    users = (await engine.accounts.identities()).users
    roles, named = {user.arn for user in users if user.trusts}, named - {user.arn for user in users}
    if missing := {arn for arn in named if parser.find_user_arn(arn) not in roles}:
        raise InvalidAttributeValue.of("Policy", f"The principal {min(missing)} does not exist.")


@contextmanager
def _quoting_redrive(texts: Mapping[str, str]) -> Iterator[None]:
    """Makes a refusal of the dead-letter queue quote the RedrivePolicy as the caller wrote it."""
    try:
        yield
    except UnfitDeadLetterQueue as error:
        raise InvalidParameterValue.of(texts["RedrivePolicy"], "RedrivePolicy", error.reason) from error
