"""A clock that was ahead is set back: messages sent before are not delayed longer than their queue says, and sends are
not taken for repeats for longer than five minutes. Move tasks are still in the order in which they were started."""

import pytest

from cqs.admin.security.throttle import Throttle
from cqs.model import limits
from cqs.service.moves import tasks as move_tasks
from cqs.store.interface import MOVE_TASKS_KEPT
from cqs.testing.clock import ManualClock
from tests.support.engine import make_bench
from tests.support.moves import step
from tests.unit.service.moves.dead_letters import carry_out, newest, one_pair

HOUR_MS = 3_600_000


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_what_was_sent_without_a_delay_is_ready_after_a_start(name: str) -> None:
    bench = await make_bench()
    queue = await bench.create(name)
    await bench.send(queue, "one")
    bench.clock.advance_ms(-HOUR_MS)

    bench = await bench.restart()

    assert await bench.bodies(queue) == ["one"]


async def test_ids_used_before_swallow_no_sends_for_longer_than_the_window() -> None:
    bench = await make_bench()
    queue = await bench.create("orders.fifo", is_content_dedup=True)
    await bench.send_same(queue, "a heartbeat")
    bench.clock.advance_ms(-HOUR_MS)

    await bench.send_same(queue, "a heartbeat")
    bench.clock.advance_ms(limits.DEDUP_WINDOW_MS)
    await bench.send_same(queue, "a heartbeat")

    assert await bench.bodies(queue) == ["a heartbeat"] * 2


async def test_a_move_task_is_newer_than_those_from_before_and_survives_a_restart() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench)
    for _ in range(MOVE_TASKS_KEPT):
        await move_tasks.start(bench.engine, dead.arn, orders.arn, 0)
        await carry_out(bench)
    await bench.send(dead, "one")
    bench.clock.advance_ms(-HOUR_MS)

    handle = await move_tasks.start(bench.engine, dead.arn, orders.arn, 0)
    bench = await bench.restart()
    await carry_out(bench)

    assert newest(bench, dead).handle == handle
    assert await bench.bodies(orders) == ["one"]


async def test_a_move_task_does_not_wait_for_the_difference() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench)
    await bench.send(dead, "one", "two")
    handle = await move_tasks.start(bench.engine, dead.arn, orders.arn, 1)
    move = bench.store.move

    async def move_and_set_back(*arguments):
        bench.clock.advance_ms(-HOUR_MS)
        return await move(*arguments)

    bench.store.move = move_and_set_back

    assert await step(bench.engine, handle) == 1_000


def test_a_locked_login_is_not_locked_for_longer() -> None:
    clock = ManualClock()
    throttle = Throttle(clock)
    while not (wait_ms := throttle.begin("alice", "10.0.0.1")):
        pass

    clock.advance_ms(-HOUR_MS)

    assert throttle.begin("alice", "10.0.0.1") == wait_ms
