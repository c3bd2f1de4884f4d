"""Redrives dead letters, which sends them back to be processed again. An SQS move task moves a whole queue, and a
background job of the console moves selected or matching messages.

A message is sent again before the old one is deleted, so a crash leaves it twice at worst and never loses it. The
target is its source queue, or a named queue. Messages of a FIFO queue are sent one after the other; if one can't be
sent, later messages of its group stay too. A job leaves what arrives after its start, or messages that fail again would
go round in circles.

A move task needs the same permissions as StartMessageMoveTask. A job needs those of ResendMessage with DeleteOriginal,
and also PeekMessages if it searches for the messages.
"""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing

from aiohttp import web

from cqs.errors import CqsError, QueueDoesNotExist, ResourceNotFound
from cqs.model import ids, limits
from cqs.model.queue import Queue
from cqs.service import matches
from cqs.service.by_id import Edits, resend
from cqs.service.engine import Engine
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.pace import size_batch, time_batch_ms
from cqs.service.peek import Peeked, find

from ..context import ActionResult, RequestContext
from ..forms.letter_filter import LetterFilter, read_letter_filter
from ..forms.parse import BadInput, Form
from ..responses import redirect
from ..state.jobs import Job
from ..views.redrive import NEEDED, describe_pauses, find_target, list_targets

IDS_MAX, COUNT_MAX = 1_000, 1_000_000
AT_A_TIME = 8
BEHIND = "An earlier message of its group could not be sent."


async def act(context: RequestContext, form: Form) -> ActionResult | web.StreamResponse:
    """Starts a move task for all dead letters, or a job for the chosen or matching ones. `count` is the most matches
    that the job takes. A form with `preview` in place of `which` only leads to the page that counts them. Raises
    BadInput, AccessDenied, and what `move_tasks.start` raises."""
    which = form.chosen("preview" if form.has("preview") else "which", "Which", tuple(NEEDED), "chosen")
    queue, *_ = [context.queue(one) for one in NEEDED[which]]
    rate = form.number("rate", "Messages per second", 0, limits.MOVE_RATE_MAX, 0)
    name, wanted = form.word("target"), read_letter_filter(form.text, context.now_ms)
    target = find_target(context, queue, name)
    if form.has("preview"):
        return redirect(context.links.queue(queue, "redrive", target=name, rate=rate or "", **wanted.write()))
    target_arn = target.arn if target else ""
    targets = list_targets(context, queue, target, None if which == "all" else wanted.source)
    notes = describe_pauses(context, queue, targets)
    if which == "all":
        engine = context.console.engine
        for permission, one in move_tasks.list_permissions(engine, queue, target_arn):
            context.authorize(permission, one)
        allowed = None if target_arn else move_tasks.limit_targets(engine, queue, context.authorize)
        handle = await move_tasks.start(engine, queue.arn, target_arn, rate, allowed)
        if wanted.is_filtering:
            notes.append("The filter has no effect on a redrive of all.")
        return ActionResult(" ".join(["The move has started.", *notes]), context.links.to("/moves/task", handle=handle))
    job = _Redrive(context, queue, target_arn, rate, NEEDED[which])
    if which == "chosen":
        job.chosen = list(dict.fromkeys(form.all("chosen")))
        if not 1 <= len(job.chosen) <= IDS_MAX:
            raise BadInput(f"Choose 1 to {IDS_MAX:,} messages.")
    else:
        job.wanted, job.count = wanted, form.number("count", "Count", 1, COUNT_MAX, 0)
    title = f"Dead letters of {queue.name} to {name or 'their sources'}"
    started = context.console.jobs.start(title, context.viewer.name, queue.account, job.run)
    return ActionResult(
        " ".join(["The job has started.", *notes]),
        context.links.to(f"/moves/job/{started.number}"),
        target=queue.arn,
        detail=f"{which}: {title}",
    )


