"""The dead-letter pages: the list of dead-letter queues, and the messages of one queue, grouped by similarity."""

from __future__ import annotations

import asyncio

import msgspec
from aiohttp import web

from cqs import ids
from cqs.cache.bodies import cost
from cqs.cache.interface import State
from cqs.failure import Failure, read_failure
from cqs.limits import MOVE_RATE_MAX
from cqs.queue import Queue, name_of_arn
from cqs.service.by_id import Change
from cqs.service.moves import tasks as move_tasks
from cqs.service.peek import Filter, Peeked, oldest
from cqs.store.interface import MoveTask

from ..context import RequestContext
from ..queries.dead_letters import Group, Kind, arrived_ms, classify, explain, grouped
from ..queries.home import read_home_status
from ..queries.queue_list import QueueListOptions, find
from ..snippets import ELLIPSIS, Snippets, labelled_snippets, queue_url
from .new_queue import NAMES_MAX
from .queues import build_rows

SCANNED_MAX = 2_000
SHOWN_MAX = 100
GROUPS_MAX = 30
TURN_BYTES = 100_000
TASKS_SHOWN = 5
QUEUES_MAX = 200


class DeadLetter(msgspec.Struct, frozen=True):
    """A dead letter, as listed."""

    found: Peeked
    kind: Kind
    why: str
    arrived_ms: int

    @property
    def failure(self) -> Failure:
        return read_failure(self.found.message.attributes)

    @property
    def address(self) -> str:
        """Finds it without a search, unlike the id that it has kept."""
        return ids.text_of(self.found.message.address)


async def show_all(context: RequestContext) -> web.StreamResponse:
    """Every dead-letter queue of the account, fullest first."""
    choice = QueueListOptions(kind="dead_letter")
    queues = find(context.console.engine, context.account, choice)
    rows = await build_rows(context, queues[:QUEUES_MAX])
    registry = context.console.engine.registry
    sources = {row.queue.uid: registry.sources(row.queue, "", 4) for row in rows}
    running = {task.source: task for task in context.console.engine.moves.active()}
    return context.page(
        "dead_letter_queues.html", rows=rows, sources=sources, running=running, left_out=len(queues) - len(rows)
    )


async def show(context: RequestContext) -> web.StreamResponse:
    """The page of a dead-letter queue; for any other queue, where its dead letters go."""
    queue = context.queue("PeekMessages")
    engine = context.console.engine
    sources = engine.registry.sources(queue, "", 50)
    if not sources:
        target = engine.registry.dead_letter_queue(queue)
        rows = await build_rows(context, [target] if target is not None else [])
        return context.page("no_dead_letters.html", queue=queue, tab="dead", target=target, row=next(iter(rows), None))
    scanned, is_more = await context.console.result_cache.get(
        ("letters", queue.storage_id),
        lambda: _scan(context, queue),
        is_fresh=not context.is_refresh,
        weigh=lambda scanned: sum(cost(one.found.message) for one in scanned[0]),
    )
    chosen = _matching(context, scanned)
    return context.page(
        "dead_letters.html",
        queue=queue,
        where=await read_home_status(context, queue),
        tab="dead",
        is_filtering=any(context.query(name) for name in ("text", "from", "shape", "error")),
        sources=sources,
        groups=_groups(context, scanned),
        has_jobs=any(one.kind.task for one in scanned),
        letters=chosen[:SHOWN_MAX],
        matched=len(chosen),
        scanned=len(scanned),
        is_more=is_more,
        shown_max=SHOWN_MAX,
        asked={name: context.query(name) for name in ("text", "from", "shape", "error")},
        names=[one.name for one in engine.registry.page(queue.account, "", "", NAMES_MAX)],
        tasks=await _tasks(context, queue),
        rate_max=MOVE_RATE_MAX,
        snippets=_snippets(context, queue),
    )


def _snippets(context: RequestContext, queue: Queue) -> Snippets:
    url = queue_url(context, queue)
    one = {"QueueUrl": url, "MessageId": ELLIPSIS, "DeleteOriginal": True}
    return labelled_snippets(
        context,
        ("Redrive all", "StartMessageMoveTask", {"SourceArn": queue.arn}),
        ("Redrive one", "ResendMessage", one | {"DestinationQueueUrl": f"{url.rpartition('/')[0]}/{ELLIPSIS}"}),
        ("Delete", "ChangeMessages", {"QueueUrl": url, "MessageIds": [ELLIPSIS], "Change": Change.DELETE.value}),
    )


async def list_dead_letters(context: RequestContext, queue: Queue) -> tuple[list[DeadLetter], bool]:
    """The dead letters that match the URL, among those that the page scans; and whether it leaves some unscanned."""
    scanned, is_more = await _scan(context, queue)
    return _matching(context, scanned), is_more


def text_filter(text: str) -> Filter:
    return Filter(text=text or None)


def _matching(context: RequestContext, scanned: list[DeadLetter]) -> list[DeadLetter]:
    wanted, chosen = text_filter(context.query("text")), [context.query(name) for name in ("from", "shape", "error")]
    return [one for one in scanned if one.kind.is_alike(*chosen) and wanted.matches(one.found.message)]


async def _scan(context: RequestContext, queue: Queue) -> tuple[list[DeadLetter], bool]:
    """Everything shown about a message is computed once, yielding to the event loop between large ones: bodies are
    untrusted, and parsing megabytes of JSON takes time."""
    found, is_more = await oldest(context.console.engine, queue, State.READY, SCANNED_MAX)
    letters: list[DeadLetter] = []
    size = 0
    for one in found:
        message = one.message
        why = explain(message, context.console.engine.registry)
        letters.append(DeadLetter(one, classify(message), why, arrived_ms(message)))
        size += message.weight
        if size >= TURN_BYTES:
            size = 0
            await asyncio.sleep(0)
    return letters, is_more


def _groups(context: RequestContext, scanned: list[DeadLetter]) -> list[tuple[Group, str]]:
    """Each group with the address that shows only that group."""
    groups = grouped(one.kind for one in scanned)[:GROUPS_MAX]
    return [
        (one, context.here(**{"from": one.kind.source, "shape": one.kind.shape, "error": one.kind.error}))
        for one in groups
    ]


async def _tasks(context: RequestContext, queue: Queue) -> list[MoveTask]:
    return await move_tasks.listed(context.console.engine, queue.arn, TASKS_SHOWN)


def target_name(task: MoveTask) -> str:
    """The target of a move, in words."""
    name = name_of_arn(task.target_arn) if task.target_arn else None
    return name.name if name is not None else "where each came from"
