"""Receives without a cache share a page of each shard, which other nodes may have made stale."""

import asyncio
import random
from itertools import chain, cycle
from unittest import mock

import pytest
from msgspec.structs import replace

from cqs.coherence.recovery import pages
from cqs.model import ids
from cqs.model.message import Message
from cqs.service.delete import delete
from cqs.store.interface import Stored
from tests.support.cluster import two_nodes
from tests.support.engine import PATIENCE_S, before_scans, make_bench
from tests.support.waiting import yield_a_while, yield_until

PARTITIONS = range(20)


def pages_of(bench):
    return bench.engine.coherence.fallback.pages


async def store_in_rows(bench, queue, rows):
    """Stores a message in each of these rows, with its position as its body."""
    now_ms = bench.clock.now_ms()
    addresses = [bench.engine.addresses.next() | row << ids.INCARNATION_BITS for row in rows]
    await bench.store.append(queue, [Message(one, str(at), now_ms, now_ms) for at, one in enumerate(addresses)])


async def without_cache(rows):
    town, a, b, queue = await two_nodes()
    await a.activate(queue)
    await store_in_rows(a, queue, rows)
    await town.lose_cache(queue)
    return town, a, b, queue


async def with_page(count):
    """Node a has received "0", and has the others in its page."""
    town, a, b, queue = await without_cache([0] * count)
    assert [one.message.body for one in await a.receive(queue, 1)] == ["0"]
    return town, a, b, queue


@pytest.mark.parametrize("visibility_ms", [None, 0])
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_page_does_not_bring_back_what_another_node_received_or_deleted(is_deleted, visibility_ms):
    town, a, b, queue = await with_page(4)
    (taken,) = await b.receive(queue, 1)
    if is_deleted:
        await town.store.delete(queue, [taken.message.address])
    scanned = before_scans(town.store, mock.AsyncMock())

    received = await a.receive(queue, 3, visibility_ms)

    assert (taken.message.body, [one.message.body for one in received], scanned) == ("1", ["2", "3"], [])
    (lease,) = await town.store.leases(queue, [taken.message.address])
    assert is_deleted or lease.receive_number == taken.received.receive_number


async def test_the_receive_count_includes_a_receive_that_the_page_has_missed():
    town, a, b, queue = await with_page(2)
    (first,) = await b.receive(queue, 1, 1)
    town.clock.advance_ms(1)
    scanned = before_scans(town.store, mock.AsyncMock())

    (second,) = await a.receive(queue, 1)

    assert (second.message.body, second.received.receive_count, scanned) == ("1", 2, [])
    assert second.received.first_receive_ms == first.received.first_receive_ms
    assert await b.bodies(queue) == []


async def test_the_rest_of_a_stale_page_is_not_skipped():
    bench = await make_bench()
    queue = await bench.activate(await bench.create("orders"))
    await store_in_rows(bench, queue, [0] * 4)
    bench.clock.advance_ms(2 * pages.OVERLAP_MS)
    bench.cache.cut()
    second = (await bench.stored(queue))[1]
    before_scans(bench.store, lambda: bench.clock.sleep(0.1))
    await bench.receive(queue, 1)
    await bench.store.delete(queue, [second.address])

    assert [one.message.body for one in await bench.receive(queue, 1)] == ["2"]


@pytest.mark.parametrize("seed", range(10))
async def test_with_a_hint_of_one_two_nodes_keep_the_order_whichever_read_ends_first(seed):
    (town, a, b, queue), rng = await two_nodes(), random.Random(seed)
    queue = await a.activate(replace(queue, tags={"cqs:consistency-hint": "1"}))
    for _ in range(12):
        await store_in_rows(a, queue, [0])
        town.clock.advance_ms(rng.randrange(300))
        await town.beat()
    await town.lose_cache(queue)
    stored, scan = await a.stored(queue), town.store.scan

    async def scan_slowly(*arguments):
        for _ in range(rng.choice((0, 5, 50, 200))):
            await asyncio.sleep(0)
        async for page in scan(*arguments):
            yield page

    town.store.scan = scan_slowly
    for node, oldest in zip(cycle((a, b)), stored):
        town.clock.advance_ms(rng.randrange(1, 600))
        await town.beat()
        assert [one.message.address for one in await node.receive(queue, 1)] == [oldest.address]
        await town.store.delete(queue, [oldest.address])


