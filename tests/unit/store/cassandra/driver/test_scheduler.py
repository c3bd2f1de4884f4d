"""The order in which requests go to Cassandra, and which of them are refused."""

import asyncio
import math

import pytest

from cqs.errors import StoreBehind
from cqs.store.cassandra.driver import scheduler as scheduler_module
from cqs.store.cassandra.driver.congestion import WINDOW_FIRST, WINDOW_MAX, WINDOW_MIN
from cqs.store.cassandra.driver.scheduler import BEHIND_S, PAUSE_S, YIELD_S, Line, Scheduler
from cqs.util.duty_cycle import MEMORY_S
from tests.support.waiting import yield_a_while
from tests.unit.store.cassandra.scheduling import FixedWindow, fall_behind, measure_room, measure_share

SIZE = WINDOW_FIRST
FAR_S = 600


class Requests:
    """Asks a scheduler for turns, and holds them until the test ends them."""

    def __init__(self):
        self.now_s = 0.0
        self.scheduler = Scheduler(FixedWindow(SIZE), lambda: self.now_s)
        self.tasks, self.turns = [], []

    async def ask(self, line, queues, weight=1, since_s=0.0):
        """Asks once for each of the queues, and returns how many of these requests are sent."""

        async def wait(queue):
            self.turns.append(turn := await self.scheduler.wait_for_turn(line, queue, since_s, FAR_S, lambda: weight))
            return turn

        self.tasks += (tasks := [asyncio.create_task(wait(queue)) for queue in queues])
        await yield_a_while()
        return sum(task.done() and not task.exception() for task in tasks)

    async def end_oldest(self):
        self.scheduler.release(self.turns.pop(0))
        await yield_a_while()


@pytest.fixture
async def requests():
    yield (requests := Requests())
    for task in requests.tasks:
        task.cancel()
    await asyncio.gather(*requests.tasks, return_exceptions=True)


@pytest.mark.parametrize(("flooded", "passing"), [(Line.SENDS, Line.DELETES), (Line.BACKGROUND, Line.SENDS)])
async def test_a_flood_leaves_room_for_a_line_of_a_higher_rank(requests, flooded, passing):
    held = await requests.ask(flooded, range(2 * SIZE))

    assert held == measure_room(flooded, SIZE)
    assert await requests.ask(passing, range(2 * SIZE)) == measure_room(passing, SIZE) - held > 1


