"""Writes to a partition share batches, which grow while Cassandra is slow and are bounded in bytes."""

import asyncio
from collections.abc import Sequence

import pytest

from cqs.errors import CqsError, OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.store.cassandra import statements
from cqs.store.cassandra.driver.congestion import SENDS_PER_UNIT, WINDOW_MAX
from cqs.store.cassandra.driver.scheduler import Line, Scheduler, Turn, weigh_bytes
from cqs.store.cassandra.statements import Write
from cqs.store.cassandra.write_batcher import (
    BATCH_STATEMENTS_MAX,
    BATCH_WEIGHT_MAX,
    PENDING_WEIGHT_MAX,
    WAIT_S_MAX,
    WriteBatcher,
)
from tests.support.cassandra_driver import start_task
from tests.support.waiting import yield_a_while, yield_until
from tests.unit.store.cassandra.scheduling import MB, SlowNode, fall_behind, measure_room, measure_share


class Writer:
    """Replaces the session: accepts batches, and answers when the test says so."""

    def __init__(self) -> None:
        self.batches: list[list[Write]] = []
        self.errors: list[CqsError | None] = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.now_s = 0.0
        self.scheduler = Scheduler(now_s=lambda: self.now_s)

    def start_write(self, writes: Sequence[Write], since_s: float, done) -> None:
        self.batches.append(list(writes))
        start_task(self._answer(self.errors.pop(0) if self.errors else None), done)

    async def _answer(self, error: CqsError | None) -> None:
        await self.gate.wait()
        if error is not None:
            raise error


def write(number: int) -> Write:
    return Write(statements.INSERT_LATE, (number,))


@pytest.fixture
def writer() -> Writer:
    return Writer()


@pytest.fixture
def batcher(writer: Writer) -> WriteBatcher:
    return WriteBatcher(writer.start_write, writer.scheduler, lambda: writer.now_s)


async def test_a_lone_write_goes_at_once(writer: Writer, batcher: WriteBatcher) -> None:
    written = batcher.write(Line.SENDS, ("a",), [write(1)])

    assert writer.batches == [[write(1)]]
    await written


async def test_claimed_messages_of_one_moment_are_one_batch(writer: Writer, batcher: WriteBatcher) -> None:
    await asyncio.gather(*[batcher.write(Line.CLAIMED, ("a",), [write(number)]) for number in (1, 2)])

    assert writer.batches == [[write(1), write(2)]]


async def test_what_comes_while_a_batch_is_under_way_goes_into_the_next(writer: Writer, batcher: WriteBatcher) -> None:
    writer.gate.clear()
    first = asyncio.ensure_future(batcher.write(Line.SENDS, ("a",), [write(1)]))
    await yield_a_while()
    others = [asyncio.ensure_future(batcher.write(Line.SENDS, ("a",), [write(number)])) for number in (2, 3)]
    elsewhere = asyncio.ensure_future(batcher.write(Line.SENDS, ("b",), [write(4)]))
    await yield_a_while()

    writer.gate.set()
    await asyncio.gather(first, *others, elsewhere)

    assert writer.batches == [[write(1)], [write(4)], [write(2), write(3)]]


async def test_batches_are_bounded_in_number_and_in_bytes(writer: Writer, batcher: WriteBatcher) -> None:
    many = [write(number) for number in range(BATCH_STATEMENTS_MAX + 1)]
    await batcher.write(Line.SENDS, ("a",), many)
    await batcher.write(Line.SENDS, ("b",), [Write(statements.INSERT_LATE, (), BATCH_WEIGHT_MAX - 1_000)] * 3)

    assert [len(batch) for batch in writer.batches] == [BATCH_STATEMENTS_MAX, 1, 1, 1, 1]


