"""A `cqs:` tag that is shown is in effect: one without effect is refused, and a stored one is settled at a start."""

import asyncio

import pytest
from msgspec.structs import replace

from cqs.errors import InvalidParameter, InvalidParameterValue
from cqs.model.options.table import TAGS
from cqs.model.queue import QueueName
from cqs.model.topic import TopicName
from cqs.node import heartbeat
from cqs.service import dormant_tags, tags
from cqs.service.engine import Tuning
from cqs.service.topics import topics
from tests.support import flow
from tests.support.cluster import Town
from tests.support.engine import ACCOUNT, make_bench
from tests.support.waiting import yield_a_while

NEWS = TopicName(ACCOUNT, "news")
POOL = {"cqs:dequeue-max": "2", "cqs:zone-concurrency": "3", "cqs:tenant-concurrency": "4", "cqs:tenant-rate": "5"}
AUTOSCALED = {f"cqs:shard-{name}": "9" for name in ("rate", "bandwidth", "latency", "clients")}
WORKING = [
    flow.TAGS | {"cqs:paused": "true", "cqs:expired": "dead-letter", "cqs:consistency-hint": "auto"},
    POOL | {"cqs:pool": "true"},
    AUTOSCALED | {"cqs:shards": "2-4", "cqs:autoscale": "dry-run", "cqs:delivery": "single"},
]
UNUSED = [
    ("q", {"cqs:rat": "5"}, "did you mean cqs:rate"),
    ("q", {"CQS:rate": "5"}, "is unknown"),
    ("q", {"cqs:tenant-rate": "5"}, "no pool"),
    ("q", {"cqs:shard-rate": "5"}, "one shard"),
    ("q.fifo", {"cqs:consistency-hint": "5"}, "on a FIFO queue"),
]


async def store_plainly(name, given):
    """Returns a server that has just started on a queue whose tags were stored as plain ones, and that queue."""
    strict = await make_bench(tuning=Tuning(is_strict=True))
    await strict.create("kept")
    queue = await strict.create(name, given)
    return await make_bench(store=strict.store, clock=strict.clock, seed=2), queue


def describe_effects(queue):
    layout, pool = queue.layout and queue.layout.writable, queue.pool and replace(queue.pool, version=0)
    return queue.tags, queue.flow, pool, layout, queue.is_single_delivery, queue.paused_until_ms


def test_the_cases_have_every_tag():
    assert {key for one in WORKING for key in one} == TAGS.keys()


@pytest.mark.parametrize("given", WORKING)
async def test_a_stored_tag_gets_the_effect_that_setting_it_has(given):
    bench, queue = await store_plainly("q", given)

    assert await dormant_tags.settle(bench.engine, {}, is_open=True)

    assert describe_effects(await bench.store.find(queue.key)) == describe_effects(await bench.create("new", given))
    assert await dormant_tags.settle(bench.engine, {}, is_open=True) == []


@pytest.mark.parametrize(
    ("name", "key", "value"),
    [
        *(("q", key, "no such value") for key in TAGS),
        *(("q", "cqs:archive", one) for one in ("missing", "q")),
        ("q.fifo", "cqs:pool", "true"),
        ("q.fifo", "cqs:shards", "2"),
    ],
)
async def test_a_tag_that_cannot_take_effect_is_set_aside_and_holds_up_no_other(name, key, value):
    other = {"cqs:concurrency": "3"} if key == "cqs:rate" else {"cqs:rate": "3"}
    bench, queue = await store_plainly(name, {key: value, **other})

    warnings = await dormant_tags.settle(bench.engine, {}, is_open=True)

    queue = await bench.store.find(queue.key)
    assert queue.tags == {key.replace("cqs:", "cqs-unused:"): value, **other} and queue.is_limited
    assert sum(f"{key!r} can't take effect" in one for one in warnings) == 1


@pytest.mark.parametrize(("declared", "is_archived"), [("kept", True), ("other", False), (None, False)])
async def test_a_server_that_checks_keys_trusts_only_the_archive_in_its_file(declared, is_archived):
    bench, queue = await store_plainly("q", {"cqs:archive": "kept"})

    await dormant_tags.settle(bench.engine, {queue.key: declared}, is_open=False)

    queue = await bench.store.find(queue.key)
    assert (bool(queue.archive_key), "cqs:archive" in queue.tags) == (is_archived, is_archived)


async def test_a_node_with_an_outdated_view_settles_nothing_twice():
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("q")
    queue = replace(queue, tags={"cqs:rate": "5"}, version=queue.version + 1)
    await a.store.save(queue)

    for node in (a, b):
        node.engine.registry.put(queue)
    for node in (a, b):
        await town.wait_for(dormant_tags.settle(node.engine, {}, is_open=True), "a")

    stored = await a.store.find(queue.key)
    assert (stored.flow.rate, stored.version) == (5, queue.version + 1)


@pytest.mark.parametrize(("name", "given", "reason"), UNUSED)
async def test_a_tag_without_effect_is_refused(name, given, reason):
    bench = await make_bench()

    with pytest.raises(InvalidParameterValue, match=reason):
        await bench.create(name, given)
    queue = await bench.create(name)
    with pytest.raises(InvalidParameterValue, match=reason):
        await tags.tag(bench.engine, queue, given | {"team": "shop"})
    assert bench.engine.registry.find(QueueName(ACCOUNT, name)).tags == {}


@pytest.mark.parametrize(("name", "given", "reason"), UNUSED)
async def test_one_that_is_stored_already_stops_no_client(name, given, reason):
    bench, queue = await store_plainly(name, given)

    await bench.create(name, given)
    await tags.tag(bench.engine, queue, given | {"cqs:rate": "5"})


async def test_a_topic_refuses_our_tags_and_sets_stored_ones_aside():
    strict = await make_bench(tuning=Tuning(is_strict=True))
    topic = await topics.create(strict.engine, NEWS, {}, {"cqs:rate": "5"})
    engine = (await make_bench(store=strict.store, clock=strict.clock, seed=2)).engine

    with pytest.raises(InvalidParameter, match="'cqs:archive' has no effect on a topic"):
        await topics.tag(engine, topic, {"cqs:archive": "kept"})
    with pytest.raises(InvalidParameter, match="no effect on a topic"):
        await topics.create(engine, TopicName(ACCOUNT, "other"), {}, {"cqs:archive": "kept"})
    await dormant_tags.settle(engine, {}, is_open=True)

    assert [one.tags for one in await topics.list_all(engine)] == [{"cqs-unused:rate": "5"}]


async def test_a_node_stays_alive_while_it_settles_many_tags():
    town = Town()
    node = await town.node("a")
    await node.create("kept")
    queue = await node.create("q")
    queue = replace(queue, tags=flow.TAGS, version=queue.version + 1)
    await node.store.save(queue)
    node.engine.registry.put(queue)

    async def start():
        async with heartbeat.keep_beating(node.engine):
            await dormant_tags.settle(node.engine, {}, is_open=True)

    task = asyncio.create_task(start())
    while not task.done():
        node.clock.advance_ms(250)
        await yield_a_while()
    await task

    assert node.engine.cluster.membership.exclusion.is_leased
    assert (await node.store.find(queue.key)).flow == flow.FLOW
