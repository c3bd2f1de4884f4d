"""A paused queue delivers nothing, and is otherwise a queue that nobody asks."""

import asyncio

import pytest
from msgspec.structs import replace

from cqs.errors import InvalidParameterValue, ServiceUnavailable, UnsupportedOperation
from cqs.model.queue import UNTIL_RESUMED, Redrive
from cqs.node import statistics
from cqs.service import delete, queues, revisibility, tags
from cqs.service.engine import Tuning
from cqs.service.pause import find_ends, pause, resume
from cqs.service.receive import ReceiveRequest, receive
from cqs.telemetry.metrics.declarations import QUEUE_PAUSED
from tests.support.cluster import two_nodes
from tests.support.engine import ended, make_bench
from tests.support.waiting import yield_until

KINDS = {
    "standard": {},
    "ordered.fifo": {},
    "pool": {"cqs:pool": "true"},
    "sharded": {"cqs:shards": "3"},
    "single": {"cqs:delivery": "single"},
}


def newest(bench, queue):
    return bench.engine.registry.get_newest(queue)


async def create(name):
    bench = await make_bench()
    queue = await bench.create(name)
    await tags.tag(bench.engine, queue, KINDS[name])
    return bench, newest(bench, queue)


async def wait_on(bench, queue, count=1):
    request = ReceiveRequest(1, wait_ms=20_000)
    polls = [asyncio.create_task(receive(bench.engine, queue, request, lambda: True)) for _ in range(count)]
    await yield_until(lambda: bench.engine.waiters.count(queue.uid) == count and bench.engine.waiters.is_idle())
    return polls


@pytest.mark.parametrize("name", KINDS)
async def test_polls_that_wait_already_get_nothing_until_a_resume_wakes_them_all(name):
    bench, queue = await create(name)
    polls = await wait_on(bench, queue, 2)

    queue = await pause(bench.engine, queue, None)
    await bench.send(queue, "one", group="a")
    await bench.send(queue, "two", group="b")
    await yield_until(bench.engine.waiters.is_idle)

    assert await bench.bodies(queue) == []
    assert not any(one.done() for one in polls)
    assert await resume(bench.engine, queue)
    assert sorted(await ended(*polls)) == ["one", "two"]
    assert not await resume(bench.engine, queue)


@pytest.mark.parametrize("name", KINDS)
async def test_a_timed_pause_ends_for_a_waiting_poll(name):
    bench, queue = await create(name)
    await bench.send(queue, "one", group="a")
    queue = await pause(bench.engine, queue, 60)
    bench.clock.set_ms(queue.paused_until_ms - 5)
    polls = await wait_on(bench, queue)

    bench.clock.advance_ms(5)

    assert await ended(*polls) == ["one"]


async def test_a_pause_survives_a_restart_and_the_loss_of_the_cache():
    bench, queue = await create("standard")
    await bench.send(queue, "one")
    await pause(bench.engine, queue, None)

    bench = await bench.restart()
    assert await bench.bodies(newest(bench, queue)) == []
    bench.cache.cut()
    assert await bench.bodies(newest(bench, queue)) == []


async def test_held_messages_can_be_deleted_and_none_is_dead_lettered():
    bench = await make_bench()
    dead = await bench.create("dead")
    queue = await bench.create("orders", redrive=Redrive(dead.arn, 1))
    await bench.send(queue, "one", "two")
    done, _ = await bench.receive(queue)
    queue = await pause(bench.engine, queue, None)

    await delete.delete(bench.engine, queue, done.handle)
    bench.clock.advance_ms(60_000)
    await revisibility.step(bench.engine)

    assert await bench.bodies(queue) == []
    assert [one.body for one in await bench.stored(queue)] == ["two"]
    assert await bench.stored(dead) == []


async def test_another_node_obeys_and_can_resume_a_pause_that_it_has_not_heard_of():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "one")
    await pause(a.engine, queue, None)
    await town.beat()
    polls = await wait_on(b, newest(b, queue))

    await resume(a.engine, queue)
    await town.beat()
    assert await ended(*polls) == ["one"]

    await pause(a.engine, queue, None)
    assert await resume(b.engine, queue)
    assert (await town.store.find(queue.key)).paused_until_ms == 0


@pytest.mark.parametrize(
    ("text", "until_ms"), [("true", UNTIL_RESUMED), ("false", 0), ("2030-01-01T01:00:00+01:00", 1_893_456_000_000)]
)
async def test_the_tag_pauses_too(text, until_ms):
    bench, queue = await create("standard")

    await tags.tag(bench.engine, queue, {"cqs:paused": text})

    assert newest(bench, queue).paused_until_ms == until_ms


@pytest.mark.parametrize("text", ["", "yes", "30m", "1893456000", "2030-01-01T00:00:00", "9999-12-31T23:59:59-01:00"])
async def test_an_unclear_tag_is_refused(text):
    bench, queue = await create("standard")

    with pytest.raises(InvalidParameterValue, match="cqs:paused is true"):
        await tags.tag(bench.engine, queue, {"cqs:paused": text})


