"""Topics on two nodes. Unless a test says so, no heartbeat tells one node what the other did."""

import asyncio
import json
from unittest.mock import patch

import pytest

from cqs.errors import NotFound, OutcomeUnknown, StoreUnavailable
from cqs.model.identity import Mode
from cqs.model.topic import CopyOutcome
from cqs.service import queues
from cqs.service.topics import subscriptions, topics
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench
from tests.unit.service.topics.publishing import create_topic, listen, publish, subscribe, take_bodies


@pytest.fixture
async def parts():
    """Nodes a and b, a queue, and a topic without subscriptions. Both nodes know both."""
    town, a, b, queue = await two_nodes()
    topic = await create_topic(a)
    await publish(b, topic, "to nobody")
    return town, a, b, queue, topic


async def test_each_change_counts_at_once_on_the_other_node(parts):
    _, a, b, queue, topic = parts
    subscription = await subscribe(a, topic, queue.name)
    await publish(b, topic, "subscribed")
    await subscriptions.set_attributes(a.engine, topic, subscription.id, {"FilterPolicy": '{"a": [1]}'})
    await publish(b, topic, "filtered")
    await subscriptions.set_attributes(a.engine, topic, subscription.id, {"FilterPolicy": "{}"})
    await publish(b, topic, "unfiltered")
    await subscriptions.unsubscribe(a.engine, topic, subscription.id)
    await publish(b, topic, "unsubscribed")
    assert sorted(await take_bodies(a, queue)) == ["subscribed", "unfiltered"]
    await topics.delete(a.engine, topic)
    assert await topics.find(b.engine, topic.key) is None


async def test_concurrent_publishes_share_their_reads_of_the_topics_version(parts):
    _, _, b, _, topic = parts
    b.store.slow("read_topic_version")
    with patch.object(b.store, "read_topic_version", wraps=b.store.read_topic_version) as read:
        await asyncio.gather(*(publish(b, topic, str(number)) for number in range(20)))
    assert read.call_count == 2


async def test_a_new_topic_of_the_same_name_is_another_topic(parts):
    _, a, b, queue, topic = parts
    await subscribe(b, topic, queue.name)
    await topics.delete(a.engine, topic)
    new = await create_topic(a)
    with pytest.raises(NotFound):
        await subscribe(b, topic, queue.name)
    await topics.delete(b.engine, topic)
    assert await topics.find(b.engine, topic.key) == new


async def test_concurrent_subscriptions_are_all_kept_and_each_once(parts):
    town, a, b, _, topic = parts
    town.store.slow("read_topic", "read_topic_version", "replace_topic")
    calls = [subscribe(node, topic, name) for node, names in ((a, "sabcdefg"), (b, "shijklmn")) for name in names]
    answers = {one.id for one in await asyncio.gather(*calls)}
    assert len(answers) == 15
    for node in (a, b):
        assert {one.id for one in (await topics.find(node.engine, topic.key)).subscriptions} == answers


async def test_concurrent_creations_give_one_topic(parts):
    town, a, b, _, _ = parts
    town.store.slow("read_topic", "replace_topic")
    one, other = await asyncio.gather(create_topic(a, "new"), create_topic(b, "new"))
    assert one == other


@pytest.mark.parametrize("is_done", [False, True])
async def test_after_a_change_in_doubt_a_single_node_goes_by_the_store(is_done):
    bench = await make_bench()
    topic = await create_topic(bench)
    bench.store.fail("replace_topic", OutcomeUnknown("timeout"), is_done=is_done)
    with pytest.raises(OutcomeUnknown):
        await subscribe(bench, topic, "a")
    assert len((await topics.find(bench.engine, topic.key)).subscriptions) == is_done


@pytest.mark.parametrize("call", ["read_topic_version", "read_topic", "find"])
async def test_a_failed_read_fails_the_publish_and_drops_nothing(parts, call):
    town, a, b, _, topic = parts
    queue = await listen(a, topic, "just-created")
    town.store.fail(call, StoreUnavailable("no quorum"))
    with pytest.raises(StoreUnavailable):
        await publish(b, topic, "one")
    await publish(b, topic, "one")
    assert await take_bodies(a, queue) == ["one"]


@pytest.mark.parametrize("is_created_again", [False, True])
@pytest.mark.parametrize(
    ("kind", "name", "tags"),
    [("", "a", {}), (".fifo", "a", {}), (".fifo", "a.fifo", {}), (".fifo", "a", {"cqs:shards": "2"})],
)
async def test_a_queue_that_the_other_node_deleted_is_gone_or_new(parts, kind, name, tags, is_created_again):
    town, a, b, _, _ = parts
    topic, dead = await create_topic(a, f"sport{kind}"), await a.create(f"dead{kind}")
    queue = await listen(a, topic, name, tags, dead_letters=dead.name)
    await publish(b, topic, "before")
    await queues.delete(a.engine, queue)
    queue = await a.create(name, tags) if is_created_again else dead
    await publish(b, topic, "after")
    await town.pass_ms(1_000)
    assert await take_bodies(a, queue) == ["after"]


async def test_a_queue_takes_what_the_other_node_just_let_it_take(parts):
    town, a, b, _, topic = parts
    queue = await listen(a, topic, "guarded")
    await town.beat()

    statement = {"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": "sqs:SendMessage"}
    policy = json.dumps({"Statement": [statement | {"Resource": queue.arn}]})
    await queues.change_settings(a.engine, queue, {"policy": policy})
    (published,) = await publish(b, topic, "allowed", mode=Mode.ENFORCED)
    assert [copy.outcome for copy in published.copies] == [CopyOutcome.DELIVERED]


async def test_a_fifo_topic_has_one_window_and_one_order_on_both_nodes(parts):
    town, a, b, standard, _ = parts
    topic = await create_topic(a, "news.fifo")
    queue = await listen(a, topic, "a.fifo")
    await subscribe(a, topic, standard.name)
    town.store.slow("claim", "append", "confirm")
    await asyncio.gather(publish(a, topic, "one"), publish(b, topic, "one"))
    await publish(b, topic, "two")
    await publish(a, topic, "three", "two")
    assert await take_bodies(a, queue) == ["one", "two", "three"]
    assert sorted(await take_bodies(a, standard)) == ["one", "three", "two"]


async def test_both_nodes_sign_with_one_key(parts):
    _, a, b, _, _ = parts
    one, other = await asyncio.gather(a.engine.signing_keys.find_or_create(), b.engine.signing_keys.find_or_create())
    assert (one.certificate, await one.sign(["text"], "2")) == (other.certificate, await other.sign(["text"], "2"))
