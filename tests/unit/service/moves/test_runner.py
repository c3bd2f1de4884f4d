"""Running move tasks: which messages arrive where and in what form, also with failures, deletes and restarts."""

import asyncio
from collections.abc import Sequence

import pytest

from cqs.cache.interface import State
from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.model import ids, limits
from cqs.model.message import Attribute, Message
from cqs.model.message_filter import EVERYTHING
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, queues, revisibility
from cqs.service.moves import runner
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.failures import BUG, NO_QUEUE, NO_SOURCE, TOO_LONG
from cqs.service.peek import peek
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import MessageInput, send
from cqs.store.interface import Move, MoveStatus
from tests.support.engine import Bench, make_bench, no_pause, sleeping
from tests.support.moves import step
from tests.support.waiting import yield_until
from tests.unit.service.moves.dead_letters import bury, carry_out, is_active, newest, one_pair, running, source_of


async def test_messages_go_back_to_their_sources() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "o1", "o2")
    bills = await source_of(bench, "bills", dead)
    await bury(bench, bills, "b1")

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)

    assert await bench.bodies(orders) == ["o1", "o2"]
    assert await bench.bodies(bills) == ["b1"]
    assert await bench.stored(dead) == []
    task = newest(bench, dead)
    assert (task.status, task.moved, task.total, task.failure) == (MoveStatus.COMPLETED, 3, 3, "")
    assert await bench.store.move_tasks() == [task]


async def test_a_message_stays_if_its_source_is_not_among_the_allowed() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "o1")
    bills = await source_of(bench, "bills", dead)
    await bury(bench, bills, "b1")

    await move_tasks.start(bench.engine, dead.arn, "", 0, frozenset([orders.arn]))
    await carry_out(bench)

    assert [await bench.bodies(one) for one in (orders, bills, dead)] == [["o1"], [], ["b1"]]
    task = newest(bench, dead)
    assert (task.status, task.moved) == (MoveStatus.FAILED, 1)
    assert task.failure.startswith("AccessDenied: ") and f"came from {bills.name}," in task.failure


async def test_messages_go_to_the_target_named() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    await send(bench.engine, dead, MessageInput("sent to the dead-letter queue"), "s")
    other = await bench.create("other")

    await move_tasks.start(bench.engine, dead.arn, other.arn, 0)
    await carry_out(bench)

    assert await bench.bodies(other) == ["one", "sent to the dead-letter queue"]


async def test_moved_message_is_a_new_one_with_the_old_content() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench)
    kinds = (Attribute("kind", "String", b"x"),)
    await send(bench.engine, orders, MessageInput("one", kinds, trace_header="Root=1", group="tenant"), "sender")
    await bury(bench, orders)
    (before,) = await bench.stored(dead)
    bench.clock.advance_ms(5_000)
    started_ms = bench.clock.now_ms()

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)
    (delivery,) = await bench.receive(orders)

    after, received = delivery.message, delivery.received
    assert after.message_id == ids.text_of(after.address) != before.message_id
    assert (after.body, after.attributes, after.trace_header, after.group) == ("one", kinds, "Root=1", "tenant")
    assert after.sender_id == "sender"
    assert after.sent_ms == started_ms
    assert after.source_arn is None
    assert (received.receive_count, received.sent_ms) == (1, started_ms)


async def test_fifo_groups_keep_their_order() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, suffix=".fifo")
    for number in range(3):
        await bury(bench, orders, f"a{number}", group="a")
        await bury(bench, orders, f"b{number}", group="b")
    await bench.send(orders, "a3", group="a")

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)
    bodies = await bench.bodies(orders)

    assert [body for body in bodies if body[0] == "a"] == ["a3", "a0", "a1", "a2"]
    assert [body for body in bodies if body[0] == "b"] == ["b0", "b1", "b2"]