async def test_every_row_is_served_when_only_one_node_has_consumers_and_its_own_come_first():
    _, a, _, queue = await without_cache([*PARTITIONS] * 3)
    foreign, received = pages_of(a).find_foreign_partitions(queue, PARTITIONS), []

    while some := await a.receive(queue):
        received += some

    assert sorted(int(one.message.body) for one in received) == list(range(3 * len(PARTITIONS)))
    is_foreign = [ids.partition_of(one.message.address) in foreign for one in received]
    assert is_foreign == sorted(is_foreign) and len(set(is_foreign)) == 2


@pytest.mark.parametrize("row", range(8))
async def test_a_lease_for_another_nodes_row_loses_to_the_owners_though_it_is_written_later(row):
    town, a, b, queue = await without_cache([row])
    owner, other = (b, a) if pages_of(a).find_foreign_partitions(queue, [row]) else (a, b)
    write, gates = town.store.lease, []

    async def write_when_allowed(*arguments):
        if len(gates) < 2:
            gates.append(asyncio.Event())
            await gates[-1].wait()
        await write(*arguments)

    town.store.lease = write_when_allowed
    first = asyncio.create_task(owner.bodies(queue))
    await yield_until(lambda: gates)
    town.clock.advance_ms(200)
    second = asyncio.create_task(other.bodies(queue))
    await yield_until(lambda: len(gates) == 2)

    gates[0].set()
    assert await first == ["0"]
    gates[1].set()
    assert await second == []


async def test_a_receive_that_hides_nothing_leaves_the_lease_of_a_concurrent_one_alone():
    town, a, b, queue = await with_page(2)
    await b.receive(queue, 1, 0)
    find, may_end = town.store.leases, asyncio.Event()

    async def answer_late(*arguments):
        town.store.leases = find
        found = await find(*arguments)
        await may_end.wait()
        return found

    town.store.leases = answer_late
    looking = asyncio.create_task(a.receive(queue, 1, 0))
    await yield_a_while()
    (held,) = await a.receive(queue, 1)
    may_end.set()
    await looking

    (lease,) = await town.store.leases(queue, [held.message.address])
    assert lease.receive_number == held.received.receive_number


async def test_many_waiting_receives_cost_one_scan_one_write_of_leases_and_one_check():
    town, a, _, queue = await without_cache([0] * 200)
    may_scan, spies = asyncio.Event(), {}
    scanned = before_scans(town.store, may_scan.wait)
    for name in ("leases", "lease", "read"):
        setattr(town.store, name, spies.setdefault(name, mock.AsyncMock(wraps=getattr(town.store, name))))
    first = asyncio.create_task(a.receive(queue, 1))
    await yield_a_while()
    crowd = asyncio.gather(*(a.receive(queue, 1) for _ in range(100)))
    await yield_a_while()

    may_scan.set()

    assert len({one.message.address for (one,) in [await first, *await crowd]}) == 101
    sizes = {name: [len(call.args[1]) for call in spy.call_args_list] for name, spy in spies.items()}
    assert (scanned, sizes) == ([200], {"leases": [1, 1, 100, 100], "lease": [1, 100], "read": [1, 100]})


async def test_pages_hold_no_contents_and_are_bounded_with_thousands_of_queues(monkeypatch):
    monkeypatch.setattr(pages, "KEPT_MAX", 1_000)
    bench = await make_bench()
    queues = [await bench.create(f"queue-{at}") for at in range(2_000)]
    for queue in queues:
        await store_in_rows(bench, queue, [0] * 5)

    for queue in queues:
        assert len((await pages_of(bench).fill(queue, 1)).free) == 5

    kept = [one for page in pages_of(bench)._by_shard.values() for one in page.free]
    assert 0 < len(kept) <= 1_000
    assert {type(one) for one in kept} == {Stored} and not hasattr(kept[0], "body")


async def test_one_slow_read_does_not_keep_a_message_hidden_for_long_after_its_timeout():
    town, a, _, queue = await without_cache([0])
    stalls_ms = [4_000]

    async def stall():
        town.clock.advance_ms(stalls_ms.pop() if stalls_ms else 0)

    before_scans(town.store, stall)
    assert await a.receive(queue, 1, 5_000)

    town.clock.advance_ms(5_001)

    assert await a.bodies(queue) == ["0"]


