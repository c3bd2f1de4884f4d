"""The requests of a queue scan to Cassandra, counted by a fake session."""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from itertools import accumulate
from typing import Any
from unittest.mock import patch

import pytest

from cqs.errors import StoreUnavailable
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import at_of_ms, join_address
from cqs.store.cassandra.driver.connect import PLAIN
from cqs.store.cassandra.leases import Leases
from cqs.store.cassandra.merge import SCAN_AT_ONCE, SMALL_BYTES_MAX
from cqs.store.cassandra.range_read import RangeRead
from cqs.store.cassandra.revisits import FULL_MINUTES, MINUTE_MS
from cqs.store.cassandra.scan import PAGE_S, QUIET_MESSAGES, RECENT_S
from cqs.store.cassandra.statements import Statement
from cqs.store.cassandra.write_batcher import WriteBatcher
from cqs.testing.clock import ManualClock
from cqs.util.failures import Failures, Run, Work, find_work, track
from tests.contract.cassandra.scans import PARTITIONS, Cassandra, make_scanner


def scanner(cassandra: Cassandra, clock: ManualClock, *, is_deep: bool) -> Callable[[], Awaitable[list[int]]]:
    """One node's scans of a queue; each returns the addresses that it finds."""
    rows = make_scanner(cassandra, clock)
    session = rows.reader.session
    leases = Leases(session, WriteBatcher(session.start_write, session.scheduler), clock, rows.deep.time)
    queue = Queue(account="0" * 12, name="q", region="r", uid=1, created_ms=clock.now_ms() - 9_000_000, modified_ms=1)

    async def run() -> list[int]:
        pages = rows.scan_deep(queue, ids.END) if is_deep else leases.join(queue, rows.scan(queue, 0, ids.END))
        found = [one.address async for page in pages for one in page]
        await rows.chores.rest()
        return found

    return run


async def scanned(cassandra: Cassandra, clock: ManualClock, *, is_deep: bool = False) -> list[int]:
    return await scanner(cassandra, clock, is_deep=is_deep)()


def addresses(messages: dict[int, list[int]]) -> list[int]:
    return sorted(join_address(row, at_of_ms(ms), 0) for row, times in messages.items() for ms in times)


def delay(read, clock, read_s):
    """Returns a `read` in which each page of a row takes this long."""

    async def read_slowly(statement, *rest):
        if statement is cql.SCAN_MESSAGES:
            clock.advance_ms(round(read_s * 1_000))
        return await read(statement, *rest)

    return read_slowly


async def test_many_scans_together_read_no_more_pages_at_once_than_one():
    clock = ManualClock()
    messages = {row: [clock.now_ms() - row] for row in range(PARTITIONS)}
    cassandra, changes = Cassandra(messages), []
    scan, read = scanner(cassandra, clock, is_deep=False), cassandra.read

    async def read_slowly(statement, *rest):
        changes.append(is_page := statement is cql.SCAN_MESSAGES)
        await asyncio.sleep(0)
        changes.append(-is_page)
        return await read(statement, *rest)

    with patch.object(cassandra, "read", read_slowly):
        assert await asyncio.gather(*(scan() for _ in range(8))) == [addresses(messages)] * 8

    assert max(accumulate(changes)) == SCAN_AT_ONCE


@pytest.mark.parametrize("work", [None, Work("fill", "", is_urgent=True)])
async def test_a_scan_for_deliveries_passes_a_background_scan_that_gets_no_turn(work):
    clock, census = ManualClock(), Work("census", "")
    messages = {row: [clock.now_ms() - row] for row in range(PARTITIONS)}
    cassandra, held = Cassandra(messages), asyncio.Queue()
    scan, read = scanner(cassandra, clock, is_deep=False), cassandra.read

    async def read_in_turn(statement, *rest):
        if statement is cql.SCAN_MESSAGES and find_work() is census:
            held.put_nowait(statement)
            await asyncio.Future()
        return await read(statement, *rest)

    async def scan_as(work):
        with track(Run(Failures(), work)) if work else nullcontext():
            return await scan()

    with patch.object(cassandra, "read", read_in_turn):
        counting = asyncio.create_task(scan_as(census))
        try:
            for _ in range(SCAN_AT_ONCE):
                await held.get()

            assert await asyncio.wait_for(scan_as(work), 10) == addresses(messages)
        finally:
            counting.cancel()


