"""`cqs:max-messages`: which messages a full queue refuses and which it takes, also without its cache."""

import asyncio

import pytest
from structlog.testing import capture_logs

from cqs.errors import QueueFull, StoreUnavailable
from cqs.model.invocation import Invocation
from cqs.model.message import Attribute
from cqs.model.queue import DedupScope, Redrive, ThroughputLimit
from cqs.model.sharding.shard import shard_of
from cqs.service import by_id, queues, tags
from cqs.service.delete import delete
from cqs.service.engine import Tuning
from cqs.service.length import limit
from cqs.service.moves import tasks as move_tasks
from cqs.service.send import MessageInput, Sent, send, send_batch
from cqs.store.interface import MoveStatus
from cqs.store.sqlite.store import SqliteStore
from cqs.testing.clock import ManualClock
from tests.support.cluster import Town
from tests.support.engine import before_scans, make_bench
from tests.support.moves import redrive
from tests.unit.service.moves.dead_letters import bury, carry_out, newest, one_pair
from tests.unit.service.topics.publishing import create_topic, listen, publish, recover, subscribe

TAG, POOL, SHARDS = "cqs:max-messages", {"cqs:pool": "true"}, {"cqs:shards": "3"}
BY_GROUP = {"dedup_scope": DedupScope.GROUP, "throughput_limit": ThroughputLimit.GROUP}
KINDS = [("q", {}), ("q.fifo", {}), ("q", POOL), ("q", SHARDS), ("q.fifo", SHARDS), ("q", POOL | SHARDS)]


@pytest.fixture
async def bench():
    return await make_bench()


@pytest.fixture
async def on_sqlite(tmp_path):
    clock = ManualClock()
    made = await make_bench(store=SqliteStore(tmp_path, clock), clock=clock, tuning=Tuning(is_local=True))
    yield made
    await made.store.close()


async def offer(bench, queue, *messages):
    """Sends one batch, and returns whether each message was taken. A text is its own group and deduplication id."""
    queue = bench.engine.registry.of_uid(queue.uid)
    inputs = [
        MessageInput(one, group=one, dedup_id=one if queue.settings.is_fifo else None) if isinstance(one, str) else one
        for one in messages
    ]
    results = await send_batch(bench.engine, queue, inputs, "sender", inputs[0].body)
    assert all(isinstance(one, Sent | QueueFull) for one in results)
    return [isinstance(one, Sent) for one in results]


async def count_taken(bench, queue, count, prefix="m"):
    return sum([(await offer(bench, queue, f"{prefix}{number}"))[0] for number in range(count)])


def keyed(key, until="deleted"):
    names = {"cqs.key": key, "cqs.key-until": until}
    return MessageInput("job", tuple(Attribute(name, "String", text.encode()) for name, text in names.items()))


@pytest.mark.parametrize(("name", "more"), KINDS)
async def test_a_sender_stops_at_the_limit_and_goes_on_once_there_is_room(bench, name, more):
    queue = await bench.create(name, {TAG: "5"} | more, **BY_GROUP if more and ".fifo" in name else {})

    assert await count_taken(bench, queue, 3) == 3
    assert await offer(bench, queue, *"abcd") == [True, True, False, False]
    (held,) = await bench.receive(queue, 1)
    assert await offer(bench, queue, "c") == [False]
    await delete(bench.engine, queue, held.handle)
    assert await offer(bench, queue, *"cd") == [True, False]
    assert len(await bench.stored(queue)) == 5
    await tags.tag(bench.engine, queue, {TAG: "6"})
    assert await offer(bench, queue, *"de") == [True, False]
    await queues.purge(bench.engine, bench.engine.registry.of_uid(queue.uid))
    assert await count_taken(bench, queue, 8, "p") == 6
    await tags.untag(bench.engine, bench.engine.registry.of_uid(queue.uid), [TAG])
    assert await count_taken(bench, queue, 8, "u") == 8