async def test_the_pages_of_many_backlogs_do_not_evict_each_other(monkeypatch):
    monkeypatch.setattr(pages, "KEPT_MAX", 1_000)
    bench, scans = await make_bench(), []
    queues = [await bench.activate(await bench.create(f"queue-{number}")) for number in range(5)]
    for queue in queues:
        await store_in_rows(bench, queue, [0] * 400)

    async def count():
        scans.append(None)

    before_scans(bench.store, count)
    for queue in queues * 6:
        assert (await pages_of(bench).fill(queue, 10)).free

    assert len(scans) <= 2 * len(queues)


def hang_scans(store, is_hung):
    """Makes the scans wait for the returned event whose start `is_hung`. Also returns the start of each scan."""
    scan, may_end, starts = store.scan, asyncio.Event(), []

    async def scanning(queue, start=0, *rest, **options):
        starts.append(start)
        found = [page async for page in scan(queue, start, *rest, **options)]
        if is_hung(start):
            await may_end.wait()
        for page in found:
            yield page

    store.scan = scanning
    return may_end, starts


async def with_old_messages(count):
    """The cache is cut off. "0" is in flight for five seconds, and a restart is due."""
    bench = await make_bench()
    queue = await bench.activate(await bench.create("orders"))
    await store_in_rows(bench, queue, [0] * count)
    bench.clock.advance_ms(2 * pages.OVERLAP_MS)
    bench.cache.cut()
    assert len(await bench.receive(queue, 1, 5_000)) == 1
    bench.clock.advance_ms(1_000)
    return bench, queue


async def test_no_receive_waits_for_a_read_while_the_page_has_messages():
    bench, queue = await with_old_messages(16)
    may_end, starts = hang_scans(bench.store, lambda start: True)

    bodies = await asyncio.wait_for(bench.bodies(queue), PATIENCE_S)
    bodies += await asyncio.wait_for(bench.bodies(queue), PATIENCE_S)

    assert (bodies, [start == 0 for start in starts]) == (list(map(str, range(1, 16))), [True, False])
    may_end.set()


async def test_new_messages_are_delivered_while_a_restart_passes_tombstones():
    bench, queue = await with_old_messages(1)
    may_end, starts = hang_scans(bench.store, lambda start: start == 0)

    for body in "abc":
        await bench.send(queue, body)
        assert await asyncio.wait_for(bench.bodies(queue), PATIENCE_S) == [body]

    assert starts.count(0) == 1
    may_end.set()


async def test_a_slow_read_does_not_put_back_what_was_delivered_and_deleted_meanwhile():
    bench, queue = await with_old_messages(3)
    may_end, _ = hang_scans(bench.store, lambda start: True)
    (taken,) = await bench.receive(queue, 1)
    await delete(bench.engine, queue, taken.handle)

    may_end.set()
    await yield_a_while()

    assert len((await pages_of(bench).fill(queue, 1)).free) == 1


async def test_a_message_that_is_free_again_does_not_send_the_continuation_back_over_its_tombstones():
    bench, queue = await with_old_messages(3_000)
    while len(taken := await bench.receive(queue, 10)) == 10:
        await bench.store.delete(queue, [one.message.address for one in taken])
    reached = (await pages_of(bench).fill(queue, 1)).ahead.next
    bench.clock.advance_ms(5_000)

    assert await bench.bodies(queue) == ["0"]

    assert (await pages_of(bench).fill(queue, 1)).ahead.next >= reached > taken[-1].message.address


async def test_the_page_of_a_backlog_is_continued_before_it_is_empty():
    bench, queue = await with_old_messages(3_000)
    may_end, starts = hang_scans(bench.store, lambda start: True)

    while not any(starts):
        assert await asyncio.wait_for(bench.bodies(queue), PATIENCE_S)

    assert len((await pages_of(bench).fill(queue, 1)).free) >= pages.LOW_WATER - 20
    may_end.set()


async def test_after_a_collision_a_node_still_serves_foreign_partitions_from_their_far_end():
    town, a, b, queue = await without_cache([0] * 100)
    owner, other = (b, a) if pages_of(a).find_foreign_partitions(queue, [0]) else (a, b)
    town.clock.advance_ms(2 * pages.OVERLAP_MS)
    before_scans(town.store, lambda: town.clock.sleep(0.05))  # No restart is due during the test.
    first = await other.bodies(queue) + await owner.bodies(queue)

    turns = [await node.bodies(queue) for node in (other, owner) * 4]

    assert [len(bodies) for bodies in turns] == [10] * 8
    assert turns[0] == list(map(str, range(99, 89, -1)))
    assert sorted(map(int, chain(first, *turns))) == list(range(100))
