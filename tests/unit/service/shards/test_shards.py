"""A queue of several shards, on one node."""

import asyncio
from collections import Counter
from unittest.mock import AsyncMock

import pytest

from cqs.cache.interface import State
from cqs.cache.long_poll import EMPTY_S, REFRESH_PICKS
from cqs.errors import InvalidParameterValue, ReceiptHandleIsInvalid, ServiceUnavailable, StoreUnavailable
from cqs.model.layout import SHARDS_MAX, derive_uid, find_number
from cqs.model.queue import Redrive, ThroughputLimit
from cqs.model.sharding.routing import hash_to_shard
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, queues, revisibility, tags, visibility
from cqs.service.engine import Tuning
from cqs.service.receive import ReceiveRequest, receive, release
from cqs.service.send import MessageInput, Sent, send_batch
from cqs.service.shards import drain as shard_drain
from tests.support.cluster import two_datacenters
from tests.support.engine import make_bench
from tests.support.shards import HIGH_THROUGHPUT, create, drain, key_on, receive_all, resize, send_to_each
from tests.support.waiting import yield_until


def test_stored_data_depends_on_these_hashes_and_uids():
    assert [hash_to_shard(key, 64) for key in ("", "a", "order-17")] == [62, 11, 3]
    assert derive_uid(1, 3) == 0xDAA6_6D2C_7DE2


def test_a_uid_names_its_shard_and_no_other_queues():
    assert [find_number(77, derive_uid(77, k)) for k in range(SHARDS_MAX)] == list(range(SHARDS_MAX))
    assert {find_number(78, derive_uid(77, k)) for k in range(SHARDS_MAX)} == {None}


def test_a_new_shard_takes_its_share_of_the_keys_and_no_others_move():
    pairs = [(hash_to_shard(str(key), 3), hash_to_shard(str(key), 4)) for key in range(4_000)]

    assert all(after in (before, 3) for before, after in pairs)
    assert max(Counter(after for _, after in pairs).values()) < 1_100


@pytest.mark.parametrize("count", [2, 64])
async def test_messages_of_all_shards_are_counted_received_and_deleted_as_one_queues(count):
    bench = await make_bench()
    queue = await create(bench, count)
    await send_to_each(bench, queue)
    assert (await bench.counts(queue)).ready == count
    bench = await bench.restart()

    deliveries = await receive_all(bench, queue)
    assert sorted(one.shard for one in deliveries) == list(range(count))
    errors = await delete.delete_batch(bench.engine, queue, ["forged", *(one.handle for one in deliveries)])

    assert [type(error) for error in errors] == [ReceiptHandleIsInvalid] + [type(None)] * count
    assert await bench.stored(queue) == []


async def test_a_handle_changes_its_own_shard_and_no_other_queue():
    bench = await make_bench()
    queue, other = await create(bench, 4), await create(bench, 4, "other")
    await send_to_each(bench, queue)
    handles = [one.handle for one in await receive_all(bench, queue)]

    assert all(await delete.delete_batch(bench.engine, other, handles))
    assert await visibility.change_all(bench.engine, queue, [(handle, 0) for handle in handles]) == [None] * 4
    assert len(await receive_all(bench, queue)) == 4


async def test_a_receive_that_reached_nobody_is_undone_on_its_shard():
    bench = await make_bench()
    queue = await create(bench, 4)
    await bench.send(queue, "one", producer=key_on(3, 4))

    await release(bench.engine, queue, await bench.receive(queue))

    assert [one.received.receive_count for one in await bench.receive(queue)] == [1]


async def test_a_backlog_on_one_shard_starves_no_other():
    bench = await make_bench()
    queue = await create(bench, 4)
    await bench.send(queue, *["flood"] * 50, producer=key_on(0, 4))
    await bench.send(queue, "quiet", producer=key_on(2, 4))
    bench.engine.waiters.ready_shards.replace(queue, [0])

    bodies = [(await bench.receive(queue, 1))[0].message.body for _ in range(REFRESH_PICKS + 2)]

    assert "quiet" in bodies


