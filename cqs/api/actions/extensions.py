"""Serves actions that CQS adds to SQS: PeekMessages, GetMessage, ResendMessage, ChangeMessages, HealthCheck,
GetNodeStatistics and DrainNode. It also serves the extra parameters of ListQueues."""

import re
from contextlib import suppress

from cqs.api.actions import parameters, queues
from cqs.api.actions.message_attributes import parse_attributes, system_attributes, to_wire
from cqs.api.actions.node_statistics import node_statistics
from cqs.api.context import Context
from cqs.cache.interface import State
from cqs.errors import InvalidParameterValue, MissingParameter, UnsupportedOperation
from cqs.model import digests, ids, limits
from cqs.model.identity import Mode, Role
from cqs.model.jobs import worker_report
from cqs.model.message import format_sequence
from cqs.model.message_filter import Filter
from cqs.model.queue import Queue
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.node import drain, statistics
from cqs.service import by_id, peek
from cqs.service.peek import Peeked
from cqs.service.queues import read_page_token, write_page_token
from cqs.shapes.extensions import (
    ChangeMessagesRequest,
    ChangeMessagesResult,
    DrainNodeRequest,
    DrainNodeResult,
    GetMessageRequest,
    GetMessageResult,
    GetNodeStatisticsRequest,
    GetNodeStatisticsResult,
    HealthCheckRequest,
    HealthCheckResult,
    ListQueuesExtendedRequest,
    ListQueuesExtendedResult,
    MessageSelection,
    PeekedMessage,
    PeekMessagesRequest,
    PeekMessagesResult,
    ResendMessageRequest,
    ResendMessageResult,
)
from cqs.shapes.queues import ListQueuesResult
from cqs.store.interface import Unreadable
from cqs.telemetry.changes.notes import note
from cqs.util.plural import counted

_STATES = ", ".join(state.value for state in State)
_CURSOR = re.compile(r"[0-9a-f]{1,400}")
_CHANGES = ", ".join(by_id.Change)


async def peek_messages(context: Context, request: PeekMessagesRequest) -> PeekMessagesResult:
    """Returns a page of the messages that match the filters, without receiving them. Raises what
    `cqs.service.peek.peek` raises."""
    queue = await context.queue(request.queue_url)
    wanted = parse_filter(request)
    is_by_zone = peek.is_by_zone(queue, wanted)
    page = await peek.peek(
        context.engine,
        queue,
        _parse_state(request.state),
        after=parse_token(request.next_token, is_by_zone),
        count_max=peek.COUNT_DEFAULT if request.max_results is None else request.max_results,
        scan_max=peek.SCAN_DEFAULT if request.scan_limit is None else request.scan_limit,
        wanted=wanted,
    )
    return PeekMessagesResult(
        messages=[show_message(one) for one in page.found],
        scanned=page.scanned,
        next_token="" if page.after is None else f"{page.after:x}" if is_by_zone else ids.text_of(page.after),
        source_queue_name=wanted.source,
        since=wanted.since_ms,
        until=wanted.until_ms,
    )


def parse_filter(request: MessageSelection) -> Filter:
    """Returns the filter that a request's members make. Raises MissingParameter, InvalidParameterValue."""
    if request.attribute_value is not None and not request.attribute_name:
        raise MissingParameter.named("AttributeName")
    wanted = Filter(
        text=request.contains_text or None,
        message_id=request.message_id or None,
        group=request.message_group_id or None,
        tenant=request.tenant,
        attribute=request.attribute_name or None,
        attribute_value=request.attribute_value,
        source=request.source_queue_name,
        since_ms=request.since,
        until_ms=request.until,
    )
    wanted.check_times()
    return wanted


async def get_message(context: Context, request: GetMessageRequest) -> GetMessageResult:
    queue = await context.queue(request.queue_url)
    return GetMessageResult(message=show_message(await peek.find(context.engine, queue, request.message_id)))