@pytest.mark.parametrize(("read_s", "first_page"), [(0, PARTITIONS), (PAGE_S, SCAN_AT_ONCE)])
async def test_only_a_slow_scan_yields_messages_before_it_has_read_every_row(read_s, first_page):
    clock = ManualClock()
    messages = {row: [clock.now_ms() - 2_000 * row] for row in range(PARTITIONS)}
    cassandra = Cassandra(messages)
    queue = Queue(account="0" * 12, name="q", region="r", uid=1, created_ms=clock.now_ms() - 9_000_000, modified_ms=1)

    with patch.object(cassandra, "read", delay(cassandra.read, clock, read_s)):
        pages = [page async for page in make_scanner(cassandra, clock).scan(queue, 0, ids.END)]

    assert len(pages[0]) == first_page
    assert [one.address for page in pages for one in page] == addresses(messages)


async def test_a_slow_scan_whose_reads_are_answered_does_not_count_as_hanging():
    clock, margins_s = ManualClock(), []
    messages = {row: [clock.now_ms() - row] for row in range(PARTITIONS)}
    cassandra = Cassandra(messages)
    scan, read = scanner(cassandra, clock, is_deep=True), delay(cassandra.read, clock, 1)

    async def watch(*arguments):
        margins_s.append(run.due_s - clock.monotonic_s())
        return await read(*arguments)

    run = Run(Failures(clock.monotonic_s), Work("census", ""), step_s_max=2 * SCAN_AT_ONCE)
    with patch.object(cassandra, "read", watch), track(run):
        run.begin_step()
        assert await scan() == addresses(messages)

    assert min(margins_s) > 0


@pytest.mark.parametrize("is_deep", [False, True])
async def test_an_empty_queue_costs_a_few_queries_and_no_writes(is_deep: bool) -> None:
    cassandra = Cassandra({})

    assert await scanned(cassandra, ManualClock(), is_deep=is_deep) == []

    assert cassandra.asked == {
        cql.READ_NOW: 1,
        cql.READ_SAMPLES: 1,
        **({} if is_deep else {cql.READ_MARKS: 1}),
        cql.OCCUPIED_PARTITIONS: PARTITIONS // cql.PARTITION_KEYS_MAX,
    }


@pytest.mark.parametrize("is_deep", [False, True])
async def test_only_rows_that_hold_something_are_read(is_deep: bool) -> None:
    clock = ManualClock()
    now_ms = clock.now_ms()
    messages = {0: [now_ms - 5], 24: [now_ms - 7, now_ms], 25: [now_ms - 1], 99: [now_ms - 2]}
    cassandra = Cassandra(messages)

    assert await scanned(cassandra, clock, is_deep=is_deep) == addresses(messages)

    assert cassandra.asked[cql.SCAN_MESSAGES] == len(messages)


async def test_rows_that_can_not_be_asked_together_are_read_one_by_one() -> None:
    clock = ManualClock()
    messages = {3: [clock.now_ms()], 60: [clock.now_ms()]}
    cassandra = Cassandra(messages)
    cassandra.unreadable = {7}

    assert await scanned(cassandra, clock) == addresses(messages)

    assert cassandra.asked[cql.SCAN_MESSAGES] == cql.PARTITION_KEYS_MAX + 1


