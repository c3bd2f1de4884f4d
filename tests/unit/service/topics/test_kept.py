"""Refused copies: their bounds, their end, and sending them again."""

import asyncio
import json

import pytest
from structlog.testing import capture_logs

from cqs.errors import InvalidParameterValue, StoreUnavailable
from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.model.message import Attribute
from cqs.model.topic import KEPT_ACCOUNT, Notification
from cqs.service import queues, revisibility
from cqs.service.moves.table import RUNNING_ALREADY
from cqs.service.topics import copy_queues, kept, subscriptions, topics
from cqs.store.sqlite.store import SqliteStore
from cqs.testing.clock import ManualClock
from tests.support.engine import make_bench
from tests.support.moves import finish, redrive
from tests.unit.service.topics.publishing import NOT_FOR_POOLS, create_topic, publish, recover, subscribe, take_bodies


@pytest.fixture
async def bench():
    return await make_bench()


async def start(bench, suffix="", queue="gone", **options):
    topic = await create_topic(bench, "news" + suffix)
    return topic, recover(bench, topic, await subscribe(bench, topic, queue + suffix, **options))


async def list_outcomes(bench, topic, *messages):
    return [one.copies[0].outcome for one in await publish(bench, topic, *messages)]


async def test_a_copy_that_breaks_the_rules_of_queues_is_whole_after_a_restart(tmp_path):
    clock, attributes = ManualClock(), tuple(Attribute(f"a{number:03}", "Binary", b"\xff") for number in range(300))
    bench = await make_bench(store=SqliteStore(tmp_path, clock), clock=clock)
    topic, recovery = await start(bench)
    await publish(bench, topic, Notification(message="a\0\uffff", attributes=attributes, group="g"))
    await bench.store.close()

    bench = await make_bench(store=SqliteStore(tmp_path, clock), clock=clock)
    ((message, reason),) = (await recover(bench, topic, recovery.subscription).peek(None, 10)).copies
    await bench.store.close()

    assert (message.body, message.attributes, message.group) == ("a\0\uffff", attributes, "g")
    assert "does not exist" in reason


@pytest.mark.parametrize("step", ["create", "append"])
async def test_a_publish_whose_copy_could_not_be_stored_fails_and_takes_no_room(bench, step, monkeypatch):
    monkeypatch.setattr(kept, "COUNT_MAX", 1)
    topic, _ = await start(bench)
    bench.store.fail(step, StoreUnavailable("disk full"))

    with pytest.raises(StoreUnavailable):
        await publish(bench, topic, "one")
    assert await list_outcomes(bench, topic, "one") == ["kept"]


@pytest.mark.parametrize(("limit", "value", "count"), [("COUNT_MAX", 3, 3), ("ORPHANS_BYTES_MAX", 25, 2)])
async def test_what_exceeds_a_bound_of_a_missing_queue_is_dropped_and_logged(bench, monkeypatch, limit, value, count):
    monkeypatch.setattr(kept, limit, value)
    topic, recovery = await start(bench)
    bench.slow()

    with capture_logs() as logs:
        outcomes = await asyncio.gather(*[list_outcomes(bench, topic, "x" * 10) for _ in range(6)])

    assert (outcomes.count(["dropped"]), (await recovery.peek(None, 0)).total) == (6 - count, count)
    assert [one["kept"] for one in logs if one["event"] == "notification_dropped"] == [count]
    assert await list_outcomes(await bench.restart(), topic, "x" * 10) == ["dropped"]


@pytest.mark.parametrize(("limit", "value"), [("ORPHANS_COUNT_MAX", 8), ("ORPHANS_BYTES_MAX", 80)])
async def test_the_subscriptions_of_missing_queues_share_one_room(bench, monkeypatch, limit, value):
    monkeypatch.setattr(kept, limit, value)
    topic = await create_topic(bench)
    gone = [await subscribe(bench, topic, f"gone-{number}") for number in range(4)]

    with capture_logs() as logs:
        copies = [copy for _ in range(5) for copy in (await publish(bench, topic, "x" * 10))[0].copies]

    assert [copy.outcome for copy in copies] == ["kept"] * 8 + ["dropped"] * 12
    assert [(await recover(bench, topic, one).peek(None, 0)).total for one in gone] == [2] * 4
    assert [one["missing_queues"] for one in logs if one["event"] == "notification_dropped"] == [4] * 4
    assert await list_outcomes(await bench.restart(), topic, "x" * 10) == ["dropped"]


