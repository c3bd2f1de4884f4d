"""Which messages a redrive moves is fixed at its start, and it fails if it leaves one of them."""

import asyncio

import pytest

from cqs.errors import InvalidParameterValue
from cqs.model.cutoff import parse_cutoff
from cqs.model.message_filter import Filter
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, revisibility, visibility
from cqs.service.moves import tasks
from cqs.service.moves.table import RUNNING_ALREADY
from cqs.service.tags import tag
from cqs.service.topics import subscriptions
from cqs.store.interface import MoveStatus
from cqs.testing.clock import ManualClock
from tests.support.archives import archive_all, list_bodies, make_archived, put_away
from tests.support.cluster import Town
from tests.support.engine import make_bench
from tests.support.moves import finish, step
from tests.unit.service.moves.dead_letters import bury, one_pair
from tests.unit.service.topics.publishing import create_topic, publish, recover, subscribe


async def move_all(bench, source, wanted=None):
    return await finish(bench.engine, await tasks.start(bench.engine, source.arn, "", 0, wanted=wanted))


@pytest.mark.parametrize("off_ms", [-3_000, 3_000])
async def test_an_archive_is_replayed_once_although_another_nodes_clock_is_off(monkeypatch, off_ms):
    monkeypatch.setattr("cqs.service.moves.runner.BATCH_MAX", 2)
    monkeypatch.setattr("cqs.service.matches.SCAN_DEFAULT", 2)
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    billing, archive = await make_archived(a)
    await town.make_known(billing)
    await town.make_known(archive)
    monkeypatch.setattr(b.engine.addresses, "_clock", ManualClock(town.clock.now_ms() + off_ms))
    monkeypatch.setattr(b.engine.addresses, "_key", 0)
    for node, bodies in ((b, "abc"), (a, "def")):
        await a.send(billing, *bodies)
        await archive_all(node, billing)
    handle, replayed = await tasks.start(a.engine, archive.arn, "", 0), []

    while await step(a.engine, handle) is not None:
        replayed += await list_bodies(a, billing)
        await archive_all(b, billing)

    assert (sorted(replayed), await list_bodies(a, billing)) == (list("abcdef"), [])


@pytest.mark.parametrize("name", ["billing", "billing.fifo"])
@pytest.mark.parametrize("is_timed", [False, True])
async def test_a_repeated_replay_goes_on_where_the_first_one_stopped(name, is_timed):
    bench = await make_bench()
    billing, archive = await make_archived(bench, name)
    await put_away(bench, billing, "a1", "a2", "a3", "a4", "a5")
    billing = await tag(bench.engine, billing, {"cqs:max-messages": "3"}) or bench.engine.registry.get(billing.key)
    results = []

    for _ in range(3):
        task = await move_all(bench, archive, Filter(since_ms=bench.clock.now_ms() - 3_600_000) if is_timed else None)
        results.append((task.status, task.total, await list_bodies(bench, billing)))
        await put_away(bench, billing)

    assert results[:2] == [("FAILED", 5, ["a1", "a2", "a3"]), ("COMPLETED", 2, ["a4", "a5"])]
    assert results[2][1] == 5


async def test_a_new_redrive_of_a_dead_letter_queue_also_takes_what_came_after_a_failed_one():
    bench = await make_bench()
    orders, dead = await one_pair(bench)
    await bench.send(dead, "sent directly")
    assert (await move_all(bench, dead)).status is MoveStatus.FAILED
    await bury(bench, orders, "later")

    await move_all(bench, dead)

    assert await bench.bodies(orders) == ["later"]


