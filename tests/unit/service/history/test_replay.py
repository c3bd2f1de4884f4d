"""What a topic's history keeps, and what a replay gives a subscriber."""

import asyncio
import json
import random

import pytest

from cqs.errors import CqsError, InvalidParameter, InvalidState, OutcomeUnknown, StoreUnavailable
from cqs.model.history import DAY_MS
from cqs.model.invocation import KEY_BYTES, Invocation
from cqs.model.message import Attribute
from cqs.model.topic import Notification
from cqs.service.history import replays, upkeep
from cqs.service.history.rules import Span
from cqs.service.moves import tasks
from cqs.service.moves.runner import Mover
from cqs.service.topics import subscriptions, topics
from cqs.store.interface import MoveStatus
from tests.support.engine import make_bench
from tests.unit.service.history.replaying import create_with_history, finish_replays, take_step, write_policy
from tests.unit.service.topics.publishing import create_topic, listen, publish, subscribe, take_bodies

both_kinds = pytest.mark.parametrize("suffix", ["", ".fifo"])


@pytest.fixture
async def bench():
    return await make_bench()


async def find_subscription(bench, topic):
    return (await topics.find(bench.engine, topic.key)).subscriptions[0]


@both_kinds
async def test_a_replayed_envelope_is_the_first_one_with_a_mark(bench, suffix):
    topic = await create_with_history(bench, f"news{suffix}")
    queue = await listen(bench, topic, f"a{suffix}", is_raw=False)
    given = {"subject": "s", "attributes": (Attribute("n", "Number", b"07"),), "group": "g"}
    await publish(bench, topic, Notification(message="é", dedup_id="d" if suffix else None, **given))
    (first,) = map(json.loads, await take_bodies(bench, queue))
    bench.clock.advance_ms(5_000)

    await replays.start(bench.engine, topic, await find_subscription(bench, topic), Span(0, None, 0))
    (task,) = await finish_replays(bench)

    assert list(map(json.loads, await take_bodies(bench, queue))) == [first | {"Replayed": "true"}]
    assert (task.status, task.moved, task.total) == (MoveStatus.COMPLETED, 1, 1)


@both_kinds
async def test_a_new_subscriber_gets_what_passes_its_filter_since_its_starting_point_and_then_new_messages(
    bench, suffix
):
    topic = await create_with_history(bench, f"news{suffix}")
    await publish(bench, topic, '{"n":0}')
    bench.clock.advance_ms(1_000)
    policy = write_policy(bench.clock.now_ms())
    await publish(bench, topic, '{"n":1}', '{"m":2}', '{"n":3}')
    wanted = {"FilterPolicy": '{"n": [{"exists": true}]}', "FilterPolicyScope": "MessageBody"}
    queue = await listen(bench, topic, f"a{suffix}", ReplayPolicy=policy, **wanted)
    await publish(bench, topic, '{"n":4}')

    (task,) = await finish_replays(bench)
    await publish(bench, topic, '{"n":5}')

    numbers = [json.loads(body)["n"] for body in await take_bodies(bench, queue)]
    assert numbers == ([1, 3, 4, 5] if suffix else [4, 1, 3, 5])
    assert task.skipped == 1
    assert replays.describe_status(await find_subscription(bench, topic)) == "Completed"


@both_kinds
async def test_an_ending_point_pauses_the_subscription_until_a_policy_without_one(bench, suffix):
    topic = await create_with_history(bench, f"news{suffix}")
    await publish(bench, topic, "early")
    ending_ms = bench.clock.now_ms()
    queue = await listen(bench, topic, f"a{suffix}", ReplayPolicy=write_policy(0, ending_ms))
    await finish_replays(bench)
    await publish(bench, topic, "late")
    assert await take_bodies(bench, queue) == ["early"]

    changes = {"ReplayPolicy": write_policy(ending_ms + 1)}
    await subscriptions.set_attributes(bench.engine, topic, (await find_subscription(bench, topic)).id, changes)
    await finish_replays(bench)
    await publish(bench, topic, "new")

    assert await take_bodies(bench, queue) == ["late", "new"]


async def test_two_messages_with_one_deduplication_id_are_both_replayed_but_a_duplicate_is_not(bench):
    topic = await create_with_history(bench)
    for wait_ms in (0, 1_000, 301_000):
        bench.clock.advance_ms(wait_ms)
        await publish(bench, topic, "same")
    queue = await listen(bench, topic, "a.fifo", ReplayPolicy=write_policy())

    await finish_replays(bench)

    assert await take_bodies(bench, queue) == ["same", "same"]


async def test_a_replay_keeps_its_rate_and_waits_for_room_in_the_queue(bench):
    topic = await create_with_history(bench)
    for number in range(30):
        await publish(bench, topic, str(number))
    policy, began_ms = write_policy(MaxNumberOfMessagesPerSecond=10), bench.clock.now_ms()
    queue = await listen(bench, topic, "a.fifo", {"cqs:max-messages": "12"}, ReplayPolicy=policy)
    mover, rounds = Mover(bench.engine, bench.engine.moves.active()[0].handle), []

    for _ in range(3):
        for _ in range(40):
            await take_step(bench, mover)
        rounds.append(len(await take_bodies(bench, queue)))

    assert rounds == [12, 12, 6]
    assert bench.clock.now_ms() - began_ms >= 3_000


