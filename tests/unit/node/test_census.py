"""The census shows gone exactly what has left the store, soon, and at a bounded cost."""

import asyncio
import random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from cqs.cluster.cluster import build_standalone
from cqs.errors import StoreUnavailable
from cqs.events import NOTHING_COUNTED_MS
from cqs.model import ids
from cqs.model.queue import QueueName
from cqs.model.topic import KEPT_ACCOUNT
from cqs.node import census, shard_census
from cqs.service import queues
from cqs.store.interface import Unreadable
from cqs.store.scans import StoreScans
from cqs.telemetry.audit.census import MESSAGES_MAX, decode_census
from cqs.telemetry.audit.inventory import decode_inventory, find_queue, unpack_queues
from cqs.telemetry.journal.options import JournalOptions
from cqs.testing.clock import ManualClock
from cqs.util.failures import Failures
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench
from tests.unit.node.census import Journal, Watch
from tests.unit.service.history.replaying import create_with_history


@pytest.fixture
def watch(tmp_path):
    async def start(bench=None, clock=None, sample_every=1, **parts):
        clock = bench.clock if bench else clock or ManualClock()
        journal = Journal(JournalOptions(tmp_path, "a", sample_every=sample_every), clock, random.Random(1))
        return Watch(bench or await make_bench(clock=clock, listener=journal, **parts), journal, tmp_path)

    return start


@pytest.fixture
async def node(watch):
    return await watch()


@pytest.fixture
async def queue(node):
    return await node.bench.create("orders")


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(shard_census, "TURN_MESSAGES", 1_000)
    monkeypatch.setattr(shard_census, "MESSAGES_MAX", 300)
    monkeypatch.setattr(census, "ROUND_MESSAGES", 1_000)


async def make_cluster(**options):
    town, a, b, queue = await two_nodes(**options)
    await town.pass_ms(4_000)
    leader, other = sorted([a, b], key=lambda node: not node.engine.cluster.maintenance.is_held)
    leader.engine.cluster.maintenance.hold_forever()
    return town, leader, other, queue


async def test_a_loss_behind_an_older_message_shows_in_every_shard_and_in_internal_queues(node, queue):
    sharded = await node.bench.create("sharded", {"cqs:shards": "2"})
    kept = await queues.create(node.bench.engine, QueueName(KEPT_ACCOUNT, "copies"), {}, {})
    sent = [(one, await node.send(one, 3)) for one in (queue, kept, sharded, sharded.with_shard(1))]
    await node.step()
    assert (len(node.seen), node.gone) == (12, set())

    for shard, addresses in sent:
        await node.bench.store.delete(shard, addresses[1:2])
    await node.step()

    assert node.gone == {addresses[1] for _, addresses in sent}
    assert node.counted_ms == node.bench.clock.now_ms()


async def test_an_idle_queue_is_not_read_until_a_send_even_one_that_is_lost_at_once(node, queue):
    await node.step()
    await node.step()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node.bench.store, "scan", None)
        assert await node.step() == []
    assert node.counted_ms == node.bench.clock.now_ms()

    await node.bench.store.delete(queue, lost := await node.send(queue))
    await node.step()
    assert node.gone == set(lost)


async def test_a_loss_does_not_hide_behind_an_unchanged_digest(node, queue, monkeypatch):
    monkeypatch.setattr(census, "REPEAT_BYTES", 1)
    await node.send(queue, 200)
    await node.step(1_000)
    await node.bench.store.delete(queue, lost := await node.send(queue))
    await node.step()
    assert node.gone == set(lost)


async def test_late_writes_and_a_clock_that_was_set_back_raise_no_alarm(node, queue):
    late = node.bench.engine.addresses.take(1)
    await node.step(7_200_000)
    await node.send(queue, addresses=late)
    node.bench.clock.advance_ms(-3_600_000)
    early = await node.send(queue)
    for after_ms in (0, 60_000, 60_000, 3_600_000):
        await node.step(after_ms)
    assert (node.seen, node.gone) == ({*late, *early}, set())