async def test_a_long_poll_is_woken_by_any_shard():
    bench = await make_bench()
    queue = await create(bench, 4)
    waiting = asyncio.ensure_future(receive(bench.engine, queue, ReceiveRequest(wait_ms=20_000), lambda: True))
    await yield_until(lambda: bench.engine.waiters.count(queue.uid) == 1 and bench.engine.waiters.is_idle())

    await bench.send(queue, "one", producer=key_on(3, 4))

    assert [one.message.body for one in await waiting] == ["one"]


async def test_a_long_poll_beside_one_that_sleeps_asks_no_shard_unless_their_last_look_is_old():
    bench = await make_bench()
    queue = await create(bench, 4)
    await send_to_each(bench, queue)
    await receive_all(bench, queue)
    bench.cache.find_ready = AsyncMock(wraps=bench.cache.find_ready)
    waiters, polls, looks = bench.engine.waiters, [], []

    for pause_ms in (0, 0, round(1_000 * EMPTY_S)):
        bench.clock.advance_ms(pause_ms)
        polls.append(asyncio.ensure_future(receive(bench.engine, queue, ReceiveRequest(wait_ms=20_000), lambda: True)))
        await yield_until(lambda: waiters.count(queue.uid) == len(polls) and waiters.is_idle())
        looks.append(bench.cache.find_ready.call_count)
    await send_to_each(bench, queue)

    assert looks == [1, 1, 2]
    assert len({one.message.body for (one,) in await asyncio.gather(*polls)}) == 3


async def test_a_shard_is_retired_only_when_its_delayed_and_in_flight_messages_are_gone():
    bench = await make_bench()
    queue = await create(bench, 4, visibility_ms=600_000)
    await bench.send(queue, "held", producer=key_on(3, 4))
    await send_batch(bench.engine, queue, [MessageInput("later", delay_ms=60_000)], "sender", key_on(2, 4))
    (held,) = await bench.receive(queue)

    queue = await drain(bench, await resize(bench, queue, 1))
    assert (queue.layout.writable, queue.layout.readable) == (1, 4)
    await delete.delete(bench.engine, queue, held.handle)
    assert (await drain(bench, queue)).layout.readable == 3
    bench.clock.advance_ms(60_000)
    await revisibility.step(bench.engine)
    (later,) = await bench.receive(queue)
    await delete.delete(bench.engine, queue, later.handle)
    assert (await drain(bench, queue)).layout.readable == 1


async def test_an_empty_shard_is_read_until_no_node_sends_to_it():
    bench = await make_bench()
    queue = await resize(bench, await create(bench, 2), 1)

    await shard_drain.step(bench.engine)

    assert bench.engine.registry.get_newest(queue).layout.readable == 2


async def test_a_shard_that_the_cache_has_lost_is_not_taken_for_empty():
    bench = await make_bench()
    queue = await create(bench, 2)
    await send_to_each(bench, queue)
    await resize(bench, queue, 1)
    bench.cache.fail("survey", StoreUnavailable("not now"))
    await bench.engine.coherence.registry_sync.drop_cached(queue)

    assert [(await drain(bench, queue)).layout.readable for _ in range(2)] == [2, 2]


async def test_a_send_by_a_stale_layout_has_its_retired_shard_read_again():
    bench = await make_bench()
    stale = await create(bench, 4)
    assert (await drain(bench, await resize(bench, stale, 1))).layout.readable == 1

    await bench.send(stale, "late", producer=key_on(3, 4))

    assert await bench.bodies(await drain(bench, stale)) == ["late"]


async def test_leftovers_in_the_cache_of_a_former_home_have_no_shard_read_again():
    town, a, b, queue = await two_datacenters()
    queue = await resize(a, queue, 2)
    await a.send(queue, "old", producer=key_on(1, 2))
    shard = shard_of(queue.with_shard(1))
    leftovers = (await a.cache.peek(shard, State.READY, None, 1)).entries
    await town.beat()
    assert await town.move_to(b, queue) == ["old"]
    cache = town.cache_of("dc1")
    await cache.fill(shard, await cache.begin_fill(shard, queue.settings.retention_ms), leftovers, is_last=True)
    assert (await drain(b, await resize(b, queue, 1))).layout.readable == 1
    await town.beat()

    assert (await drain(a, queue)).layout.readable == 1