async def test_delayed_and_in_flight_messages_stay() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "ready")
    await bury(bench, orders, "in flight")
    (held,) = [one for one in await bench.receive(dead, 2) if one.message.body == "in flight"]
    await bench.cache.hide(shard_of(dead), held.received.ticket, bench.clock.now_ms() + 600_000)
    await send(bench.engine, dead, MessageInput("delayed", delay_ms=600_000), "s")
    bench.clock.advance_ms(30_000)
    await bench.cache.reveal(shard_of(dead), dead.settings.retention_ms, 10)

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)

    assert await bench.bodies(orders) == ["ready"]
    assert sorted(message.body for message in await bench.stored(dead)) == ["delayed", "in flight"]
    assert newest(bench, dead).moved == 1


async def test_what_comes_back_while_the_task_runs_stays() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one", "two")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await bury(bench, orders, "three")

    await carry_out(bench)

    assert await bench.bodies(orders) == ["one", "two"]
    assert [message.body for message in await bench.stored(dead)] == ["three"]


async def test_bodies_beyond_the_memory_budget_are_moved_too() -> None:
    bench = await make_bench(body_budget_bytes=0)
    orders, dead = await one_pair(bench, "one", "two")

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)

    assert await bench.bodies(orders) == ["one", "two"]


async def test_expired_messages_are_not_moved() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "old")
    bench.clock.advance_ms(dead.settings.retention_ms - 1)
    await bury(bench, orders, "new")

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)

    assert (await bench.bodies(orders), newest(bench, dead).status) == (["new"], MoveStatus.COMPLETED)


async def test_move_wakes_a_waiting_receive() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    poll = asyncio.create_task(receive(bench.engine, orders, ReceiveRequest(wait_ms=20_000), lambda: True))
    await yield_until(lambda: bench.engine.waiters.count(orders.uid) == 1)

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)

    assert [delivery.message.body for delivery in await poll] == ["one"]


async def test_target_delay_counts_from_the_move() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    orders = await queues.change_settings(bench.engine, orders, {"delay_ms": 60_000})

    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)

    assert (await bench.counts(orders)).delayed == 1


@pytest.mark.parametrize(("rate", "least_ms"), [(1, 10_000), (4, 2_500), (100, 100), (500, 20)])
async def test_rate_is_kept(rate: int, least_ms: int) -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, *map(str, range(10)))
    started_ms = bench.clock.now_ms()

    await move_tasks.start(bench.engine, dead.arn, "", rate)
    await carry_out(bench)

    assert bench.clock.now_ms() - started_ms == least_ms
    assert (await bench.counts(orders)).ready == 10


@pytest.mark.parametrize("rate", [1, 3, 9, 11])
async def test_no_second_has_more_than_the_rate(rate: int) -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench)
    for _ in range(3):
        await bench.send(dead, *map(str, range(10)))

    await move_tasks.start(bench.engine, dead.arn, orders.arn, rate)
    await carry_out(bench)

    sent_ms = sorted(one.message.sent_ms for one in (await peek(bench.engine, orders, State.READY, count_max=30)).found)
    assert len(sent_ms) == 30
    assert all(1_000 <= later - first < 1_010 for first, later in zip(sent_ms, sent_ms[rate:], strict=False))


async def test_batch_that_was_taken_before_a_cancel_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one", "two")
    handle = await move_tasks.start(bench.engine, dead.arn, "", 0)
    take = bench.engine.coherence.transfer.take

    async def take_and_cancel(shard, addresses):
        taken = await take(shard, addresses)
        assert await move_tasks.cancel(bench.engine, handle) == 0
        return taken

    monkeypatch.setattr(bench.engine.coherence.transfer, "take", take_and_cancel)
    await carry_out(bench)

    assert (newest(bench, dead).status, newest(bench, dead).moved) == (MoveStatus.CANCELLED, 0)
    assert ((await bench.counts(dead)).ready, (await bench.counts(orders)).ready) == (2, 0)