async def test_a_pair_stays_behind_the_next_clock_and_still_covers_a_send(watch):
    clock = ManualClock()
    node = await watch(clock=clock, cluster=build_standalone(clock, election=SimpleNamespace(servers=())))
    queue = await node.bench.create("orders")
    await node.bench.store.delete(queue, lost := await node.send(queue))
    await node.step(5_000)
    assert not node.gone
    assert node.counted_ms < ids.ms_of(lost[0])
    await node.step()
    assert node.gone == set(lost)


async def test_a_purge_during_the_read_raises_no_alarm(node, queue):
    await node.send(queue)
    store, scan = node.bench.store, node.bench.store.scan

    async def purge_and_scan(*args, **named):
        assert await store.save(replace(queue, generation=1, version=queue.version + 1))
        async for page in scan(*args, **named):
            yield page

    store.scan = purge_and_scan
    assert await node.step() == []


async def test_a_fifo_send_that_may_be_taken_back_is_not_counted(watch):
    async def filter_confirmed(_, addresses):
        return set(addresses[:1])

    node = await watch(scans=StoreScans(filter_confirmed=filter_confirmed))
    await node.bench.send(await node.bench.create("orders.fifo"), "confirmed", "not")
    await node.step()
    assert len(node.seen) == 1


async def test_a_sampled_journal_gets_no_census(watch):
    node = await watch(sample_every=4)
    await node.send(await node.bench.create("orders"), 40)

    assert (await node.step(), node.counted_ms) == ([], 0)


async def test_addresses_that_are_ahead_of_a_corrected_clock_are_counted(node, queue):
    node.bench.engine.addresses.raise_above(ids.first_at(node.bench.clock.now_ms() + 86_400_000))
    kept, lost = await node.send(queue, 2)
    await node.bench.store.delete(queue, [lost])

    await node.step()

    assert (node.seen, node.gone) == ({kept}, {lost})


@pytest.mark.usefixtures("small_limits")
async def test_a_backlog_takes_several_rounds_and_delays_no_small_queue(node, queue):
    small = await node.bench.create("small")
    backlog, few = await node.send(queue, 2_500), await node.send(small, 2)
    await node.bench.store.delete(queue, lost := backlog[::301])
    await node.step()
    await node.bench.store.delete(small, few[1:])
    await node.step()
    assert (few[1] in node.gone, lost[-1] in node.gone, node.counted_ms) == (True, False, NOTHING_COUNTED_MS)

    await node.step()
    assert node.gone == {*lost, few[1]}
    assert node.counted_ms == node.bench.clock.now_ms() - 120_000


@pytest.mark.usefixtures("small_limits")
async def test_a_pass_whose_records_may_have_been_dropped_counts_for_nothing(node, queue):
    await node.send(queue, 1_500)
    await node.step()
    node.journal.dropped = 1
    await node.step()
    assert (len(node.seen), node.counted_ms) == (1_500, NOTHING_COUNTED_MS)
    await node.step()
    await node.step()
    assert node.counted_ms > NOTHING_COUNTED_MS


async def test_a_backlog_at_rest_is_seldom_recorded_and_more_seldom_listed(node, queue, monkeypatch):
    monkeypatch.setattr(census, "REPEAT_BYTES", 100)
    monkeypatch.setattr(shard_census, "LIST_EVERY", 3)
    sent = await node.send(queue, 200)
    await node.step(180_000)
    await node.step()
    records = [decode_census(line.census) for _ in range(12) for line in await node.step()]
    assert [bool(record.minutes[0].packed) for record in records] == [False, False, True]

    await node.bench.store.delete(queue, [sent[7]])
    await node.step()
    assert node.gone == {sent[7]}


async def test_nothing_is_claimed_until_every_queue_has_been_read(node, monkeypatch):
    monkeypatch.setattr(census, "ROUND_SHARDS", 2)
    for name in "abc":
        await node.bench.create(name)
    assert (len(await node.step()), node.counted_ms) == (2, NOTHING_COUNTED_MS)
    await node.step()
    assert node.counted_ms > NOTHING_COUNTED_MS


async def test_a_census_soon_follows_a_start_and_dropped_events(node, queue):
    await node.send(queue)
    async with node.running():
        assert await node.let_run(3_000)
        assert not await node.let_run(10_000)
        node.journal.dropped = 1
        assert await node.let_run(4_000)