@pytest.mark.parametrize("wanted", [None, Filter(text="m")])
@pytest.mark.parametrize("is_backing_off", [False, True])
async def test_a_fifo_group_stays_behind_its_hidden_first_message_and_the_task_fails(wanted, is_backing_off):
    bench = await make_bench()
    orders, dead = await one_pair(bench, suffix=".fifo")
    await bury(bench, orders, "m0", "m1", "m2", group="a")
    await tag(bench.engine, dead, {"cqs:backoff": "60s"})
    dead = bench.engine.registry.get(dead.key)
    (first,) = await bench.receive(dead, 1, visibility_ms=10_000)
    if is_backing_off:
        await visibility.change(bench.engine, dead, first.handle, 0)

    task = await move_all(bench, dead, wanted)
    assert (task.status, task.moved, task.total) == (MoveStatus.FAILED, 0, 2)
    assert "in flight or delayed" in task.failure

    for _ in range(2):
        bench.clock.advance_ms(100_000)
        await revisibility.reveal(bench.engine, shard_of(dead))
    assert (await move_all(bench, dead, wanted)).status is MoveStatus.COMPLETED
    assert await list_bodies(bench, orders) == ["m0", "m1", "m2"]


@pytest.mark.parametrize(("suffix", "moved"), [("", ["a", "c"]), (".fifo", ["a"])])
async def test_a_message_that_a_consumer_receives_during_the_task_stays_and_the_task_fails(suffix, moved):
    bench = await make_bench()
    orders, dead = await one_pair(bench, suffix=suffix)
    await bury(bench, orders, "a", "b", "c", group="g")
    handle = await tasks.start(bench.engine, dead.arn, "", 1)
    await step(bench.engine, handle)

    (received,) = await bench.receive(dead, 1)
    task = await finish(bench.engine, handle)

    assert (received.message.body, await list_bodies(bench, orders), task.status) == ("b", moved, MoveStatus.FAILED)


async def test_a_message_that_a_consumer_deletes_during_the_task_is_not_moved():
    bench = await make_bench()
    orders, dead = await one_pair(bench, "a", "b", "c")
    handle = await tasks.start(bench.engine, dead.arn, "", 1)
    await step(bench.engine, handle)

    await delete.delete(bench.engine, dead, (await bench.receive(dead, 1))[0].handle)
    task = await finish(bench.engine, handle)

    assert (await list_bodies(bench, orders), task.status) == (["a", "c"], MoveStatus.COMPLETED)


@pytest.mark.parametrize("suffix", ["", ".fifo"])
async def test_a_consumer_gets_no_message_that_is_being_moved(monkeypatch, suffix):
    bench = await make_bench()
    orders, dead = await one_pair(bench, suffix=suffix)
    await bury(bench, orders, "a", "b", group="g")
    move, received = bench.store.move, []

    async def receive_and_move(*arguments):
        received.extend(await bench.receive(dead))
        return await move(*arguments)

    monkeypatch.setattr(bench.store, "move", receive_and_move)
    await move_all(bench, dead)

    assert (received, await list_bodies(bench, orders)) == ([], ["a", "b"])


@pytest.mark.parametrize("dead_letters", ["", "dead"])
async def test_only_one_of_two_nodes_redrives_a_subscription(dead_letters):
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    await a.create("dead")
    topic = await create_topic(a)
    subscription = await subscribe(a, topic, "late", dead_letters=dead_letters)
    await publish(a, topic, *"abc")
    queue = await a.create("late")
    await town.beat()

    starts = [recover(node, topic, subscription).redrive(is_dead_letters=bool(dead_letters)) for node in (a, b)]
    handle, refusal = await asyncio.gather(*starts, return_exceptions=True)
    task = await finish(a.engine, handle)

    assert (str(refusal), task.moved, await list_bodies(a, queue)) == (RUNNING_ALREADY, 3, list("abc"))
    assert (await tasks.wait(b.engine, handle, 1.0)).status is MoveStatus.COMPLETED


async def test_a_redrive_fails_when_its_subscription_ends():
    bench = await make_bench()
    topic = await create_topic(bench)
    subscription = await subscribe(bench, topic, "late")
    await publish(bench, topic, "a")
    queue = await bench.create("late")
    handle = await recover(bench, topic, subscription).redrive()

    await subscriptions.unsubscribe(bench.engine, topic, subscription.id)
    task = await finish(bench.engine, handle)

    assert (task.status, await bench.stored(queue)) == (MoveStatus.FAILED, [])


@pytest.mark.parametrize("text", ["", "x", "6887e835-a400-8000-8000-417ff82c5523,"])
def test_a_cutoff_that_no_page_has_written_is_refused(text):
    with pytest.raises(InvalidParameterValue):
        parse_cutoff(text)