async def test_running_runner_finds_new_tasks_and_cancels_them() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, *map(str, range(10)))
    async with running(bench):
        await yield_until(lambda: bench.engine.moves.is_loaded)
        handle = await move_tasks.start(bench.engine, dead.arn, "", 1)
        await yield_until(lambda: newest(bench, dead).moved == 3)

        assert await move_tasks.cancel(bench.engine, handle) == 3
        await yield_until(lambda: not is_active(bench, handle))

    assert newest(bench, dead).status is MoveStatus.CANCELLED
    assert (await bench.counts(orders)).ready == 3
    assert (await bench.counts(dead)).ready == 7


async def test_tasks_run_side_by_side() -> None:
    bench = await make_bench()
    slow_orders, slow_dead = await one_pair(bench, *map(str, range(10)))
    dead = await bench.create("dead-2")
    orders = await source_of(bench, "orders-2", dead)
    await bury(bench, orders, "one")

    await move_tasks.start(bench.engine, slow_dead.arn, "", 1)
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    async with running(bench):
        await yield_until(lambda: newest(bench, dead).status is MoveStatus.COMPLETED)
        assert newest(bench, slow_dead).status is MoveStatus.RUNNING

    assert (await bench.counts(slow_orders)).ready < 10


async def test_target_that_disappears_fails_the_task() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one", "two", "three")
    await move_tasks.start(bench.engine, dead.arn, orders.arn, 1)
    async with running(bench):
        await yield_until(lambda: newest(bench, dead).moved == 1)
        await queues.delete(bench.engine, orders)
        await yield_until(lambda: not bench.engine.moves.active())

    task = newest(bench, dead)
    assert (task.status, task.failure.partition(":")[0], task.moved) == (MoveStatus.FAILED, NO_QUEUE, 1)
    assert await bench.store.move_tasks() == [task]
    assert sorted(await bench.bodies(dead)) == ["three", "two"]


async def test_source_that_disappears_fails_the_task() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await queues.delete(bench.engine, dead)

    await carry_out(bench)

    (task,) = await bench.store.move_tasks()
    assert (task.status, task.failure, task.moved) == (MoveStatus.FAILED, NO_QUEUE, 0)
    assert await bench.bodies(orders) == []


async def test_source_that_is_created_anew_fails_the_task_and_keeps_its_messages() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "old", "old")
    await move_tasks.start(bench.engine, dead.arn, orders.arn, 1)
    async with running(bench):
        await yield_until(lambda: newest(bench, dead).moved == 1)
        await queues.delete(bench.engine, dead)
        anew = await bench.create("dead")
        await bench.send(anew, "new")
        await yield_until(lambda: not bench.engine.moves.active())
    assert newest(bench, anew).failure == NO_QUEUE
    assert await bench.bodies(anew) == ["new"]


async def test_purged_source_completes_the_task() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await queues.purge(bench.engine, dead)

    await carry_out(bench)

    assert (newest(bench, dead).status, newest(bench, dead).moved) == (MoveStatus.COMPLETED, 0)


async def test_message_without_an_original_source_fails_the_task_and_stays() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    await send(bench.engine, dead, MessageInput("sent to the dead-letter queue"), "s")
    await move_tasks.start(bench.engine, dead.arn, "", 0)

    await carry_out(bench)

    task = newest(bench, dead)
    assert (task.status, task.failure.partition(":")[0], task.moved) == (MoveStatus.FAILED, NO_SOURCE, 1)
    assert await bench.bodies(orders) == ["one"]
    (stayed,) = await bench.receive(dead)
    assert (stayed.message.body, stayed.received.receive_count) == ("sent to the dead-letter queue", 1)


