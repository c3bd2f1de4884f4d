"""The dead-letter pages: the list of dead-letter queues, and the grouped messages of one, or of an archive."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, field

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
from cqs.service.peek import PAGE_BYTES_MAX, Peeked, browse

from ..context import RequestContext
from ..forms.filter import read_wanted_id
from ..forms.letter_filter import LetterFilter, read_letter_filter
from ..forms.parse import BadInput
from ..queries.dead_letters import explain, find_former_sources, find_leftovers, is_archive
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
ROUNDS_MAX, SEARCH_S_MAX = 10, 2.0
"""A search reads SCANNED_MAX messages again and again, until it reaches one of these limits or has enough matches."""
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


@dataclass
class _Scan:
    """Holds the matches in a part of a queue, the kinds of all messages in that part, and the cursor behind it, which
    is None at the queue's end."""

    after: int | None
    letters: list[DeadLetter] = field(default_factory=list)
    kinds: Counter[Kind] = field(default_factory=Counter)
    size: int = 0
    """The memory that the matches take, in bytes."""


async def show_all(context: RequestContext) -> web.StreamResponse:
    """Lists every dead-letter queue of the account, fullest first, after the queues that still hold messages of
    former sources."""
    engine = context.console.engine
    leftovers = await context.console.result_cache.get(
        ("leftovers", context.account), lambda: find_leftovers(engine, context.account), is_fresh=not context.is_refresh
    )
    former = [one for one in engine.registry.of_account(context.account) if one.uid in leftovers] if leftovers else []
    queues = [one for one in former if not is_dead_letter_queue(engine, one)]
    queues += find(engine, context.account, QueueListOptions(kind="dead_letter"))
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
        leftovers=leftovers,
        running=running,
        left_out=len(queues) - len(rows),
    )


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the page of a dead-letter queue or an archive; for any other queue, where its dead letters go."""
    queue = context.queue("PeekMessages")
    engine = context.console.engine
    sources = engine.registry.list_origins(queue)[:SOURCES_SHOWN]
    subscriptions = await list_dead_letter_sources(context, queue, SOURCES_SHOWN)
    former = await context.console.result_cache.get(
        ("former sources", queue.storage_id),
        lambda: find_former_sources(engine, queue),
        is_fresh=not context.is_refresh,
    )
    if not (sources or former):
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
    frame = {"queue": queue, "tab": "dead", "sources": sources, "is_archive": is_archive(engine, queue)}
    try:
        wanted = read_letter_filter(context.query, context.now_ms)
    except BadInput as error:
        return refuse_filter(context, "dead_letters.html", error, **frame)
    asked = wanted.write() | {name: context.query(name) for name in ("since", "until")}  # They may be relative to now.
    scan = await context.console.result_cache.get(
        ("letters", queue.storage_id, read_cursor(context), *asked.values()),
        lambda: _scan(context, queue, wanted),
        is_fresh=not context.is_refresh,
        weigh=lambda scan: scan.size,
    )
    if not scan.letters and scan.after is None and (history := lead_to_history(context)) is not None:
        return history
    letters, pages = paged(scan.letters, context.number("page", 1, 1, SCANNED_MAX), SHOWN_MAX)
    others = engine.registry.page(queue.account, "", "", NAMES_MAX)
    return context.page(
        "dead_letters.html",
        status=200,
        **frame,
        where=await read_home_status(context, queue),
        is_filtering=wanted.is_filtering,
        subscriptions=subscriptions,
        former=former,
        groups=[(kind, count, wanted.select_kind(kind).write()) for kind, count in scan.kinds.most_common(GROUPS_MAX)],
        has_jobs=any(one.task for one in scan.kinds),
        letters=letters,
        pages=pages,
        group_count=len(scan.kinds),
        matched=len(scan.letters),
        scanned=scan.kinds.total(),
        further="" if scan.after is None else context.here(after=str(scan.after), page=""),
        is_continued=read_cursor(context) is not None,
        asked=wanted.write(),
        wanted_id=read_wanted_id(context),
        chips=wanted.describe(),
        names=[one.name for one in others if one.settings.is_fifo == queue.settings.is_fifo],
        running=await find_running(context, queue),
        rate_max=MOVE_RATE_MAX,
        snippets=_snippets(context, queue, has_sources=bool(sources)),
    )


def _snippets(context: RequestContext, queue: Queue, *, has_sources: bool) -> Snippets:
    url = queue_url(context, queue)
    one = {"QueueUrl": url, "MessageId": ELLIPSIS, "DeleteOriginal": True}
    everything = ("Redrive all, whatever the search", "StartMessageMoveTask", {"SourceArn": queue.arn})
    return labelled_snippets(
        context,
        *([everything] if has_sources else []),
        ("Redrive one", "ResendMessage", one | {"DestinationQueueUrl": f"{url.rpartition('/')[0]}/{ELLIPSIS}"}),
        ("Delete", "ChangeMessages", {"QueueUrl": url, "MessageIds": [ELLIPSIS], "Change": Change.DELETE.value}),
    )


async def list_dead_letters(context: RequestContext, queue: Queue) -> tuple[list[DeadLetter], bool]:
    """Returns the dead letters that match the URL, among those that the page scans; and whether it leaves some
    unscanned."""
    scan = await _scan(context, queue, read_letter_filter(context.query, context.now_ms))
    return scan.letters, scan.after is not None or read_cursor(context) is not None


async def _scan(context: RequestContext, queue: Queue, wanted: LetterFilter) -> _Scan:
    """Reads and classifies the dead letters from the URL's cursor on, in the filter's range of times."""
    engine, scan = context.console.engine, _Scan(read_cursor(context))
    until_s = engine.clock.monotonic_s() + SEARCH_S_MAX
    for _ in range(ROUNDS_MAX if wanted.is_filtering else 1):
        page = await browse(engine, queue, State.READY, SCANNED_MAX, scan.after, wanted)
        async for one in _take_turns(page.found):
            message, kind = one.message, classify(one.message)
            scan.kinds[kind] += 1
            if wanted.matches_kind(kind) and wanted.matches_content(message):
                scan.letters.append(DeadLetter(one, kind, explain(engine, queue, message), message.arrival_ms))
                scan.size += cost(message)
        scan.after = page.after
        is_enough = len(scan.letters) >= SCANNED_MAX or scan.size >= PAGE_BYTES_MAX
        if scan.after is None or is_enough or engine.clock.monotonic_s() >= until_s:
            break
    return scan


async def _take_turns(found: Iterable[Peeked]) -> AsyncIterator[Peeked]:
    """Yields the messages, and lets other tasks run between large ones: parsing megabytes of JSON takes time."""
    size = 0
    for one in found:
        yield one
        size += one.message.weight
        if size >= TURN_BYTES:
            size = 0
            await asyncio.sleep(0)