async def test_a_queue_that_is_missing_later_gets_its_share_and_no_kept_copy_makes_way(bench, monkeypatch):
    monkeypatch.setattr(kept, "ORPHANS_COUNT_MAX", 4)
    old, forgotten = await start(bench)
    await publish(bench, old, *"abcd")
    new = await create_topic(bench, "new")
    await subscribe(bench, new, "recent")

    assert await list_outcomes(bench, new, *"abc") == ["kept", "kept", "dropped"]
    assert (await forgotten.peek(None, 0)).total == 4
    await bench.create("gone")
    assert await list_outcomes(bench, new, *"abc") == ["kept", "kept", "dropped"]


async def test_a_queue_that_exists_and_refuses_has_no_bound(bench, monkeypatch):
    for limit in ("COUNT_MAX", "ORPHANS_COUNT_MAX", "ORPHANS_BYTES_MAX"):
        monkeypatch.setattr(kept, limit, 0)
    await bench.create("there")
    topic, _ = await start(bench, queue="there")

    assert await list_outcomes(bench, topic, "\0") == ["kept"]


async def test_the_largest_envelope_is_kept_whole(tmp_path):
    clock, message = ManualClock(), "\1" * MESSAGE_SIZE_MAX
    bench = await make_bench(store=SqliteStore(tmp_path, clock), clock=clock)
    await bench.create("there")
    topic = await create_topic(bench, MaximumMessageSize=str(MESSAGE_SIZE_MAX))
    recovery = recover(bench, topic, await subscribe(bench, topic, "there", is_raw=False))

    await publish(bench, topic, message)
    ((copy, _),) = (await recovery.peek(None, 10)).copies
    await bench.store.close()

    assert (json.loads(copy.body)["Message"] == message, len(copy.body) < kept.COPY_BYTES_MAX) == (True, True)


async def test_the_copies_that_an_earlier_release_kept_count_for_the_shared_room(bench, monkeypatch):
    monkeypatch.setattr(kept, "ORPHANS_COUNT_MAX", 1)
    topic, recovery = await start(bench)
    await copy_queues.find_or_create(bench.engine, topic, kept.name_queue(topic, recovery.subscription), {})

    assert await list_outcomes(bench, topic, "one", "two") == ["kept", "dropped"]


async def test_copies_expire_after_a_warning_and_make_room(bench, monkeypatch):
    monkeypatch.setattr(kept, "COUNT_MAX", 1)
    topic, _ = await start(bench)
    await publish(bench, topic, "old")
    bench.clock.advance_ms(copy_queues.RETENTION_MS - 1_000)
    with capture_logs() as logs:
        await kept.clean_up(bench.engine)
    bench.clock.advance_ms(kept.DAY_MS)
    await revisibility.step(bench.engine)
    await bench.engine.background.drain()

    assert [one["event"] for one in logs] == ["kept_copies_expiring"]
    assert [one.body for one in await bench.stored((await publish(bench, topic, "new"))[0].copies[0].queue)] == ["new"]


async def test_copies_wait_for_the_next_subscription_of_their_queue_and_only_an_empty_holder_is_deleted(bench):
    topic, first = await start(bench)
    await publish(bench, topic, "one")

    await subscriptions.unsubscribe(bench.engine, topic, first.subscription.id)
    await kept.clean_up(bench.engine)
    (_, again), (_, other) = await start(bench), await start(bench, queue="other")
    assert [(await one.peek(None, 0)).total for one in (again, other)] == [1, 0]
    await again.purge()
    await topics.delete(bench.engine, topic)
    await kept.clean_up(bench.engine)
    assert bench.engine.registry.of_account(KEPT_ACCOUNT) == []


