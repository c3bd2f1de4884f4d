"""Move tasks end with their source queue."""

from __future__ import annotations

import msgspec

from cqs.queue import QueueName
from cqs.service import move_tasks, queues
from cqs.service.move_table import MoveTable
from cqs.store.interface import MoveTask
from tests.engine import ACCOUNT, make_bench
from tests.unit.dead_letters import carry_out, newest, one_pair, with_dead_letters


async def test_the_ended_tasks_of_a_deleted_queue_are_forgotten_and_no_others() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    _, other = await one_pair(bench, "one", suffix="2")
    for source in (dead, other):
        await move_tasks.start(bench.engine, source.arn, "", 0)
    await carry_out(bench)

    await queues.delete(bench.engine, dead)

    assert bench.engine.moves.newest() == [newest(bench, other)]
    assert await bench.store.move_tasks() == [newest(bench, other)]


async def test_a_node_that_hears_of_the_deletion_forgets_them_too() -> None:
    town, a, b, _, dead = await with_dead_letters("one")
    await move_tasks.start(a.engine, dead.arn, "", 0)
    await carry_out(a)
    assert await move_tasks.listed(b.engine, dead.arn, 1)

    await queues.delete(a.engine, dead)
    await town.beat()

    assert b.engine.moves.newest() == []


async def test_an_ended_task_that_the_store_still_has_is_not_one_of_a_new_queue_of_that_name() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)
    task = newest(bench, dead)
    await queues.delete(bench.engine, dead)
    await bench.create("dead")
    await bench.store.save_move_task(task)

    await move_tasks.load_all(bench.engine)

    assert bench.engine.moves.newest() == []


def test_a_task_that_is_learned_of_late_is_listed_by_when_it_started() -> None:
    board = MoveTable()
    older = MoveTask(handle="older", source=QueueName(ACCOUNT, "dead"), source_arn="arn", started_ms=1)
    newer = msgspec.structs.replace(older, handle="newer", started_ms=2)

    board.put(newer)
    board.put(older)

    assert board.of_source(older.source, 2) == [newer, older]
