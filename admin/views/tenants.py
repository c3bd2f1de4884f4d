"""Shows a pool's tenants, a tenant's zones and limits, and the confirmation before either is purged. A pool is a queue
whose tenants take turns. A zone is one of its message groups, and the zone's tenant is the group id up to the first
`/`.

A page that is sorted by name asks the cache for its own rows only, so it costs the same with a million zones, and has
no page number. The cache has no order by backlog: for that the tenants are read and sorted, and refreshes share the
result.
"""

from collections.abc import Sequence
from dataclasses import replace

from aiohttp import web

from cqs.cache.interface import Backlog
from cqs.errors import CqsError
from cqs.model.pool import Pool, Selection, tenant_of
from cqs.model.queue import Queue
from cqs.service.pools import zones

from ..context import RequestContext
from ..forms.edits import keep_shown, write_shown
from ..forms.parse import Form
from ..forms.tenant import UNGROUPED, read_selection, read_tenant, refuse_prefix, write_limits
from ..queries.backlogs import RANKED_MAX, find_backlog, name_of, rank_tenants
from ..queries.home import read_home_status
from ..render.paging import paged
from ..responses import redirect
from ..snippets import labelled_snippets, queue_url, snippets

PER_PAGE = 50
_BACKLOG_BYTES = 300


async def show_all(context: RequestContext) -> web.StreamResponse:
    """Shows a page of tenants. A search for a zone's name leads to its tenant. Raises QueueDoesNotExist, AccessDenied,
    CacheUnavailable."""
    queue = context.queue("ListTenants")
    if queue.pool is None:
        return _not_a_pool(context, queue)
    prefix = context.query("prefix").strip()
    if prefix == UNGROUPED:
        return redirect(context.links.queue(queue, "tenant"))
    refusal = refuse_prefix(prefix)
    if "/" in prefix and refusal is None:
        return redirect(context.links.queue(queue, "tenant", tenant=tenant_of(prefix), prefix=prefix))
    engine, after = context.console.engine, _read_after(context)
    rows: Sequence[Backlog]
    if refusal is not None:
        context = replace(context, refusal=refusal)
        rows, has_more, pages, counted_ms = [], False, None, engine.clock.now_ms()
    elif after or context.query("sort") == "name":
        rows, has_more = await zones.list_tenants(engine, queue, prefix, after, PER_PAGE)
        pages, counted_ms = None, engine.clock.now_ms()
    else:
        ranked, has_more, counted_ms = await _rank(context, queue, prefix)
        rows, pages = paged(ranked, context.number("page", 1, 1, RANKED_MAX), PER_PAGE)
    call = {"QueueUrl": queue_url(context, queue)} | ({"Prefix": prefix} if prefix else {})
    return context.page(
        "tenants.html",
        status=200,
        pages=pages,
        has_more=has_more,
        counted_ms=counted_ms,
        snippets=snippets(context, ("ListTenants", call)),
        **await _list_parts(context, queue, rows, has_more),
    )


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows a tenant, with a page of its zones. One without messages is shown too, so that it can be limited in
    advance."""
    return await _tenant_page(context)


async def retry(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the tenant's page again, with the limits as they were entered."""
    return await _tenant_page(context, form, str(error))


async def confirm_purge(context: RequestContext) -> web.StreamResponse:
    """Shows what a purge of the tenant or zone would delete, and a text to type."""
    queue = context.queue("PurgeZone")
    if queue.pool is None:
        return _not_a_pool(context, queue)
    selection = read_selection(context)
    name, kind = name_of(selection), "tenant" if selection.zone is None else "zone"
    return context.page(
        "confirm_purge_zone.html",
        queue=queue,
        tab="tenants",
        kind=kind,
        backlog=await find_backlog(context.console.engine, queue, selection),
        typed=name or UNGROUPED,
        back=context.came_from or context.links.queue(queue, "tenant", tenant=tenant_of(name)),
        snippets=snippets(context, ("PurgeZone", {"QueueUrl": queue_url(context, queue), kind.capitalize(): name})),
    )


async def _tenant_page(context: RequestContext, refused: Form | None = None, error: str = "") -> web.StreamResponse:
    queue = context.queue("ListZones")
    if queue.pool is None:
        return _not_a_pool(context, queue)
    engine, tenant = context.console.engine, read_tenant(context)
    prefix = context.query("prefix").strip()
    if prefix and not prefix.startswith(f"{tenant}/"):
        prefix = f"{tenant}/{prefix}"
    rows: Sequence[Backlog]
    if refusal := refuse_prefix(prefix):
        context, selection, rows, has_more = replace(context, refusal=refusal), Selection(tenant=tenant), [], False
    else:
        selection = Selection(tenant=tenant, prefix=prefix)
        rows, has_more = await zones.list_zones(engine, queue, selection, _read_after(context), PER_PAGE)
    values = write_limits(queue.pool, tenant)
    return context.page(
        "tenant.html",
        status=200 if refused is None else 422,
        tenant=await find_backlog(engine, queue, selection),
        values=values if refused is None else {field: refused.text(field) for field in values},
        hidden=write_shown(values) if refused is None else keep_shown(refused),
        error=error,
        snippets=_snippets(context, queue, queue.pool, tenant),
        **await _list_parts(context, queue, rows, has_more),
    )


async def _rank(context: RequestContext, queue: Queue, prefix: str) -> tuple[list[Backlog], bool, int]:
    """Returns the tenants' backlogs with the largest first, whether there are more tenants, and the time of the count.
    Refreshes share the result."""
    engine = context.console.engine

    async def count() -> tuple[list[Backlog], bool, int]:
        return *await rank_tenants(engine, queue, prefix), engine.clock.now_ms()

    return await context.console.result_cache.get(
        ("tenants", queue.storage_id, prefix),
        count,
        is_fresh=not context.is_refresh,
        weigh=lambda counted: len(counted[0]) * _BACKLOG_BYTES,
    )


async def _list_parts(
    context: RequestContext, queue: Queue, rows: Sequence[Backlog], has_more: bool
) -> dict[str, object]:
    return {
        "queue": queue,
        "tab": "tenants",
        "where": await read_home_status(context, queue),
        "rows": rows,
        "next_after": rows[-1].name if has_more else "",
        "ungrouped": UNGROUPED,
    }


def _snippets(context: RequestContext, queue: Queue, pool: Pool, tenant: str) -> list[tuple[str, str]]:
    call = {"QueueUrl": queue_url(context, queue), "Tenant": tenant}
    now = pool.get_limits(tenant)
    return labelled_snippets(
        context,
        ("List zones", "ListZones", call),
        ("Limit", "SetTenant", call | {"Weight": now.weight, "Concurrency": now.concurrency, "Rate": now.rate}),
        ("Resume" if now.is_paused else "Pause", "SetTenant", call | {"Paused": not now.is_paused}),
    )


def _read_after(context: RequestContext) -> str | None:
    return context.query("after") or None


def _not_a_pool(context: RequestContext, queue: Queue) -> web.StreamResponse:
    return context.page("not_a_pool.html", queue=queue, tab="tenants")
