"""Leases of the Cassandra store on a real node: live leases, and receive counts that outlive them."""

from unittest.mock import patch

import pytest
from msgspec.structs import replace

from cqs.model.queue import Queue
from cqs.store.cassandra import CassandraStore
from cqs.store.cassandra.lease_cache import GRACE_MS
from cqs.store.cassandra.leases import LEASE_KEPT_MS, MINUTE_MS, PRUNE_EVERY, RIVAL_MS
from cqs.store.cassandra.statements import CLUSTERING_KEYS_MAX, PARTITION_KEYS_MAX, READ_SAMPLES
from cqs.store.cassandra.tombstones import PER_SAMPLE, choose_sample
from cqs.store.interface import Lease
from cqs.testing.clock import ManualClock
from tests.contract.cassandra.home import CassandraHome, OnCassandra, ask
from tests.contract.store.home import Maker, addresses_of, lease_of, scanned, stored_of
from tests.support.needs import needs

pytestmark = [needs("java", "mvn"), pytest.mark.slow]

VISIBILITY_MS = 30_000
OVER_MS = VISIBILITY_MS + MINUTE_MS + GRACE_MS
"""After this time, the minute in which a lease expired has ended."""


async def receives_of(home: CassandraHome, queue: Queue) -> list[int]:
    """Returns the receive numbers that are stored for as long as their messages exist."""
    rows = await ask(home.options, f"SELECT number FROM receives WHERE queue_id = {queue.storage_id} AND row = 0")
    return [row[0] for row in rows]