async def resend_message(context: Context, request: ResendMessageRequest) -> ResendMessageResult:
    """Sends a copy of a stored message, with any edits, to the same or another queue. Requires permission to send to
    the destination and, for `DeleteOriginal`, to delete from the queue."""
    source = await context.queue(request.queue_url)
    target = await _destination(context, request.destination_queue_url) if request.destination_queue_url else source
    context.authorize("SendMessage", target)
    if request.delete_original:
        context.authorize("DeleteMessage", source)
    given = request.message_attributes
    edits = by_id.Edits(
        body=request.message_body,
        attributes=None if given is None else parse_attributes(given, "ResendMessage"),
        delay_ms=parameters.delay_ms(request.delay_seconds),
        group=request.message_group_id,
        dedup_id=request.message_deduplication_id,
    )
    resent = await by_id.resend(
        context.engine,
        source,
        target,
        request.message_id,
        edits,
        context.caller.sender_id,
        is_original_deleted=request.delete_original,
    )
    return ResendMessageResult(
        message_id=resent.sent.message_id,
        md5_of_message_body=resent.sent.md5_of_body,
        sequence_number=format_sequence(resent.sent.sequence),
        original_deleted=resent.is_original_deleted,
        duplicate=resent.is_duplicate,
        expiry_removed=resent.is_expiry_removed,
    )


async def change_messages(context: Context, request: ChangeMessagesRequest) -> ChangeMessagesResult:
    """Deletes, reveals, hides or hastens messages by id; to hasten is to end a delay. The caller needs the permission
    to do the same with a receipt handle, or for hastening the permission to resend. Raises what `by_id.change`
    raises."""
    queue = await context.queue(request.queue_url)
    what = _parse_change(request.change)
    context.authorize(by_id.PERMISSION_OF[what], queue)
    if what is by_id.Change.HASTEN and context.caller.policy:
        context.authorize("ChangeMessageVisibility", queue)
    wanted = list(dict.fromkeys(request.message_ids))
    if not 1 <= len(wanted) <= by_id.IDS_MAX:
        raise InvalidParameterValue.of(len(wanted), "MessageIds", f"Must be 1 to {by_id.IDS_MAX} ids.")
    hide_ms = 0
    if what is by_id.Change.HIDE:
        hide_ms = _hide_ms(request.visibility_timeout)
    misses = await by_id.change(context.engine, queue, wanted, what, context.caller.sender_id, hide_ms)
    missed, uncertain = [one.message_id for one in misses], [one.message_id for one in misses if not one.is_sure]
    is_report = queue.name == worker_report.QUEUE and what is by_id.Change.DELETE  # Workers do so all the time.
    if not is_report and (changed := sorted({*wanted} - {*missed})):
        note(queue.arn, f"{what} {counted(len(changed), 'message')}: {', '.join(changed)}")
    return ChangeMessagesResult(changed=len(wanted) - len(missed), missed=missed, uncertain=uncertain)


async def health_check(context: Context, request: HealthCheckRequest) -> HealthCheckResult:
    """Checks the parts of the server, and fails with 503 if one does not respond."""
    engine = context.engine
    await statistics.check_health(engine)
    return HealthCheckResult(status="ok", version=engine.metrics.build.version, in_memory=engine.tuning.is_in_memory)


async def drain_node(context: Context, request: DrainNodeRequest) -> DrainNodeResult:
    """Drains the node that is asked, or puts it back into service. Idempotent: a standby that is asked has handed over
    already."""
    if (election := context.engine.cluster.election) is not None and request.draining:
        me, is_asked = next(one for one in election.servers if one.is_me), not context.client.is_forwarded
        if is_asked:
            drain.hand_over(election)
            note(me.name, "hands over")
        answered = len(context.engine.waiters) if is_asked else 0
        return DrainNodeResult(
            draining=is_asked, answered_receives=answered, workers=1, active_server=me.name, active_url=me.url
        )
    was_draining = context.engine.waiters.is_draining
    done = await (drain.drain if request.draining else drain.resume)(context.engine)
    if request.draining != was_draining:
        note("this node", "draining" if request.draining else "back in service")
    return DrainNodeResult(draining=request.draining, answered_receives=done.answered, workers=done.workers)


