"""Serves ExportMessages, by which `cqs export` reads messages page by page."""

import re
from collections.abc import Sequence

from msgspec.structs import replace

from cqs.api.actions.extensions import show_message
from cqs.api.actions.sns.kept import find_recovery
from cqs.api.actions.sns.lookup import find_topic
from cqs.api.context import Context
from cqs.errors import (
    InvalidParameter,
    InvalidParameterValue,
    NotFound,
    ResourceNotFound,
    ServiceUnavailable,
    StoreUnavailable,
)
from cqs.model import ids
from cqs.model.history import ARCHIVE_POLICY, HISTORY_TAG
from cqs.model.pool import Selection
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.service.export_messages import COUNT_MAX, Cursor, Listing
from cqs.service.history import entries
from cqs.service.peek import Peeked
from cqs.service.pools import zones
from cqs.service.pools.rules import require_pool
from cqs.service.topics.recovery import is_copy
from cqs.service.topics.registry import CompiledTopic
from cqs.shapes.extensions import PeekedMessage
from cqs.shapes.transfer import EXPIRED, ExportMessagesRequest, ExportMessagesResult

_NEEDS_ALL = "The store must answer in every data centre, unless you say LocalOnly (`cqs export --allow-incomplete`)."
_TOKEN = re.compile(rf"[0-9a-f]{{1,31}}(\.[0-9a-f]{{1,31}}){{3,{3 + COUNT_MAX}}}")


async def export_messages(context: Context, request: ExportMessagesRequest) -> ExportMessagesResult:
    """Returns a page of a queue's messages, of a subscription's undelivered copies, or of a topic's history. Raises
    what `Listing.read_page` raises."""
    cursor = _parse_token(request.next_token)
    if request.topic_arn and not (request.queue_url or request.subscription_arn or request.tenant):
        topic = (await find_history(context, request.topic_arn, "Subscribe")).topic
        shards: Sequence[Queue | None] = [topic.as_history()]
        cursor = cursor if cursor.end else cursor._replace(start=max(1, entries.find_start(context.engine, topic)))
    else:
        shards = await _list_shards(context, request)
    listing = Listing(context.engine, shards, request.tenant, request.local_only)
    has_others = context.engine.cluster.global_store is not None
    try:
        page = await listing.read_page(cursor)
    except StoreUnavailable as error:
        if has_others and not request.local_only:
            raise ServiceUnavailable(_NEEDS_ALL) from error
        raise
    found = [one for one in page.messages if not request.subscription_arn or is_copy(one.message)]
    return ExportMessagesResult(
        messages=[_show(context.engine, one, is_expired=one.message.address in page.expired) for one in found],
        damaged=ids.texts_of(page.damaged),
        partial=has_others and request.local_only,
        next_token=".".join(f"{one:x}" for one in (*page.cursor[:-1], *page.cursor.found)) if page.cursor else "",
    )


async def find_history(context: Context, arn: str, *actions: str) -> CompiledTopic:
    """Returns a topic that keeps a history, if the caller may use these actions of SNS on it. Raises SQS's errors."""
    try:
        found = [await find_topic(replace(context, action=one), arn) for one in actions][-1]
    except InvalidParameter as error:
        raise InvalidParameterValue(str(error)) from error
    except NotFound as error:
        raise ResourceNotFound("Topic does not exist.") from error
    if found.history is None:
        cure = f"an {ARCHIVE_POLICY}" if found.is_fifo else f"the tag {HISTORY_TAG}"
        raise InvalidParameterValue(f"The topic {found.topic.name} keeps no history. Give it {cure}.")
    return found


def _show(engine: Engine, peeked: Peeked, *, is_expired: bool) -> PeekedMessage:
    """Returns the message as it is exported. If its encryption is only feigned, it does not say that it has any."""
    shown, is_encrypted = show_message(peeked), peeked.message.is_encrypted
    has_sealing = engine.raw_store is not None and engine.raw_store is not engine.store
    encrypted = None if is_encrypted and engine.tuning.is_encryption_feigned and not has_sealing else is_encrypted
    return replace(shown, state=EXPIRED if is_expired else shown.state, encrypted=encrypted)


async def _list_shards(context: Context, request: ExportMessagesRequest) -> Sequence[Queue | None]:
    if request.subscription_arn and not (request.queue_url or request.topic_arn) and request.tenant is None:
        return await (await find_recovery(context, request.subscription_arn)).list_holders()
    if request.subscription_arn or request.topic_arn or not request.queue_url:
        raise InvalidParameterValue(
            "Give either a QueueUrl, optionally with a Tenant, or a SubscriptionArn, or a TopicArn."
        )
    queue = await context.engine.coherence.registry_sync.reread(await context.queue(request.queue_url))
    if request.tenant is None:
        return queue.list_shards()
    require_pool(queue)
    zones.check_tenant(request.tenant)
    return zones.select_shards(queue, Selection(tenant=request.tenant))


def _parse_token(token: str | None) -> Cursor:
    if not token:
        return Cursor()
    numbers = [int(one, 16) for one in token.split(".")] if _TOKEN.fullmatch(token) else []
    if not numbers or max(numbers) > ids.END or (numbers[3] and numbers[1:4] != sorted(numbers[1:4])):
        reason = "Must be the NextToken of an earlier response, unchanged."
        raise InvalidParameterValue.of(token[:100], "NextToken", reason)
    part, start, stop, end, *found = numbers
    return Cursor(part, start, stop, end, found)