class _Redrive:
    """Redrives the messages that were chosen by ID, or all that match, as a console job."""

    def __init__(
        self, context: RequestContext, queue: Queue, target_arn: str, rate: int, needed: Sequence[str]
    ) -> None:
        self._context = context
        self._needed = needed
        self._engine: Engine = context.console.engine
        self._queue = queue
        self._target_arn = target_arn
        self._rate = rate
        self._sender_id = context.viewer.caller(queue.account).sender_id
        self.chosen: list[str] = []
        self.wanted = LetterFilter()
        self.count = 0
        """How many matches the user was shown, and so the most to take; 0 = no limit."""
        self._due_s = 0.0
        """When the rate allows the next step."""
        self._stuck: set[str | None] = set()
        """Groups with a message that could not be sent."""

    async def run(self, job: Job) -> None:
        job.total = len(self.chosen) or self.count
        if self.chosen:
            await self._send_all(job, self.chosen)
            return
        async with aclosing(matches.scan(self._engine, self._queue, self.wanted.matches, self.wanted)) as pages:
            async for page in pages:
                job.seen += page.scanned
                job.problem = job.problem or (matches.HELD if page.held else "")
                await self._send_all(job, page.found[: job.total - job.done - job.failed] if job.total else page.found)
                if not job.is_wanted or 0 < job.total <= job.done + job.failed:
                    return

    async def _send_all(self, job: Job, letters: Sequence[Peeked | str]) -> None:
        """Sends messages, or those with these IDs, until the job is stopped. Those of a FIFO queue go one by one."""
        while letters and job.is_wanted:
            size = size_batch(self._rate, job.done + job.failed, 1 if self._queue.settings.is_fifo else AT_A_TIME)
            await self._step(job, [await self._find(one) if isinstance(one, str) else one for one in letters[:size]])
            letters = letters[size:]

    async def _step(self, job: Job, letters: list[Peeked | None]) -> None:
        """Waits for as long as the rate requires, and then sends the messages concurrently, unless the job has been
        stopped. Raises AccessDenied if the user who started the job has lost the permission."""
        clock = self._engine.clock
        if self._rate:
            await clock.sleep(max(0, self._due_s - clock.monotonic_s()))
        self._context = await self._context.reauthorize()
        for permission in self._needed:
            self._context.queue_named(self._queue.key, permission)
        if not job.is_wanted:
            return
        self._due_s = clock.monotonic_s() + time_batch_ms(self._rate, len(letters)) / 1_000
        send = self._send_back_in_turn if self._queue.settings.is_fifo else self._send_back
        problems = [one for one in await asyncio.gather(*(send(job, one) for one in letters)) if one]
        job.failed += len(problems)
        job.done += len(letters) - len(problems)
        job.problem = job.problem or next(iter(problems), "")

    async def _find(self, message_id: str) -> Peeked | None:
        try:
            return await find(self._engine, self._queue, message_id)
        except ResourceNotFound:
            return None

    async def _send_back_in_turn(self, job: Job, letter: Peeked | None) -> str:
        """Redrives a FIFO message unless an earlier one of its group has failed. Returns the problem, or ""."""
        group = letter.message.group if letter is not None else None
        if letter is not None and group in self._stuck:
            return BEHIND
        problem = await self._send_back(job, letter)
        if problem and letter is not None:
            self._stuck.add(group)
        return problem

    async def _send_back(self, job: Job, letter: Peeked | None) -> str:
        """Resends the message and deletes the original. Returns why that failed, or "" on success."""
        if letter is None:
            return "The message was already gone."
        message = letter.message
        try:
            target = self._find_target(message.source_arn or "")
            resent = await resend(
                self._engine,
                self._queue,
                target,
                ids.text_of(message.address),
                Edits(delay_ms=0),
                self._sender_id,
                is_original_deleted=True,
            )
        except CqsError as error:
            return str(error)
        self._context.console.recent_events.link(ids.text_of(message.address), resent.sent.message_id)
        job.expiries_removed += resent.is_expiry_removed
        return ""

    def _find_target(self, source_arn: str) -> Queue:
        arn = self._target_arn or source_arn
        target = self._engine.registry.of_arn(arn)
        if target is None or target.key == self._queue.key:
            raise QueueDoesNotExist("The source queue is unknown or deleted. Name a queue to send to.")
        return self._context.queue_named(target.key, "SendMessage")