@pytest.mark.parametrize("dead_letters", ["", "dead.fifo"])
@pytest.mark.parametrize("step", ["claim", "move"])
async def test_a_redrive_that_broke_off_gives_a_fifo_queue_each_copy_once_in_order(
    bench, monkeypatch, step, dead_letters
):
    monkeypatch.setattr("cqs.service.moves.runner.BATCH_MAX", 10)
    await bench.create("dead.fifo")
    topic, recovery = await start(bench, ".fifo", dead_letters=dead_letters)
    bodies = [str(number) for number in range(25)]
    for body in bodies:
        await publish(bench, topic, Notification(message=body, group="g", dedup_id="reused"))
        bench.clock.advance_ms(400_000)
    queue = await bench.create("gone.fifo")
    bench.store.fail(step, StoreUnavailable("disk full"), after=1)

    handle = await recovery.redrive(is_dead_letters=bool(dead_letters))
    with pytest.raises(StoreUnavailable):
        await finish(bench.engine, handle)
    await finish(bench.engine, handle)

    assert await take_bodies(bench, queue) == bodies


async def test_concurrent_redrives_send_once_and_only_what_the_queue_takes(bench):
    topic, recovery = await start(bench)
    await publish(bench, topic, NOT_FOR_POOLS, "x" * 2_000)
    queue = await bench.create("gone", {"cqs:pool": "true"}, message_size_max=1_024)
    bench.slow()

    first, second = await asyncio.gather(redrive(recovery), redrive(recovery), return_exceptions=True)
    assert (first.status, first.stayed, str(second)) == ("FAILED", 1, RUNNING_ALREADY)
    assert [one.body for one in await bench.stored(queue)] == ["x" * 2_000]
    await queues.delete(bench.engine, queue)
    queue = await bench.create("gone")
    await redrive(recovery)
    assert await take_bodies(bench, queue) == ["bad"]


async def test_the_only_successor_of_an_ended_subscription_gets_its_dead_letters(bench):
    await bench.create("dead")
    topic, old = await start(bench, queue="old", dead_letters="dead", is_raw=False)
    await publish(bench, topic, "one")
    await subscriptions.unsubscribe(bench.engine, topic, old.subscription.id)
    _, other = await start(bench, queue="other", dead_letters="dead", is_raw=False)
    _, new = await start(bench, queue="new", dead_letters="dead", is_raw=False)
    queue = await bench.create("new")

    async def count_moved_and_skipped():
        current = await topics.find(bench.engine, topic.key)
        task = await redrive(recover(bench, current, new.subscription), is_dead_letters=True)
        return task.moved, task.skipped

    assert await count_moved_and_skipped() == (0, 1)
    await subscriptions.unsubscribe(bench.engine, topic, other.subscription.id)
    assert await count_moved_and_skipped() == (1, 0)
    assert [json.loads(body)["Message"] for body in await take_bodies(bench, queue)] == ["one"]


async def test_a_shared_dead_letter_queue_returns_only_the_letters_of_the_subscription(bench):
    dead = await bench.create("dead", {"cqs:shards": "3"})
    topic, raw = await start(bench, queue="raw", dead_letters="dead")
    _, wrapped = await start(bench, queue="wrapped", dead_letters="dead", is_raw=False)
    await start(bench, queue="third", dead_letters="dead", is_raw=False)
    await publish(bench, topic, "one")
    targets = [await bench.create(name) for name in ("raw", "wrapped")]

    for recovery in (wrapped, raw):
        await redrive(recovery, is_dead_letters=True)

    (body,), (envelope,), (_left,) = [await take_bodies(bench, queue) for queue in (*targets, dead)]
    assert (body, json.loads(envelope)["UnsubscribeURL"][-36:]) == ("one", wrapped.subscription.id)
    await start(bench, queue="raw-too", dead_letters="dead")
    with pytest.raises(InvalidParameterValue, match="can't be told apart"):
        await redrive(raw, is_dead_letters=True)
