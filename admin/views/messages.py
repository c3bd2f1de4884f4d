"""Lists messages of a queue without receiving them: nothing is hidden, counted or moved.

The list is loaded in steps of a few milliseconds, each of which reports how far it has come; the page's script requests
the next step until there is enough to show, SCAN_LIMIT messages have been scanned, or the user stops it. Without
scripts, a link continues.

On Redis a page costs the same for any queue length, because messages are listed as they are stored: ready ones roughly
in the order of delivery (FIFO: of sending), in-flight and delayed ones by when they become visible. The next step
continues after the last message shown, so a message that returns to the front meanwhile may be listed twice.
"""

import asyncio
from dataclasses import replace

import msgspec
from aiohttp import web

from cqs.cache.interface import Counts, State
from cqs.cache.memory.ledger import cost
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model.queue import Queue
from cqs.service import counts
from cqs.service.by_id import Change
from cqs.service.peek import Peeked, peek

from ..context import RequestContext
from ..forms.filter import FIELDS, is_filtering, read_filter, read_wanted_id
from ..forms.parse import BadInput
from ..queries.home import read_home_status
from ..queries.moves import find_running
from ..render.refusal import Refusal
from ..responses import redirect
from ..snippets import ELLIPSIS, Params, Snippets, labelled_snippets, queue_url

ROWS_PER_STEP = 50
SCAN_CHUNK = 250
STEP_S_MAX = 0.06
SCAN_LIMIT = 100_000
_AFTER_DIGITS_MAX = 1_000
STATES = {State.READY: "Ready", State.IN_FLIGHT: "In flight", State.DELAYED: "Delayed"}


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the messages that one step of a scan has found. `after` is the next cursor, or "" at the end."""

    found: list[Peeked]
    scanned: int
    after: str
    holders: dict[int, tuple[str, int]]
    is_going_on: bool
    """The next step should follow automatically."""


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the list of messages, or only the next step's rows if the page's script asks for them."""
    queue = context.queue("PeekMessages")
    state, asked = read_state(context), {name: context.query(name).strip() for name in FIELDS}
    try:
        read_filter(context)
    except BadInput as error:
        return refuse_filter(context, "messages.html", error, queue=queue, tab="messages", state=state)
    key = (queue.storage_id, state, context.request.query_string)
    step = await context.console.result_cache.get(
        key,
        lambda: _step(context, queue, state),
        is_fresh=not context.is_refresh or bool(context.query("part")),
        weigh=lambda found: sum(cost(one.message) for one in found.found),
    )
    if not step.found and not step.after and (history := lead_to_history(context)) is not None:
        return history
    has_groups = (
        queue.settings.is_fifo or context.query("groups") == "1" or any(one.message.group for one in step.found)
    )
    is_rows = context.query("part") == "rows"
    return context.page(
        "message_rows.html" if is_rows else "messages.html",
        queue=queue,
        where=None if is_rows else await read_home_status(context, queue),
        running=None if is_rows else await find_running(context, queue),
        state=state,
        step=step,
        limit=SCAN_LIMIT,
        has_groups=has_groups,
        names=await context.names() if step.holders else {},
        tab="messages",
        states=STATES,
        counts=None if is_rows else await _counts(context, queue),
        asked=asked,
        is_filtering=is_filtering(context),
        wanted_id=read_wanted_id(context),
        chips=[(f"{name}: {text}", context.here(**_without(name))) for name, text in asked.items() if text],
        snippets=_snippets(context, queue, state),
    )


def refuse_filter(context: RequestContext, template: str, error: BadInput, **values: object) -> web.StreamResponse:
    """Shows a list's page without the list, and each problem of its filter beside its field. `values` are those that
    the template needs outside its block `live`."""
    asked = {name: context.query(name) for name in (*FIELDS, "shape", "error", "without")}
    refused = replace(context, refusal=Refusal(error.problems))
    return refused.page(
        "refused_filter.html", status=200, list_template=template, asked=asked, error=str(error), **values
    )


def lead_to_history(context: RequestContext) -> web.StreamResponse | None:
    """Returns a redirect to the history of the id that a list was searched for in vain. Returns None for any other
    search, for one that continues an earlier one, and for a list that is refreshed or reports an action."""
    wanted = read_wanted_id(context)
    if not wanted or context.query("seen") or context.query("after") or context.is_refresh or context.flash:
        return None
    return redirect(context.links.to("/search", id=wanted))


def _snippets(context: RequestContext, queue: Queue, state: State) -> Snippets:
    url = queue_url(context, queue)
    chosen = {"QueueUrl": url, "MessageIds": [ELLIPSIS]}
    look: dict[str, object] = {"QueueUrl": url, "State": state.value}
    if text := context.query("text").strip():
        look["ContainsText"] = text
    acts: list[tuple[str, str, Params]] = [("Look for it as text" if "=" in text else "Look", "PeekMessages", look)]
    if state is State.READY:
        acts.append(("Receive", "ReceiveMessage", {"QueueUrl": url, "MaxNumberOfMessages": 10}))
    elif state is State.IN_FLIGHT:
        acts.append(("Make visible now", "ChangeMessages", chosen | {"Change": Change.REVEAL.value}))
    elif not queue.settings.is_fifo:
        acts.append(("Send now", "ChangeMessages", chosen | {"Change": Change.HASTEN.value}))
    acts.append(("Delete", "ChangeMessages", chosen | {"Change": Change.DELETE.value}))
    return labelled_snippets(context, *acts)


def _without(name: str) -> dict[str, object]:
    return {name: "", "after": "", "seen": "", "part": ""}


def read_state(context: RequestContext) -> State:
    """Returns the state in the URL."""
    text = context.query("state")
    return State(text) if text in tuple(State) else State.READY


async def _step(context: RequestContext, queue: Queue, state: State) -> Step:
    loop = asyncio.get_running_loop()
    give_up = loop.time() + STEP_S_MAX
    seen, after = context.number("seen", 0, 0, SCAN_LIMIT), read_cursor(context)
    wanted = read_filter(context)
    is_filtered = is_filtering(context)
    found: list[Peeked] = []
    while True:
        page = await peek(
            context.console.engine,
            queue,
            state,
            after=after,
            count_max=ROWS_PER_STEP - len(found),
            scan_max=SCAN_CHUNK if is_filtered else ROWS_PER_STEP,
            wanted=wanted,
            is_browsing=True,
        )
        found += page.found
        seen += page.scanned
        after = page.after
        is_full = len(found) >= ROWS_PER_STEP
        if after is None or is_full or seen >= SCAN_LIMIT or loop.time() >= give_up:
            break
    is_going_on = after is not None and not is_full and seen < SCAN_LIMIT
    addresses = [one.message.address for one in found] if state is State.IN_FLIGHT else []
    return Step(
        found=found,
        scanned=seen,
        after="" if after is None else str(after),
        holders=context.console.recent_events.holders(queue, addresses) if addresses else {},
        is_going_on=is_going_on,
    )


def read_cursor(context: RequestContext) -> int | None:
    """Returns where the URL continues a list; None = at its start."""
    text = context.query("after")
    return int(text) if text.isascii() and text.isdigit() and len(text) <= _AFTER_DIGITS_MAX else None


async def _counts(context: RequestContext, queue: Queue) -> Counts | None:
    try:
        return await counts.count(context.console.engine, queue)
    except CacheUnavailable, StoreUnavailable:
        return None