async def test_room_that_comes_free_goes_to_the_highest_rank(requests):
    await requests.ask(Line.DELETES, ["other"], WINDOW_MIN // 2)
    await requests.ask(Line.SENDS, ["other"], WINDOW_MIN // 2)
    requests.turns.clear()
    await requests.ask(Line.READS, ["whole window"], SIZE)
    await requests.ask(Line.SENDS, ["send"])
    await requests.ask(Line.DELETES, ["delete"], SIZE)

    await requests.end_oldest()

    assert [task.done() for task in requests.tasks[-2:]] == [False, True]


@pytest.mark.parametrize("line", [line for line in Line if line is not Line.DELETES])
async def test_every_line_makes_progress_while_the_window_is_full(requests, line):
    await requests.ask(Line.DELETES, range(2 * SIZE))
    requests.turns.clear()

    least = 1 if line is Line.BACKGROUND else WINDOW_MIN // 2
    assert await requests.ask(line, range(least + 2)) == least
    await requests.end_oldest()
    assert [task.done() for task in requests.tasks[-3:]] == [True, True, False]


@pytest.mark.parametrize("line", Line)
async def test_one_queue_leaves_room_for_another(requests, line):
    assert await requests.ask(line, ["busy"] * SIZE) == measure_share(line, SIZE)
    assert await requests.ask(line, ["quiet"]) == 1


async def test_claims_wait_while_a_claimed_message_waits(requests):
    await requests.ask(Line.CLAIMED, range(SIZE + 1))

    assert await requests.ask(Line.CLAIMS, ["claim"]) == 0
    await requests.end_oldest()
    await requests.end_oldest()

    assert all(task.done() for task in requests.tasks)


@pytest.mark.parametrize(("size", "now_s", "sent"), [(1, YIELD_S, 0), (1, YIELD_S / 2, 1), (WINDOW_MIN, YIELD_S, 1)])
async def test_claims_wait_in_a_tiny_window_while_the_line_of_deletes_is_late(requests, size, now_s, sent):
    requests.scheduler.window.size = size
    await requests.ask(Line.DELETES, range(size + 1))
    requests.now_s = now_s

    assert await requests.ask(Line.CLAIMS, ["claim"]) == sent
    await requests.end_oldest()
    await requests.end_oldest()

    assert all(task.done() for task in requests.tasks)


async def test_queues_take_turns_and_the_oldest_call_of_each_goes_first(requests):
    order = []

    async def use(queue, since_s):
        with await requests.scheduler.wait_for_turn(Line.SENDS, queue, since_s, FAR_S, lambda: SIZE):
            order.append(f"{queue}{since_s}")
            await yield_a_while()

    await asyncio.gather(use("c", 0), use("a", 3), use("a", 1), use("a", 2), use("b", 4), use("b", 5))

    assert order == ["c0", "a1", "b4", "a2", "b5", "a3"]


async def test_the_deadline_counts_from_the_beginning_of_the_call(requests):
    await requests.ask(Line.SENDS, "a", SIZE)
    requests.now_s = FAR_S

    with pytest.raises(StoreBehind, match="Nothing was written"):
        await requests.scheduler.wait_for_turn(Line.SENDS, "b", 0, FAR_S)

    await requests.end_oldest()
    assert await requests.ask(Line.SENDS, "c", since_s=FAR_S) == 1


@pytest.mark.parametrize("is_granted", [False, True])
async def test_a_caller_that_is_cancelled_holds_nothing(requests, is_granted):
    await requests.ask(Line.SENDS, "ab", SIZE)

    requests.tasks[1].cancel()
    if not is_granted:
        await yield_a_while()
    await requests.end_oldest()

    assert await requests.ask(Line.SENDS, range(SIZE)) == measure_room(Line.SENDS, SIZE)


async def test_new_work_is_refused_only_for_the_line_and_queue_that_is_behind(requests):
    check = requests.scheduler.check
    await requests.ask(Line.SENDS, "aa", SIZE)
    await fall_behind(requests, requests.scheduler, BEHIND_S - 0.125)
    check(Line.SENDS, "a")

    await fall_behind(requests, requests.scheduler, 0.125)

    with pytest.raises(StoreBehind):
        check(Line.SENDS, "a")
    check(Line.SENDS, "b")
    check(Line.READS, "a")
    await requests.end_oldest()
    check(Line.SENDS, "a")


async def test_a_new_queue_is_refused_behind_more_late_queues_than_the_window_holds(requests):
    await requests.ask(Line.SENDS, range(SIZE + 2), SIZE)
    await fall_behind(requests, requests.scheduler)

    with pytest.raises(StoreBehind):
        requests.scheduler.check(Line.SENDS, "new")


async def test_a_pause_of_the_ring_refuses_nothing_while_it_lasts_nor_when_it_ends(requests):
    await requests.ask(Line.SENDS, "aaa", SIZE)
    await fall_behind(requests, requests.scheduler, 0)
    requests.now_s = BEHIND_S + PAUSE_S
    requests.scheduler.check(Line.SENDS, "a")

    await requests.end_oldest()

    requests.scheduler.check(Line.SENDS, "a")


async def test_the_waiters_are_limited_and_one_queue_leaves_half_of_the_places(requests, monkeypatch):
    monkeypatch.setattr(scheduler_module, "WAITERS_MAX", 10)
    await requests.ask(Line.SENDS, ["first"], SIZE)

    await requests.ask(Line.SENDS, ["busy"] * 10)
    await requests.ask(Line.SENDS, range(10))

    refused = [task.done() and isinstance(task.exception(), StoreBehind) for task in requests.tasks[1:]]
    assert refused == ([False] * 5 + [True] * 5) * 2


async def test_the_window_opens_only_while_requests_wait():
    scheduler = Scheduler(now_s=lambda: 0)

    async def use(queue):
        with await scheduler.wait_for_turn(Line.READS, queue, 0, FAR_S, lambda: SIZE):
            await asyncio.sleep(0)

    await use(0)
    assert scheduler.window.size == WINDOW_FIRST

    await asyncio.gather(*map(use, range(WINDOW_MAX**2 // SIZE)))
    assert scheduler.window.size == WINDOW_MAX


@pytest.mark.parametrize(("line", "share"), [(Line.SENDS, 1 - 1 / math.e), (Line.BACKGROUND, 0)])
async def test_the_store_is_the_limit_while_calls_wait_for_it(requests, line, share):
    requests.scheduler.window.is_congested = True
    await requests.ask(line, "ab", SIZE)
    requests.now_s = MEMORY_S
    assert requests.scheduler.saturation.measure() == pytest.approx(share)

    await requests.end_oldest()
    requests.now_s += MEMORY_S

    assert requests.scheduler.saturation.measure() == pytest.approx(share / math.e)


@pytest.mark.parametrize("flooded", [Line.SENDS, Line.LARGE, Line.READS])
async def test_requests_that_fill_the_window_alone_leave_room_for_several_deletes(requests, flooded):
    await requests.ask(flooded, range(SIZE), weight=SIZE)

    assert await requests.ask(Line.DELETES, range(SIZE)) == WINDOW_MIN / 2
