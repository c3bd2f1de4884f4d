"""Declared topics: created, updated to the file's settings, otherwise unchanged, or rejected with their place."""

import asyncio
import json
from dataclasses import replace

import pytest

from cqs.config.queues import read_queues
from cqs.config.topics import read_topics
from cqs.errors import ConfigError
from cqs.model import limits
from cqs.model.identity import Caller
from cqs.server.runtime import declared_queues, declared_topics
from cqs.service.topics import subscriptions
from cqs.service.topics.registry import TopicRegistry, VersionCheck
from tests.support.engine import ACCOUNT, make_bench
from tests.unit.server.runtime.declared_topics import TOPIC, declare

SUBSCRIPTION = f'{TOPIC}[[topic.subscription]]\nqueue = "a"\n'
FULL = """
[[topic]]
name = "t"
attributes = { DisplayName = "Größe", MaximumMessageSize = 2048 }
tags = { team = "shop" }
[[topic.subscription]]
queue = "a"
filter = { order.total = [{ numeric = [">", 1.5] }] }
filter_on = "body"
raw = true
dead_letter = "b"
[[topic.subscription]]
queue = "b"
filter = '{"kind": [null]}'
"""


@pytest.fixture
async def engine():
    engine = (await make_bench()).engine
    await declared_queues.declare(engine, read_queues([{"name": n} for n in ("a", "b", "c.fifo")], "", ACCOUNT))
    return engine


async def test_topic_is_made_and_a_second_start_writes_nothing(engine):
    topic, subscribed = await declare(engine, FULL)

    a, b = subscribed["a"], subscribed["b"]
    assert (topic.attributes["DisplayName"], topic.message_size_max, topic.tags) == ("Größe", 2048, {"team": "shop"})
    assert json.loads(a.filter_policy) == {"order": {"total": [{"numeric": [">", 1.5]}]}}
    assert (a.is_raw, a.is_body_filtered, a.dead_letter_arn) == (True, True, b.endpoint)
    assert (b.is_raw, b.is_body_filtered, b.filter_policy) == (False, False, '{"kind": [null]}')
    assert (await declare(engine, FULL))[0] == topic


async def test_what_the_file_says_is_applied_and_the_rest_stays(engine):
    _, before = await declare(engine, FULL)

    topic, after = await declare(
        engine,
        TOPIC + 'attributes = { DisplayName = "new" }\ntags = { more = 1 }\n'
        'subscription = [{ queue = "a", filter = {}, dead_letter = "" }]',
    )

    assert (topic.attributes["DisplayName"], topic.message_size_max, len(topic.tags)) == ("new", 2048, 2)
    a = after["a"]
    assert (a.id, a.is_raw, a.filter_policy, a.dead_letter_arn) == (before["a"].id, True, "", "")
    assert after["b"] == before["b"]


async def test_name_makes_a_fifo_topic(engine):
    for _ in range(2):
        topic, subscribed = await declare(engine, '[[topic]]\nname = "t.fifo"\nsubscription = [{ queue = "c.fifo" }]')

    assert (topic.is_fifo, list(subscribed)) == (True, ["c.fifo"])


async def test_nodes_that_start_together_make_each_subscription_once(engine, monkeypatch):
    write, applied = engine.store.replace_topic, []

    async def write_late(old, new):
        await asyncio.sleep(0)
        applied.append(await write(old, new))
        return applied[-1]

    monkeypatch.setattr(engine.store, "replace_topic", write_late)
    nodes = [replace(engine) for _ in range(4)]
    for node in nodes:
        object.__setattr__(node, "topics", TopicRegistry(engine.store, engine.rng, VersionCheck(engine.store)))

    await asyncio.gather(*(declare(node, FULL) for node in nodes))

    (topic,) = await engine.store.list_topics()
    assert (len(topic.subscriptions), applied.count(True)) == (2, 3)
    assert False in applied


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ('[topic]\nname = "t"', r"topic: .* expected \[\[topic\]\], in double brackets"),
        ('[[topic]]\nname = "a b"', "topic number 1: name 'a b' .* expected 1 to 256"),
        (TOPIC + TOPIC, "topic 't': declared twice"),
        (TOPIC + "subscriptions = []", "topic 't': no such key subscriptions .* did you mean subscription"),
        (TOPIC + 'subscription = ["a"]', r"topic 't', subscription: .* expected \[\[topic.subscription\]\]"),
        (TOPIC + "subscription = [{ raw = true }]", "topic 't', subscription number 1: queue None"),
        (TOPIC + 'attributes = { FifoTopic = "true" }', "topic 't': .*Topic Name: .* ends in .fifo"),
        (TOPIC + "attributes = { Colour = 1 }", "topic 't': .*Unknown attribute Colour"),
        (TOPIC + 'subscription = [{ queue = "x" }]', "topic 't', subscription 'x': .* no queue 'x'; declare it"),
        (TOPIC + 'subscription = [{ queue = "c.fifo" }]', "topic 't', subscription 'c.fifo': .*FIFO"),
        (SUBSCRIPTION + '[[topic.subscription]]\nqueue = "a"', "topic 't', subscription 'a': declared twice"),
        (SUBSCRIPTION + "port = 1", r"topic 't', subscription 'a': port .* above the first \[\[topic\]\]"),
        (SUBSCRIPTION + 'raw = "yes"', "topic 't', subscription 'a': raw = 'yes' .* true or false"),
        (SUBSCRIPTION + 'filter_on = "body"', "topic 't', subscription 'a': filter_on .* needs filter"),
        (SUBSCRIPTION + "filter = { day = [2024-01-01] }", "topic 't', subscription 'a': filter = .* a table, or JSON"),
        (SUBSCRIPTION + 'filter = { kind = "x" }', "topic 't', subscription 'a': .*FilterPolicy"),
        (SUBSCRIPTION + 'dead_letter = "x"', "topic 't', subscription 'a': .* no queue 'x'"),
    ],
)
async def test_mistake_is_one_line_that_names_its_place(engine, text, told):
    with pytest.raises(ConfigError, match=f"^{told}") as raised:
        await declare(engine, text)

    assert "file q.toml" in str(raised.value) and "\n" not in str(raised.value)


async def test_account_that_fills_a_topic_with_subscriptions_stops_no_start(engine, monkeypatch):
    monkeypatch.setattr(limits, "SUBSCRIPTIONS_MAX", 1)
    topic, _ = await declare(engine, '[[topic]]\nname = "t"')
    theirs = subscriptions.draft(engine, topic, Caller(account="222233334444"), "arn:aws:sqs:x:222233334444:q", {})
    await subscriptions.subscribe(engine, topic, theirs)
    wanted = [{"name": name, "subscription": [{"queue": "a"}]} for name in "tu"]
    refused = []

    await declared_topics.declare(engine, read_topics(wanted, "", ACCOUNT), ACCOUNT, refused)

    assert [text.partition(":")[0] for text in refused] == ["topic 't', subscription 'a'"]
    assert [len(one.subscriptions) for one in await engine.store.list_topics()] == [1, 1]
    await subscriptions.unsubscribe(engine, topic, theirs.id)
    wanted[0]["subscription"] = [{"queue": "missing"}]
    with pytest.raises(ConfigError, match="no queue 'missing'"):
        await declared_topics.declare(engine, read_topics(wanted, "", ACCOUNT), ACCOUNT, refused)