async def test_what_came_late_is_found_in_a_row_that_is_else_empty() -> None:
    clock = ManualClock()
    before_ms = clock.now_ms() - 10_000_000
    cassandra = Cassandra({50: [before_ms]}, late=[(50, before_ms)])

    assert await scanned(cassandra, clock) == addresses({50: [before_ms]})
    assert (cassandra.asked[cql.FIND_STORED], cassandra.asked[cql.SCAN_MESSAGES]) == (1, 0)


@pytest.mark.parametrize("late_minutes", [1, 4, 5, 13, 40, 100, 140])
@pytest.mark.parametrize("phase", [0, 1, 31, 62])
async def test_deep_scans_find_what_came_unannounced_within_as_long_as_it_was_late_and_keep_finding_it(
    late_minutes: int, phase: int
) -> None:
    clock, cassandra = ManualClock(), Cassandra({})
    clock.advance_ms(phase * MINUTE_MS)
    deep_scan = scanner(cassandra, clock, is_deep=True)
    await deep_scan()
    sent_ms = clock.now_ms() - late_minutes * MINUTE_MS
    cassandra.messages[7] = [at_of_ms(sent_ms)]

    found = []
    for _ in range(FULL_MINUTES + 2):
        clock.advance_ms(MINUTE_MS)
        found.append(await deep_scan())

    first = found.index(addresses({7: [sent_ms]}))
    assert first < min(late_minutes, FULL_MINUTES)
    assert all(found[first:])


async def test_deep_scans_look_back_minutes_on_average_though_one_row_keeps_an_old_message() -> None:
    clock = ManualClock()
    cassandra = Cassandra({3: [clock.now_ms() - 8_000_000]})
    deep_scan = scanner(cassandra, clock, is_deep=True)
    await deep_scan()

    looked_back = 0
    for _ in range(FULL_MINUTES):
        clock.advance_ms(MINUTE_MS)
        assert len(await deep_scan()) == 1
        looked_back += at_of_ms(clock.now_ms()) - cassandra.started_at

    assert looked_back / FULL_MINUTES < at_of_ms(20 * MINUTE_MS)


async def test_a_deep_scan_that_fails_leaves_its_range_to_the_next() -> None:
    clock = ManualClock()
    messages = {3: [clock.now_ms() - 8_000_000]}
    cassandra = Cassandra(messages)
    deep_scan = scanner(cassandra, clock, is_deep=True)

    with patch.object(RangeRead, "next", side_effect=StoreUnavailable()), pytest.raises(StoreUnavailable):
        await deep_scan()

    assert await deep_scan() == addresses(messages)


class BusyCassandra(Cassandra):
    """Has deleted ten messages a second in each row for the last hour, and answers a limited number of probes."""

    def __init__(self, messages, clock):
        super().__init__(messages)
        self.samples = [at_of_ms(ms) for ms in range(clock.now_ms() - 60 * MINUTE_MS, clock.now_ms(), 1_000)]
        self.probes_left, self.sizes = 1_000_000, set()

    async def read(self, statement, values, profile=PLAIN):
        if statement is cql.READ_SAMPLES:
            return [(at,) for at in self.samples if at > values[1]][: values[2]]
        if statement is cql.OCCUPIED_PARTITIONS:
            self.sizes.add(len(values[1]))
            self.probes_left -= 1
            if self.probes_left < 0:
                raise StoreUnavailable("no turn in time")
        return await super().read(statement, values, profile)


async def test_deep_scans_that_keep_failing_go_on_from_each_other_and_miss_nothing():
    clock, outcomes = ManualClock(), []
    messages = {3: [clock.now_ms() - 50 * MINUTE_MS], 4: [clock.now_ms() - 10 * MINUTE_MS]}
    cassandra = BusyCassandra(messages, clock)
    scan = scanner(cassandra, clock, is_deep=True)

    for attempt in range(10):
        cassandra.probes_left = 200
        with suppress(StoreUnavailable):
            outcomes.append((attempt, await scan()))
        clock.advance_ms(MINUTE_MS)

    assert outcomes and outcomes[0][0] > 0
    assert all(found == addresses(messages) for _, found in outcomes)