class TestLivingLeases(OnCassandra):
    async def test_another_node_sees_a_living_lease(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        lease = lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)
        other = await home.open()

        await store.lease(queue, [lease])

        assert await scanned(other, queue) == [stored_of(message, lease)]
        assert await other.leases(queue, [message.address, make.address()]) == [lease, None]

    async def test_another_node_sees_a_newer_lease_in_a_minute_that_it_has_not_listed_yet(
        self, store, queue, make, clock, home
    ):
        message, other = make.message(), await home.open()
        await store.append(queue, [message])
        first = lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)
        await store.lease(queue, [first])
        assert await other.leases(queue, [message.address]) == [first]
        second = replace(first, hidden_until_ms=first.hidden_until_ms + 10 * MINUTE_MS)

        await store.lease(queue, [second])

        assert await other.leases(queue, [message.address]) == [second]

    async def test_a_lease_of_twelve_hours_stays_in_cassandra_until_its_end(self, store, queue, make, clock, home):
        message, hidden_s = make.message(), 12 * 3_600
        until_ms = clock.now_ms() + hidden_s * 1_000
        await store.append(queue, [message])

        await store.lease(queue, [lease_of(message, until_ms=until_ms)])

        where = f"WHERE queue_id = {queue.storage_id} AND minute = {until_ms // MINUTE_MS}"
        ((ttl_s,),) = await ask(home.options, f"SELECT TTL(hidden_until_ms) FROM leases {where}")
        assert ttl_s > hidden_s

    @pytest.mark.parametrize("every", [1, 3, 1_000])
    async def test_a_scan_reads_leases_in_proportion_to_the_messages_that_are_left(
        self, store, queue, make, clock, every
    ) -> None:
        messages = make.messages(3_000)
        leases = [lease_of(one, until_ms=clock.now_ms() + 30 * MINUTE_MS) for one in messages]
        await store.append(queue, messages[::every])
        await store.lease(queue, leases)
        rows, read = [], store.session.read

        async def count(statement, *arguments):
            found = await read(statement, *arguments)
            if statement is READ_SAMPLES:
                assert len(found) <= len(
                    choose_sample([one.address for one in messages], PER_SAMPLE * store.partition_count)
                )
            else:
                rows.extend(found)
            return found

        with patch.object(store.session, "read", count):
            assert await scanned(store, queue) == list(map(stored_of, messages[::every], leases[::every], strict=True))
            assert len(rows) < 100 + 6 * len(messages[::every])
            await store.delete(queue, [one.address for one in messages[::every]])
            await store.swept()
            rows.clear()
            assert await scanned(store, queue) == []
            assert len(rows) < 5

    async def test_the_newest_receive_counts_however_far_its_end_lies(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        far = lease_of(message, number=5, until_ms=clock.now_ms() + 12 * 3_600_000)
        near = lease_of(message, number=6, until_ms=clock.now_ms() + VISIBILITY_MS, count=2)
        other = await home.open()

        await other.lease(queue, [near])
        await store.lease(queue, [far])

        assert await scanned(other, queue) == [stored_of(message, near)]

    async def test_a_receive_that_was_shortened_by_another_node_is_over(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        other = await home.open()
        shortened = lease_of(message, until_ms=0)

        await store.lease(queue, [lease_of(message, until_ms=clock.now_ms() + 3_600_000)])
        clock.advance_ms(1)
        await other.lease(queue, [shortened])

        for node in (store, other):
            assert await node.leases(queue, [message.address]) == [shortened]
            assert await scanned(node, queue) == [stored_of(message, shortened)]

    async def test_a_lease_of_a_deleted_message_is_not_told(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        await store.lease(queue, [lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)])

        await store.delete(queue, [message.address])

        assert await store.leases(queue, [message.address]) == [None]


class TestFind(OnCassandra):
    async def test_many_leases_in_many_minutes_are_found_within_the_guardrails(
        self, store, queue, make, clock, home, cassandra_ring
    ):
        *messages, free = make.messages(2 * CLUSTERING_KEYS_MAX + 2)
        await store.append(queue, [*messages, free])
        minutes, now_ms = 2 * PARTITION_KEYS_MAX + 1, clock.now_ms()
        first = [lease_of(one, 1, now_ms + (1 + at % minutes) * MINUTE_MS) for at, one in enumerate(messages)]
        second = [lease_of(one, 2, now_ms + (minutes - at % minutes) * MINUTE_MS) for at, one in enumerate(messages)]
        ended = lease_of(messages[0], 3, 0)
        await store.lease(queue, [*first, *second, ended])
        other, count = await home.open(), len(cassandra_ring.read_warnings())

        found = await other.lease_rows.find(queue, addresses_of([free, *messages]))

        assert found == [None, ended, *second[1:]]
        assert await other.lease_rows.recheck(queue, first[1:]) == second[1:]
        assert cassandra_ring.read_warnings()[count:] == []


class TestRecheck(OnCassandra):
    async def test_a_node_finds_its_own_leases(self, store, queue, make, clock):
        messages = make.messages(3)
        await store.append(queue, messages)
        leases = [lease_of(one, until_ms=clock.now_ms() + VISIBILITY_MS) for one in messages]
        assert await store.lease_rows.find(queue, addresses_of(messages)) == [None] * 3

        await store.lease(queue, leases[:2])

        assert await store.lease_rows.recheck(queue, leases) == [*leases[:2], None]

    @pytest.mark.parametrize("number", [4, 6], ids=["lower", "higher"])
    @pytest.mark.parametrize(
        ("later_ms", "is_known"),
        [(0, False), (RIVAL_MS, False), (30 * MINUTE_MS, True)],
        ids=["same minute", "next minute", "known minute"],
    )
    async def test_the_higher_of_two_rivals_wins(self, store, queue, make, clock, home, later_ms, is_known, number):
        earlier, message = messages = make.messages(2)
        await store.append(queue, messages)
        other, until_ms = await home.open(), (clock.now_ms() // MINUTE_MS + 2) * MINUTE_MS - 1
        ours, theirs = lease_of(message, 5, until_ms), lease_of(message, number, until_ms + later_ms)
        if is_known:
            await other.lease(queue, [lease_of(earlier, until_ms=theirs.hidden_until_ms)])
        assert await store.lease_rows.find(queue, [message.address]) == [None]

        await other.lease(queue, [theirs])
        await store.lease(queue, [ours])

        assert await store.lease_rows.recheck(queue, [ours]) == [theirs if number > 5 else ours]

    async def test_the_lease_of_a_rival_outlives_its_message(self, store, queue, make, clock, home):
        await store.append(queue, [message := make.message()])
        other, until_ms = await home.open(), clock.now_ms() + VISIBILITY_MS
        ours, theirs = lease_of(message, 5, until_ms), lease_of(message, 6, until_ms)
        await store.lease(queue, [ours])
        await other.lease(queue, [theirs])

        await other.delete(queue, [message.address])

        assert await store.lease_rows.recheck(queue, [ours]) == [theirs]
        assert await store.lease_rows.find(queue, [message.address]) == [theirs]


class TestReceiveCounts(OnCassandra):
    async def test_an_expired_receive_is_kept_as_long_as_its_message(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        lease = lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)
        await store.lease(queue, [lease])

        clock.advance_ms(OVER_MS)
        await store.keeper.settle()
        clock.advance_ms(LEASE_KEPT_MS)

        assert await receives_of(home, queue) == [lease.receive_number]
        assert await scanned(await home.open(), queue) == [stored_of(message, lease)]

    async def test_a_message_that_was_deleted_in_time_leaves_nothing(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        here, there = messages = make.messages(2)
        await store.append(queue, messages)
        await store.lease(queue, [lease_of(one, until_ms=clock.now_ms() + VISIBILITY_MS) for one in messages])
        await store.delete(queue, [here.address])
        held_after_delete = len(store.keeper.addresses)
        await (await home.open()).delete(queue, [there.address])

        clock.advance_ms(OVER_MS)
        await store.keeper.settle()

        assert (held_after_delete, len(store.keeper.addresses)) == (1, 0)
        assert await receives_of(home, queue) == []

    async def test_an_orderly_end_writes_living_receives_down(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        lease = lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)
        store.lease_soon(queue, [lease])

        reopened = await home.reopen(store)
        clock.advance_ms(OVER_MS + LEASE_KEPT_MS)

        assert await scanned(reopened, queue) == [stored_of(message, lease)]

    async def test_a_message_that_is_received_again_and_again_does_not_pile_up_rows(
        self, store: CassandraStore, queue: Queue, make: Maker, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])

        for count in range(1, 3 * PRUNE_EVERY + 2):
            await store.lease(queue, [Lease(message.address, 0, count, 5_000, count)])

        assert await receives_of(home, queue) == [3 * PRUNE_EVERY, 3 * PRUNE_EVERY + 1]
        ((last),) = await store.leases(queue, [message.address])
        assert last is not None
        assert last.receive_count == 3 * PRUNE_EVERY + 1


class TestChangesThroughOtherNodes(OnCassandra):
    @pytest.mark.parametrize("is_end", [False, True], ids=["ran out here", "this node ends"])
    async def test_a_receive_that_another_node_extended_is_not_over_when_its_own_node_writes_it_down(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome, is_end: bool
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        other = await home.open()
        received = lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)
        extended = lease_of(message, until_ms=clock.now_ms() + 600_000)

        await store.lease(queue, [received])
        clock.advance_ms(1)
        await other.lease(queue, [extended])
        clock.advance_ms(1 if is_end else OVER_MS)
        await store.keeper.settle(is_end=is_end)

        assert await other.leases(queue, [message.address]) == [extended]
        assert await scanned(other, queue) == [stored_of(message, extended)]

    async def test_a_receive_that_is_written_late_leaves_the_change_that_came_after_it(
        self, store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock, home: CassandraHome
    ) -> None:
        message = make.message()
        await store.append(queue, [message])
        other = await home.open()
        given_up = lease_of(message, until_ms=0)

        store.lease_soon(queue, [lease_of(message, until_ms=clock.now_ms() + VISIBILITY_MS)])
        clock.advance_ms(1)
        await other.lease(queue, [given_up])
        await store._soon.close()

        assert await other.leases(queue, [message.address]) == [given_up]
