"""Dead letters and move tasks while other nodes delete, purge, start and cancel, also after the target was looked
up."""

import asyncio
from collections.abc import Sequence

import pytest

from cqs.cluster import leadership
from cqs.coherence.paths.transfer import HOLD_MS
from cqs.errors import InvalidParameterValue, OutcomeUnknown, QueueDoesNotExist, StoreUnavailable
from cqs.model import limits
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.service import queues, revisibility
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.failures import NO_QUEUE
from cqs.store.interface import Move, MoveStatus, MoveTask, TargetGone
from tests.support.cluster import Town
from tests.support.engine import ACCOUNT, Bench, no_pause, sleeping
from tests.support.moves import finish, step
from tests.support.waiting import yield_until
from tests.unit.service.moves.dead_letters import carry_out, running, with_dead_letters

DEAD = QueueName(ACCOUNT, "dead")


async def received_once(bench: Bench, queue: Queue, body: str) -> None:
    await bench.send(queue, body)
    assert [one.message.body for one in await bench.receive(queue, visibility_ms=0)] == [body]


@pytest.mark.parametrize("is_made_anew", [False, True])
async def test_a_dead_letter_stays_when_another_node_has_just_deleted_its_queue(is_made_anew: bool) -> None:
    _, a, b, orders, dead = await with_dead_letters()
    await received_once(b, orders, "one")
    await queues.delete(a.engine, dead)
    if is_made_anew:
        a.clock.advance_ms(limits.RECREATE_WAIT_MS)
        await a.create("dead")

    await b.receive(orders)

    assert [message.body for message in await b.stored(orders)] == ["one"]


async def test_a_dead_letter_goes_to_what_another_node_has_just_purged() -> None:
    _, a, b, orders, dead = await with_dead_letters()
    await received_once(b, orders, "one")
    await queues.purge(a.engine, dead)

    await b.receive(orders)

    assert await a.bodies(a.engine.registry.find(DEAD)) == ["one"]


@pytest.mark.parametrize("is_target_named", [False, True])
async def test_a_move_task_fails_when_another_node_has_just_deleted_the_target(is_target_named: bool) -> None:
    _, a, b, orders, dead = await with_dead_letters("one")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn if is_target_named else "", 0)
    await queues.delete(b.engine, orders)

    with pytest.raises(QueueDoesNotExist):
        await sleeping(a.engine, no_pause, step(a.engine, handle))
    await finish(a.engine, handle)

    task = a.engine.moves.get(handle)
    assert task is not None
    assert (task.status, task.failure.partition(":")[0], task.moved) == (MoveStatus.FAILED, NO_QUEUE, 0)
    assert await a.bodies(dead) == ["one"]


async def test_a_move_task_moves_to_what_another_node_has_just_purged() -> None:
    _, a, b, orders, dead = await with_dead_letters("one")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 0)
    await queues.purge(b.engine, orders)

    await sleeping(a.engine, no_pause, step(a.engine, handle))

    assert await b.bodies(b.engine.registry.find(orders.key)) == ["one"]


async def test_a_cancel_that_comes_when_the_task_has_ended_leaves_no_active_task() -> None:
    town, a, b, orders, dead = await with_dead_letters("one")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 0)
    save = town.store.save_move_task

    async def save_late(task: MoveTask) -> None:
        if task.status is MoveStatus.CANCELLING:
            while await sleeping(a.engine, no_pause, step(a.engine, handle)) is not None:
                pass
        await save(task)

    town.store.save_move_task = save_late  # type: ignore[method-assign]
    await move_tasks.cancel(b.engine, handle)
    await town.beat()

    (task,) = await move_tasks.listed(b.engine, dead.arn, 10)
    assert (task.status, task.moved) == (MoveStatus.COMPLETED, 1)
    assert await move_tasks.start(b.engine, dead.arn, orders.arn, 0)


async def test_the_leader_knows_at_once_of_a_task_that_another_node_started() -> None:
    _, a, b, orders, dead = await with_dead_letters("one")
    await move_tasks.listed(a.engine, dead.arn, 10)
    handle = await move_tasks.start(b.engine, dead.arn, orders.arn, 0)

    assert [task.handle for task in await move_tasks.listed(a.engine, dead.arn, 10)] == [handle]
    assert await move_tasks.cancel(a.engine, handle) == 0