@pytest.mark.parametrize(
    ("is_urgent", "is_dense", "window", "size"),
    [(False, True, 2.5, 2), (False, True, 8, 20), (False, False, 2.5, 20), (True, True, 2.5, 20)],
)
async def test_background_probes_of_many_tombstones_are_small_while_cassandra_is_late(
    is_urgent, is_dense, window, size
):
    clock = ManualClock()
    cassandra = BusyCassandra({}, clock)
    cassandra.scheduler.window.size = window
    cassandra.samples = cassandra.samples if is_dense else cassandra.samples[-30:]

    with track(Run(Failures(), Work("sweep", "", is_urgent))):
        assert await scanned(cassandra, clock, is_deep=True) == []

    assert min(cassandra.sizes) == size


async def test_rows_of_any_length_are_merged_in_address_order() -> None:
    clock, rng = ManualClock(), random.Random(1)
    times = range(clock.now_ms() - 20_000, clock.now_ms())
    messages = {row: rng.sample(times, rng.choice((0, 1, 32, 96, 700))) for row in range(PARTITIONS)}

    assert await scanned(Cassandra(messages), clock) == addresses(messages)


class Sampled(Cassandra):
    """Has a sample of tombstones in each second, so that reads are cut as those of a busy queue."""

    def __init__(self, messages: dict[int, list[int]], times: range) -> None:
        super().__init__(messages)
        self._samples = list(map(at_of_ms, times))

    async def read(self, statement: Statement, values: Sequence[Any], profile: str = PLAIN) -> list[tuple[Any, ...]]:
        if statement is cql.READ_SAMPLES:
            return [(at,) for at in self._samples if at > values[1]][: values[2]]
        return await super().read(statement, values, profile)


@pytest.mark.parametrize("seed", range(3))
async def test_reads_that_are_cut_at_samples_miss_and_repeat_nothing(seed: int) -> None:
    clock, rng = ManualClock(), random.Random(seed)
    times = range(clock.now_ms() - 600_000, clock.now_ms(), 1_000)
    messages = {row: rng.sample(times, count) for row, count in enumerate((1, 2, 5, 32, 150, 600))}
    rows, stored = make_scanner(Sampled(messages, times), clock), addresses(messages)
    queue = Queue(account="0" * 12, name="q", region="r", uid=1, created_ms=times[0], modified_ms=1)

    for start, end in (
        (0, ids.END),
        sorted(rng.sample(stored, 2)),
        (rng.choice(stored[:-1]) + 1, ids.END),
        (0, ids.END),
    ):
        clock.advance_ms(MINUTE_MS)
        below, above = [one for one in stored if one < end], [one for one in stored if one >= start]
        assert [one.address async for page in rows.scan_deep(queue, end) for one in page] == below
        assert [one.address async for page in rows.scan(queue, start, end) for one in page] == sorted(
            {*below} & {*above}
        )
        assert await rows.find_oldest(queue, start) == above[0]
        for low, high in ((start, end), (0, ids.END)):
            counted = [one.address async for page in rows.scan_acknowledged(queue, low, high) for one in page]
            assert counted == [one for one in stored if low <= one < high]
    await rows.chores.rest()


