"""A group of publishes shares a write of a local store, or else a write for each queue. Each call fails alone."""

import asyncio
import json
import threading
from unittest.mock import AsyncMock, patch

import pytest

from cqs.errors import InvalidParameter, OutcomeUnknown, Overloaded, StoreBehind, StoreUnavailable
from cqs.model.filters import documents
from cqs.model.identity import Mode
from cqs.model.topic import CopyOutcome, Notification
from cqs.service import queues
from cqs.service.engine import Tuning
from cqs.service.topics import publish as publishing
from tests.support.engine import make_bench, spy_on_commits
from tests.unit.service.topics.publishing import (
    BASE_URL,
    NOT_FOR_POOLS,
    create_topic,
    listen,
    publish,
    subscribe,
    take_bodies,
)

ORIGIN = publishing.Origin(Mode.OPEN, BASE_URL)


@pytest.fixture
async def bench():
    bench = await make_bench(tuning=Tuning(is_local=True))
    spy_on_commits(bench.store, "append")
    return bench


async def publish_all(bench, topic, *calls, origins=None):
    """Each call is a list of texts."""
    calls = [[Notification(message=text) for text in texts] for texts in calls]
    publishes = list(zip(calls, origins or [ORIGIN] * len(calls), strict=True))
    return await publishing.publish_all(bench.engine, await bench.engine.topics.find(topic.key), publishes)


def only(*words):
    return {"FilterPolicy": json.dumps({"word": words}), "FilterPolicyScope": "MessageBody"}


def say(word):
    return json.dumps({"word": word})


async def test_a_group_is_one_write_and_each_copy_has_the_id_of_its_message(bench):
    topic = await create_topic(bench)
    listeners = [await listen(bench, topic, name) for name in "ab"]

    with patch.object(bench.listener, "published") as reported:
        first, invalid, last = await publish_all(bench, topic, ["a", "b"], ["c", ""], ["d"])

    assert isinstance(invalid, InvalidParameter)
    assert bench.store.append_all.await_count == 1
    assert [call.args[1] for call in reported.call_args_list] == [first, last], "the journal tells batches by this"
    copies = {(c.queue.name, c.message_id, one.notification.message) for one in first + last for c in one.copies}
    assert copies == {(q.name, one.message_id, one.body) for q in listeners for one in await bench.stored(q)}
    assert [await take_bodies(bench, queue) for queue in listeners] == [["a", "b", "d"]] * 2


async def test_each_call_has_its_own_urls_and_shard(bench):
    topic = await create_topic(bench)
    queue = await listen(bench, topic, "a", {"cqs:shards": "8"}, is_raw=False)
    origins = [publishing.Origin(Mode.OPEN, f"http://host-{number % 2}", f"producer-{number}") for number in range(12)]
    coherence = bench.engine.coherence

    with patch.object(coherence, "route", wraps=coherence.route) as route:
        await publish_all(bench, topic, *[[one.base_url] for one in origins], origins=origins)

    assert [call.args[1] for call in route.call_args_list] == [one.producer for one in origins]
    envelopes = [json.loads(body) for body in await take_bodies(bench, queue)]
    assert len(envelopes) == 12
    assert all(one[url].startswith(one["Message"]) for one in envelopes for url in ("SigningCertURL", "UnsubscribeURL"))


async def test_a_raw_copy_is_held_to_the_rules_of_each_queue(bench):
    topic = await create_topic(bench)
    await bench.create("pool", {"cqs:pool": "true"})
    for name in "abcdef":
        await listen(bench, topic, name)
    await subscribe(bench, topic, "pool")

    (published,) = await publish(bench, topic, NOT_FOR_POOLS)

    refused = [one.subscription.endpoint for one in published.copies if one.outcome is not CopyOutcome.DELIVERED]
    assert [arn.split(":")[5] for arn in refused] == ["pool"]


async def test_the_refused_copies_of_a_group_share_a_write(bench):
    topic, dead = await create_topic(bench), await bench.create("dead")
    await subscribe(bench, topic, "gone", dead_letters="dead")

    await publish_all(bench, topic, ["a"], ["b", "c"])

    assert bench.store.append_all.await_count == 1
    assert await take_bodies(bench, dead) == ["a", "b", "c"]


@pytest.mark.parametrize("error", [StoreUnavailable, OutcomeUnknown])
async def test_a_failed_write_fails_all_its_calls(bench, error):
    topic = await create_topic(bench)
    await listen(bench, topic, "a")
    bench.store.append_all.side_effect = error("disk full")

    assert [type(one) for one in await publish_all(bench, topic, ["a"], ["b"])] == [error, error]
    assert not bench.listener.publishes


async def test_a_queue_that_is_deleted_before_the_write_does_not_harm_the_others(bench):
    topic = await create_topic(bench)
    gone, stays = await listen(bench, topic, "gone"), await listen(bench, topic, "stays")

    await asyncio.gather(publish(bench, topic, "one"), queues.delete(bench.engine, gone))

    assert await take_bodies(bench, stays) == ["one"]


async def test_without_a_local_store_each_queue_has_one_write_which_fails_only_its_own_calls():
    bench = await make_bench()
    topic, append = await create_topic(bench), bench.store.append
    await listen(bench, topic, "behind", **only("both", "shed"))
    other = await listen(bench, topic, "other", **only("both", "fine"))

    async def append_to_other(queue, messages):
        if queue.uid != other.uid:
            raise StoreBehind("behind")
        await append(queue, messages)

    bench.store.append = AsyncMock(wraps=append_to_other)

    both, shed, (fine,) = await publish_all(bench, topic, [say("both")], [say("shed")], [say("fine")])

    assert (type(both), type(shed), bench.store.append.await_count) == (OutcomeUnknown, Overloaded, 2)
    assert [one.message_id for one in await bench.stored(other)][1:] == [copy.message_id for copy in fine.copies]
    assert bench.listener.publishes == [fine]


async def test_a_missing_signature_fails_only_the_calls_that_need_one(bench):
    topic = await create_topic(bench)
    raw = await listen(bench, topic, "raw")
    await listen(bench, topic, "wrapped", is_raw=False, **only("signed"))
    bench.store.fail("keep_signing_key", StoreUnavailable("no quorum"))

    signed, _ = await publish_all(bench, topic, [say("signed"), "in its batch"], ["plain"])

    assert isinstance(signed, StoreUnavailable)
    assert await take_bodies(bench, raw) == ["plain"]


async def test_a_costly_call_holds_up_no_other_and_is_served_later(bench, monkeypatch):
    topic, released, read_body = await create_topic(bench), threading.Event(), documents.read_body
    queue, costly = await listen(bench, topic, "a", **only("a")), say("a") + " " * 20_000

    def read_slowly(body):
        assert body != costly or released.wait(20)
        return read_body(body)

    monkeypatch.setattr(documents, "read_body", read_slowly)
    try:
        later, cheap = await publish_all(bench, topic, [costly], [say("a")])
        assert len(cheap) == 1 and await take_bodies(bench, queue) == [say("a")]
    finally:
        released.set()

    assert len(await later) == 1 and await take_bodies(bench, queue) == [costly]