@pytest.mark.parametrize("wanted", [None, EVERYTHING])
@pytest.mark.parametrize(("suffix", "stayed"), [("", ["direct"]), (".fifo", ["direct", "a1", "a2"])])
async def test_only_its_fifo_group_stays_behind_a_message_without_a_source(monkeypatch, wanted, suffix, stayed):
    monkeypatch.setattr("cqs.service.moves.runner.BATCH_MAX", 3)
    bench = await make_bench()
    orders, dead = await one_pair(bench, suffix=suffix)
    await bury(bench, orders, "a0", group="a")
    await bench.send(dead, "direct", group="a")
    await bury(bench, orders, "a1", "a2", group="a")
    await bury(bench, orders, "b0", "b1", "b2", "b3", group="b")
    await move_tasks.start(bench.engine, dead.arn, "", 0, wanted=wanted)

    await carry_out(bench)

    task, left = newest(bench, dead), await bench.stored(dead)
    assert ([one.body for one in left], task.status, task.moved) == (stayed, MoveStatus.FAILED, 8 - len(stayed))
    assert task.failure.startswith(f"{NO_SOURCE}: Message {left[0].message_id} was sent directly")
    assert f" {len(stayed)} message" in task.failure


async def test_task_does_not_run_for_ever() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    bench.clock.advance_ms(limits.MOVE_TASK_MS_MAX + 1)

    await carry_out(bench)

    assert (newest(bench, dead).status, newest(bench, dead).failure) == (MoveStatus.FAILED, TOO_LONG)


@pytest.mark.parametrize("suffix", ["", ".fifo"])
@pytest.mark.parametrize("call", ["move", "claim", "read", "save_move_task"])
async def test_store_that_fails_delays_the_task_only(call: str, suffix: str) -> None:
    bench = await make_bench(body_budget_bytes=0)
    orders, dead = await one_pair(bench, "one", "two", suffix=suffix)
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    bench.store.fail(call, StoreUnavailable("disk full"), times=3)

    await carry_out(bench)

    assert (newest(bench, dead).status, newest(bench, dead).moved) == (MoveStatus.COMPLETED, 2)
    assert await bench.bodies(orders) == ["one", "two"]
    assert (await bench.stored(dead), (await bench.counts(dead)).ready) == ([], 0)


async def test_failed_move_hides_nothing_while_it_waits() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    handle = await move_tasks.start(bench.engine, dead.arn, "", 0)
    bench.store.fail("move", StoreUnavailable("disk full"))

    with pytest.raises(StoreUnavailable):
        await sleeping(bench.engine, no_pause, step(bench.engine, handle))

    (delivery,) = await bench.receive(dead)
    assert delivery.received.receive_count == 1


@pytest.mark.parametrize("is_done", [True, False])
@pytest.mark.parametrize("suffix", ["", ".fifo"])
async def test_move_with_a_lost_answer_is_made_once(is_done: bool, suffix: str) -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one", "two", suffix=suffix)
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    bench.store.fail("move", OutcomeUnknown("lost answer"), is_done=is_done, times=2)

    await carry_out(bench)

    assert await bench.bodies(orders) == ["one", "two"]
    assert len(await bench.stored(orders)) == 2
    assert newest(bench, dead).moved == 2


@pytest.mark.parametrize("call", ["take_chosen", "lookup", "remove", "put"])
async def test_cache_that_fails_delays_the_task_only(call: str) -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one", "two")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    bench.cache.fail(call, CacheUnavailable("down"), times=3)

    await carry_out(bench)

    assert await bench.bodies(orders) == ["one", "two"]
    assert (await bench.counts(dead)).ready == 0


async def test_a_bug_fails_its_task_and_the_others_go_on() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    other_orders, other = await one_pair(bench, "two", suffix="2")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await move_tasks.start(bench.engine, other.arn, "", 0)
    bench.cache.fail("take_chosen", ZeroDivisionError("a bug"))

    await carry_out(bench)

    stored = {task.source.name: (task.status, task.failure) for task in await bench.store.move_tasks()}
    assert stored == {"dead": (MoveStatus.FAILED, BUG), "dead2": (MoveStatus.COMPLETED, "")}
    assert [await bench.bodies(queue) for queue in (orders, dead, other_orders)] == [[], ["one"], ["two"]]