async def test_a_failing_census_claims_nothing_and_degrades_the_node_until_it_works(node, queue):
    failures = Failures(node.bench.clock.monotonic_s)
    node.bench.store.fail("find", StoreUnavailable("away"), times=3)
    async with node.running(failures):
        assert not await node.let_run(150_000)
        assert ([one.works[0].name for one in failures.list_troubles()], node.counted_ms) == (
            ["census"],
            NOTHING_COUNTED_MS,
        )
        assert await node.let_run(60_000)
        assert not failures.list_troubles()


@pytest.mark.parametrize("is_marked", [True, False])
async def test_in_a_cluster_one_node_counts_what_another_has_sent(watch, monkeypatch, is_marked):
    town, leader, other, queue = await make_cluster()
    node = await watch(leader)
    for _ in range(12):
        await node.step()
    if is_marked:
        monkeypatch.setattr(census, "IDLE_SHARDS", 0)
    else:
        other.engine.coherence.activity.mark = lambda _: asyncio.sleep(0)
    kept, lost = await node.send(queue, 2, by=other)
    await town.store.delete(queue, [lost])
    await node.step()
    assert (node.seen, node.gone) == ({kept}, {lost})


async def test_the_death_of_a_node_has_everything_listed_again(watch, monkeypatch):
    monkeypatch.setattr(census, "REPEAT_BYTES", 1)
    town, leader, other, queue = await make_cluster()
    node = await watch(leader)
    sent = await node.send(queue, 200)
    for _ in range(4):
        await node.step()
    await town.kill(other.engine.cluster.name)
    leader.engine.cluster.maintenance.hold_forever()
    for expected in (sent, sent, []):
        node.seen.clear()
        await node.step()
        assert node.seen == set(expected)


@pytest.mark.parametrize("datacenters", [("", ""), ("dc1", "dc2")])
async def test_nothing_is_counted_by_other_nodes_or_with_two_data_centres(watch, datacenters):
    _, leader, other, _ = await make_cluster(datacenters=datacenters)
    node = await watch(leader if datacenters[0] else other)
    assert (await node.step(0), node.counted_ms) == ([], 0)


@pytest.mark.parametrize("span_ms", [1, 200_000, 50_000_000])
def test_the_records_of_a_range_cover_it_and_are_bounded(span_ms):
    rng, end = random.Random(1), ids.first_at(span_ms)
    addresses = sorted(rng.randrange(end) for _ in range(5_000))
    parts = list(shard_census.split_range(0, end, addresses))
    assert [*(start for start, _, _ in parts), end] == [0, *(stop for _, stop, _ in parts)]
    assert [one for start, stop, part in parts for one in part if start <= one < stop] == addresses
    assert max(len(part) for _, _, part in parts) <= MESSAGES_MAX


def read_inventories(node):
    return [unpack_queues(decode_inventory(line.inventory).packed) for line in node.lines if line.inventory]


async def test_the_first_round_and_one_after_a_gap_record_all_queues(node, queue):
    sharded = await node.bench.create("sharded", {"cqs:shards": "2"})
    await queues.purge(node.bench.engine, queue)
    for _ in range(2):
        await node.step()
    [entries] = read_inventories(node)
    assert (find_queue(entries, queue.uid), find_queue(entries, sharded.uid)) == ((1, 1), (0, 2))

    node.journal.dropped += 1
    await node.step()
    assert read_inventories(node) == [entries, entries]


async def test_an_inventory_leaves_out_the_history_of_a_topic(node, queue):
    history = await node.bench.store.create((await create_with_history(node.bench)).as_history())

    await node.step()

    [entries] = read_inventories(node)
    assert (find_queue(entries, queue.uid), find_queue(entries, history.uid)) == ((0, 1), None)


