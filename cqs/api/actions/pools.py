"""Serves the actions that CQS adds for pools, the queues whose tenants take turns. Each passes on the errors of its
function in `cqs.service`.

A zone is a message group of a pool, and its tenant is the group id up to the first `/`. A key is a sender's name for a
message, which keeps duplicates out of its zone.
"""

from collections.abc import Callable, Sequence

from cqs.api.actions import parameters
from cqs.api.context import Context
from cqs.errors import (
    InvalidParameterValue,
    MissingParameter,
    ReceiptHandleExpired,
    SqsError,
)
from cqs.model import ids, limits
from cqs.model.dead_letter_reason import Failure
from cqs.model.pool import Limits, Selection, TenantLimits, tenant_of
from cqs.model.queue import Queue
from cqs.service import message_rules
from cqs.service.delete import refuse_handle
from cqs.service.pools import cancel, leases, tenants, zones
from cqs.service.pools import rules as pool_rules
from cqs.shapes import pools as shapes
from cqs.shapes.batches import BatchResultErrorEntry
from cqs.telemetry.changes.notes import note
from cqs.util.plural import counted

ENTRIES_MAX = 100
_LOST = "The message is gone, or has been received again"
_TOKEN_PREFIX = "after:"
_PERMISSIONS = {
    leases.Kind.EXTEND: "ChangeMessageVisibility",
    leases.Kind.REQUEUE: "ChangeMessageVisibility",
    leases.Kind.COMPLETE: "DeleteMessage",
    leases.Kind.DEAD_LETTER: "DeleteMessage",
}


async def change_leases(context: Context, request: shapes.ChangeLeasesRequest) -> shapes.ChangeLeasesResult:
    """Extends leases, or ends them by requeuing, completing or dead-lettering their messages. Each change also needs
    the permission of the SQS action that it resembles."""
    queue = await context.queue(request.queue_url)
    entries, changes, failed = _parse_entries(request.entries, lambda entry: _parse_change(context, queue, entry))
    for permission in {_PERMISSIONS[one.kind] for one in changes}:
        context.authorize(permission, queue)
    if consumers := context.engine.consumers:
        consumers.count(queue, "ChangeLeases", len(request.entries))
    successful = []
    for entry, change, result in zip(
        entries, changes, await leases.change(context.engine, queue, changes), strict=True
    ):
        if isinstance(result, SqsError):
            failed.append(parameters.failed_entry(entry.id, result))
        elif result is leases.Result.LOST:
            failed.append(parameters.failed_entry(entry.id, ReceiptHandleExpired(entry.receipt_handle, _LOST)))
        else:
            successful.append(shapes.ChangeLeasesResultEntry(id=entry.id))
            _count_change(context, queue, entry.receipt_handle, change.kind)
    return shapes.ChangeLeasesResult(successful=successful, failed=failed)


def _count_change(context: Context, queue: Queue, handle: str, kind: leases.Kind) -> None:
    """Counts a completed job as a delete. A worker that retries or gives up on a job has not failed to delete it."""
    holders = context.engine.metrics.consumers.by_handle
    if kind is leases.Kind.COMPLETE:
        (holders.pop(handle, None) or context.find_tally(queue)).deleted += 1
    elif kind is not leases.Kind.EXTEND:
        (holders.get(handle) or context.find_tally(queue)).settled += 1


async def cancel_messages(context: Context, request: shapes.CancelMessagesRequest) -> shapes.CancelMessagesResult:
    """Cancels messages by id, or in a pool by key, and returns the outcome of each. Also needs the permission to
    delete."""
    queue = await context.queue(request.queue_url)
    context.authorize("DeleteMessage", queue)
    entries, wanted, failed = _parse_entries(request.entries, _parse_cancel)
    successful = []
    for entry, result in zip(entries, await cancel.cancel(context.engine, queue, wanted), strict=True):
        if isinstance(result, SqsError):
            failed.append(parameters.failed_entry(entry.id, result))
        else:
            successful.append(shapes.CancelMessagesResultEntry(id=entry.id, outcome=result.value))
    return shapes.CancelMessagesResult(successful=successful, failed=failed)


async def list_tenants(context: Context, request: shapes.ListTenantsRequest) -> shapes.ListTenantsResult:
    queue = await context.queue(request.queue_url)
    page, is_counted = _parse_page(request), not request.limits_only
    found, is_more = await zones.list_tenants(context.engine, queue, request.prefix, *page, is_counted=is_counted)
    pool = pool_rules.require_pool(queue)
    listed = [
        shapes.TenantEntry(
            tenant=one.name,
            ready=one.ready,
            in_flight=one.in_flight,
            delayed=one.delayed,
            oldest_at=one.oldest_ms,
            limits=_to_wire(pool.get_limits(one.name)),
            own_limits=_to_wire(pool.tenants.get(one.name, TenantLimits())),
        )
        for one in found
    ]
    return shapes.ListTenantsResult(tenants=listed, next_token=_TOKEN_PREFIX + found[-1].name if is_more else "")


async def list_zones(context: Context, request: shapes.ListZonesRequest) -> shapes.ListZonesResult:
    queue = await context.queue(request.queue_url)
    selection = Selection(tenant=request.tenant, prefix=request.prefix)
    found, is_more = await zones.list_zones(context.engine, queue, selection, *_parse_page(request))
    listed = [
        shapes.ZoneEntry(
            zone=one.name,
            tenant=tenant_of(one.name),
            ready=one.ready,
            in_flight=one.in_flight,
            delayed=one.delayed,
            oldest_at=one.oldest_ms,
        )
        for one in found
        if not request.limits_only or tenant_of(one.name) in pool_rules.require_pool(queue).tenants
    ]
    return shapes.ListZonesResult(zones=listed, next_token=_TOKEN_PREFIX + found[-1].name if is_more else "")


