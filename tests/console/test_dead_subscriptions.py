"""The dead-letter queue of a subscription is known as one, in the console and in the metrics."""

import json

import pytest

from cqs.model.queue import QueueName, Redrive
from cqs.node import statistics
from cqs.node.dead_letter_queues import build_loop, is_dead_letter_queue
from cqs.service import queues
from tests.console.dead_letter_helpers import DEAD
from tests.console.pages import words
from tests.console.topic_helpers import EVENTS, OTHER, make_topic
from tests.support.engine import make_bench

pytestmark = pytest.mark.slow


async def subscribe(engine, dead):
    policy = json.dumps({"deadLetterTargetArn": dead.arn})
    return await make_topic(engine, "events", {"gone": {"RedrivePolicy": policy}})


async def test_dead_letters_raise_the_alarm_and_lead_to_their_subscription(desk):
    engine, dead = desk.bench.engine, await desk.bench.create("dead")
    topic = await subscribe(engine, dead)
    await desk.bench.send(dead, "one", "two")

    assert "dead: 2 dead letters" in await words(desk)
    assert [depth.name.name for depth in (await statistics.snapshot(engine)).depths if depth.is_dead_letter] == ["dead"]
    assert "topic events" in (await desk.get("/dead-letters")).words
    assert "dead-letter queue" in (await desk.get("/queues?kind=dead_letter")).words
    assert "Dead letters of topics events" in (await desk.get(DEAD)).words
    redrive = f"{EVENTS}/kept?id={topic.subscriptions[0].id}"
    page = await desk.get(f"{DEAD}/dead-letters")
    assert redrive in page.text and "No dead-letter queue" not in page.words

    await desk.bench.create("orders", redrive=Redrive(dead.arn, 3))
    assert redrive in (await desk.get(f"{DEAD}/dead-letters")).text


async def test_queue_is_ordinary_again_once_the_topic_is_deleted():
    bench = await make_bench()
    dead = await bench.create("dead")
    topic = await subscribe(bench.engine, dead)

    await bench.engine.topics.edit(topic.key, lambda _: None)

    assert not is_dead_letter_queue(bench.engine, dead)


async def test_node_learns_of_changes_through_others_from_the_store():
    first = await make_bench()
    dead = await first.create("dead")
    topic = await subscribe(first.engine, dead)
    second = await make_bench(store=first.store, clock=first.clock)

    await build_loop(second.engine).step()
    assert is_dead_letter_queue(second.engine, dead)

    await first.engine.topics.edit(topic.key, lambda _: None)
    await build_loop(second.engine).step()
    assert not is_dead_letter_queue(second.engine, dead)


async def test_read_of_the_store_does_not_undo_a_subscription_made_meanwhile(monkeypatch):
    bench = await make_bench()
    dead = await bench.create("dead")

    async def list_none_and_subscribe():
        await subscribe(bench.engine, dead)
        return []

    monkeypatch.setattr(bench.store, "list_topics", list_none_and_subscribe)
    await build_loop(bench.engine).step()

    assert is_dead_letter_queue(bench.engine, dead)


async def test_stranger_cannot_make_a_queue_a_dead_letter_queue():
    bench = await make_bench()
    foreign = await queues.create(bench.engine, QueueName(OTHER, "orders"), {}, {})

    await subscribe(bench.engine, foreign)

    assert not is_dead_letter_queue(bench.engine, foreign)
