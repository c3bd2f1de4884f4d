"""Pauses, resumes and limits a pool's tenants, and purges a tenant or a zone after a typed confirmation.

A pool is a queue whose tenants take turns. A zone is one of its message groups, and the zone's tenant is the group id
up to the first `/`.
"""

from collections.abc import Sequence

import msgspec

from cqs.errors import QueueDoesNotExist
from cqs.model.pool import Selection, TenantLimits, tenant_of
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.service.pools import tenants, zones
from cqs.service.pools.rules import require_pool
from cqs.telemetry.changes.notes import Change

from ..context import ActionResult, RequestContext
from ..forms.edits import find_edits, read_shown
from ..forms.parse import Form
from ..forms.tenant import UNGROUPED, read_limits, read_selection, read_tenant, write_limits
from ..queries.backlogs import find_backlog, name_of
from ..render.formats import counted
from ..responses import read_back_path
from .undo import schedule


async def set_paused(context: RequestContext, form: Form) -> ActionResult:
    """Pauses or resumes the tenant. Raises BadInput, and what `tenants.set_limits` raises."""
    queue, tenant = context.queue("SetTenant"), read_tenant(context)
    is_paused = form.chosen("do", "What to do", ("pause", "resume")) == "pause"
    await tenants.set_limits(context.console.engine, queue, tenant, TenantLimits(is_paused=is_paused))
    what = f"{tenant or UNGROUPED} {'paused' if is_paused else 'resumed'}"
    return ActionResult(f"Tenant {what}.", read_back_path(context, form), target=queue.arn)


async def set_limits(context: RequestContext, form: Form) -> ActionResult:
    """Saves and logs those of the tenant's limits that the user edited. Raises BadInput, and what `tenants.set_limits`
    raises."""
    queue, tenant = context.queue("SetTenant"), read_tenant(context)
    pool = require_pool(queue)
    now = write_limits(pool, tenant)
    shown = read_shown(form, now)
    entered = {field: form.word(field, value) for field, value in shown.items()}
    edits = read_limits(form, find_edits(shown, entered, now, "this tenant"))
    if edits:
        is_reset = None in edits.values()  # one limit can only be removed by resetting all and setting the others again
        kept = pool.tenants.get(tenant, TenantLimits()) if is_reset else TenantLimits()
        changes = msgspec.structs.replace(kept, **edits)
        await tenants.set_limits(context.console.engine, queue, tenant, changes, is_reset=is_reset)
    return ActionResult(
        "Saved." if edits else "Nothing had changed.",
        context.links.queue(queue, "tenant", tenant=tenant),
        target=queue.arn,
    )


async def purge(context: RequestContext, form: Form) -> ActionResult:
    """Purges a tenant or a zone after the undo delay, with the user's permissions at that time. Raises BadInput, and
    what `zones.purge` raises."""
    queue, selection = context.queue("PurgeZone"), read_selection(context)
    require_pool(queue)
    name = name_of(selection) or UNGROUPED
    form.check_typed(name)
    what = f"{'tenant' if selection.zone is None else 'zone'} {name}"
    path = context.links.queue(queue, "tenant", tenant=tenant_of(name_of(selection)))

    async def work() -> list[Change]:
        present = (await context.reauthorize()).queue_named(queue.key, "PurgeZone")
        if present.uid != queue.uid:
            raise QueueDoesNotExist
        count = await _purge_backlog(context.console.engine, present, selection)
        return [Change(queue.arn, f"{what}: {counted(count, 'message')} deleted")]

    def summarize(lines: Sequence[Change]) -> str:
        return f"Purged {lines[0].detail}."

    pending_changes = context.console.pending_changes
    if not pending_changes.is_on:
        done = await work()
        return ActionResult(summarize(done), path, log_items=done)
    whose = f"The {what} of {queue.name}"
    log_items = schedule(
        context, "PurgeZone", whose, "purged", queue.account, [Change(queue.arn, what)], work, summarize
    )
    text = f"{whose} will be purged in {counted(pending_changes.wait_s, 'second')}."
    return ActionResult(text, path, log_items=log_items)


async def _purge_backlog(engine: Engine, queue: Queue, selection: Selection) -> int:
    """Deletes the selected messages, and returns their number. It stops after as many as there were at first, so it
    ends even if sends go on."""
    backlog = await find_backlog(engine, queue, selection)
    purged, has_more = await zones.purge(engine, queue, selection)
    while has_more and purged < backlog.ready + backlog.in_flight + backlog.delayed:
        count, has_more = await zones.purge(engine, queue, selection)
        purged += count
    return purged
