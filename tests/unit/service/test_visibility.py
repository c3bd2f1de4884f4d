"""Older receipt handles."""

import pytest

from cqs.errors import ReceiptHandleExpired, ServiceUnavailable
from cqs.service import visibility
from tests.support.engine import make_bench


async def receive_twice(bench, queue):
    await bench.send(queue, "one")
    (older,) = await bench.receive(queue, visibility_ms=0)
    (newer,) = await bench.receive(queue, visibility_ms=5_000)
    return older, newer


@pytest.mark.parametrize("is_cut", [False, True])
async def test_an_older_handle_changes_the_present_lease_durably(is_cut):
    bench = await make_bench()
    queue = await bench.create("orders")
    if is_cut:
        bench.cache.cut()
    older, newer = await receive_twice(bench, queue)

    await visibility.change(bench.engine, queue, older.handle, 60_000)

    (lease,) = await bench.engine.store.leases(queue, [older.message.address])
    assert (lease.receive_number, lease.receive_count) == (newer.received.receive_number, 2)
    bench = await bench.restart()
    bench.clock.advance_ms(59_999)
    assert await bench.bodies(queue) == []
    await visibility.change(bench.engine, queue, older.handle, 0)
    assert await bench.bodies(queue) == ["one"]


async def test_an_older_handle_of_a_fifo_queue_changes_nothing():
    bench = await make_bench()
    queue = await bench.create("orders.fifo")
    older, _ = await receive_twice(bench, queue)

    with pytest.raises(ReceiptHandleExpired):
        await visibility.change(bench.engine, queue, older.handle, 0)

    assert await bench.bodies(queue) == []


async def test_a_change_that_keeps_losing_to_receives_does_not_call_the_message_gone():
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    (first,) = await bench.receive(queue, visibility_ms=0)
    hide = bench.cache.hide

    async def receive_and_hide(*args, **named):
        await bench.receive(queue, visibility_ms=0)
        return await hide(*args, **named)

    bench.cache.hide = receive_and_hide

    with pytest.raises(ServiceUnavailable):
        await visibility.change(bench.engine, queue, first.handle, 5_000)