async def set_tenant(context: Context, request: shapes.SetTenantRequest) -> shapes.SetTenantResult:
    queue = await context.queue(request.queue_url)
    changes = TenantLimits(
        weight=request.weight, concurrency=request.concurrency, rate=request.rate, is_paused=request.paused
    )
    pool = pool_rules.require_pool(
        await tenants.set_limits(context.engine, queue, request.tenant, changes, request.reset)
    )
    own = pool.tenants.get(request.tenant, TenantLimits())
    return shapes.SetTenantResult(limits=_to_wire(pool.get_limits(request.tenant)), own_limits=_to_wire(own))


async def purge_zone(context: Context, request: shapes.PurgeZoneRequest) -> shapes.PurgeZoneResult:
    """Deletes messages of one zone or tenant, and says whether more are left. Also needs the permission to purge the
    queue."""
    queue = await context.queue(request.queue_url)
    context.authorize("PurgeQueue", queue)
    if (request.zone is None) == (request.tenant is None):
        raise InvalidParameterValue("The request must contain either Zone or Tenant.")
    count, has_more = await zones.purge(context.engine, queue, Selection(tenant=request.tenant, zone=request.zone))
    if count:
        what = f"tenant {request.tenant}" if request.zone is None else f"zone {request.zone}"
        note(queue.arn, f"{what}: {counted(count, 'message')} deleted")
    return shapes.PurgeZoneResult(purged=count, has_more=has_more)


def _parse_entries[E: parameters.Entry, T](
    entries: Sequence[E], parse: Callable[[E], T]
) -> tuple[list[E], list[T], list[BatchResultErrorEntry]]:
    """Returns the valid entries, what they mean, and the failures of the others."""
    if not 1 <= len(entries) <= ENTRIES_MAX:
        raise InvalidParameterValue.of(len(entries), "Entries", f"Must be 1 to {ENTRIES_MAX} entries.")
    parameters.check_ids(entries)
    valid, parsed, failed = [], [], []
    for entry in entries:
        try:
            parsed.append(parse(entry))
            valid.append(entry)
        except SqsError as error:
            failed.append(parameters.failed_entry(entry.id, error))
    return valid, parsed, failed


def _parse_change(context: Context, queue: Queue, entry: shapes.ChangeLeasesRequestEntry) -> leases.Change:
    if entry.change not in _PERMISSIONS:
        raise InvalidParameterValue.of(entry.change[:100], "Change", f"Must be one of {', '.join(leases.Kind)}.")
    kind, for_ms, most_ms = leases.Kind(entry.change), entry.milliseconds or 0, limits.VISIBILITY_S_MAX * 1_000
    if kind is leases.Kind.EXTEND and entry.milliseconds is None:
        raise MissingParameter.named("Milliseconds")
    if not 0 <= for_ms <= most_ms:
        raise InvalidParameterValue.of(for_ms, "Milliseconds", f"Must be between 0 and {most_ms}.")
    receipt = context.engine.receipts.read(entry.receipt_handle, queue.uid)
    if receipt is None:
        raise refuse_handle(context.engine, entry.receipt_handle[:200])
    if entry.attempt < 0:
        raise InvalidParameterValue.of(entry.attempt, "Attempt", "Must not be negative.")
    failure = Failure(entry.reason, entry.attempt, entry.traceback).trim() if kind is leases.Kind.DEAD_LETTER else None
    return leases.Change(receipt=receipt, kind=kind, for_ms=for_ms, is_counted=entry.count_attempt, failure=failure)


def _parse_cancel(entry: shapes.CancelMessagesRequestEntry) -> cancel.Wanted:
    """Returns what the entry names: an address, a job's id, or a key in a zone. A text that is no id of ours becomes
    the address 0, which no message has."""
    if (entry.key is None) == (entry.message_id is None):
        raise InvalidParameterValue("An entry must contain either MessageId or Key.")
    if entry.search and entry.key is not None:
        raise InvalidParameterValue("Search goes with MessageId, not with Key.")
    if (entry.plain_key is None) != (not entry.task) or (entry.task and entry.key is None):
        raise InvalidParameterValue("PlainKey and Task go together, and with Key.")
    if entry.key is None and not entry.search:
        return ids.parse((entry.message_id or "").lower()) or 0
    if entry.message_group_id:
        message_rules.check_id("MessageGroupId", entry.message_group_id)
    if entry.key is None:
        return cancel.JobId(entry.message_id or "", entry.message_group_id or None)
    if entry.plain_key is not None and entry.task:
        return cancel.JobKey(entry.message_group_id, entry.key, entry.plain_key, entry.task)
    return entry.message_group_id, entry.key


def _parse_page(request: shapes.ListTenantsRequest) -> tuple[str | None, int]:
    limit = zones.PAGE_MAX if request.max_results is None else request.max_results
    if not 1 <= limit <= zones.PAGE_MAX:
        raise InvalidParameterValue.of(limit, "MaxResults", f"Must be between 1 and {zones.PAGE_MAX}, if provided.")
    token = request.next_token
    if token and not (token.startswith(_TOKEN_PREFIX) and token.isascii() and token.isprintable()):
        raise InvalidParameterValue.of(
            token[:100], "NextToken", "Must be the NextToken of an earlier response, unchanged."
        )
    return token.removeprefix(_TOKEN_PREFIX) if token else None, limit


def _to_wire(given: Limits | TenantLimits) -> shapes.TenantLimits:
    return shapes.TenantLimits(
        weight=given.weight, concurrency=given.concurrency, rate=given.rate, paused=given.is_paused
    )
