"""A queue's rate, concurrency and back-off hold for every kind of queue, over all nodes, and through faults."""

import asyncio

import pytest

from cqs.model.flow import Backoff
from cqs.model.queue import Redrive
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, queues, tags, visibility
from tests.support.cluster import PLACE, two_nodes
from tests.support.engine import ended, make_bench
from tests.support.limited_queues import KINDS, create, fill, kinds, pass_ms, take_all, wait_on


@pytest.mark.parametrize("name", [*KINDS, "single"])
async def test_rate_spaces_the_deliveries_of_the_whole_queue(name):
    extra = {"cqs:delivery": "single"} if name == "single" else {}
    bench, queue = await create("standard" if extra else name, {"cqs:rate": "0.5"} | extra, visibility_ms=600_000)
    counts = []
    for span_ms in 60_000, 1_999, 1, 2_000, 60_000:
        await pass_ms(bench, span_ms)
        counts.append(len(await take_all(bench, queue)))

    assert counts == [1, 0, 1, 1, 1]


@kinds
async def test_long_poll_gets_its_message_at_the_next_slot(name, monkeypatch):
    monkeypatch.setattr("cqs.service.wait.POLL_S", 3_600)
    bench, queue = await create(name, {"cqs:rate": "20"})
    assert len(await take_all(bench, queue)) == 1
    poll = await wait_on(bench, queue)

    bench.clock.advance_ms(50)

    assert len(await ended(poll)) == 1


async def test_long_poll_gets_a_tenants_message_at_its_next_slot(monkeypatch):
    monkeypatch.setattr("cqs.service.wait.POLL_S", 3_600)
    bench, queue = await create("pool", {"cqs:tenant-rate": "20"}, 0)
    await bench.send(queue, "a", "b", "c", group="acme")
    assert await bench.bodies(queue) == ["a"]
    poll = await wait_on(bench, queue)

    bench.clock.advance_ms(50)

    assert await ended(poll) == ["b"]


async def test_rate_starves_no_shard():
    bench, queue = await create("sharded", {"cqs:rate": "1"}, 90, visibility_ms=600_000)
    shards = set()
    for _ in range(15):
        shards |= {one.shard for one in await take_all(bench, queue)}
        bench.clock.advance_ms(1_000)

    assert shards == {0, 1, 2}


async def test_rate_holds_across_a_restart():
    bench, queue = await create("standard", {"cqs:rate": "5"})
    await bench.receive(queue)
    bench = await bench.restart()
    assert await bench.bodies(queue) == []

    bench.clock.advance_ms(1_000)

    assert await bench.bodies(queue) == ["1"]


@kinds
@pytest.mark.parametrize("event", ["restart", "restart while empty", "purge"])
async def test_slow_rate_holds_across_a_restart_and_a_purge(name, event):
    bench, queue = await create(name, {"cqs:rate": "0.002"}, 1 + (event == "restart"), visibility_ms=3_600_000)
    (first,) = await take_all(bench, queue)
    await delete.delete(bench.engine, queue, first.handle)
    if event == "purge":
        await queues.purge(bench.engine, queue)
    else:
        bench = await bench.restart()
    queue = bench.engine.registry.get(queue.key)
    await bench.send(queue, "next", group="other")
    await pass_ms(bench, 499_000)
    assert await take_all(bench, queue) == []

    await pass_ms(bench, 1_000)

    assert len(await take_all(bench, queue)) == 1


async def test_slow_rate_holds_without_redis_and_after_its_loss():
    town, a, b, queue = await two_nodes(tags={"cqs:rate": "0.1"})
    await fill(a, queue, 9)
    assert len(await take_all(a, queue)) == 1
    town.cut(PLACE)
    await town.make_known(queue, *town.nodes)
    assert await take_all(a, queue) + await take_all(b, queue) == []
    town.mend()
    await town.cache.drop(shard_of(queue))
    delivered = []
    for _ in range(15):
        await town.pass_ms(1_000)
        delivered.append(len(await take_all(a, queue) + await take_all(b, queue)))

    assert (sum(delivered[:10]), sum(delivered)) == (0, 1)


async def test_changed_rate_applies_at_once():
    bench, queue = await create("standard", {"cqs:rate": "0.001"})
    await bench.receive(queue)
    poll = await wait_on(bench, queue)

    await tags.untag(bench.engine, queue, ["cqs:rate"])

    assert await ended(poll) == ["1"]


@kinds
async def test_concurrency_gives_no_error_and_a_delete_wakes_a_long_poll(name, monkeypatch):
    monkeypatch.setattr("cqs.service.wait.POLL_S", 3_600)
    bench, queue = await create(name, {"cqs:concurrency": "2"})
    first, _ = await take_all(bench, queue)
    poll = await wait_on(bench, queue)

    await delete.delete(bench.engine, queue, first.handle)

    assert len(await ended(poll)) == 1
    assert await take_all(bench, queue) == []


@kinds
async def test_concurrency_holds_after_a_restart(name):
    bench, queue = await create(name, {"cqs:concurrency": "2"})
    await take_all(bench, queue)

    assert await take_all(await bench.restart(), queue) == []