class TestQuickScans:
    @pytest.fixture(autouse=True)
    def _set_up(self):
        self.clock, self.cassandra = ManualClock(), Cassandra({})
        self.scanner = make_scanner(self.cassandra, self.clock)
        self.queue = Queue(account="0" * 12, name="q", region="r", uid=1, created_ms=1, modified_ms=1)

    async def scan(self, start=0):
        return [one.address async for page in self.scanner.scan_quickly(self.queue, start, ids.END) for one in page]

    async def test_an_idle_queue_costs_one_small_query_until_a_message_comes(self):
        await self.scan()
        self.cassandra.asked.clear()
        self.cassandra.probed = 0
        for _ in range(8):
            self.clock.advance_ms(1_000)
            assert await self.scan() == []

        assert self.cassandra.asked - Counter({cql.READ_NOW: 8}) == {cql.OCCUPIED_PARTITIONS: 8}
        assert self.cassandra.probed < PARTITIONS

        address = ids.Addresses(self.clock, random.Random(1)).next(PARTITIONS)
        sent = {ids.partition_of(address): [ids.ms_of(address)]}
        self.cassandra.messages = Cassandra(sent).messages
        assert await self.scan() == addresses(sent)

    @pytest.mark.parametrize("late_ms", [0, 6_000, 19_000])
    @pytest.mark.parametrize("row", [0, 50])
    async def test_a_slow_write_is_missed_for_some_seconds_at_most_and_never_by_an_ordinary_scan(self, late_ms, row):
        await self.scan()
        sent = {row: [self.clock.now_ms() - late_ms]}
        self.cassandra.messages = Cassandra(sent).messages
        await self.scan()

        assert [one.address async for page in self.scanner.scan(self.queue, 1, ids.END) for one in page] == addresses(
            sent
        )
        self.clock.advance_ms(round(RECENT_S * 1_000))
        assert await self.scan() == addresses(sent)

    async def test_the_pages_of_a_backlog_do_not_ask_all_rows_again(self):
        first_ms = self.clock.now_ms() - 1_000_000
        sent = {row: list(range(first_ms + 256 * row, first_ms + 256 * (row + 1))) for row in range(PARTITIONS)}
        self.cassandra.messages, found = Cassandra(sent).messages, []
        for _ in range(10):
            page = await anext(self.scanner.scan_quickly(self.queue, found[-1] + 1 if found else 0, ids.END))
            found += [one.address for one in page]

        assert found == addresses(sent)[:10_000]
        assert self.cassandra.probed < 3 * PARTITIONS, (
            "one query for idleness, one for the first page, and few after that"
        )


@pytest.mark.parametrize(("size", "reads"), [(SMALL_BYTES_MAX, 1), (SMALL_BYTES_MAX + 1, 3)])
async def test_only_the_pages_of_large_messages_begin_small(size, reads):
    clock = ManualClock()
    messages = {0: [clock.now_ms() - 10_000 + one for one in range(100)]}
    queue = Queue(account="0" * 12, name="q", region="r", uid=1, created_ms=clock.now_ms() - 20_000, modified_ms=1)
    scanner = make_scanner(cassandra := Cassandra(messages), clock)
    scanner.messages.bodies.expect(queue.storage_id, size)

    assert [one.address async for page in scanner.scan(queue, 0, ids.END) for one in page] == addresses(messages)
    assert cassandra.asked[cql.SCAN_MESSAGES] == reads


@pytest.mark.parametrize("count", [0, 1, QUIET_MESSAGES])
async def test_a_recent_scan_probes_once_unless_the_queue_may_have_had_a_burst(count):
    clock = ManualClock()
    sent_ms, is_burst = clock.now_ms() - 10_000, count == QUIET_MESSAGES
    (usual,) = ids.list_first_partitions(sent_ms, sent_ms, PARTITIONS)
    messages = {usual: [sent_ms + one for one in range(count)], (usual + 49) % PARTITIONS: [sent_ms + 900] * is_burst}
    queue = Queue(account="0" * 12, name="q", region="r", uid=1, created_ms=sent_ms - 9_000_000, modified_ms=1)
    cassandra = Cassandra(messages)

    pages = make_scanner(cassandra, clock).scan_recent(queue, sent_ms - 10_000)

    assert [one.address async for page in pages for one in page] == addresses(messages)
    if not is_burst:
        assert cassandra.asked == Counter({cql.READ_SAMPLES: 1, cql.OCCUPIED_PARTITIONS: 1, cql.SCAN_MESSAGES: count})
