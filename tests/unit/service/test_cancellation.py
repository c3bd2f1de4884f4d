"""The journal records work interrupted by a stopping server or a failing store as doubtful, and finished work as done.
Otherwise an audit would report messages as unexpected, lost, or visible too early."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from cqs.errors import OutcomeUnknown, QueueDoesNotExist, StoreUnavailable
from cqs.model.queue import Queue
from cqs.service import delete, queues, visibility
from cqs.service.engine import Engine
from cqs.service.moves import tasks as move_tasks
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench, no_pause, sleeping
from tests.support.moves import step
from tests.unit.service.moves.dead_letters import one_pair

HOUR_MS = 3_600_000


@pytest.mark.parametrize("is_done", [True, False])
@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_send_that_is_broken_off_is_in_doubt(name: str, is_done: bool) -> None:
    bench = await make_bench()
    queue = await bench.create(name)
    bench.store.fail("append", asyncio.CancelledError(), is_done=is_done)

    with pytest.raises(asyncio.CancelledError):
        await bench.send(queue, "one")

    assert bench.listener.names() == ["doubtful"]


@pytest.mark.parametrize("is_done", [True, False])
async def test_delete_that_is_broken_off_is_in_doubt(is_done: bool) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    (one,) = await bench.receive(queue)
    bench.store.fail("delete", asyncio.CancelledError(), is_done=is_done)

    with pytest.raises(asyncio.CancelledError):
        await delete.delete(bench.engine, queue, one.handle)

    assert bench.listener.of("doubtful") == [("orders", (one.message.address,))]


@pytest.mark.parametrize(("name", "is_told"), [("orders", False), ("orders.fifo", True)])
async def test_delete_that_frees_a_group_is_told_with_when_it_began(name: str, is_told: bool) -> None:
    bench = await make_bench()
    queue = await bench.create(name)
    await bench.send(queue, "one")
    (one,) = await bench.receive(queue)
    asked_ms, remove = bench.clock.now_ms(), bench.cache.remove

    async def slow_remove(*arguments: object) -> None:
        bench.clock.advance_ms(5)
        await remove(*arguments)  # type: ignore[arg-type]

    bench.cache.remove = slow_remove  # type: ignore[method-assign, assignment]
    await delete.delete(bench.engine, queue, one.handle)

    assert bench.listener.begins == [asked_ms if is_told else 0]


async def test_delete_that_the_store_has_done_is_told() -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    (one,) = await bench.receive(queue)
    bench.cache.fail("remove", asyncio.CancelledError())

    with pytest.raises(asyncio.CancelledError):
        await delete.delete(bench.engine, queue, one.handle)

    assert bench.listener.of("deleted") == [("orders", (one.message.address,))]


@pytest.mark.parametrize("is_done", [True, False])
async def test_move_that_is_broken_off_is_in_doubt_in_both_queues(is_done: bool) -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    handle = await move_tasks.start(bench.engine, dead.arn, orders.arn, 0)
    bench.store.fail("move", asyncio.CancelledError(), is_done=is_done)

    with pytest.raises(asyncio.CancelledError):
        await sleeping(bench.engine, no_pause, step(bench.engine, handle))

    assert [queue for queue, _ in bench.listener.of("doubtful")] == [dead.name, orders.name]


async def test_move_that_the_store_has_done_is_told() -> None:
    bench = await make_bench()
    orders, dead = await one_pair(bench, "one")
    handle = await move_tasks.start(bench.engine, dead.arn, orders.arn, 0)
    bench.cache.fail("remove", asyncio.CancelledError())

    with pytest.raises(asyncio.CancelledError):
        await sleeping(bench.engine, no_pause, step(bench.engine, handle))

    assert [(source, target) for source, target, _ in bench.listener.moves][-1] == (dead.name, orders.name)


@pytest.mark.parametrize("error", [StoreUnavailable("gone"), OutcomeUnknown("no answer"), asyncio.CancelledError()])
@pytest.mark.parametrize("timeout_ms", [0, 5_000, HOUR_MS])
async def test_change_that_is_not_written_down_may_show_the_message_at_once(
    error: BaseException, timeout_ms: int
) -> None:
    bench = await make_bench()
    queue = await bench.create("orders", visibility_ms=HOUR_MS)
    await bench.send(queue, "one")
    (one,) = await bench.receive(queue)
    bench.store.fail("lease", error)

    with pytest.raises(type(error)):
        await visibility.change(bench.engine, queue, one.handle, timeout_ms)

    assert [(receipt.receive_number, until_ms) for receipt, until_ms in bench.listener.hides] == [
        (one.received.receive_number, bench.clock.now_ms())
    ]


@pytest.mark.parametrize("is_done", [True, False])
@pytest.mark.parametrize("error", [OutcomeUnknown("no answer"), asyncio.CancelledError()])
@pytest.mark.parametrize(("end", "write"), [(queues.purge, "save"), (queues.delete, "drop")])
async def test_purge_or_deletion_of_a_queue_that_is_broken_off_is_in_doubt(
    end: Callable[[Engine, Queue], Awaitable[None]], write: str, error: BaseException, is_done: bool
) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    bench.store.fail(write, error, is_done=is_done)
    bench.store.fail("find", StoreUnavailable("no answer"))

    with pytest.raises(type(error)):
        await end(bench.engine, queue)

    assert bench.listener.heard == [("queue_doubtful", "orders", (queue.generation,))]


async def test_deletion_of_a_queue_is_told_when_its_repetition_finds_it_gone() -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    bench.store.fail("drop", OutcomeUnknown("no answer"), is_done=True)
    bench.store.fail("find", StoreUnavailable("no answer"))
    with pytest.raises(OutcomeUnknown):
        await queues.delete(bench.engine, queue)

    with pytest.raises(QueueDoesNotExist):
        await queues.delete(bench.engine, queue)

    assert bench.listener.names() == ["queue_doubtful", "queue_deleted"]


async def test_purge_of_which_the_others_may_not_have_heard_is_in_doubt() -> None:
    town, a, _, queue = await two_nodes()
    await town.lose_cache(queue)

    async def broken_off(_: int) -> None:
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await sleeping(a.engine, broken_off, queues.purge(a.engine, queue))

    assert a.listener.of("queue_doubtful") == [(queue.name, (queue.generation,))]