async def test_everybody_in_a_batch_gets_its_error_and_the_next_is_tried_afresh(
    writer: Writer, batcher: WriteBatcher
) -> None:
    writer.errors = [None, OutcomeUnknown("cut")]

    calls = [batcher.write(Line.SENDS, ("a",), [write(number)]) for number in range(3)]
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    await batcher.write(Line.SENDS, ("a",), [write(3)])

    assert [type(outcome) for outcome in outcomes[1:]] == [OutcomeUnknown] * 2
    assert len(writer.batches) == 3


@pytest.mark.parametrize(
    "errors, expected",
    [
        ([StoreUnavailable("x"), StoreUnavailable("x")], StoreUnavailable),
        ([StoreUnavailable("x"), None], OutcomeUnknown),
        ([None, OutcomeUnknown("x")], OutcomeUnknown),
        ([StoreUnavailable("x"), OutcomeUnknown("x")], OutcomeUnknown),
    ],
)
async def test_nothing_was_written_is_reported_only_if_every_part_reports_it(
    writer: Writer, batcher: WriteBatcher, errors: list[CqsError | None], expected: type[CqsError]
) -> None:
    writer.errors = errors

    with pytest.raises(expected):
        await batcher.write(Line.SENDS, ("a",), [write(number) for number in range(BATCH_STATEMENTS_MAX + 1)])


async def test_a_caller_that_goes_away_takes_nobody_with_it(writer: Writer, batcher: WriteBatcher) -> None:
    _, gone, stays = [asyncio.ensure_future(batcher.write(Line.SENDS, ("a",), [write(one)])) for one in range(3)]

    gone.cancel()
    await stays

    assert writer.batches == [[write(0)], [write(1), write(2)]]


async def test_rest_waits_also_for_the_writes_of_callers_that_have_gone(writer: Writer, batcher: WriteBatcher) -> None:
    writer.gate.clear()
    for number in (1, 2):
        (await start(batcher, number)).cancel()
    resting = asyncio.create_task(batcher.rest())
    await yield_a_while()
    assert not resting.done()

    writer.gate.set()
    await resting

    assert writer.batches == [[write(1)], [write(2)]]


async def test_what_has_waited_too_long_to_be_written_is_given_up(writer: Writer, batcher: WriteBatcher) -> None:
    writer.gate.clear()
    first = asyncio.ensure_future(batcher.write(Line.SENDS, ("a",), [write(1)]))
    await yield_a_while()
    late = asyncio.ensure_future(batcher.write(Line.SENDS, ("a",), [write(2)]))
    await yield_a_while()
    writer.now_s = WAIT_S_MAX
    young = asyncio.ensure_future(batcher.write(Line.SENDS, ("a",), [write(3)]))
    await yield_a_while()

    writer.gate.set()
    await asyncio.gather(first, young)
    with pytest.raises(StoreBehind, match="Nothing was written"):
        await late
    await batcher.rest()

    assert writer.batches == [[write(1)], [write(3)]]


async def start(batcher: WriteBatcher, *numbers: int, line: Line = Line.SENDS) -> asyncio.Future[None]:
    task = asyncio.ensure_future(batcher.write(line, ("a",), list(map(write, numbers))))
    await yield_a_while()
    return task


async def occupy(writer: Writer, line: Line = Line.SENDS) -> Turn:
    return await writer.scheduler.wait_for_turn(line, "other", 0, 0, lambda: WINDOW_MAX)


async def test_a_batch_grows_until_its_turn_comes(writer: Writer, batcher: WriteBatcher) -> None:
    with await occupy(writer):
        calls = [await start(batcher, number) for number in range(3)]
        assert writer.batches == []

    await asyncio.gather(*calls)

    assert writer.batches == [[write(0), write(1), write(2)]]


async def test_a_full_batch_does_not_wait_for_the_answer_to_the_last(writer: Writer, batcher: WriteBatcher) -> None:
    writer.gate.clear()
    calls = [await start(batcher, 0), await start(batcher, *range(BATCH_STATEMENTS_MAX - 1))]
    assert len(writer.batches) == 1

    calls += [await start(batcher, 1), await start(batcher, 2)]

    assert [len(batch) for batch in writer.batches] == [1, BATCH_STATEMENTS_MAX]
    writer.gate.set()
    await asyncio.gather(*calls)