async def test_one_task_a_source_also_when_another_node_has_just_started_it() -> None:
    _, a, b, orders, dead = await with_dead_letters("one")
    await move_tasks.listed(a.engine, dead.arn, 10)
    await move_tasks.start(b.engine, dead.arn, orders.arn, 0)

    with pytest.raises(InvalidParameterValue, match="already a task running"):
        await move_tasks.start(a.engine, dead.arn, orders.arn, 0)


async def test_one_task_a_source_also_when_two_nodes_start_it_at_one_moment() -> None:
    town, a, b, orders, dead = await with_dead_letters("one")
    save = town.store.save_move_task

    async def save_slowly(task: MoveTask) -> None:
        await asyncio.sleep(0)
        await save(task)

    town.store.save_move_task = save_slowly  # type: ignore[method-assign]
    starts = [move_tasks.start(bench.engine, dead.arn, orders.arn, 0) for bench in (a, b)]

    answers = await asyncio.gather(*starts, return_exceptions=True)

    assert [type(answer) for answer in answers] == [str, InvalidParameterValue]
    assert "already a task running" in str(answers[1])
    assert len(await move_tasks.listed(b.engine, dead.arn, 10)) == 1


async def test_a_start_that_failed_keeps_no_later_one_from_starting() -> None:
    town, a, b, orders, dead = await with_dead_letters("one")
    town.store.fail("save_move_task", StoreUnavailable("by the test"))
    with pytest.raises(StoreUnavailable):
        await move_tasks.start(a.engine, dead.arn, orders.arn, 0)

    assert await move_tasks.start(b.engine, dead.arn, orders.arn, 0)


async def test_a_task_that_was_cancelled_ends_while_the_cache_of_its_source_is_away() -> None:
    town, a, _, orders, dead = await with_dead_letters("one")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 0)
    town.cache.cut()
    async with running(a):
        await move_tasks.cancel(a.engine, handle)
        await yield_until(lambda: not a.engine.moves.active())

    assert [task.status for task in await move_tasks.listed(a.engine, dead.arn, 10)] == [MoveStatus.CANCELLED]


class Killed(BaseException):
    """The node dies here."""


async def kill_mover(town: Town, a: Bench, handle: str, at: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Node a dies in a step of the task, when it calls `at`; its leadership runs out."""
    await town.beat()

    async def killed(*_: object) -> None:
        raise Killed

    with monkeypatch.context() as patched:
        patched.setattr(at, killed)
        with pytest.raises(Killed):
            await sleeping(a.engine, no_pause, step(a.engine, handle))
    await town.kill("a")
    town.clock.advance_ms(leadership.LEASE_MS)
    await town.beat()


async def test_what_a_mover_that_was_killed_had_moved_is_not_handed_out_from_its_source(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town, a, b, orders, dead = await with_dead_letters("one", "two")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 1)
    await kill_mover(town, a, handle, "cqs.coherence.loading.cache_updates.CacheUpdates.remove", monkeypatch)
    await town.wait_for(carry_out(b), "b", is_working=False)
    town.clock.advance_ms(HOLD_MS)
    await town.beat()
    await revisibility.step(b.engine)

    assert await b.stored(dead) == []
    assert await b.bodies(dead) == []


async def test_what_a_mover_that_was_killed_had_taken_is_moved_before_the_task_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town, a, b, orders, dead = await with_dead_letters("one", "two")
    handle = await move_tasks.start(a.engine, dead.arn, orders.arn, 1)
    await kill_mover(town, a, handle, "cqs.coherence.paths.transfer.Transfer.move", monkeypatch)
    async with running(b):
        await yield_until(lambda: b.engine.moves.is_loaded)
        while b.engine.moves.active():
            await town.beat()
            await asyncio.sleep(0)

    assert sorted(message.body for message in await b.stored(orders)) == ["one", "two"]
    assert await b.stored(dead) == []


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
    await yield_until(lambda: not b.engine.background.is_busy)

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
        await sleeping(b.engine, no_pause, queues.purge(b.engine, orders))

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
    assert [name for name, _ in a.listener.of("doubtful")] == [dead.name]


async def test_a_move_whose_message_is_deleted_in_the_target_at_once_leaves_an_end_in_the_source() -> None:
    town, a, _, orders, dead = await with_dead_letters("one")
    handle, move = await move_tasks.start(a.engine, dead.arn, orders.arn, 0), town.store.move

    async def move_and_lose_the_race(source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        await town.store.delete(target, [one.address for one in await move(source, target, moves)])
        return []

    town.store.move = move_and_lose_the_race
    await sleeping(a.engine, no_pause, step(a.engine, handle))

    assert [name for name, _ in a.listener.of("doubtful")] == [dead.name]