async def test_delayed_messages_count_and_refusals_are_counted_and_logged(bench):
    queue = await bench.create("q", {TAG: "1"}, delay_ms=900_000)
    await bench.send(queue, "later")

    with capture_logs() as logs:
        with pytest.raises(QueueFull, match=r"queue q is full: its tag cqs:max-messages is 1\. .*raise the limit"):
            await send(bench.engine, queue, MessageInput("x"), "sender")
        await offer(bench, queue, *"ab")
        bench.clock.advance_ms(60_000)
        await offer(bench, queue, "c")

    assert [(one["event"], one["queue"], one["limit"]) for one in logs] == [("queue_full", "q", 1)] * 2
    assert bench.engine.metrics.queues.get(queue.key).refused == 4


@pytest.mark.parametrize("name", ["q", "q.fifo"])
async def test_messages_beyond_the_window_count_also_after_a_restart(name):
    bench = await make_bench(tuning=Tuning(window_size=10))
    queue = await bench.create(name, {TAG: "40"})

    await bench.send(queue, *"m" * 30)
    assert (await bench.cache.survey([shard_of(queue)]))[0].window is not None
    assert await count_taken(bench, queue, 5, "n") == 5
    assert await count_taken(await bench.restart(), queue, 10, "o") == 5


@pytest.mark.parametrize("more", [{}, SHARDS])
async def test_a_fifo_duplicate_passes_and_a_refused_id_stays_free(on_sqlite, more):
    bench = on_sqlite
    queue = await bench.create("q.fifo", {TAG: "2"} | more, **BY_GROUP if more else {})
    await offer(bench, queue, "a")

    assert await offer(bench, queue, *"abcbca") == [True, True, False, True, False, True]
    assert await bench.drain(queue) in (["a", "b"], ["b", "a"])
    assert await offer(bench, queue, "c") == [True]
    assert await bench.drain(queue) == ["c"]


async def test_a_job_whose_key_is_taken_is_a_duplicate_and_a_refused_key_stays_free(bench):
    queue = await bench.create("q", {TAG: "2"} | POOL)
    await offer(bench, queue, keyed("a"))

    assert await offer(bench, queue, *map(keyed, "abcb")) == [True, True, False, True]
    assert await offer(bench, queue, keyed("a", "received")) == [True]
    await bench.receive(queue, 1)
    assert await offer(bench, queue, keyed("a", "received")) == [False]
    assert len(await bench.stored(queue)) == 2
    await tags.tag(bench.engine, queue, {TAG: "3"})
    assert await offer(bench, queue, keyed("c")) == [True]
    assert len(await bench.stored(queue)) == 3


@pytest.mark.parametrize("is_cluster", [False, True])
async def test_the_retry_of_a_stored_send_is_answered_and_that_of_a_refused_one_is_not(on_sqlite, is_cluster):
    bench = await Town().node("a") if is_cluster else on_sqlite
    queue = await bench.create("q", {TAG: "1"})

    def attempt(number):
        return [MessageInput(key, invocation=Invocation(key.encode() * 16, number)) for key in "ab"]

    assert await offer(bench, queue, *attempt(1)) == await offer(bench, queue, *attempt(2)) == [True, False]
    assert len(await bench.stored(queue)) == 1


@pytest.mark.parametrize(("name", "more"), [("q", {}), ("q.fifo", {}), ("q", POOL), ("q", SHARDS)])
async def test_without_the_cache_the_store_is_counted_now_and_then(bench, name, more):
    queue = await bench.create(name, {TAG: "20"} | more)
    await count_taken(bench, queue, 5)
    bench.cache.cut()
    scans = []
    before_scans(bench.store, lambda: asyncio.sleep(0, scans.append(1)))

    assert await count_taken(bench, queue, 40, "n") == 15
    assert len(scans) <= 2 * queue.shard_count
    await bench.store.delete(queue.with_shard(0), [one.address for one in await bench.stored(queue)])
    left = len(await bench.stored(queue))
    bench.clock.advance_ms(1_000)
    assert await count_taken(bench, queue, 40, "o") == 20 - left > 0