@pytest.mark.parametrize("remove", [queues.purge, queues.delete])
async def test_a_purge_and_a_deletion_empty_every_shard(remove):
    bench = await make_bench()
    queue = await create(bench, 4)
    await send_to_each(bench, queue)
    await resize(bench, queue, 2)

    await remove(bench.engine, queue)

    assert await bench.store.list_nonempty() == []
    assert bench.engine.registry.of_storage(queue.with_shard(3).storage_id) is None


async def test_a_group_stays_on_its_shard_and_in_order_also_as_dead_letters():
    bench = await make_bench()
    dead = await create(bench, 3, "dead.fifo", **HIGH_THROUGHPUT)
    queue = await create(bench, 4, "jobs.fifo", redrive=Redrive(dead.arn, 1), visibility_ms=1_000, **HIGH_THROUGHPUT)
    inputs = [MessageInput(f"{n % 5}:{n}", group=str(n % 5), dedup_id=str(n)) for n in range(10)]
    first = await send_batch(bench.engine, queue, inputs, "sender", "one")
    assert await send_batch(bench.engine, queue, inputs, "sender", "another") == first

    assert len(await receive_all(bench, queue)) == 10
    bench.clock.advance_ms(1_000)
    await revisibility.step(bench.engine)
    for _ in range(4):
        assert await bench.receive(queue) == []

    letters = await receive_all(bench, dead)
    assert all(one.shard == hash_to_shard(one.message.group, 3) for one in letters)
    assert sorted((one.message.body for one in letters), key=lambda body: body[0]) == sorted(m.body for m in inputs)


async def test_a_shard_that_fails_fails_only_its_entries_of_a_batch():
    bench = await make_bench()
    queue = await create(bench, 2, "jobs.fifo", **HIGH_THROUGHPUT)
    inputs = [MessageInput("m", group=key_on(shard, 2), dedup_id="d") for shard in (0, 1)]
    bench.store.fail("claim", StoreUnavailable("not now"))

    results = await send_batch(bench.engine, queue, inputs, "sender")

    assert Counter(map(type, results)) == {ServiceUnavailable: 1, Sent: 1}


@pytest.mark.parametrize("value", ["", "0", "65", "-1", "2.0", "4-2", "1-65", "0-4", "1-", " 2", "2\n", "٢", "auto"])
async def test_a_wrong_count_is_refused_with_what_is_allowed_and_the_layout_stays(value):
    bench = await make_bench()
    queue = await create(bench, 4)

    with pytest.raises(InvalidParameterValue, match="from 1 to 64"):
        await resize(bench, queue, value)

    assert bench.engine.registry.get_newest(queue) == queue


async def test_the_count_of_a_fifo_queue_or_a_pool_does_not_change():
    bench = await make_bench()
    fifo = await create(bench, 4, "jobs.fifo", **HIGH_THROUGHPUT)
    pool = await bench.create("pool", {"cqs:shards": "4", "cqs:pool": "true"})
    plain = await create(bench, 4)

    for refused in (
        resize(bench, fifo, 2),
        resize(bench, pool, 5),
        tags.untag(bench.engine, fifo, ["cqs:shards"]),
        tags.tag(bench.engine, plain, {"cqs:pool": "true"}),
        create(bench, "1-4", "range.fifo", **HIGH_THROUGHPUT),
    ):
        with pytest.raises(InvalidParameterValue, match="chosen when it is created"):
            await refused


async def test_a_fifo_queue_has_shards_only_in_high_throughput_mode():
    bench = await make_bench()
    queue = await create(bench, 2, "jobs.fifo", **HIGH_THROUGHPUT)

    with pytest.raises(InvalidParameterValue, match="high throughput"):
        await create(bench, 2, "plain.fifo")
    with pytest.raises(InvalidParameterValue, match="high throughput"):
        await queues.change_settings(bench.engine, queue, {"throughput_limit": ThroughputLimit.QUEUE})


async def test_one_shard_and_a_strict_server_need_no_layout():
    assert (await create(await make_bench(), 1)).layout is None
    assert (await create(await make_bench(tuning=Tuning(is_strict=True)), "many")).layout is None
