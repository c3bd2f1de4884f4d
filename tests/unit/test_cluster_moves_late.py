"""Moves whose target is purged or deleted after it was looked up: a node stops there for a while, or the store does not
answer."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from cqs.errors import OutcomeUnknown, QueueDoesNotExist
from cqs.message import Message
from cqs.queue import Queue
from cqs.service import move_tasks, queues
from cqs.service.move_runner import step
from cqs.store.interface import Move, TargetGone
from tests.cluster import Town
from tests.engine import Bench, no_pause, sleeping, until
from tests.unit.dead_letters import with_dead_letters


async def with_unanswered_moves(*, is_done: bool) -> tuple[Bench, Bench, Queue, Queue, str]:
    """Two nodes, a queue and its dead letters, and the handle of a task that moves those back: the store does not
    answer its first two moves."""
    town, a, b, orders, dead = await with_dead_letters("one")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 0)
    town.store.fail("move", OutcomeUnknown("no answer"), times=2, is_done=is_done)
    return a, b, orders, dead, handle


class Frozen:
    """A node stops for a while after it has looked the target up: another node purges or deletes that meanwhile."""

    def __init__(self, town: Town, other: Bench, target: Queue, *, is_purged: bool) -> None:
        self._move = town.store.move
        self._other, self._target, self._is_purged = other, target, is_purged
        town.store.move = self  # type: ignore[method-assign]
        self.is_over = False

    async def __call__(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        if not self.is_over:
            self.is_over = True
            change = queues.purge if self._is_purged else queues.delete
            await change(self._other.engine, self._target)
        return await self._move(source, target, moves)


@pytest.mark.parametrize("is_purged", [False, True])
async def test_a_dead_letter_stays_when_its_queue_is_purged_or_deleted_after_it_was_looked_up(is_purged: bool) -> None:
    town, a, b, orders, dead = await with_dead_letters()
    await b.send(orders, "one")
    await b.receive(orders, visibility_ms=0)
    frozen = Frozen(town, a, dead, is_purged=is_purged)

    await b.receive(orders)
    await until(lambda: not b.engine.background.is_busy)

    assert frozen.is_over
    assert [message.body for message in await b.stored(orders)] == ["one"]


@pytest.mark.parametrize("is_purged", [False, True])
async def test_a_move_task_moves_nothing_to_what_is_purged_or_deleted_after_it_was_looked_up(is_purged: bool) -> None:
    town, a, b, orders, dead = await with_dead_letters("one")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 0)
    frozen = Frozen(town, b, orders, is_purged=is_purged)

    with pytest.raises(TargetGone):
        await sleeping(a.engine, no_pause, step(a.engine, handle))

    assert frozen.is_over
    assert await b.bodies(dead) == ["one"]


@pytest.mark.parametrize("is_done", [False, True])
async def test_a_move_that_is_made_again_goes_to_what_was_purged_meanwhile(is_done: bool) -> None:
    a, b, orders, dead, handle = await with_unanswered_moves(is_done=is_done)

    async def purge(_: int) -> None:
        await queues.purge(b.engine, orders)

    while await sleeping(a.engine, purge, step(a.engine, handle)) is not None:
        pass

    assert await b.bodies(b.engine.registry.find(orders.key)) == ([] if is_done else ["one"])
    assert await b.bodies(dead) == []


@pytest.mark.parametrize("is_done", [False, True])
async def test_a_move_ends_when_the_target_is_deleted_before_it_is_made_again(is_done: bool) -> None:
    a, b, orders, dead, handle = await with_unanswered_moves(is_done=is_done)

    async def delete(_: int) -> None:
        await queues.delete(b.engine, orders)

    with pytest.raises(QueueDoesNotExist):
        await sleeping(a.engine, delete, step(a.engine, handle))

    assert await b.bodies(dead) == ([] if is_done else ["one"])