async def test_a_store_that_cannot_be_counted_leaves_the_last_count(bench):
    queue = await bench.create("q", {TAG: "5"})
    await count_taken(bench, queue, 3)
    bench.cache.cut()

    async def fail():
        raise StoreUnavailable("no quorum")

    before_scans(bench.store, fail)
    assert await count_taken(bench, queue, 9) == 2


async def test_sends_do_not_wait_for_a_slow_count(bench, monkeypatch):
    monkeypatch.setattr(limit, "SCAN_WAIT_S", 0)
    queue, answered = await bench.create("q", {TAG: "5"}), asyncio.Event()
    await count_taken(bench, queue, 3)
    bench.cache.cut()
    before_scans(bench.store, answered.wait)

    assert await count_taken(bench, queue, 9) == 2
    answered.set()
    await bench.engine.background.drain()


@pytest.mark.parametrize("trouble", ["none", "unreachable", "lost", "two data centres"])
async def test_nodes_share_the_limit(trouble):
    town, (here, there) = Town(), ("dc1", "dc2") if trouble == "two data centres" else ("", "")
    a, b = await town.node("a", here), await town.node("b", there)
    queue = await a.create("q", {TAG: "40"}, known_to=[b])
    await town.beat()
    await town.beat()
    await town.wait_for(count_taken(a, queue, 10))
    if trouble == "unreachable":
        await town.lose_cache(queue)
    elif trouble == "lost":
        await town.cache.drop(shard_of(queue))

    for number in range(50):
        for node in (a, b):
            await town.wait_for(offer(node, queue, f"n{number}"))
        await town.pass_ms(200)

    assert 40 <= len(await a.stored(queue)) <= (44 if there else 41)


async def test_dead_letters_and_copies_pass_the_limit(bench):
    topic = await create_topic(bench)
    full = [await listen(bench, topic, f"q{n}", {TAG: "1"} | more) for n, more in enumerate([{}, POOL, SHARDS])]
    source = await bench.create("source", redrive=Redrive(full[0].arn, 1))

    for body in "ab":
        (published,) = await publish(bench, topic, body)
        assert {one.outcome for one in published.copies} == {"delivered"}
    await bury(bench, source, "dead")

    assert [len(await bench.stored(one)) for one in full] == [3, 2, 2]


async def test_kept_copies_stay_kept_while_their_queue_is_full(bench):
    topic = await create_topic(bench)
    recovery = recover(bench, topic, await subscribe(bench, topic, "late"))
    await publish(bench, topic, *"abc")
    queue = await bench.create("late", {TAG: "2"})

    assert (await redrive(recovery)).failure.startswith("OverLimit: ")
    assert await bench.drain(queue) == ["a", "b"]
    await redrive(recovery)
    assert await bench.drain(queue) == ["c"]


@pytest.mark.parametrize("suffix", ["", ".fifo"])
async def test_a_move_task_stops_at_a_full_queue_and_can_be_repeated(bench, suffix):
    orders, dead = await one_pair(bench, *"abc", suffix=suffix)
    await tags.tag(bench.engine, orders, {TAG: "2"})

    for moved in (2, 0):
        await move_tasks.start(bench.engine, dead.arn, "", 0)
        await carry_out(bench)
        task = newest(bench, dead)
        assert (task.status, task.moved, (await bench.counts(dead)).ready) == (MoveStatus.FAILED, moved, 1)
        assert f"The queue orders{suffix} is full" in task.failure
        bench.clock.advance_ms(1)
    assert await bench.drain(orders) == ["a", "b"]
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)
    assert await bench.drain(orders) == ["c"]


@pytest.mark.parametrize("given", [MessageInput("m"), keyed("k")])
async def test_a_resend_needs_room_unless_it_replaces_its_original(bench, given):
    queue = await bench.create("q", {TAG: "1"} | POOL)
    sent = await send(bench.engine, queue, given, "sender")
    arguments = bench.engine, queue, queue, sent.message_id, by_id.Edits(body="edited"), "sender"

    with pytest.raises(QueueFull):
        await by_id.resend(*arguments)
    await by_id.resend(*arguments, is_original_deleted=True)
    assert await bench.drain(queue) == ["edited"]
