"""`cqs:max-messages` admits no message on the strength of an unfinished count."""

import asyncio
from contextlib import suppress

import pytest

from cqs.errors import QueueFull, StoreBehind
from cqs.service import tags
from cqs.service.engine import Tuning
from cqs.service.length import limit
from cqs.service.send import MessageInput, send
from tests.support.engine import before_scans, make_bench

TAG = "cqs:max-messages"


@pytest.fixture(autouse=True)
def slow_counts(monkeypatch):
    monkeypatch.setattr(limit, "SCAN_WAIT_S", 0)


async def offer(bench, queue, count):
    """Sends this many messages, and returns how many the queue has taken."""
    taken = 0
    for _ in range(count):
        with suppress(QueueFull):
            await send(bench.engine, bench.engine.registry.get(queue.key), MessageInput("m"), "sender")
            taken += 1
    return taken


@pytest.mark.parametrize("held", [39, 40])
async def test_after_a_restart_a_send_waits_for_the_count(held):
    bench = await make_bench(tuning=Tuning(window_size=10))
    queue = await bench.create("q", {TAG: "40"})
    await bench.send(queue, *"m" * held)
    before_scans(bench.store, lambda: asyncio.sleep(0.01))

    assert await offer(await bench.restart(), queue, 9) == 40 - held


@pytest.mark.parametrize("event", ["restart", "old count", "raised limit"])
async def test_without_a_count_to_go_by_a_send_must_be_repeated(monkeypatch, event):
    bench, answered = await make_bench(), asyncio.Event()
    queue = await bench.create("q", {TAG: "5"})
    await offer(bench, queue, 2)
    bench = await bench.restart() if event == "restart" else bench
    bench.cache.cut()
    if event == "old count":
        bench.clock.advance_ms(61_000)
    elif event == "raised limit":
        await tags.tag(bench.engine, queue, {TAG: "1"})
        assert await offer(bench, queue, 1) == 0
        await bench.engine.background.drain()
        await tags.tag(bench.engine, queue, {TAG: "5"})
    before_scans(bench.store, answered.wait)

    with monkeypatch.context() as patch, pytest.raises(StoreBehind, match="still being counted"):
        patch.setattr(limit, "FIRST_WAIT_S", 0.001)
        await offer(bench, queue, 1)
    answered.set()
    assert await offer(bench, queue, 9) == 3