async def get_node_statistics(context: Context, request: GetNodeStatisticsRequest) -> GetNodeStatisticsResult:
    """Returns statistics of this node, or of one queue as this node sees it."""
    return await node_statistics(context, request)


async def list_queues(context: Context, request: ListQueuesExtendedRequest) -> ListQueuesResult:
    """Lists the caller's queues as on AWS; `ContainingMessagesOnly` omits empty queues, and `Complete` checks the list
    against the store. `OtherAccounts` adds the accounts that have a queue or a topic, for a caller to whom the console
    shows all accounts."""
    page, caller, store = await _list_own_queues(context, request), context.caller, context.engine.store
    is_administrator = context.access.mode is Mode.OPEN or caller.role is Role.ADMINISTRATOR
    if not (request.other_accounts and is_administrator and context.may_see_server()):
        return page
    accounts = {one.account for one in await store.list_names()}
    with suppress(UnsupportedOperation):  # An older schema has no topics.
        accounts |= {one.account for one in await store.list_topics()}
    others = sorted(accounts - {caller.account, *INTERNAL_ACCOUNTS})
    return ListQueuesExtendedResult(queue_urls=page.queue_urls, next_token=page.next_token, other_accounts=others)


async def _list_own_queues(context: Context, request: ListQueuesExtendedRequest) -> ListQueuesResult:
    if request.complete and not request.next_token:
        try:
            await context.engine.coherence.registry_sync.load_missing(context.caller.account)
        except Unreadable as error:
            raise UnsupportedOperation(str(error)) from error
    if not request.containing_messages_only:
        return await queues.list_queues(context, request)
    limit = parameters.page_limit(request.max_results)
    prefix = request.queue_name_prefix or ""
    after = read_page_token(request.next_token or "", prefix)
    found, is_more = await peek.with_messages(context.engine, context.caller.account, prefix, after, limit)
    token = write_page_token(found[-1].name, prefix) if is_more else ""
    return ListQueuesResult(queue_urls=[context.queue_url(queue) for queue in found], next_token=token)


async def _destination(context: Context, url: str) -> Queue:
    """Returns the queue of the URL, without checking access to it."""
    return await context.engine.coherence.registry_sync.find(context.resolve_name(url))


def _parse_state(name: str) -> State:
    try:
        return State(name)
    except ValueError as error:
        raise InvalidParameterValue.of(name[:100], "State", f"Must be one of {_STATES}.") from error


def _parse_change(name: str) -> by_id.Change:
    try:
        return by_id.Change(name)
    except ValueError as error:
        raise InvalidParameterValue.of(name[:100], "Change", f"Must be one of {_CHANGES}.") from error


def _hide_ms(timeout_s: int | None) -> int:
    if timeout_s is None:
        raise MissingParameter.named("VisibilityTimeout")
    if not 0 <= timeout_s <= limits.VISIBILITY_S_MAX:
        raise InvalidParameterValue.of(timeout_s, "VisibilityTimeout", f"Must be 0 to {limits.VISIBILITY_S_MAX}.")
    return timeout_s * 1_000


def parse_token(token: str | None, is_by_zone: bool = False) -> int | None:
    """Returns the position after which a peek goes on, or None without a NextToken. Raises InvalidParameterValue."""
    if not token:
        return None
    address = (int(token, 16) if _CURSOR.fullmatch(token) else None) if is_by_zone else ids.parse(token)
    if address is None:
        raise InvalidParameterValue.of(
            token[:100], "NextToken", "Must be the NextToken of an earlier response, unchanged."
        )
    return address


def show_message(peeked: Peeked) -> PeekedMessage:
    """Converts a peeked message to its wire form."""
    message = peeked.message
    return PeekedMessage(
        message_id=message.message_id,
        address=ids.text_of(message.address),
        state=peeked.state.value,
        visible_at=peeked.visible_ms,
        md5_of_body=digests.of_body(message),
        body=message.body,
        size=message.size,
        attributes=system_attributes(message, peeked.receive_count, peeked.first_receive_ms),
        message_attributes=to_wire(message.attributes),
        md5_of_message_attributes=digests.of_attributes(message.attributes),
        arrived_at=message.arrived_ms,
    )
