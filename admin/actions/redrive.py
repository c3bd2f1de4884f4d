"""Redrives dead letters, which sends them back to be processed again. An SQS move task moves a whole queue, and a
background job of the console moves selected or matching messages.

A message is sent again before the old one is deleted, so a crash leaves it twice at worst and never loses it. The
target is its source queue, or a named queue. Messages of a FIFO queue are sent one after the other; if one can't be
sent, later messages of its group stay too. A job leaves what arrives after its start, or messages that fail again would
go round in circles.

A move task needs the same permissions as StartMessageMoveTask. A job needs those of ResendMessage with DeleteOriginal,
and also PeekMessages if it searches for the messages.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cqs import ids, limits
from cqs.cache.interface import State
from cqs.errors import CqsError, QueueDoesNotExist, ResourceNotFound
from cqs.queue import Queue
from cqs.service.by_id import Edits, resend
from cqs.service.engine import Engine
from cqs.service.moves import tasks as move_tasks
from cqs.service.peek import SCAN_MAX, Filter, Peeked, find, peek

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..forms.queue import to_arn
from ..queries.dead_letters import classify
from ..state.jobs import Job
from ..views.dead_letters import text_filter

IDS_MAX = 1_000
AT_A_TIME = 8
_NEEDED = {
    "all": ("StartMessageMoveTask",),
    "chosen": ("ResendMessage", "DeleteMessage"),
    "matching": ("PeekMessages", "ResendMessage", "DeleteMessage"),
}
"""The permissions that each kind of redrive needs on the dead-letter queue. Sending is checked for each target."""
BEHIND = "An earlier message of its group could not be sent."


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Starts a move task for all dead letters, or a job for the chosen or matching ones. Raises BadInput, AccessDenied,
    and what `move_tasks.start` raises."""
    which = form.chosen("which", "Which", tuple(_NEEDED), "chosen")
    queue, *_ = [context.queue(one) for one in _NEEDED[which]]
    rate = form.number("rate", "Messages per second", 0, limits.MOVE_RATE_MAX, 0)
    name = form.word("target")
    target_arn = to_arn(name, queue.key, queue.region) if name else ""
    if target_arn:
        _check_target(context, queue, target_arn)
    if which == "all":
        for permission, one in move_tasks.list_permissions(context.console.engine, queue, target_arn):
            context.queue_named(one.key, permission)
        handle = await move_tasks.start(context.console.engine, queue.arn, target_arn, rate)
        path = context.links.to("/moves/task", handle=handle)
        return ActionResult("The move has started.", path)
    job = _Redrive(context, queue, target_arn, rate, _NEEDED[which])
    if which == "chosen":
        job.chosen = list(dict.fromkeys(form.all("chosen")))
        if not 1 <= len(job.chosen) <= IDS_MAX:
            raise BadInput(f"Choose 1 to {IDS_MAX:,} messages.")
    else:
        job.wanted = text_filter(form.text("text"))
        job.source, job.shape, job.error = (form.text(name) for name in ("from", "shape", "error"))
    title = f"Dead letters of {queue.name} to {name or 'their sources'}"
    started = context.console.jobs.start(title, context.viewer.name, queue.account, job.run)
    return ActionResult(
        "The job has started.",
        context.links.to(f"/moves/job/{started.number}"),
        target=queue.arn,
        detail=f"{which}: {title}",
    )


def _check_target(context: RequestContext, queue: Queue, arn: str) -> None:
    target = context.console.engine.registry.of_arn(arn)
    if target is None or not context.viewer.sees(target.account):
        raise BadInput("Redrive to: there is no such queue.")
    context.queue_named(target.key, "SendMessage")
    if target.key == queue.key:
        raise BadInput("Redrive to: that is the queue itself.")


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
        self.wanted = Filter()
        self.source = self.shape = self.error = ""
        self._stuck: set[str | None] = set()
        """Groups with a message that could not be sent."""

    async def run(self, job: Job) -> None:
        if self.chosen:
            job.total = len(self.chosen)
            for start in range(0, len(self.chosen), AT_A_TIME):
                await self._step(job, [await self._find(one) for one in self.chosen[start : start + AT_A_TIME]])
                if not job.is_wanted:
                    return
            return
        after: int | None = None
        end = self._engine.addresses.next(self._engine.store.rows)
        while job.is_wanted:
            page = await peek(
                self._engine,
                self._queue,
                State.READY,
                after=after,
                count_max=AT_A_TIME * 4,
                scan_max=SCAN_MAX // 10,
                wanted=self.wanted,
            )
            earlier = [one for one in page.found if one.message.address < end]
            fitting = [one for one in earlier if classify(one.message).is_alike(self.source, self.shape, self.error)]
            for start in range(0, len(fitting), AT_A_TIME):
                await self._step(job, list(fitting[start : start + AT_A_TIME]))
            job.seen += page.scanned
            after = page.after
            if after is None or after >= end:
                return
            await asyncio.sleep(0)

    async def _step(self, job: Job, letters: list[Peeked | None]) -> None:
        """Sends some messages concurrently, or in order for FIFO, then pauses for as long as the rate requires. Raises
        AccessDenied if the user who started the job has lost the permission."""
        self._context = await self._context.reauthorize()
        for permission in self._needed:
            self._context.queue_named(self._queue.key, permission)
        if self._queue.settings.is_fifo:
            answers = [await self._send_back_in_turn(job, one) for one in letters]
        else:
            answers = await asyncio.gather(*(self._send_back(job, one) for one in letters))
        problems = [one for one in answers if one]
        job.failed += len(problems)
        job.done += len(answers) - len(problems)
        job.problem = problems[0] if problems else job.problem
        if self._rate:
            await asyncio.sleep(len(letters) / self._rate)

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
        job.expiries_removed += resent.is_expiry_removed
        return ""

    def _find_target(self, source_arn: str) -> Queue:
        arn = self._target_arn or source_arn
        target = self._engine.registry.of_arn(arn)
        if target is None or target.key == self._queue.key:
            raise QueueDoesNotExist("The source queue is unknown or deleted. Name a queue to send to.")
        return self._context.queue_named(target.key, "SendMessage")
