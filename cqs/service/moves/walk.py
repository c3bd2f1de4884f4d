"""Walks once through the chosen messages of a move task, and moves them batch by batch.

    scan (`cqs.service.matches`) ──► take (a lease) ──► new addresses and ids ──► move (`coherence.paths.transfer`)

The lease keeps a consumer of the source from getting a message that is also moved:

    the walk                        a consumer of the source              without the take
    ────────                        ────────────────────────              ────────────────
    finds m ready
                                    receives m
    takes m: it is hidden, and stays                                      m is delivered from both queues
"""

from collections.abc import AsyncGenerator, Container, Sequence
from itertools import groupby

from msgspec.structs import replace

from cqs.model.dead_letter_reason import remove_failure
from cqs.model.jobs.job_body import remove_past_expiry
from cqs.model.jobs.job_id import keep_job_id
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.service import matches
from cqs.service.engine import Engine
from cqs.service.length import limit
from cqs.service.moves.scope import build_condition, read_cutoff
from cqs.service.moves.targets import Targets
from cqs.service.peek import Peeked
from cqs.service.pools import rules as pool_rules
from cqs.service.topics.undelivered import find_subscribers
from cqs.store.interface import Move, MoveScope, MoveStatus, MoveTask


class Walk:
    """Moves a task's messages in their order, and counts those that stay. Its position is not stored: a new walk finds
    the messages that are still there. After an error, it must not be used again."""

    def __init__(self) -> None:
        self._pages: AsyncGenerator[matches.Page] | None = None
        self._waiting: list[Peeked] = []
        self._busy_groups: set[str | None] = set()
        self.targets = Targets()
        self.moved = 0
        self.held = 0
        """Ready messages that stay behind an earlier one of their FIFO group."""
        self.hidden = 0
        """Messages that were in flight or delayed at their turn."""
        self.damaged: list[int] = []
        """The addresses of the messages that could not be read."""
        self.skipped = 0
        """Messages that were examined, and are not among the chosen ones."""

    async def advance(self, engine: Engine, source: Queue, task: MoveTask, scope: MoveScope, count_max: int) -> bool:
        """Moves up to `count_max` messages of one page, and counts them in the table. Returns False at the end. Raises
        QueueFull once a target has got the messages that fit, and CqsError if the store or the cache failed."""
        self.targets.subscribers = await find_subscribers(engine, scope.subscription_arns)
        async with engine.coherence.transfer.movers:
            if not (self._waiting or await self._read_page(engine, source, scope)):
                return False
            batch, self._waiting = self._waiting[:count_max], self._waiting[count_max:]
            for number, run in groupby(batch, lambda one: one.shard):
                await self._move_ready(engine, source.with_shard(number), task, [one.message for one in run])
        return True

    async def _read_page(self, engine: Engine, source: Queue, scope: MoveScope) -> bool:
        if self._pages is None:
            is_wanted = build_condition(source, scope, self.targets.subscribers)
            self._pages = matches.scan(engine, source, is_wanted, scope.filter, read_cutoff(scope))
        if (page := await anext(self._pages, None)) is not None:
            self._waiting, self.held, self.hidden = page.found, self.held + page.held, self.hidden + page.hidden
            self.damaged += page.damaged
            self.skipped += page.scanned - len(page.found) - page.held - page.hidden
        return page is not None

    async def _move_ready(self, engine: Engine, shard: Queue, task: MoveTask, messages: Sequence[Message]) -> None:
        """Takes the messages, moves those that can go, and makes the others ready again."""
        transfer = engine.coherence.transfer
        taken, hidden = await transfer.take(shard, [one.address for one in messages])
        try:
            batches, revived = await self._plan(engine, shard, task, messages, taken, hidden)
            if not _is_cancelling(engine, task):
                for target, moves in batches:
                    with await limit.admit(engine, target, len(moves)) as room:
                        arrived = await transfer.move(shard, target, moves[:room])
                    self.moved += len(arrived)
                    engine.moves.count(task.handle, len(arrived), sum(one.address in revived for one in arrived))
                    for move in moves[:room]:
                        del taken[move.old_address]
                    if room < len(moves):
                        raise limit.refuse(engine, target, len(moves) - room)
        except Exception:
            await transfer.release(shard, taken)
            raise
        await transfer.release(shard, taken)

    async def _plan(
        self,
        engine: Engine,
        shard: Queue,
        task: MoveTask,
        messages: Sequence[Message],
        taken: Container[int],
        hidden: Container[int],
    ) -> tuple[list[tuple[Queue, list[Move]]], set[int]]:
        """Returns the moves for each target, and the new addresses of the jobs that lose their expiry. It counts the
        messages that stay."""
        batches: dict[int, tuple[Queue, list[Move]]] = {}
        revived: set[int] = set()
        for message in messages:
            if message.address in hidden:
                self.hidden += 1
                if shard.settings.is_fifo:
                    self._busy_groups.add(message.group)
            elif message.group in self._busy_groups:
                self.held += message.address in taken
            elif message.address in taken and (chosen := await self.targets.choose(engine, task, shard, message)):
                target, restored = chosen
                move = _build_move(engine, task, shard, target, restored)
                batches.setdefault(target.uid, (target, []))[1].append(move)
                if move.message.body != message.body:
                    revived.add(move.message.address)
        return list(batches.values()), revived


def _is_cancelling(engine: Engine, task: MoveTask) -> bool:
    present = engine.moves.get(task.handle)
    return present is not None and present.status is MoveStatus.CANCELLING


def _build_move(engine: Engine, task: MoveTask, source: Queue, target: Queue, message: Message) -> Move:
    """Returns the move of a message as if it were sent to the target now: with a new id and time, and without its
    history. A job keeps its own id."""
    now_ms = engine.clock.now_ms()
    delay_ms, is_retry = target.settings.delay_ms, pool_rules.is_retry(message, source, target)
    attributes = remove_failure(message.attributes) if is_retry else message.attributes
    body = message.body
    if target.pool:
        delay_ms = max(delay_ms, pool_rules.read_deliver_at(attributes) - now_ms)
        body = remove_past_expiry(body, now_ms) if task.scope and task.scope.is_expiry_removed else body
    if pool_rules.may_be_job(source, target, engine.registry.of_arn(message.source_arn or "")):
        attributes = keep_job_id(message, body, attributes)
    new = replace(
        message,
        body=body,
        md5=message.md5 if body == message.body else b"",
        attributes=attributes,
        sent_ms=now_ms,
        visible_ms=now_ms + delay_ms if delay_ms else 0,
        source_arn=None,
        earlier_receives=0,
        earlier_first_ms=0,
    )
    return engine.coherence.transfer.plan(target, new, keeps_id=False)