async def deleted_meanwhile(bench: Bench) -> tuple[list[str], list[str]]:
    """Deletes a message between its lease and its move. Returns what is then ready in the target and stored in the
    source."""
    orders, dead = await one_pair(bench, "deleted", "moved")
    consumers = await bench.receive(dead, 1, visibility_ms=1_000)
    bench.clock.advance_ms(1_000)
    await bench.cache.reveal(shard_of(dead), dead.settings.retention_ms, 10)
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    take = bench.cache.take_chosen

    async def take_and_delete(*arguments):
        taken = await take(*arguments)
        await delete.delete(bench.engine, dead, consumers[0].handle)
        return taken

    bench.cache.take_chosen = take_and_delete
    await carry_out(bench)
    return await bench.bodies(orders), [message.body for message in await bench.stored(dead)]


@pytest.mark.parametrize("body_budget_bytes", [0, 1_000_000])
async def test_delete_beats_a_move(body_budget_bytes: int) -> None:
    bench = await make_bench(body_budget_bytes=body_budget_bytes)

    assert await deleted_meanwhile(bench) == (["moved"], [])


async def test_restart_goes_on_and_moves_nothing_twice() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, *map(str, range(10)))
    handle = await move_tasks.start(bench.engine, dead.arn, "", 4)
    for _ in range(3):
        await sleeping(bench.engine, no_pause, step(bench.engine, handle))

    bench = await bench.restart()
    await carry_out(bench)

    assert sorted(await bench.bodies(orders)) == [str(number) for number in range(10)]
    assert len(await bench.stored(orders)) == 10
    task = newest(bench, dead)
    assert (task.handle, task.status, task.moved) == (handle, MoveStatus.COMPLETED, 10)


async def test_restart_finishes_a_cancel() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    await move_tasks.cancel(bench.engine, await move_tasks.start(bench.engine, dead.arn, "", 0))

    bench = await bench.restart()
    await carry_out(bench)

    assert newest(bench, dead).status is MoveStatus.CANCELLED
    assert await bench.bodies(orders) == []


async def test_stopping_runner_finishes_its_step() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    move, has_moved = bench.store.move, asyncio.Event()

    async def move_slowly(source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        arrived = await move(source, target, moves)
        has_moved.set()
        await asyncio.sleep(0)
        return arrived

    bench.store.move = move_slowly  # type: ignore[method-assign]
    bench.cache.slow("remove", "put")
    async with running(bench):
        await has_moved.wait()

    assert (await bench.counts(dead)).in_flight == 0
    assert await bench.bodies(orders) == ["one"]


@pytest.mark.parametrize(("hidden_ms", "moved"), [(30_000, 1), (2 * runner.IDLE_HIDDEN_MS, 0)])
async def test_a_task_that_has_moved_nothing_waits_a_while_for_hidden_messages(hidden_ms: int, moved: int) -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one")
    await bench.receive(dead, visibility_ms=hidden_ms)
    mover = runner.Mover(bench.engine, await move_tasks.start(bench.engine, dead.arn, "", 0))

    while (wait_ms := await mover.step(may_idle=True)) is not None:
        bench.clock.advance_ms(wait_ms)
        await revisibility.step(bench.engine)

    assert (newest(bench, dead).status, newest(bench, dead).moved) == (MoveStatus.COMPLETED, moved)


async def test_a_task_with_nothing_to_move_can_be_cancelled_at_first() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench)
    handle = await move_tasks.start(bench.engine, dead.arn, "", 0)
    mover = runner.Mover(bench.engine, handle)

    assert None not in [await mover.step(may_idle=True) for _ in range(5)]
    await move_tasks.cancel(bench.engine, handle)

    assert await mover.step(may_idle=True) is None
    assert newest(bench, dead).status is MoveStatus.CANCELLED
