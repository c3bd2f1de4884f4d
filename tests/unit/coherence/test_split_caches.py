"""An acknowledged send survives, although each node has another copy of the cache, and every copy confirms all."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from cqs.cluster.membership import NODE_TTL_MS
from cqs.coherence.queues.cluster_registry import EXPECTED_S
from cqs.errors import OutcomeUnknown, QueueDoesNotExist, ServiceUnavailable, StoreUnavailable
from cqs.model.message import Attribute
from cqs.model.queue import QueueName, Redrive
from cqs.model.sharding.routing import find_shard
from cqs.node import heartbeat
from cqs.service import import_messages, queues, tags
from cqs.service.send import MessageInput, send
from cqs.service.shards import drain
from cqs.store.interface import Unreadable
from tests.support.cluster import Town
from tests.support.engine import ACCOUNT, sleeping
from tests.unit.service.topics.publishing import create_topic, listen, publish, subscribe

KEY = (Attribute("cqs.key", "String", b"k"),)


async def split(name="orders", queue_tags=None):
    """Returns a town, its nodes a, b and c, and a queue. Only b uses the second copy of the cache."""
    town = Town()
    a, b, c = [await town.node(one) for one in "abc"]
    queue = await a.create(name, queue_tags)
    town.links["b"].away = town.make_cache()
    await town.beat()
    for shard in queue.list_shards():
        await b.engine.coherence.filler.fill_for_peek(shard)
    await town.beat()
    return town, a, b, c, queue


async def send_plain(engine, queue):
    await send(engine, queue, MessageInput("kept"), "sender")


async def send_in_order(engine, queue):
    await send(engine, queue, MessageInput("kept", group="g", dedup_id="d"), "sender")


async def send_keyed(engine, queue):
    await send(engine, queue, MessageInput("kept", group="g", attributes=KEY), "sender")


async def send_imported(engine, queue):
    await import_messages.store(engine, queue, [import_messages.Imported(given=MessageInput("kept"))], "sender")


async def check_survives(node, key, write=send_plain):
    """Writes a message as a client that retries once, and looks for it in the queue that the store has now."""
    find = node.engine.coherence.registry_sync.find
    try:
        await write(node.engine, await find(key))
    except ServiceUnavailable, QueueDoesNotExist:
        await write(node.engine, await find(key))
    assert [one.body for one in await node.stored(await node.store.find(key))] == ["kept"]


async def recreate(engine, queue):
    await queues.delete(engine, queue)
    await queues.create(engine, queue.key, {"is_fifo": True} if queue.settings.is_fifo else {}, queue.tags)


async def die_after(town, call, work):
    town.store.fail(call, asyncio.CancelledError(), is_done=True)
    with pytest.raises(asyncio.CancelledError):
        await work


def mute(node):
    node.engine.cluster.coordination.announce = AsyncMock(side_effect=StoreUnavailable("away"))


def tune(node, **changes):
    for name, value in changes.items():
        object.__setattr__(node.engine.tuning, name, value)


@pytest.mark.parametrize("beating", ["abc", "ac"])
@pytest.mark.parametrize("change", [queues.purge, recreate])
@pytest.mark.parametrize(
    ("name", "queue_tags", "write"),
    [
        ("orders", {}, send_plain),
        ("orders", {"cqs:shards": "3"}, send_plain),
        ("orders", {}, send_imported),
        ("orders.fifo", {}, send_in_order),
        ("jobs", {"cqs:pool": "true"}, send_keyed),
    ],
)
async def test_a_send_after_a_purge_survives_whatever_redis_answers(name, queue_tags, write, change, beating):
    town, a, b, _, queue = await split(name, queue_tags)

    await town.wait_for(change(a.engine, queue), *beating, is_working=False)

    await check_survives(b, queue.key, write)


@pytest.mark.parametrize("change", [queues.purge, recreate])
async def test_a_node_that_catches_up_in_the_middle_of_a_send_refuses_it(change, monkeypatch):
    town, a, b, _, queue = await split()
    await change(a.engine, queue)
    town.clock.advance_ms(2_000)
    put = b.engine.coherence.write_path.updates.put

    async def put_slowly(*args):
        is_ready = await put(*args)
        await town.beat("b")
        return is_ready

    monkeypatch.setattr(b.engine.coherence.write_path.updates, "put", put_slowly)
    await check_survives(b, queue.key)


@pytest.mark.parametrize("change", [queues.purge, recreate])
async def test_the_copy_of_a_publish_survives(change):
    _, a, b, _, queue = await split()
    topic = await create_topic(a)
    await subscribe(a, topic, queue.name)

    await change(a.engine, queue)

    await check_survives(b, queue.key, lambda *_: publish(b, topic, "kept"))


async def test_a_copy_for_a_deleted_queue_becomes_a_dead_letter():
    _, a, b, _, dead = await split()
    topic = await create_topic(a)
    queue = await listen(b, topic, "listener", dead_letters=dead.name)

    await queues.delete(a.engine, queue)

    await check_survives(b, dead.key, lambda *_: publish(b, topic, "kept"))


async def test_a_create_waits_for_a_deletion_whose_node_has_died():
    town, a, b, c, queue = await split()
    await die_after(town, "drop", queues.delete(a.engine, queue))

    await town.wait_for(c.create("orders"), "b", "c", is_working=False)

    await check_survives(b, queue.key)


async def test_a_second_create_does_not_overtake_one_that_waits():
    town, a, b, c, queue = await split()
    await queues.delete(a.engine, queue)

    async def create_meanwhile(_):
        await town.wait_for(c.create("orders"), is_working=False)
        await check_survives(b, queue.key)

    assert len(await a.stored(await sleeping(town, create_meanwhile, a.create("orders")))) == 1


async def test_a_create_waits_for_a_queue_that_came_and_went_while_it_was_stalled(monkeypatch):
    town, a, b, c, _ = await split()

    async def create_late(queue):
        monkeypatch.undo()
        await queues.delete(c.engine, await b.create("brief"))
        return await town.store.create(queue)

    monkeypatch.setattr(town.store, "create", create_late)
    await a.create("brief")

    await check_survives(b, QueueName(ACCOUNT, "brief"))


async def test_a_purge_that_loses_the_race_to_a_dying_node_waits_in_its_place(monkeypatch):
    town, a, b, c, queue = await split()
    tune(c, is_purge_wait_on=False)

    async def save_late(saved):
        monkeypatch.undo()
        await die_after(town, "save", queues.purge(a.engine, queue))
        return await town.store.save(saved)

    monkeypatch.setattr(town.store, "save", save_late)
    await queues.purge(c.engine, queue)

    await check_survives(b, queue.key)


@pytest.mark.parametrize("change", [queues.purge, queues.delete])
async def test_what_cannot_be_announced_is_not_begun(change):
    town, a, _, _, queue = await split()
    mute(a)

    with pytest.raises(StoreUnavailable):
        await change(a.engine, queue)

    assert await town.store.find(queue.key) == queue


async def test_a_purge_whose_result_cannot_be_announced_is_not_acknowledged(monkeypatch):
    town, a, _, _, queue = await split()
    save = town.store.save

    async def save_late(saved):
        await town.pass_ms(round(2_000 * EXPECTED_S), is_working=False)
        mute(a)
        return await save(saved)

    monkeypatch.setattr(town.store, "save", save_late)
    with pytest.raises(OutcomeUnknown):
        await queues.purge(a.engine, queue)


async def test_a_deletion_by_a_dying_node_with_an_old_version_reaches_the_others():
    town, a, b, _, queue = await split()
    await tags.tag(b.engine, queue, {"team": "blue"})

    await die_after(town, "drop", queues.delete(a.engine, queue))
    await town.beat("b")

    assert b.engine.registry.get(queue.key) is None


async def test_a_node_that_hears_of_a_queue_and_its_purge_together_looks_out_for_the_purge(monkeypatch):
    town, a, b, _, _ = await split()
    queue, save = await a.create("new"), town.store.save

    async def save_late(saved):
        await town.beat("b")
        return await save(saved)

    monkeypatch.setattr(town.store, "save", save_late)
    await die_after(town, "save", queues.purge(a.engine, queue))
    await town.beat("b")

    assert b.engine.registry.find(queue.key).generation == 1


async def test_a_node_that_cannot_read_a_changed_queue_does_not_trust_what_it_knows():
    town, a, b, _, queue = await split()
    await queues.purge(a.engine, queue)
    town.store.fail("find", Unreadable("The definition of Queue can't be read."))
    await town.beat("b")

    await check_survives(b, queue.key)


@pytest.mark.parametrize("is_back", [False, True])
async def test_a_node_that_was_taken_for_dead_does_not_trust_what_it_read_meanwhile(is_back):
    town, a, b, _, queue = await split()
    await town.pass_ms(NODE_TTL_MS + 1_000, "a", is_working=False)
    await heartbeat.work(b.engine)
    town.clock.advance_ms(1)
    began_ms = town.clock.now_ms()

    await queues.purge(a.engine, queue)
    await recreate(a.engine, queue)
    assert town.clock.now_ms() == began_ms, "a node that is alone waits for nobody"
    if is_back:
        await heartbeat.beat(b.engine)

    await check_survives(b, queue.key)


async def test_deletions_and_new_names_need_no_wait_and_sends_no_read():
    town, a, b, _, queue = await split()
    began_ms = town.clock.now_ms()

    await queues.delete(a.engine, await a.create("other"))
    town.store.fail("find", StoreUnavailable("read"))
    await b.send(queue, "one")

    assert town.clock.now_ms() == began_ms


async def test_a_deletion_waits_if_a_send_would_create_the_queue_again():
    _, a, b, _, queue = await split()
    tune(a, is_auto_create_on=True)

    await queues.delete(a.engine, queue)

    with pytest.raises(QueueDoesNotExist):
        await b.send(queue, "lost")


async def test_a_dead_letter_goes_to_the_generation_that_the_store_has():
    town, a, b, _, dead = await split()
    queue = await b.create("source", redrive=Redrive(dead.arn, 1))
    await b.send(queue, "kept")
    await b.receive(queue, visibility_ms=0)
    await die_after(town, "save", queues.purge(a.engine, dead))

    await b.receive(queue)
    await b.engine.background.drain()

    assert [one.body for one in await b.stored(await town.store.find(dead.key))] == ["kept"]


async def test_a_send_to_a_retired_shard_is_delivered_although_its_copy_of_the_cache_is_lost():
    town, a, b, _, queue = await split("orders", {"cqs:shards": "2"})
    await tags.tag(a.engine, queue, {"cqs:shards": "1"})
    await town.pass_ms(drain.GRACE_MS, "a")
    await drain.step(a.engine)
    assert a.engine.registry.find(queue.key).readable_count == 1

    await b.send(queue, "kept", producer=next(one for one in "abcdefgh" if find_shard(queue, one, None)))
    await town.wait_for(a.engine.coherence.sweep.run_pass(), "a")
    await drain.step(a.engine)

    assert await a.bodies(a.engine.registry.find(queue.key)) == ["kept"]
