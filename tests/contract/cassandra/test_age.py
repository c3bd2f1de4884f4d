"""Queues that are built old on a fast clock, on a real node that warns at Cassandra's stock 1,000 tombstones.

A queue here has one row, which gets what each of 100 rows gets at 1,000 messages a second: 128 at once, every 12.8 s.
"""

import asyncio
import random
import re
from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import replace
from itertools import product

import pytest
from msgspec import structs

from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.store.cassandra import CassandraStore, Options
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import at_of_ms
from cqs.store.cassandra.late_arrivals import LATE_KEPT_MS
from cqs.store.cassandra.messages import _insert
from cqs.store.cassandra.revisits import FULL_MINUTES
from cqs.store.cassandra.tombstones import choose_sample
from cqs.store.interface import StoreHost, StoreReport
from cqs.store.repair_status import RepairStatus
from cqs.testing.clock import ManualClock
from deploy.cluster.jars import IS_VERSION_4
from tests.contract.cassandra.home import CassandraHome, OnCassandra, ask
from tests.contract.cassandra.scans import read_mark
from tests.contract.store.home import Maker, addresses_of, find_oldest, held
from tests.support.cassandra_server import Ring
from tests.support.needs import needs

pytestmark = [needs("java", "mvn"), pytest.mark.slow]

BURST, TURN_MS, TURNS_PER_STEP = 128, 12_800, 5
MINUTE_MS = 60_000
FLUSHED_TOMBSTONES = re.compile(r"BigTableWriter - Writing \d+ tombstones to \w+/messages:")
"""4.1 logs this for any partition with 100,000 deletes, whether they are read or not. `cqs doctor` warns of that."""


