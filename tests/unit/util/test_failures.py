"""Background work that keeps failing is a trouble until it succeeds."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.sharding.shard import shard_of
from cqs.testing.clock import ManualClock
from cqs.util.failures import RETRY_S, SUBJECTS_MAX, Failures
from cqs.util.tasks import keep_running, report_failure
from tests.engine import make_bench

REFUSED = StoreUnavailable("A guardrail is violated.")


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def failures(clock):
    return Failures(clock.monotonic_s)


@pytest.mark.parametrize(
    ("times", "pause_s", "is_trouble"), [(3, 10, True), (2, 30, False), (99, 0.1, False), (9, 61, False)]
)
async def test_only_repeated_and_lasting_failures_are_a_trouble(clock, failures, times, pause_s, is_trouble):
    for _ in range(times):
        await clock.sleep(pause_s)
        failures.record("fill", 1, "no")
        failures.clear("fill", 2)

    assert bool(failures.list_troubles()) is is_trouble
    await clock.sleep(RETRY_S)
    assert not failures.list_troubles()


async def test_many_failing_queues_hide_no_other_work(clock, failures):
    for _ in range(3):
        await clock.sleep(10)
        for queue in range(2 * SUBJECTS_MAX):
            failures.record("fill", queue, "no")
        failures.record("sweep", 1, "no")

    assert failures.list_troubles().keys() == {"fill", "sweep"}


async def test_a_fill_that_keeps_failing_is_a_trouble_until_it_succeeds(clock, failures, monkeypatch):
    bench = await make_bench()
    queue, background, filler = await bench.create("jobs"), bench.engine.background, bench.engine.coherence.filler
    background.failures = failures
    await bench.send(queue, "one")
    await bench.cache.drop(shard_of(queue))

    def refuse(*_, **__):
        raise REFUSED

    async def fill(start):
        await clock.sleep(10)
        start()
        await background.drain()

    monkeypatch.setattr(bench.store, "scan", refuse)
    for _ in range(3):
        await fill(partial(filler.start_lost, [queue]))
    assert failures.list_troubles() == {"fill": f"Background work keeps failing (fill): {REFUSED}"}

    monkeypatch.undo()
    await fill(partial(filler.start, queue))
    assert not failures.list_troubles()


async def test_a_repair_that_keeps_failing_is_a_trouble_until_it_succeeds(clock, failures):
    bench = await make_bench()
    queue = await bench.create("jobs")
    await bench.send(queue, "one")
    bench.cache.cut()
    await bench.send(queue, "two")
    bench.cache.mend()
    bench.cache.fail("put", ValueError("a body"), times=3)

    seen = []
    for _ in range(4):
        await clock.sleep(10)
        await asyncio.create_task(keep_running(clock, bench.engine.coherence.repair.step, failures))
        seen.append(failures.list_troubles())

    assert seen == [{}, {}, {"repair": "Background work keeps failing (repair): unexpected ValueError"}, {}]


async def test_a_loop_that_keeps_dying_is_a_trouble(clock, failures):
    errors = [REFUSED] * 30

    async def loop():
        if errors:
            raise errors.pop()

    await asyncio.create_task(keep_running(clock, loop, failures))

    (trouble,) = failures.list_troubles().values()
    assert trouble.endswith(str(REFUSED))


async def test_a_queue_that_another_data_centre_serves_is_no_trouble(clock, failures):
    async def loop():
        for _ in range(5):
            await clock.sleep(10)
            report_failure(CacheUnavailable("Another data centre serves this queue."))

    await asyncio.create_task(keep_running(clock, loop, failures))

    assert not failures.list_troubles()
