"""The notices of changes that can be undone, which an open page loads until it knows how they ended."""

from aiohttp import web

from ..context import RequestContext


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows only the strips. Their "Undo" leads back to the page `back`."""
    return context.page("notices.html", notices_back=context.query("back") or context.links.to("/"))
