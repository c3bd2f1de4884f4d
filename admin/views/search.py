"""The search for a message by id: where it is now, what happened to it, and what was searched."""

from aiohttp import web

from cqs.model import ids
from cqs.model.queue import Queue

from ..context import RequestContext
from ..forms.filter import normalize_id
from ..queries.whereabouts import locate
from .message import ID_LENGTH_MAX
from .messages import STATES


async def show(context: RequestContext) -> web.StreamResponse:
    """Searches the queues of the account whose messages the viewer may read. Raises CacheUnavailable, StoreUnavailable,
    and ServiceUnavailable while the journal is busy."""
    console, wanted = context.console, normalize_id(context.query("id").strip()[:ID_LENGTH_MAX])
    if not wanted:
        return context.page("search.html", wanted="")
    everything = console.engine.registry.of_account(context.account)
    queues = {one.uid: one for one in everything if context.may_on_queue("GetMessage", one)}
    denied = {one.name for one in everything if one.uid not in queues}
    names, journal = {wanted}, None
    if console.about.journal is not None and ids.parse(wanted) is not None:
        journal = await console.searches.search(console.about.journal, wanted, context.account, is_following=True)
        names.update(name for line in journal.lines for name in (line.address, line.to_address))
    trail, steps = console.recent_events.trace(names)
    lines = [line for line in journal.lines if line.queue not in denied] if journal else []
    history = [(queues[uid], event) for uid, event in steps if uid in queues]
    likely = {queue.name for queue, _ in history} | {name for line in lines for name in (line.queue, line.to_queue)}

    def rank(queue: Queue) -> tuple[bool, bool]:
        return queue.name not in likely, queue.pool is None

    where = await locate(console.engine, sorted(queues.values(), key=rank), wanted, sorted(trail))
    return context.page(
        "search.html",
        wanted=wanted,
        where=where,
        rows=[(ids.text_of(address), queue, STATES[state]) for address, (queue, state) in sorted(where.found.items())],
        history=history,
        journal=journal,
        lines=lines,
        queue_count=len(queues),
        has_trail=bool(trail),
        names=await context.names(),
    )