class Traffic:
    """Sends and deletes messages, and counts the tombstones that the reads of watched nodes pass."""

    def __init__(self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock) -> None:
        self._store, self._queue, self._make, self._clock = store, queue, make, clock
        self.deleted: list[int] = []
        self.passed: list[int] = []

    async def step(self, waiting: int = 0) -> list[int]:
        """Runs for 64 seconds. Leaves this many messages of each burst, and returns their addresses."""
        left = []
        for _ in range(TURNS_PER_STEP):
            await self._store.append(self._queue, messages := self._make.messages(BURST))
            left += [messages.pop(number * BURST // waiting).address for number in range(waiting)]
            await self._store.delete(self._queue, addresses_of(messages))
            self.deleted += map(ids.key_of, addresses_of(messages))
            await self._store.swept()
            self._clock.advance_ms(TURN_MS)
        return left

    async def write_unannounced(self, message: Message) -> None:
        insert = _insert(self._queue.storage_id, 0, message, self._clock.now_ms())
        await self._store.session.write([insert])

    def watch(self, node: CassandraStore) -> CassandraStore:
        read = node.session.read

        async def counting(statement, values, *rest):
            found = await read(statement, values, *rest)
            if statement is cql.OCCUPIED_PARTITIONS:
                self._count(values[2], found[0][1] if found else values[3])
            elif statement is cql.SCAN_MESSAGES:
                self._count(values[2], found[-1][0] if len(found) == values[5] else values[4])
            return found

        node.session.read = counting  # type: ignore[method-assign, assignment]
        return node

    def _count(self, start_at: int, end_at: int) -> None:
        self.passed.append(bisect_left(self.deleted, end_at) - bisect_left(self.deleted, start_at))


async def sweep(node: CassandraStore, queue: Queue, end: int = ids.END) -> list[int]:
    return [one.address async for page in node.deep_scan(queue, end=end) for one in page]


async def recount(node: CassandraStore, queue: Queue) -> list[int]:
    return [one.address async for page in node.scanner.scan_acknowledged(queue, 0, ids.END) for one in page]


class TestAge(OnCassandra):
    @pytest.fixture
    def home(self, keyspace: Options, clock: ManualClock) -> CassandraHome:
        return CassandraHome(replace(keyspace, partition_count=1), clock)

    @pytest.fixture
    def traffic(self, store, queue, make, clock) -> Traffic:
        return Traffic(store, queue, make, clock)

    @pytest.fixture(autouse=True)
    def _without_warnings(self, cassandra_ring: Ring, keyspace: Options) -> Iterator[None]:
        before = len(cassandra_ring.read_warnings())
        yield
        lines = [line for line in cassandra_ring.read_warnings()[before:] if keyspace.keyspace in line]
        assert [line for line in lines if not (IS_VERSION_4 and FLUSHED_TOMBSTONES.search(line))] == []

    @pytest.mark.parametrize("steps", [8, pytest.param(225, marks=pytest.mark.extended, id="four hours")])
    async def test_sweeps_pass_a_tombstone_a_few_times_even_behind_a_message_that_stays(
        self, store, queue, make, home, traffic, steps
    ) -> None:
        await store.append(queue, [kept := make.message()])
        leader = traffic.watch(await home.open())
        for _ in range(steps):
            await traffic.step()
            assert await sweep(leader, queue) == [kept.address]

        assert len(traffic.deleted) <= sum(traffic.passed) < 5 * len(traffic.deleted)
        assert await sweep(await home.open(), queue) == [kept.address]

    async def test_sweeps_pass_a_tombstone_a_few_times_while_2_percent_of_the_messages_wait(self, queue, home, traffic):
        leader, waiting = traffic.watch(await home.open()), []
        for _ in range(15):
            waiting += await traffic.step(waiting=3)
            assert await sweep(leader, queue) == waiting

        assert sum(traffic.passed) < 5 * len(traffic.deleted)

    @pytest.mark.parametrize("waiting", [0, 3])
    async def test_a_refill_skips_the_tombstones_behind_waiting_messages(
        self, store, queue, make, home, traffic, waiting
    ):
        await store.append(queue, first := make.messages(2))
        late, kept = make.message(), []
        for _ in range(5):
            kept += await traffic.step(waiting)
        await sweep(store, queue)
        await store.delete(queue, [first[1].address])
        await store.append(queue, [late, new := make.message()])
        node, expected = traffic.watch(await home.open()), [first[0].address, late.address, *kept, new.address]

        assert await held(node, queue) == expected
        assert sum(traffic.passed) <= 3 * BURST
        assert await read_mark(node.scanner, queue) <= ids.key_of(first[0].address), (
            "older versions go by the mark alone"
        )

    @pytest.mark.parametrize(
        "damage",
        [
            "DELETE FROM low_water_marks WHERE datacenter = 'dc1' AND queue_id = {id}",
            "UPDATE low_water_marks SET mark_at = {later} WHERE datacenter = 'dc1' AND queue_id = {id} AND row = -1",
            "DELETE FROM nodes WHERE datacenter = '{key}'",
            "UPDATE nodes SET definition = '[' WHERE datacenter = '{key}' AND node = '0'",
        ],
        ids=["restored", "restored and used", "expired", "unreadable"],
    )
    async def test_a_list_of_gaps_that_is_in_doubt_hides_nothing(
        self, store, queue, make, clock, home, traffic, damage
    ):
        first, unlisted = make.messages(2)
        await store.append(queue, [first])
        for _ in range(2):
            await traffic.step()
        await sweep(store, queue)
        await traffic.write_unannounced(unlisted)
        assert await held(await home.open(), queue) == [first.address]

        key = f"gaps of {queue.storage_id} for dc1"
        await ask(home.options, damage.format(key=key, id=queue.storage_id, later=clock.now_ms() + 1))

        assert await held(await home.open(), queue) == addresses_of([first, unlisted])

    async def test_a_late_write_among_survivors_is_found_and_listed(self, store, queue, make, traffic) -> None:
        kept = await traffic.step(waiting=1)
        late = make.message()
        kept += await traffic.step(waiting=1)
        await sweep(store, queue)
        await traffic.write_unannounced(late)
        kept += await traffic.step(waiting=1)

        assert await sweep(store, queue) == await held(store, queue) == sorted([*kept, late.address])

    async def test_no_mix_of_scans_windows_and_leaders_loses_a_survivor(
        self, store, queue, clock, home, traffic, seed, monkeypatch
    ) -> None:
        monkeypatch.setattr("cqs.store.cassandra.gaps.GAPS_MAX", 30)
        rng, nodes, kept = random.Random(seed), [store, store, await home.open()], []
        for _ in range(15):
            kept += await traffic.step(waiting=rng.randint(1, 3))
            await store.delete(queue, [kept.pop(rng.randrange(len(kept))) for _ in range(3)])
            leader, end = rng.choice(nodes), rng.choice([ids.END, rng.choice(kept)])

            assert await sweep(leader, queue, end) == [address for address in kept if address < end]
            for _ in range(rng.randrange(3)):
                clock.advance_ms(MINUTE_MS)
                assert {one.address async for page in leader.incremental_scan(queue) for one in page} <= set(kept)
            assert await held(rng.choice(nodes), queue) == kept

    async def test_every_reader_gets_past_the_tombstones_between_two_messages(self, store, queue, make, home, traffic):
        await store.append(queue, [first := make.message()])
        for _ in range(5):
            await traffic.step()
        await store.append(queue, [last := make.message()])
        both, node = addresses_of([first, last]), await home.open()

        assert await find_oldest(node, (queue, first.address + 1)) == {queue.uid: last.address}
        assert await held(node, queue) == both
        assert [one.address async for page in node.scan(queue, first.address + 1) for one in page] == [last.address]
        assert await sweep(node, queue, last.address) == [first.address]
        assert await sweep(node, queue) == both
        await node.delete(queue, [first.address])
        await node.scanner.advance(queue)
        assert await held(node, queue) == [last.address]

    @pytest.mark.extended
    async def test_a_new_leader_goes_on_where_the_last_one_stopped(self, store, queue, make, home, traffic) -> None:
        for _ in range(15):
            await traffic.step()
        await sweep(store, queue)
        await store.append(queue, [message := make.message()])
        leader = traffic.watch(await home.open())

        assert await find_oldest(leader, (queue, 0)) == {queue.uid: message.address}
        assert await sweep(leader, queue) == [message.address]
        assert sum(traffic.passed) < len(traffic.deleted) / 2

    @pytest.mark.parametrize(
        ("late_minutes", "found_minutes"), [(2, 4), (20, 30), (239, 266), (1_500, 2_890), (5_700, 5_740)]
    )
    async def test_a_late_write_among_tombstones_is_found_while_leaders_change(
        self, store, queue, make, clock, home, traffic, late_minutes, found_minutes
    ) -> None:
        await traffic.step()
        late, other = make.message(), await home.open()
        await traffic.step()
        clock.advance_ms(late.sent_ms + late_minutes * MINUTE_MS - clock.now_ms())
        assert await sweep(store, queue) == await held(store, queue) == []

        await traffic.write_unannounced(late)
        clock.advance_ms((found_minutes - late_minutes - 1) * MINUTE_MS)

        for leader in (other, store, store):
            clock.advance_ms(MINUTE_MS)
            assert await sweep(leader, queue) == [late.address]

    @pytest.mark.parametrize("reason", ["a host returns", "a repair ends", None])
    async def test_a_write_that_is_30_minutes_late_is_found_by_ten_sweeps_if_there_is_a_reason_to_look(
        self, store, queue, make, clock, home, traffic, reason
    ) -> None:
        nodes = [store, await home.open()]

        def observe(is_up: bool, repaired_ms: int) -> None:
            hosts = (StoreHost(address="remote", is_up=is_up),)
            for node in nodes:
                node.rescans.observe(StoreReport(hosts=hosts, repair=RepairStatus(since_ms=repaired_ms)))

        await traffic.step()
        observe(True, queue.created_ms)
        late = make.message()
        await traffic.step()
        observe(False, queue.created_ms)
        clock.advance_ms(29 * MINUTE_MS)
        assert await sweep(store, queue) == []

        await traffic.write_unannounced(late)
        observe(reason == "a host returns", clock.now_ms() if reason == "a repair ends" else queue.created_ms)
        for minute in range(10):
            clock.advance_ms(MINUTE_MS)
            found = await sweep(nodes[minute // 5], queue)

        assert found == ([late.address] if reason else [])

    @pytest.mark.parametrize("steps", [0, 1], ids=["quiet", "busy"])
    async def test_incremental_scans_read_only_what_is_new_and_forget_nothing(
        self, store, queue, make, clock, home, traffic, steps
    ) -> None:
        for _ in range(steps):
            await traffic.step()
        await store.append(queue, backlog := make.messages(300))
        clock.advance_ms(2 * FULL_MINUTES * MINUTE_MS - clock.now_ms() % (FULL_MINUTES * MINUTE_MS))
        await sweep(store, queue)
        late, read = make.message(), []

        for minute in range(8):
            clock.advance_ms(MINUTE_MS)
            if minute == 2:
                await traffic.write_unannounced(late)
            read += [one.address async for page in store.incremental_scan(queue) for one in page]

        assert read == [late.address]
        for leader in (await home.open(), store):
            assert await sweep(leader, queue) == addresses_of([*backlog, late])

    @pytest.mark.extended
    async def test_a_census_skips_old_tombstones_but_no_late_or_expired_message(
        self, store, queue, make, home, traffic
    ):
        queue = structs.replace(queue, settings=structs.replace(queue.settings, retention_ms=MINUTE_MS))
        leader, late, waiting = traffic.watch(await home.open()), make.message(), []
        for _ in range(10):
            waiting += await traffic.step(waiting=1)
            assert await recount(leader, queue) == waiting
            await sweep(leader, queue)
        await store.append(queue, [late])
        await store.delete(queue, [waiting.pop(7)])
        traffic.passed.clear()

        assert await recount(leader, queue) == [late.address, *waiting]
        assert sum(traffic.passed) < len(traffic.deleted) / 4
        assert await recount(await home.open(), queue) == [late.address, *waiting]

    async def test_an_announced_late_write_is_found_at_once(self, store, queue, make, traffic) -> None:
        await traffic.step()
        late = make.message()
        await traffic.step()
        await sweep(store, queue)

        await store.append(queue, [late])

        assert await find_oldest(store, (queue, 0)) == {queue.uid: late.address}
        assert await sweep(store, queue) == [late.address]

    async def test_forgetting_many_late_arrivals_spares_the_living_and_the_new(self, store, queue, make, clock, home):
        late, other = make.messages(1_200), await home.open()
        living, new = late.pop(600), late.pop(300)
        clock.advance_ms(MINUTE_MS)
        await store.append(queue, [*late, living])
        await store.delete(queue, addresses_of(late))
        await find_oldest(store, (queue, living.address))
        clock.advance_ms(LATE_KEPT_MS)

        await store.scanner.late.read(queue.storage_id)
        await other.append(queue, [new])
        store.scanner.late.record_missing(queue.storage_id, addresses_of(late))
        await store.swept()

        assert await store.scanner.late.read(queue.storage_id) == addresses_of([new, living])

    async def test_the_mark_of_a_busy_queue_advances_beside_400_quiet_ones(self, keyspace, store, queue, make, clock):
        node = await CassandraHome(keyspace, clock).open()
        quiet = [make.queue(f"quiet-{number}") for number in range(400)]
        in_each_row = [ids.pack(at_of_ms(clock.now_ms()), row << ids.INCARNATION_BITS) for row in range(100)]
        clock.advance_ms(2 * MINUTE_MS)
        for _ in range(100):
            for one, addresses in [(queue, [make.address() for _ in range(400)]), *product(quiet, [in_each_row])]:
                if sample := choose_sample(addresses, node.tombstones.one_in):
                    node.scanner.record_deleted(one, sample)
            await node.swept()
        await node.close()

        assert await read_mark(store.scanner, queue) > at_of_ms(clock.now_ms() - MINUTE_MS)

    @pytest.mark.extended
    async def test_a_queue_of_a_hundred_rows_at_1000_messages_a_second(self, keyspace, queue, clock) -> None:
        home, addresses, kept = CassandraHome(keyspace, clock), ids.Addresses(clock, random.Random(1)), list[int]()
        store = await home.open()
        for _ in range(12):
            deleted = []
            for _ in range(store.partition_count):
                deleted += addresses.take(BURST, store.partition_count)
                clock.advance_ms(ids.BUSY_PARTITION_MS)
            kept.append(deleted.pop(-1 - len(kept) * BURST))
            await store.append(queue, [Message(address=kept[-1], body="x", sent_ms=ids.ms_of(kept[-1]))])
            for start in range(0, len(deleted), 1_000):
                await store.delete(queue, deleted[start : start + 1_000])
        await store.swept()
        leader = await home.open()

        assert await find_oldest(leader, (queue, kept[-1] + 1)) == {}
        assert await find_oldest(leader, (queue, 0)) == {queue.uid: kept[0]}
        assert await sweep(leader, queue) == await sweep(store, queue) == await held(leader, queue) == kept
        await home.close()

    @pytest.mark.parametrize(
        ("repair", "grace_h", "ttl_h"),
        [
            (RepairStatus(is_needed=False), 4, 4),
            (RepairStatus(is_needed=False), 72, 72),
            (RepairStatus(problem="Denied."), 4, 48),
            (RepairStatus(), 4, 28 * 24),
        ],
    )
    async def test_samples_last_as_long_as_tombstones(self, store, queue, home, traffic, repair, grace_h, ttl_h):
        store.tombstones.get_repair = lambda: repair
        await ask(home.options, f"ALTER TABLE messages WITH gc_grace_seconds = {grace_h * 3_600}")
        try:
            await traffic.step()
        finally:
            await ask(home.options, "ALTER TABLE messages WITH gc_grace_seconds = 14400")

        query = f"SELECT TTL(receive_count) FROM receives WHERE queue_id = {queue.storage_id} AND row = -1"
        assert {round(ttl_s / 3_600) for (ttl_s,) in await ask(home.options, query)} == {ttl_h}

    async def test_sweeps_keep_a_sample_until_it_is_repaired_and_past_gc_grace(self, store, queue, clock, traffic):
        async def sweep_samples(repaired_ms: int | None) -> list[int]:
            store.tombstones.get_repair = lambda: RepairStatus(since_ms=repaired_ms)
            await sweep(store, queue)
            return [at for (at,) in await store.session.read(cql.READ_SAMPLES, (queue.storage_id, 0, 1_000))]

        await traffic.step()
        clock.advance_ms(30 * MINUTE_MS)
        between_ms = clock.now_ms()
        await traffic.step()
        samples = await sweep_samples(None)
        later = [at for at in samples if at >= at_of_ms(between_ms)]
        assert 0 < len(later) < len(samples)
        assert await sweep_samples(clock.now_ms()) == samples

        clock.advance_ms(300 * MINUTE_MS)
        assert await sweep_samples(None) == samples
        assert await sweep_samples(between_ms) == later
        assert await sweep_samples(clock.now_ms()) == []

    @pytest.mark.extended
    async def test_expired_samples_are_no_tombstones(self, store, queue, make, home) -> None:
        alter = "ALTER TABLE {} WITH gc_grace_seconds = {}".format
        await ask(home.options, alter("messages", 1), alter("receives", 1))
        store.tombstones.get_repair = lambda: RepairStatus(is_needed=False)
        try:
            await store.tombstones.record(queue.storage_id, [make.address() for _ in range(1_500)])
            await asyncio.sleep(3)  # Cassandra's clock can't be advanced.

            assert await store.session.read(cql.READ_SAMPLES, (queue.storage_id, 0, 10)) == []
        finally:
            await ask(home.options, alter("messages", 14_400), alter("receives", 14_400))

    async def test_the_delete_of_an_old_message_has_a_recent_timestamp(self, store, queue, make, clock, home) -> None:
        await store.append(queue, [message := make.message()])
        clock.advance_ms(3 * 1_440 * MINUTE_MS)
        await store.delete(queue, [message.address])

        insert = _insert(queue.storage_id, 0, message, clock.now_ms())
        *columns, _, ttl_s = insert.values
        values = (*columns, (clock.now_ms() - MINUTE_MS) * 1_000, ttl_s)
        await store.session.write([cql.Write(insert.statement, values)])

        assert await store.filter_stored(queue, [message.address]) == set()
