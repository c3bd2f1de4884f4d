"""The dead-letter pages: the list of dead-letter queues, and the messages of one queue, grouped by similarity."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable

import msgspec
from aiohttp import web

from cqs.cache.interface import State
from cqs.cache.memory.ledger import cost
from cqs.model.dead_letter_reason import Failure, read_failure
from cqs.model.letter_kind import Kind, classify
from cqs.model.limits import MOVE_RATE_MAX
from cqs.model.queue import Queue
from cqs.node.dead_letter_queues import is_dead_letter_queue
from cqs.service.by_id import Change
from cqs.service.peek import Peeked, browse

from ..context import RequestContext
from ..forms.filter import read_wanted_id
from ..forms.letter_filter import LetterFilter, read_letter_filter
from ..forms.parse import BadInput
from ..queries.dead_letters import Group, explain, grouped
from ..queries.home import read_home_status
from ..queries.moves import find_running, refresh_tasks
from ..queries.queue_list import QueueListOptions, find
from ..queries.topics import list_dead_letter_sources, list_dead_letter_topics
from ..render.paging import paged
from ..snippets import ELLIPSIS, Snippets, labelled_snippets, queue_url
from .messages import lead_to_history, read_cursor, refuse_filter
from .new_queue import NAMES_MAX
from .queues import build_rows

SCANNED_MAX = 2_000
SHOWN_MAX = 100
GROUPS_MAX = 30
TURN_BYTES = 100_000
SOURCES_SHOWN = 50
QUEUES_MAX = 200


class DeadLetter(msgspec.Struct, frozen=True):
    """Holds a listed dead letter with its kind, its reason and its time of arrival."""

    found: Peeked
    kind: Kind
    why: str
    arrived_ms: int

    @property
    def failure(self) -> Failure:
        return read_failure(self.found.message.attributes)


async def show_all(context: RequestContext) -> web.StreamResponse:
    """Lists every dead-letter queue of the account, fullest first."""
    choice = QueueListOptions(kind="dead_letter")
    queues = find(context.console.engine, context.account, choice)
    rows = await build_rows(context, queues[:QUEUES_MAX])
    registry = context.console.engine.registry
    sources = {row.queue.uid: registry.sources(row.queue, "", 4) for row in rows}
    topics = {row.queue.uid: list_dead_letter_topics(context, row.queue, 4) for row in rows}
    await refresh_tasks(context)
    running = {task.source: task for task in context.console.engine.moves.active()}
    return context.page(
        "dead_letter_queues.html",
        rows=rows,
        sources=sources,
        topics=topics,
        running=running,
        left_out=len(queues) - len(rows),
    )


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the page of a dead-letter queue or an archive; for any other queue, where its dead letters go."""
    queue = context.queue("PeekMessages")
    engine = context.console.engine
    sources = engine.registry.list_origins(queue)[:SOURCES_SHOWN]
    subscriptions = await list_dead_letter_sources(context, queue, SOURCES_SHOWN)
    if not sources:
        target = engine.registry.dead_letter_queue(queue)
        rows = await build_rows(context, [target] if target is not None else [])
        return context.page(
            "no_dead_letters.html",
            queue=queue,
            tab="dead",
            target=target,
            row=next(iter(rows), None),
            subscriptions=subscriptions,
            is_dead_letter_queue=is_dead_letter_queue(engine, queue),
        )
    is_archive = any(one.flow and one.flow.archive == queue.name for one in sources)
    frame = {"queue": queue, "tab": "dead", "sources": sources, "is_archive": is_archive}
    try:
        wanted = read_letter_filter(context.query, context.now_ms)
    except BadInput as error:
        return refuse_filter(context, "dead_letters.html", error, **frame)
    scanned, after = await context.console.result_cache.get(
        ("letters", queue.storage_id, read_cursor(context), context.query("since"), context.query("until")),
        lambda: _scan(context, queue, wanted),
        is_fresh=not context.is_refresh,
        weigh=lambda scanned: sum(cost(one.found.message) for one in scanned[0]),
    )
    chosen = await _matching(wanted, scanned)
    if not chosen and after is None and (history := lead_to_history(context)) is not None:
        return history
    letters, pages = paged(chosen, context.number("page", 1, 1, SCANNED_MAX), SHOWN_MAX)
    return context.page(
        "dead_letters.html",
        status=200,
        **frame,
        where=await read_home_status(context, queue),
        is_filtering=wanted.is_filtering,
        subscriptions=subscriptions,
        groups=_groups(scanned, wanted),
        has_jobs=any(one.kind.task for one in scanned),
        letters=letters,
        pages=pages,
        group_count=len({one.kind for one in scanned}),
        matched=len(chosen),
        scanned=len(scanned),
        further="" if after is None else context.here(after=str(after), page=""),
        is_continued=read_cursor(context) is not None,
        asked=wanted.write(),
        wanted_id=read_wanted_id(context),
        chips=wanted.describe(),
        names=[one.name for one in engine.registry.page(queue.account, "", "", NAMES_MAX)],
        running=await find_running(context, queue),
        rate_max=MOVE_RATE_MAX,
        snippets=_snippets(context, queue),
    )


