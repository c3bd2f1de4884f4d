"""Background work: a few heavy jobs at a time, and only one at a time with the same name."""

import asyncio
from collections.abc import Callable, Coroutine
from unittest import mock

import pytest

from cqs.errors import StoreUnavailable
from cqs.model.sharding.shard import shard_of
from cqs.testing.clock import ManualClock
from cqs.util import tasks as background_module
from cqs.util.failures import LASTING_S, Failures, Work
from cqs.util.tasks import SILENT_S_MAX, TURNS_AT_ONCE, Background
from tests.support.engine import make_bench
from tests.support.waiting import yield_until


class Works:
    """A job that runs until the test ends it."""

    def __init__(self) -> None:
        self.running: list[str] = []
        self.done: list[str] = []
        self._gates: dict[str, asyncio.Event] = {}

    def make(self, name: str) -> Callable[[], Coroutine[object, object, None]]:
        async def work() -> None:
            gate = self._gates[name] = asyncio.Event()
            self.running.append(name)
            await gate.wait()
            self.running.remove(name)
            self.done.append(name)
            raise StoreUnavailable("made up by a test")

        return work

    def end(self, name: str) -> None:
        self._gates[name].set()


KIND = Work("tests", "Nothing is tested.")
NAMES = [f"fill {number}" for number in range(TURNS_AT_ONCE + 2)]


async def test_a_few_run_at_a_time_and_the_others_in_their_turn() -> None:
    background, works = Background(), Works()
    for name in NAMES * 2:
        background.start_in_turn(KIND, name, works.make(name))
    await yield_until(lambda: works.running == NAMES[:TURNS_AT_ONCE])

    works.end(NAMES[1])
    await yield_until(lambda: NAMES[TURNS_AT_ONCE] in works.running)
    for name in [NAMES[0], *NAMES[2:TURNS_AT_ONCE]]:
        works.end(name)
    await yield_until(lambda: works.running == NAMES[TURNS_AT_ONCE:])
    background.start_in_turn(KIND, NAMES[0], works.make(NAMES[0]))
    await yield_until(lambda: NAMES[0] in works.running)

    for name in list(works.running):
        works.end(name)
    await background.drain()
    assert sorted(works.done) == sorted([*NAMES, NAMES[0]])


async def test_what_waits_for_its_turn_holds_no_stop_up() -> None:
    background, works = Background(), Works()
    for name in NAMES:
        background.start_in_turn(KIND, name, works.make(name))
    await yield_until(lambda: len(works.running) == TURNS_AT_ONCE)
    for name in list(works.running):
        works.end(name)

    await background.drain()

    assert works.done == NAMES[:TURNS_AT_ONCE]


async def test_work_that_never_ends_is_not_waited_for_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_module, "DRAIN_S_MAX", 0.0)
    background, works = Background(), Works()
    background.start_in_turn(KIND, "hanging", works.make("hanging"))
    await yield_until(lambda: works.running == ["hanging"])

    await background.drain()

    assert not background.is_busy


async def test_no_more_is_begun_that_somebody_waits_for_when_much_of_it_goes_on(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(background_module, "TASKS_MAX", 2)
    background, works = Background(), Works()

    for name in ("first", "second", "third"):
        assert not await background.wait_for(KIND, name, works.make(name)(), 0.0)
    await yield_until(lambda: works.running == ["first", "second"])

    for name in list(works.running):
        works.end(name)
    await background.drain()
    assert works.done == ["first", "second"]


async def test_a_cache_that_lost_all_queues_is_filled_a_few_at_a_time() -> None:
    bench = await make_bench()
    queues = [await bench.create(f"orders-{number}") for number in range(3 * TURNS_AT_ONCE)]
    for queue in queues:
        await bench.send(queue, "one")
        await bench.cache.drop(shard_of(queue))
    scan, scanning, most = bench.store.scan, 0, 0

    async def watched(queue: object, *_) -> object:
        nonlocal scanning, most
        scanning += 1
        most = max(most, scanning)
        async for page in scan(queue):  # type: ignore[arg-type]
            await asyncio.sleep(0)
            yield page
        scanning -= 1

    pages = bench.engine.coherence.fallback.pages
    fill_page = pages.fill

    async def fill_page_unwatched(*arguments, **options):
        with mock.patch.object(bench.store, "scan", scan):
            return await fill_page(*arguments, **options)

    bench.store.scan, pages.fill = watched, fill_page_unwatched  # type: ignore[method-assign, assignment]
    for queue in queues:
        await bench.receive(queue)
    await yield_until(lambda: not bench.engine.background.is_busy)

    assert most == TURNS_AT_ONCE
    assert [(await bench.counts(queue)).in_flight for queue in queues] == [1] * len(queues)


async def test_a_task_that_hangs_is_a_trouble_until_it_ends():
    clock, go_on = ManualClock(), asyncio.Event()
    with Failures(clock.monotonic_s).collect() as failures:
        background = Background()
    assert not await background.wait_for(KIND, "hanging", go_on.wait(), 0.0)

    seen = []
    for pause_s in (SILENT_S_MAX + 1, LASTING_S / 2, LASTING_S / 2):
        await clock.sleep(pause_s)
        seen.append([one.works for one in failures.list_troubles()])
    go_on.set()
    await background.drain()

    assert (seen, failures.list_troubles()) == ([[], [], [(KIND,)]], [])