@pytest.mark.parametrize("end", ["cancel", "delete the queue", "end the history"])
async def test_a_subscription_gets_new_messages_after_its_replay_has_broken_off(bench, end):
    topic = await create_with_history(bench)
    await publish(bench, topic, "old")
    if end != "delete the queue":
        queue = await bench.create("a.fifo")
    await subscribe(bench, topic, "a.fifo", ReplayPolicy=write_policy())
    if end == "cancel":
        await tasks.cancel(bench.engine, bench.engine.moves.active()[0].handle)
    elif end == "end the history":
        await topics.set_attributes(bench.engine, topic, {"ArchivePolicy": "{}"})

    (task,) = await finish_replays(bench)
    if end == "delete the queue":
        queue = await bench.create("a.fifo")
    await publish(bench, topic, "new")

    assert task.status is (MoveStatus.CANCELLED if end == "cancel" else MoveStatus.FAILED)
    assert replays.describe_status(await find_subscription(bench, topic)) == "Failed"
    assert await take_bodies(bench, queue) == ["new"]


@both_kinds
async def test_a_topic_with_a_history_is_not_deleted_and_one_without_replays_nothing(bench, suffix):
    with pytest.raises(InvalidState):
        await topics.delete(bench.engine, await create_with_history(bench, f"news{suffix}"))
    with pytest.raises(InvalidParameter, match="ArchivePolicy attribute is missing"):
        await subscribe(bench, await create_topic(bench, f"plain{suffix}"), "a", ReplayPolicy=write_policy())


@both_kinds
@pytest.mark.parametrize("seed", range(12))
async def test_a_subscriber_that_joins_during_slow_and_failing_publishes_misses_nothing(
    bench, monkeypatch, suffix, seed
):
    rng, engine, groups = random.Random(seed), bench.engine, "abcd"
    topic, queue = await create_with_history(bench, f"news{suffix}"), await bench.create(f"a{suffix}")

    async def dawdle():
        for _ in range(rng.choice([0, 0, 3, 10, 80])):
            await asyncio.sleep(0)

    def disturb(name):
        call = getattr(engine.store, name)

        async def disturbed(*args):
            await dawdle()
            if rng.random() < 0.03 and name != "append":
                raise StoreUnavailable("down")
            result = await call(*args)
            await dawdle()
            if rng.random() < 0.05:
                raise OutcomeUnknown("lost")
            return result

        monkeypatch.setattr(engine.store, name, disturbed)

    async def repeat(work):
        while True:
            try:
                return await work()
            except CqsError:
                await dawdle()

    async def produce(group):
        for number in range(40):
            body = f"{group}{number}"
            one = Notification(message=body, group=group, dedup_id=body if suffix else None)
            await repeat(lambda one=one: publish(bench, topic, one))

    async def join():
        for _ in range(rng.randrange(600)):
            await asyncio.sleep(0)
        await repeat(lambda: subscribe(bench, topic, queue.name, ReplayPolicy=write_policy()))
        joined = await topics.find(engine, topic.key)
        await repeat(lambda: replays.start_missing(engine, joined))

        async def resume():
            for task in engine.moves.active():
                mover = Mover(engine, task.handle)
                while await take_step(bench, mover):
                    await dawdle()

        await repeat(resume)

    for name in ("append", "save_move_task", "replace_topic"):
        disturb(name)
    work = asyncio.gather(join(), *map(produce, groups))
    while not work.done():
        bench.clock.advance_ms(5)
        await asyncio.sleep(0)
    await work

    stored = sorted([(one.sequence, one.address) async for page in engine.store.scan(queue) for one in page])
    bodies = [one.body for one in await engine.store.read(queue, [address for _, address in stored])]
    for group in groups:
        own, expected = [one for one in bodies if one[0] == group], [f"{group}{number}" for number in range(40)]
        assert (own if suffix else sorted(set(own), key=expected.index)) == expected


@both_kinds
async def test_a_replay_that_ends_in_the_future_delivers_its_messages_before_they_expire(bench, suffix):
    topic = await create_with_history(bench, f"news{suffix}")
    await publish(bench, topic, "old")
    policy = write_policy(until_ms=bench.clock.now_ms() + 3 * DAY_MS)
    queue = await listen(bench, topic, f"a{suffix}", ReplayPolicy=policy)
    mover, got = Mover(bench.engine, bench.engine.moves.active()[0].handle), []
    for body in ("first", "second", "third", "late"):
        for _ in range(10):
            await take_step(bench, mover)
        await publish(bench, topic, body)
        bench.clock.advance_ms(DAY_MS)
        await upkeep.run_round(bench.engine)
        got += await take_bodies(bench, queue)

    assert got == ["old", "first", "second", "third"]
    assert replays.describe_status(await find_subscription(bench, topic)) == "Completed"


async def test_a_retried_publish_does_not_write_its_entry_again(bench, monkeypatch):
    topic = await create_with_history(bench, "news")
    await listen(bench, topic, "a")
    append, written = bench.engine.store.append, []

    async def note(queue, messages):
        written.extend(one.message_id for one in messages if queue.is_history)
        await append(queue, messages)

    monkeypatch.setattr(bench.engine.store, "append", note)
    for attempt in (1, 2):
        (published,) = await publish(bench, topic, "m", invocation=Invocation(bytes(KEY_BYTES), attempt))

    assert written == [published.message_id]
