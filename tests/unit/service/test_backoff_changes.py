"""A back-off keeps its length when its tag changes, and lets no message expire that should become a dead letter."""

import pytest

from cqs.model.flow import PAST_BACKOFFS_MAX
from cqs.model.queue import Redrive
from cqs.model.sharding.shard import shard_of
from cqs.service import tags
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench
from tests.support.limited_queues import create, kinds, pass_ms, take_all

TAG, HOUR_MS = "cqs:backoff", 3_600_000


async def change(bench, queue, value):
    await (tags.tag(bench.engine, queue, {TAG: value}) if value else tags.untag(bench.engine, queue, [TAG]))
    await pass_ms(bench, 1)


@kinds
@pytest.mark.parametrize("values", [["1s"], [None], ["12h"], ["2s", None, "3s"] * PAST_BACKOFFS_MAX])
async def test_a_delay_that_has_begun_keeps_its_length_through_a_restart(name, values):
    bench, queue = await create(name, {TAG: "1h"}, 1, visibility_ms=1_000)
    await take_all(bench, queue)
    await pass_ms(bench, 1_000)
    for value in values:
        await change(bench, queue, value)
    bench = await bench.restart()
    await pass_ms(bench, HOUR_MS - 1_000)
    assert await take_all(bench, queue) == []

    await pass_ms(bench, 1_000)

    assert len(await take_all(bench, queue)) == 1
    assert len(bench.engine.registry.get(queue.key).past_backoffs) <= PAST_BACKOFFS_MAX


async def test_a_new_tag_delays_only_the_leases_that_end_after_it():
    bench, queue = await create("standard", {}, 1, visibility_ms=1_000)
    await bench.receive(queue)
    await pass_ms(bench, 1_000)
    await change(bench, queue, "1h")
    bench = await bench.restart()
    assert await bench.bodies(queue) == ["0"]
    await pass_ms(bench, 2_000)

    assert await (await bench.restart()).bodies(queue) == []


async def test_a_delay_keeps_its_length_without_redis_and_after_its_loss():
    town, a, b, queue = await two_nodes(tags={TAG: "20s"}, visibility_ms=1_000)
    await a.send(queue, "a")
    await a.receive(queue)
    await town.pass_ms(2_000)
    await town.wait_for(tags.untag(a.engine, queue, [TAG]))
    await town.beat()
    await town.lose_cache(queue)
    assert await b.bodies(queue) == []
    town.cache.mend()
    await town.cache.drop(shard_of(queue))
    await b.receive(queue)
    await town.pass_ms(1_000)
    assert await b.bodies(queue) == []

    await town.pass_ms(20_000)

    assert await b.bodies(queue) == ["a"]


async def test_no_delay_follows_the_last_receive_after_a_restart():
    bench = await make_bench()
    dead = await bench.create("dead")
    queue = await bench.create("orders", {TAG: "1h"}, redrive=Redrive(dead.arn, 1))
    await bench.send(queue, "a")
    await bench.receive(queue)
    await pass_ms(bench, 30_000)
    bench = await bench.restart()

    assert (await bench.bodies(queue), await bench.bodies(dead)) == ([], ["a"])


@pytest.mark.parametrize("suffix", ["", ".fifo"])
@pytest.mark.parametrize("is_restarted", [False, True])
async def test_a_message_that_expires_before_its_last_receive_becomes_a_dead_letter(suffix, is_restarted):
    bench = await make_bench()
    dead = await bench.create(f"dead{suffix}")
    queue = await bench.create(f"orders{suffix}", {TAG: "12h"}, redrive=Redrive(dead.arn, 10))
    await bench.send(queue, "failing", "behind it")
    for _ in range(10):
        await bench.receive(queue, 1)
        await pass_ms(bench, 13 * HOUR_MS)
        bench = await bench.restart() if is_restarted else bench
        await bench.engine.background.drain()

    assert await bench.stored(queue) == []
    assert sorted(await bench.drain(dead)) == ["behind it", "failing"]