async def test_nothing_is_counted_while_the_store_fails_to_give_an_inventory(node, queue, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(node.bench.store, "list_names", AsyncMock(return_value=[queue.key]))
        patch.setattr(node.bench.store, "queues", AsyncMock(return_value=[]))
        patch.setattr(node.bench.store, "find", AsyncMock(side_effect=StoreUnavailable("away")))
        await node.step()
    assert (read_inventories(node), node.counted_ms) == ([], NOTHING_COUNTED_MS)

    await node.step()
    assert (len(read_inventories(node)), node.counted_ms) == (1, node.bench.clock.now_ms())


async def test_a_queue_that_leaves_a_running_store_is_recorded_as_empty(node, queue):
    await node.send(queue, 3)
    await node.step()
    await node.bench.store.drop(queue, node.bench.clock.now_ms())
    await node.step()

    assert [(line.uid, line.oldest_ms) for line in node.lines if line.oldest_ms] == [
        (queue.uid, node.bench.clock.now_ms())
    ]


async def test_each_day_lists_a_backlog_again(node, queue):
    sent = await node.send(queue, 2 * shard_census.FEW)
    for _ in range(4):
        await node.step()
    node.seen.clear()
    await node.step()
    assert not node.seen

    await node.step(86_400_000)
    assert node.seen == set(sent)


def list_absences(node, queue):
    """Lists the times of the inventories that lack the queue."""
    inventories = (decode_inventory(line.inventory) for line in node.lines if line.inventory)
    return [one.read_ms for one in inventories if find_queue(unpack_queues(one.packed), queue.uid) is None]


async def test_a_takeover_shows_that_a_queue_is_gone_that_was_sent_to_just_before(watch):
    clock = ManualClock()
    node = await watch(clock=clock, cluster=build_standalone(clock, election=SimpleNamespace(servers=())))
    gone, sent_ms = SimpleNamespace(uid=7), clock.now_ms()

    for after_ms in (2_000, 60_000, 60_000):
        await node.step(after_ms)

    assert [read_ms > sent_ms for read_ms in list_absences(node, gone)] == [False, True]


async def test_the_next_day_shows_a_queue_gone_that_left_before_its_first_count(node):
    await node.step()
    await node.send(queue := await node.bench.create("orders"))
    sent_ms = node.bench.clock.now_ms()
    await queues.delete(node.bench.engine, queue)

    await node.step(86_400_000)

    assert max(list_absences(node, queue)) > sent_ms


def count_rounds(node):
    return sum(bool(line.counted_ms) for line in node.lines)


async def test_a_round_that_fails_without_progress_leaves_no_record(node, queue):
    await node.send(queue)
    await node.step()
    node.bench.store.fail("find", StoreUnavailable("away"), times=3)
    for _ in range(3):
        await node.step()
    assert count_rounds(node) == 1

    await node.step()
    assert count_rounds(node) == 2


async def test_each_round_through_a_backlog_leaves_a_record(node, monkeypatch):
    monkeypatch.setattr(census, "ROUND_SHARDS", 1)
    for name in "abcd":
        await node.bench.create(name)
    for _ in range(3):
        await node.step()

    assert (count_rounds(node), node.counted_ms) == (3, NOTHING_COUNTED_MS)


@pytest.mark.parametrize("good_rounds", [0, 1])
async def test_an_unreadable_definition_holds_up_only_its_own_queue(node, queue, monkeypatch, good_rounds):
    store, damaged = node.bench.store, await node.bench.create("damaged")
    find, listing = store.find, AsyncMock(return_value=[queue])

    async def find_readable(key):
        if key == damaged.key:
            raise Unreadable("The definition can't be read.")
        return await find(key)

    def read_unreadable():
        return [decode_inventory(line.inventory).unreadable for line in node.lines if line.inventory][-1]

    await node.send(queue)
    sent = await node.send(damaged, 2)
    for _ in range(good_rounds):
        await node.step()
    with monkeypatch.context() as patch:
        patch.setattr(store, "list_names", AsyncMock(return_value=[queue.key, damaged.key]))
        patch.setattr(store, "queues", listing)
        patch.setattr(store, "find", find_readable)
        for _ in range(4):
            await node.step()
    assert (read_unreadable(), listing.await_count) == (((damaged.account, "damaged"),), 1)
    assert (node.counted_ms, node.gone) == (node.bench.clock.now_ms(), set())

    await store.delete(damaged, sent[:1])
    await node.step()
    assert (read_unreadable(), node.gone) == ((), {sent[0]})
