"""A publish that an SDK retries, on one server and through another node."""

import asyncio
import json

import pytest

from cqs.errors import StoreUnavailable
from cqs.model.invocation import Invocation
from cqs.model.topic import CopyOutcome
from cqs.service.engine import Tuning
from cqs.service.topics import kept
from tests.support import subscribers
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench
from tests.unit.service.topics.publishing import create_topic, listen, publish, subscribe, take_bodies

FIRST, SECOND, THIRD = (Invocation(bytes(range(16)), attempt) for attempt in (1, 2, 3))


@pytest.fixture(params=["one commit", "a write for each queue", "two nodes"])
async def nodes(request):
    """The nodes of the first attempt and of the retries."""
    if request.param == "two nodes":
        return (await two_nodes())[1:3]
    return [await make_bench(tuning=Tuning(is_local=request.param == "one commit"))] * 2


async def attempt(bench, topic, invocation, count=1):
    """Publishes equal messages a moment later, and returns their ids."""
    bench.clock.advance_ms(10)
    return [one.message_id for one in await publish(bench, topic, *["tea"] * count, invocation=invocation)]


async def take_ids(bench, queue):
    return sorted(json.loads(body)["MessageId"] for body in await take_bodies(bench, queue))


async def break_off(bench, topic, failing):
    """Makes a first attempt, whose write to this queue fails."""
    write_path = bench.engine.coherence.write_path
    append = write_path.append_to_store

    async def fail(parts):
        if any(queue.uid == failing.uid for queue, _ in parts):
            raise StoreUnavailable("no replica")
        return await append(parts)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(write_path, "append_to_store", fail)
        with pytest.raises(StoreUnavailable):
            await attempt(bench, topic, FIRST)


async def test_retries_get_the_first_ids_and_store_nothing_although_the_copies_are_deleted(nodes):
    a, b = nodes
    topic = await create_topic(a)
    wrapped, *raw = [await listen(a, topic, name, is_raw=name != "a") for name in "abc"]
    told = await attempt(a, topic, FIRST, 3)
    assert await take_ids(a, wrapped) == told

    assert await attempt(b, topic, SECOND, 3) == await attempt(b, topic, THIRD, 3) == told

    assert [len(await take_bodies(a, queue)) for queue in (wrapped, *raw)] == [0, 3, 3]
    assert b.listener.publishes == (a.listener.publishes[:3] if a is b else [])


@pytest.mark.parametrize("failing", [0, 1])
async def test_a_retry_completes_a_fan_out_under_its_first_id(nodes, failing):
    a, b = nodes
    topic = await create_topic(a)
    queues = [await listen(a, topic, name, is_raw=False) for name in "ab"]
    await publish(b, topic, "makes the queues known")
    for queue in queues:
        await take_bodies(a, queue)
    await break_off(a, topic, queues[failing])

    told = await attempt(b, topic, SECOND)

    assert [await take_ids(a, queue) for queue in queues] == [told, told]


async def test_a_standard_queue_on_a_fifo_topic_gets_one_copy_of_a_publish_that_broke_off(nodes):
    a, b = nodes
    topic = await create_topic(a, "news.fifo")
    standard, fifo = await listen(a, topic, "a"), await listen(a, topic, "b.fifo")
    await break_off(a, topic, await listen(a, topic, "c", {"cqs:shards": "2"}))
    assert await take_bodies(a, standard) == ["tea"]

    await attempt(b, topic, SECOND)

    assert [await take_bodies(a, queue) for queue in (standard, fifo)] == [[], ["tea"]]


async def test_publishes_with_a_constant_invocation_id_are_all_delivered_under_their_own_ids(nodes):
    a, b = nodes
    topic = await create_topic(a)
    queue = await listen(a, topic, "a", is_raw=False)

    told = await attempt(a, topic, FIRST) + await attempt(b, topic, FIRST) + await attempt(b, topic, SECOND)

    assert await take_ids(a, queue) == sorted(set(told)) == told


@pytest.mark.parametrize("attempts", [(FIRST, SECOND), (SECOND, THIRD)])
async def test_each_subscription_has_one_dead_letter_or_kept_copy(nodes, attempts):
    a, b = nodes
    topic, dead_letters = await create_topic(a), await a.create("dead")
    for name in ("gone", "also-gone"):
        await subscribe(a, topic, name, is_raw=False, dead_letters="dead")
    keeping = await subscribe(a, topic, "never-there", is_raw=False)

    told = await attempt(a, topic, attempts[0])

    assert await attempt(b, topic, attempts[1]) == told
    queue = await kept.find_or_create(a.engine, topic, keeping)
    assert (await kept.estimate(b.engine, queue)).count == 1
    assert (await take_ids(a, dead_letters), await take_ids(a, queue)) == (told * 2, told)


async def test_a_webhook_gets_one_copy():
    bench = await make_bench(tuning=subscribers.LOOPBACK)
    topic = await create_topic(bench)
    webhook = await subscribers.subscribe(bench.engine, topic, subscribers.PLAIN)
    (first,) = await publish(bench, topic, "tea", invocation=FIRST)

    assert await attempt(bench, topic, SECOND) == [first.message_id]

    assert first.copies[0].outcome is CopyOutcome.QUEUED
    assert await subscribers.count_backlog(bench.engine, topic, webhook) == 1


async def test_a_retry_does_not_overtake_a_first_attempt_that_has_yet_to_reach_the_queue(monkeypatch):
    bench = await make_bench()
    topic = await create_topic(bench)
    queue = await listen(bench, topic, "a", is_raw=False)
    turns = [0, 100]

    async def sign_slowly_at_first(*_):
        for _ in range(turns.pop()):
            await asyncio.sleep(0)
        return [{}]

    monkeypatch.setattr(bench.engine.signing_keys, "sign", sign_slowly_at_first)

    (first,), (second,) = await asyncio.gather(
        *(publish(bench, topic, "tea", invocation=one) for one in (FIRST, SECOND))
    )

    assert await take_ids(bench, queue) == [first.message_id] == [second.message_id]
    assert not bench.engine.topics.attempt_ends