async def test_a_strict_server_pauses_nothing():
    bench = await make_bench(tuning=Tuning(is_strict=True))
    queue = await bench.create("orders")

    with pytest.raises(UnsupportedOperation):
        await pause(bench.engine, queue, None)
    await tags.tag(bench.engine, queue, {"cqs:paused": "true"})

    assert newest(bench, queue).paused_until_ms == 0


async def test_the_gauge_follows_the_pause_while_the_cache_is_down():
    bench, queue = await create("standard")
    await bench.send(queue, "one")

    async def read():
        return list((await statistics.snapshot(bench.engine)).gauges[QUEUE_PAUSED].values())

    assert await read() == [0]
    bench.cache.cut()
    await pause(bench.engine, queue, 60)
    assert await read() == [1]
    bench.clock.advance_ms(61_000)
    assert await read() == [0]


async def test_an_undo_restores_a_pause_but_does_not_end_a_later_one():
    bench, plain = await create("standard")
    await tags.tag(bench.engine, plain, {"cqs:paused": "true"})
    paused = newest(bench, plain)
    with pytest.raises(ServiceUnavailable):
        await queues.put_back(bench.engine, plain, plain)
    await tags.untag(bench.engine, paused, ["cqs:paused"])

    restored = await queues.put_back(bench.engine, paused, newest(bench, plain))

    assert restored.paused_until_ms == UNTIL_RESUMED


async def test_a_paused_backlog_has_its_gauges_beyond_queue_series(monkeypatch):
    bench = await make_bench()
    monkeypatch.setattr(bench.engine.metrics.queues, "_places", 0)
    monkeypatch.setattr(bench.engine.metrics.queues, "_plain_max", 0)
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    await statistics.survey(bench.engine, [queue])
    assert (await statistics.snapshot(bench.engine)).gauges[QUEUE_PAUSED] == {}

    await pause(bench.engine, queue, None)

    scraped = await statistics.snapshot(bench.engine)
    assert scraped.gauges[QUEUE_PAUSED] == {(queue.account, "orders"): 1}
    assert [one.counts.ready for one in scraped.depths] == [1, 0]


@pytest.mark.parametrize("earlier", [None, "false", "true", "2020-01-01T00:00:00Z"])
async def test_an_untagged_pause_changes_no_tag_and_outlives_every_change_of_tags(earlier):
    bench, queue = await create("standard")
    given = {"cqs:paused": earlier} if earlier else {}
    await tags.tag(bench.engine, queue, given)
    await bench.send(queue, "one")

    assert (await pause(bench.engine, queue, None)).tags == given
    await tags.untag(bench.engine, queue, ["cqs:paused"])
    await tags.tag(bench.engine, queue, {"team": "shop", "cqs:paused": "false"})
    bench = await bench.restart()

    assert await bench.bodies(newest(bench, queue)) == []
    assert await resume(bench.engine, queue)
    assert await bench.bodies(newest(bench, queue)) == ["one"]
    assert newest(bench, queue).tags == {"team": "shop", "cqs:paused": "false"}


async def test_a_pause_replaces_the_end_of_one_that_a_tag_holds():
    bench, queue = await create("standard")
    await tags.tag(bench.engine, queue, {"cqs:paused": "true"})

    queue = await pause(bench.engine, queue, 60)
    await tags.untag(bench.engine, queue, ["cqs:paused"])

    assert 60_000 <= queue.paused_until_ms - bench.clock.now_ms() < 61_000
    assert newest(bench, queue).paused_until_ms == queue.paused_until_ms


async def test_a_tag_lengthens_an_untagged_pause_and_one_resume_ends_both():
    bench, queue = await create("standard")
    await pause(bench.engine, queue, 60)
    await tags.tag(bench.engine, queue, {"cqs:paused": "true"})
    assert newest(bench, queue).paused_until_ms == UNTIL_RESUMED

    assert await resume(bench.engine, queue)

    assert (newest(bench, queue).paused_until_ms, newest(bench, queue).tags) == (0, {})


@pytest.mark.parametrize("text", ["true", "2099-01-01T00:00:00Z"])
async def test_a_pause_that_is_stored_as_a_tag_holds_until_it_is_resumed(text):
    bench, queue = await create("standard")
    await bench.send(queue, "one")
    await tags.tag(bench.engine, queue, {"cqs:paused": text})
    bench = await bench.restart()

    assert await bench.bodies(newest(bench, queue)) == []
    assert await resume(bench.engine, queue)
    assert (await bench.bodies(newest(bench, queue)), newest(bench, queue).tags) == (["one"], {})


async def test_an_untagged_pause_that_an_older_version_has_rewritten_can_be_resumed():
    bench, queue = await create("standard")
    erased = replace(queue, paused_until_ms=UNTIL_RESUMED, version=queue.version + 1)
    await bench.engine.store.save(erased)
    bench.engine.registry.put(erased)
    assert find_ends(erased) == (0, UNTIL_RESUMED)

    assert await resume(bench.engine, queue)

    assert newest(bench, queue).paused_until_ms == 0
