"""Long polls of a queue with as many messages in flight as are allowed."""

import asyncio

import pytest

from cqs.service import receive
from cqs.service.delete import delete
from cqs.service.engine import Tuning
from cqs.service.receive import ReceiveRequest
from tests.support.engine import WAIT_MS, ended, make_bench
from tests.support.waiting import yield_until

GIVE_UP_S = 60


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_a_waiting_poll_gets_a_message_once_a_delete_makes_room(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cqs.service.wait.POLL_S", 0.01)
    bench = await make_bench(tuning=Tuning(in_flight_max=1))
    queue = await bench.create(name)
    await bench.send(queue, "one", group="a")
    await bench.send(queue, "two", group="b")
    (first,) = await bench.receive(queue)
    request = ReceiveRequest(wait_ms=3_600_000)
    poll = asyncio.create_task(receive.receive(bench.engine, queue, request, lambda: True))
    await yield_until(lambda: bench.engine.waiters.count(queue.uid) == 1)

    await delete(bench.engine, queue, first.handle)

    async with asyncio.timeout(GIVE_UP_S):
        (second,) = await poll
    assert second.message.body == "two"


async def test_the_polling_goes_on_after_it_has_served_a_receive_that_never_met_the_limit(monkeypatch):
    monkeypatch.setattr("cqs.service.wait.POLL_S", 0.05)
    bench = await make_bench(tuning=Tuning(in_flight_max=2))
    queue, waiters = await bench.create("orders"), bench.engine.waiters
    first, second, expiring, *others = (
        asyncio.create_task(receive.receive(bench.engine, queue, ReceiveRequest(1, wait_ms=wait_ms), lambda: True))
        for wait_ms in (WAIT_MS, WAIT_MS, 10_000, WAIT_MS, WAIT_MS)
    )
    await yield_until(lambda: waiters.count(queue.uid) == 5)
    bench.clock.advance_ms(10_000)
    await bench.send_batch(queue, "one", "two", "three", "four")
    assert await expiring == []

    for (delivery,) in (await first, await second):
        await delete(bench.engine, queue, delivery.handle)

    assert sorted(await ended(*others)) == ["four", "three"]