@kinds
async def test_backoff_doubles_up_to_its_maximum_and_survives_restarts(name):
    bench, queue = await create(name, {"cqs:backoff": "10s-30s"}, 1, visibility_ms=5_000)
    for low_ms, high_ms in (10_000, 12_500), (20_000, 25_000), (24_000, 30_000):
        assert len(await take_all(bench, queue)) == 1
        await pass_ms(bench, 5_000)
        assert (await bench.counts(queue)).delayed == 1
        bench = await bench.restart()
        await pass_ms(bench, low_ms - 1)
        assert await take_all(bench, queue) == []
        await pass_ms(bench, high_ms - low_ms + 1)


def test_jitter_spreads_the_messages_of_one_receive():
    delays_ms = sorted(Backoff(10_000, 900_000).compute_delay_ms(3, 7_000 + number) for number in range(10))

    assert 40_000 <= delays_ms[0] < 42_000
    assert 48_000 < delays_ms[-1] <= 50_000


@kinds
async def test_visibility_of_zero_backs_off_and_frees_its_place(name):
    bench, queue = await create(name, {"cqs:backoff": "10s", "cqs:concurrency": "1"}, 2)
    (failed,) = await take_all(bench, queue)

    await visibility.change(bench.engine, queue, failed.handle, 0)

    (other,) = await take_all(bench, queue)
    assert other.message.body != failed.message.body
    await delete.delete(bench.engine, queue, other.handle)
    await pass_ms(bench, 10_000)
    assert [one.message.body for one in await take_all(bench, queue)] == [failed.message.body]


async def test_fifo_group_keeps_its_order_through_back_offs_and_a_restart():
    bench, queue = await create("ordered.fifo", {"cqs:backoff": "10s-1m"}, 0, visibility_ms=1_000)
    await bench.send(queue, *"abcdef")
    await bench.receive(queue, 4)
    await pass_ms(bench, 1_000)
    bench, bodies = await bench.restart(), []
    for _ in range(130):
        await pass_ms(bench, 100)
        bodies += await bench.drain(queue)

    assert bodies == list("abcdef")


async def test_message_goes_to_the_dead_letter_queue_without_a_last_back_off():
    bench = await make_bench()
    dead = await bench.create("dead")
    queue = await bench.create("orders", {"cqs:backoff": "1h"}, redrive=Redrive(dead.arn, 1))
    await bench.send(queue, "a")
    await bench.receive(queue)
    await pass_ms(bench, 30_000)

    assert await bench.bodies(queue) == []
    assert await bench.bodies(dead) == ["a"]


async def test_nodes_that_take_from_different_shards_at_once_share_the_concurrency():
    town, a, b, queue = await two_nodes(tags={"cqs:shards": "3", "cqs:concurrency": "1"})
    await fill(a, queue, 9)
    town.cache.slow("take", "survey", "lock")

    found = await asyncio.gather(*[take_all(node, queue) for node in (a, b, a, b)])

    assert sum(map(len, found)) == 1


async def test_take_that_outlasts_its_lock_delivers_nothing():
    town, a, _, queue = await two_nodes(tags={"cqs:shards": "3", "cqs:concurrency": "1"})
    await fill(a, queue, 9)
    take = town.cache.take

    async def stall(shard, request):
        town.clock.advance_ms(5_000)
        assert await town.cache.lock(shard_of(queue), 7, 5_000)
        return await take(shard, request)

    town.cache.take = stall

    assert await a.receive(queue) == []
    assert (await a.counts(queue)).ready == 9


async def test_without_redis_the_nodes_share_half_of_the_rate():
    town, a, b, queue = await two_nodes(tags={"cqs:rate": "20"})
    await fill(a, queue, 40)
    town.cut(PLACE)
    await town.make_known(queue, *town.nodes)
    await town.beat()
    began_ms, delivered = town.clock.now_ms(), {"a": 0, "b": 0}
    for _ in range(100):
        for name, node in ("a", a), ("b", b):
            delivered[name] += len(await node.receive(queue))
        await town.pass_ms(10, is_working=False)

    assert min(delivered.values()) > 0
    assert sum(delivered.values()) <= (town.clock.now_ms() - began_ms) / 100 + 1


@pytest.mark.parametrize(
    "controls",
    [{"cqs:concurrency": "5"}, {"cqs:rate": "20", "cqs:shards": "2"}, {"cqs:pool": "true", "cqs:tenant-rate": "5"}],
)
async def test_without_redis_a_limit_that_only_redis_can_count_delivers_nothing(controls):
    town, a, b, queue = await two_nodes(tags=controls)
    await fill(a, queue, 9)
    await town.lose_cache(queue)

    assert await take_all(a, queue) + await take_all(b, queue) == []


async def test_back_off_holds_without_redis_and_after_its_loss():
    town, a, b, queue = await two_nodes(tags={"cqs:backoff": "20s"}, visibility_ms=1_000)
    await a.send(queue, "a")
    await a.receive(queue)
    await town.pass_ms(2_000)
    await town.lose_cache(queue)
    assert await b.bodies(queue) == []
    town.cache.mend()
    await town.cache.drop(shard_of(queue))
    await b.receive(queue)
    await town.pass_ms(10_000)
    assert await b.bodies(queue) == []

    await town.pass_ms(10_000)

    assert await b.bodies(queue) == ["a"]
