"""Receives that read from the store start few, and become more only while that is quick."""

import asyncio

import pytest

from cqs.coherence.recovery import take_limit
from cqs.coherence.recovery.take_limit import FIRST_LIMIT, SLOW_S, TakeLimit
from cqs.errors import StoreUnavailable
from cqs.sharding.shard import shard_of
from cqs.testing.clock import ManualClock
from tests.cluster import two_nodes
from tests.waiting import yield_until


class Takes:
    def __init__(self):
        self.clock, self.running, self.tasks = ManualClock(), [], []
        self.limit = TakeLimit(self.clock)

    async def take(self):
        self.running.append(end := asyncio.get_running_loop().create_future())
        return await end

    async def start(self, count):
        self.tasks += [asyncio.create_task(self.limit.run(self.take, "no turn")) for _ in range(count)]
        return await self.count_running()

    async def end_round(self, took_s=0.0):
        self.clock.advance_ms(round(took_s * 1_000))
        ending, self.running = self.running, []
        for end in ending:
            end.set_result("taken")
        return await self.count_running()

    async def count_running(self):
        for _ in range(10):
            await asyncio.sleep(0)
        return len(self.running)


@pytest.fixture
async def takes(monkeypatch):
    monkeypatch.setattr(take_limit, "WAIT_S_MAX", 600)
    yield (takes := Takes())
    for task in takes.tasks:
        task.cancel()
    await asyncio.gather(*takes.tasks, return_exceptions=True)


async def test_the_limit_doubles_with_each_quick_round_and_falls_to_one_with_slow_ones(takes):
    assert await takes.start(100) == 2
    assert [await takes.end_round() for _ in range(3)] == [4, 8, 16]
    assert [await takes.end_round(2 * SLOW_S) for _ in range(2)] == [1, 1]
    assert await takes.end_round() == 2


async def test_a_failure_counts_as_slow(takes):
    await takes.start(10)

    takes.running.pop().set_exception(StoreUnavailable("behind"))

    assert await takes.count_running() == 1


async def test_the_next_outage_starts_low_again_and_cancelled_takes_leave_no_trace(takes):
    await takes.start(20)
    await takes.end_round()
    for task in takes.tasks:
        task.cancel()
    await asyncio.gather(*takes.tasks, return_exceptions=True)
    takes.running.clear()

    assert await takes.start(20) == FIRST_LIMIT


async def test_receives_without_a_turn_read_no_messages_from_the_store(monkeypatch):
    monkeypatch.setattr(take_limit, "WAIT_S_MAX", 0)
    town, a, b, queue = await two_nodes()
    await a.send(queue, "one")
    await town.cache.drop(shard_of(queue))
    a.engine.coherence.filler.start = lambda queue: None
    heads = []

    async def hang(*arguments):
        heads.append(arguments)
        await asyncio.Future()

    monkeypatch.setattr(town.store, "head", hang)
    first = [asyncio.create_task(a.bodies(queue)) for _ in range(FIRST_LIMIT)]
    await yield_until(lambda: len(heads) == FIRST_LIMIT)

    assert await a.bodies(queue) == []
    assert len(heads) == FIRST_LIMIT
    await b.engine.coherence.filler.fill(queue)
    assert sorted(await asyncio.gather(*first)) == [[], ["one"]]