def _snippets(context: RequestContext, queue: Queue) -> Snippets:
    url = queue_url(context, queue)
    one = {"QueueUrl": url, "MessageId": ELLIPSIS, "DeleteOriginal": True}
    return labelled_snippets(
        context,
        ("Redrive all, whatever the search", "StartMessageMoveTask", {"SourceArn": queue.arn}),
        ("Redrive one", "ResendMessage", one | {"DestinationQueueUrl": f"{url.rpartition('/')[0]}/{ELLIPSIS}"}),
        ("Delete", "ChangeMessages", {"QueueUrl": url, "MessageIds": [ELLIPSIS], "Change": Change.DELETE.value}),
    )


async def list_dead_letters(context: RequestContext, queue: Queue) -> tuple[list[DeadLetter], bool]:
    """Returns the dead letters that match the URL, among those that the page scans; and whether it leaves some
    unscanned."""
    wanted = read_letter_filter(context.query, context.now_ms)
    scanned, after = await _scan(context, queue, wanted)
    return await _matching(wanted, scanned), after is not None or read_cursor(context) is not None


async def _matching(wanted: LetterFilter, scanned: list[DeadLetter]) -> list[DeadLetter]:
    letters = _take_turns(scanned, lambda one: one.found)
    return [one async for one in letters if wanted.matches_kind(one.kind) and wanted.matches_content(one.found.message)]


async def _scan(context: RequestContext, queue: Queue, within: LetterFilter) -> tuple[list[DeadLetter], int | None]:
    """Reads and classifies the dead letters at the URL's cursor, in the filter's range of times. Also returns the next
    cursor; None = the end."""
    page = await browse(context.console.engine, queue, State.READY, SCANNED_MAX, read_cursor(context), within)
    letters = [
        DeadLetter(one, classify(one.message), explain(one.message), one.message.arrival_ms)
        async for one in _take_turns(page.found, lambda one: one)
    ]
    return letters, page.after


async def _take_turns[T](items: Iterable[T], get_found: Callable[[T], Peeked]) -> AsyncIterator[T]:
    """Yields the items, and lets other tasks run between large messages: parsing megabytes of JSON takes time."""
    size = 0
    for item in items:
        yield item
        size += get_found(item).message.weight
        if size >= TURN_BYTES:
            size = 0
            await asyncio.sleep(0)


def _groups(scanned: list[DeadLetter], wanted: LetterFilter) -> list[tuple[Group, dict[str, str]]]:
    """Returns each group with the fields of the filter that selects just that group."""
    groups = grouped(one.kind for one in scanned)[:GROUPS_MAX]
    return [(one, wanted.select_kind(one.kind).write()) for one in groups]
