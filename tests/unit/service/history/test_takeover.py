"""What a replay does after a step has failed, or another node has run it."""

import asyncio

import pytest
from msgspec.structs import replace

from cqs.errors import OutcomeUnknown
from cqs.model.history import Stage
from cqs.model.topic import Notification
from cqs.service.history.delivery import ATOMIC_BYTES_MAX, ATOMIC_COUNT_MAX
from cqs.service.moves import runner
from cqs.service.moves.runner import Mover
from cqs.service.topics import topics
from tests.support.engine import make_bench
from tests.unit.service.history.replaying import create_with_history, finish_replays, take_step, write_policy
from tests.unit.service.topics.publishing import listen, publish, take_bodies


@pytest.fixture
async def bench():
    return await make_bench()


async def begin(bench, bodies):
    topic = await create_with_history(bench)
    for body in bodies:
        await publish(bench, topic, Notification(message=body, group="g", dedup_id=body.strip()))
    queue = await listen(bench, topic, "a.fifo", ReplayPolicy=write_policy())
    return topic, queue, bench.engine.moves.active()[0].handle


@pytest.mark.parametrize(("count", "size"), [(2 * ATOMIC_COUNT_MAX, 1), (4, ATOMIC_BYTES_MAX // 3)])
async def test_a_large_send_of_which_only_the_end_is_stored_changes_no_order(bench, monkeypatch, count, size):
    bodies = [str(number).ljust(size) for number in range(count)]
    _, queue, handle = await begin(bench, bodies)
    store, append, mover = bench.engine.store, bench.engine.store.append, Mover(bench.engine, handle)

    async def append_in_part(target, messages):
        is_split = len(messages) > ATOMIC_COUNT_MAX or sum(len(one.body) for one in messages) > ATOMIC_BYTES_MAX
        await append(target, messages[1:] if is_split else [])
        raise OutcomeUnknown("The store did not answer.")

    with monkeypatch.context() as patch:
        patch.setattr(store, "append", append_in_part)
        with pytest.raises(OutcomeUnknown):
            while await take_step(bench, mover):
                pass
    await finish_replays(bench)
    await bench.repair()

    assert [one.strip() for one in await take_bodies(bench, queue)] == [one.strip() for one in bodies]


async def test_publishes_do_not_wait_for_the_backlog_that_grew_before_a_takeover(bench):
    topic, queue, handle = await begin(bench, ["old"])
    mover = Mover(bench.engine, handle)
    while not bench.engine.moves.get(handle).moved:
        await take_step(bench, mover)
    await publish(bench, topic, "new")
    bench.clock.advance_ms(60_000)

    mover = Mover(bench.engine, handle)
    while (await topics.find(bench.engine, topic.key)).subscriptions[0].replay.stage is Stage.READING:
        await take_step(bench, mover)

    assert await take_bodies(bench, queue) == ["old", "new"]


async def test_a_new_leader_goes_on_from_the_stored_position_even_if_it_knew_a_later_one(bench):
    _, _, handle = await begin(bench, ["old"])
    await take_step(bench, Mover(bench.engine, handle))
    task = bench.engine.moves.get(handle)
    bench.engine.moves.put(replace(task, replay=replace(task.replay, start_id="later")))

    await runner._begin(bench.engine, handle)

    assert bench.engine.moves.get(handle) == task


async def test_a_publish_that_waits_for_a_subscriber_to_join_is_delivered_once_after_a_takeover(bench):
    topic, queue, handle = await begin(bench, ["old"])
    mover = Mover(bench.engine, handle)
    while (await topics.find(bench.engine, topic.key)).subscriptions[0].replay.stage is Stage.READING:
        await take_step(bench, mover)
    waiting = asyncio.create_task(publish(bench, topic, "waiting"))
    for _ in range(20):
        await asyncio.sleep(0)
    assert not waiting.done()

    await runner._begin(bench.engine, handle)
    await finish_replays(bench)
    bench.clock.advance_ms(1_000)
    await waiting
    await publish(bench, topic, "new")

    assert await take_bodies(bench, queue) == ["old", "waiting", "new"]