@pytest.mark.parametrize(("line", "count"), [(Line.SENDS, 1), (Line.DELETES, 2)])
async def test_a_batch_of_sends_takes_room_by_its_messages_and_one_of_deletes_does_not(
    writer: Writer, batcher: WriteBatcher, line: Line, count: int
) -> None:
    writer.gate.clear()
    share = measure_share(line, writer.scheduler.window.size)
    writes = list(map(write, range(SENDS_PER_UNIT * share)))

    calls = asyncio.gather(*(batcher.write(line, ("a", row), writes) for row in range(2)))
    await yield_a_while()

    assert len(writer.batches) == count
    writer.gate.set()
    await calls


async def test_a_delete_does_not_wait_for_the_sends_to_its_row(writer: Writer, batcher: WriteBatcher) -> None:
    writer.gate.clear()

    calls = [await start(batcher, 1), await start(batcher, 2), await start(batcher, 3, line=Line.DELETES)]

    assert writer.batches == [[write(1)], [write(3)]]
    writer.gate.set()
    await asyncio.gather(*calls)


@pytest.mark.parametrize(("line", "written"), [(Line.SENDS, [1]), (Line.DELETES, [1, 2]), (Line.CLAIMED, [1, 2])])
async def test_sends_are_refused_early_and_deletes_are_not(
    writer: Writer, batcher: WriteBatcher, line: Line, written: list[int]
) -> None:
    with await occupy(writer, line):
        early = await start(batcher, 1, line=line)
        await fall_behind(writer, writer.scheduler)
        late = await start(batcher, 2, line=line)
        assert (late.done() and isinstance(late.exception(), StoreBehind)) == (line is Line.SENDS)

    await asyncio.gather(early, late, return_exceptions=True)

    assert writer.batches == [list(map(write, written))]


async def test_a_write_without_a_turn_in_time_fails_alone(writer: Writer, batcher: WriteBatcher) -> None:
    with await occupy(writer, Line.DELETES):
        late = asyncio.ensure_future(batcher.write(Line.DELETES, ("a",), [write(1)]))
        writer.now_s = WAIT_S_MAX
        young = await start(batcher, 2, line=Line.DELETES)
        with pytest.raises(StoreBehind, match="Nothing was written"):
            await late

    await young

    assert writer.batches == [[write(2)]]


@pytest.mark.parametrize(("queues", "measure"), [(1, measure_share), (20, measure_room)])
async def test_a_flood_of_large_writes_is_bounded_and_holds_up_no_small_one(queues, measure) -> None:
    node = SlowNode()
    flood = [node.send(row % queues, row, MB) for row in range(300)]
    await yield_a_while()

    await yield_until(asyncio.gather(node.send(0, 0, 0), node.send(99, 0, 0)).done)
    refused = [one for one in flood if one.done() and isinstance(one.exception(), StoreBehind)]
    node.gate.set()
    written = (await asyncio.gather(*flood, return_exceptions=True)).count(None)

    assert node.peak == measure(Line.LARGE, WINDOW_MAX, weigh_bytes(MB)) * MB
    assert PENDING_WEIGHT_MAX // MB // 2 <= written == 300 - len(refused) <= PENDING_WEIGHT_MAX // MB


async def test_only_the_large_writes_of_a_queue_that_is_behind_are_refused() -> None:
    node = SlowNode()
    accepted = [node.send(1, row, MB) for row in range(10)]
    await yield_a_while()
    await fall_behind(node, node.scheduler)
    before = node.requests

    with pytest.raises(StoreBehind, match="behind"):
        await node.send(1, 0, MB)
    accepted += [node.send(1, 0, 100), node.send(2, 0, MB)]
    await yield_a_while()

    assert node.requests == before + 2
    node.gate.set()
    await asyncio.gather(*accepted)
