"""The notices of changes that can be undone, which an open page loads until it knows how they ended."""

import re

from aiohttp import web

from ..context import RequestContext


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows only the strips. Their "Undo" leads back to the page `back`. The header X-CQS-Unknown lists those of
    the `awaited` numbers that this node has not heard of, as after a restart."""
    page = context.page("notices.html", notices_back=context.query("back") or context.links.to("/"))
    notices, awaited = context.console.pending_changes.notices, re.findall("[0-9]{1,18}", context.query("awaited"))
    page.headers["X-CQS-Unknown"] = ",".join(number for number in awaited if notices.get(int(number)) is None)
    return page
