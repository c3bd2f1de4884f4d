"""The change log page: search and download."""

import msgspec
from aiohttp import web

from cqs.telemetry.changes.log import SCAN_MAX, ChangeQuery, ChangeRecord

from ..context import RequestContext
from ..exports import attachment, table
from ..render.formats import iso
from ..security.roles import MANAGE

SHOWN_MAX = 100
EXPORTED_MAX = 50_000


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the newest matching lines; older ones by `skip`."""
    context.viewer.check(MANAGE)
    query = _read_query(context)
    lines, is_more = await context.console.change_log.find(query, SHOWN_MAX)
    return context.page(
        "changes.html",
        lines=lines,
        query=query,
        is_more=is_more and len(lines) == SHOWN_MAX,
        is_stopped=is_more and len(lines) < SHOWN_MAX,
        scan_max=SCAN_MAX,
        older=context.here(skip=query.skip + len(lines)),
        where=context.console.change_log.where,
        is_shared=context.console.change_log.is_shared,
        is_filtering=bool(query.text or query.who or query.action or query.is_failed_only),
    )


async def download_csv(context: RequestContext) -> web.StreamResponse:
    """Exports the matching lines as CSV."""
    lines, name = await _find_exported(context)
    columns = ("who", "role", "address", "action", "target", "detail", "error", "via", "account", "key_id", "subject")
    rows = [(iso(line.at_ms), *(getattr(line, name) for name in columns)) for line in lines]
    return await table(f"{name}.csv", ("time", *columns), rows)


async def download_jsonl(context: RequestContext) -> web.StreamResponse:
    """Exports the matching lines as JSON lines, oldest first."""
    lines, name = await _find_exported(context)
    content = b"".join(msgspec.json.encode(line) + b"\n" for line in reversed(lines))
    return attachment(content, f"{name}.jsonl", "application/jsonl")


async def _find_exported(context: RequestContext) -> tuple[list[ChangeRecord], str]:
    """Returns the lines of a download and the stem of its name, which says if newer or older lines are left out."""
    context.viewer.check(MANAGE)
    query = _read_query(context)
    lines, is_more = await context.console.change_log.find(query, EXPORTED_MAX)
    return lines, "changes-partial" if is_more or query.skip else "changes"


def _read_query(context: RequestContext) -> ChangeQuery:
    return ChangeQuery(
        account="" if context.viewer.is_everywhere else context.viewer.account,
        text=context.query("q").strip(),
        who=context.query("who").strip(),
        action=context.query("action").strip(),
        is_failed_only=context.query("failed") == "1",
        skip=context.number("skip", 0, 0, SCAN_MAX),
    )
