"""The search for a message by id: where it is now, what happened to it, and what was searched."""

from aiohttp import web

from cqs.model import ids
from cqs.model.queue import Queue

from ..context import RequestContext
from ..forms.filter import normalize_id
from ..queries.history import read_journal, read_recent
from ..queries.whereabouts import locate
from .message import ID_LENGTH_MAX
from .messages import STATES
from .queues import list_accounts


async def show(context: RequestContext) -> web.StreamResponse:
    """Searches the queues of the account whose messages the viewer may read. Raises CacheUnavailable, StoreUnavailable,
    and ServiceUnavailable while the journal is busy."""
    console, wanted = context.console, normalize_id(context.query("id").strip()[:ID_LENGTH_MAX])
    if not wanted:
        return context.page("search.html", wanted="", accounts=list_accounts(context))
    queues = [
        one for one in console.engine.registry.of_account(context.account) if context.may_on_queue("GetMessage", one)
    ]
    journal, names = await read_journal(context, wanted)
    trail = console.recent_events.follow(names)
    recent = await read_recent(context, trail)
    lines = recent.lines + (journal.lines if journal else [])
    likely = {name for line in lines for name in (line.queue, line.to_queue)}

    def rank(queue: Queue) -> tuple[bool, bool]:
        return queue.name not in likely, queue.pool is None

    where = await locate(console.engine, sorted(queues, key=rank), wanted, sorted(trail))
    if not where.found.keys() <= trail:
        recent = await read_recent(context, console.recent_events.follow([*names, *ids.texts_of(list(where.found))]))
    return context.page(
        "search.html",
        wanted=wanted,
        accounts=list_accounts(context),
        where=where,
        rows=[(ids.text_of(address), location) for address, location in sorted(where.found.items())],
        states=STATES,
        recent=recent,
        journal=journal,
        queue_count=len(queues),
        has_trail=bool(trail),
        names=await context.names(),
    )
