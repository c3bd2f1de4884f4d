"""A publish to a standard topic, on one node."""

import asyncio
import json
from base64 import b64decode
from hashlib import md5
from unittest import mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding

from cqs.errors import InvalidParameter, OutcomeUnknown, ServiceUnavailable, StoreUnavailable, SubscriptionLimitExceeded
from cqs.model import limits
from cqs.model.filters import conditions
from cqs.model.identity import Mode
from cqs.model.message import Attribute
from cqs.model.topic import CopyOutcome, Notification
from cqs.service import queues
from cqs.service.engine import Tuning
from cqs.service.topics import fan_out, signing, topics
from cqs.store.sqlite.store import SqliteStore
from cqs.testing.clock import ManualClock
from tests.support.engine import make_bench
from tests.support.moves import redrive
from tests.unit.service.topics.publishing import (
    NOT_FOR_POOLS,
    create_topic,
    listen,
    publish,
    recover,
    subscribe,
    take_bodies,
)

KINDS = {
    "standard": {},
    "pool": {"cqs:pool": "true"},
    "sharded": {"cqs:shards": "3"},
    "single": {"cqs:delivery": "single"},
}


@pytest.fixture(params=["a write for each queue", "one commit"])
async def bench(request):
    return await make_bench(tuning=Tuning(is_local=request.param == "one commit"))


@pytest.fixture
async def topic(bench):
    return await create_topic(bench)


@pytest.mark.parametrize("name", ["news", "news.fifo"])
async def test_every_kind_of_queue_has_its_copies_after_a_restart(bench, name):
    topic = await create_topic(bench, name)
    listeners = [await listen(bench, topic, kind, tags) for kind, tags in KINDS.items()]
    published = await publish(bench, topic, "one", "two")
    for queue in listeners:
        copies = [copy for one in published for copy in one.copies if copy.queue.name == queue.name]
        assert {copy.message_id for copy in copies} == {one.message_id for one in await bench.stored(queue)}
    bench = await bench.restart()
    await publish(bench, topic, "three")
    assert [sorted(await take_bodies(bench, queue)) for queue in listeners] == [["one", "three", "two"]] * 4


@pytest.mark.parametrize(("name", "grouped"), [("news", {*KINDS}), ("news.fifo", {"pool"})])
@pytest.mark.parametrize("route", ["delivered", "dead letter", "redriven"])
async def test_a_fifo_topic_gives_no_group_to_a_standard_queue_unless_it_is_a_pool(bench, name, grouped, route):
    topic, groups = await create_topic(bench, name), {}
    for kind, tags in KINDS.items():
        options = {"dead_letters": kind} if route == "dead letter" else {}
        subscription = await subscribe(bench, topic, f"gone-{kind}" if options else kind, **options)
        message = Notification(message="x", group="g", dedup_id=kind if topic.is_fifo else None)
        if route == "redriven":
            await publish(bench, topic, message)
            queue = await bench.create(kind, tags)
            await redrive(recover(bench, topic, subscription))
        else:
            queue = await bench.create(kind, tags)
            await publish(bench, topic, message)
        (stored,) = await bench.stored(queue)
        groups[kind] = stored.group or None

    assert groups == {kind: "g" if kind in grouped else None for kind in KINDS}


async def test_each_message_of_a_batch_is_filtered(bench, topic, monkeypatch):
    monkeypatch.setattr(fan_out, "JOBS_MAX", 2)
    listeners = [
        await listen(bench, topic, "all"),
        await listen(bench, topic, "attribute", FilterPolicy='{"a": ["x"]}'),
        await listen(bench, topic, "body", FilterPolicy='{"a": ["x"]}', FilterPolicyScope="MessageBody"),
    ]
    marked = Notification(message="marked", attributes=(Attribute("a", "String", b"x"),))
    published = await publish(bench, topic, marked, '{"a": "x"}', "plain")
    assert [len(one.copies) for one in published] == [2, 2, 1]
    assert bench.listener.publishes == published
    received = [sorted(await take_bodies(bench, queue)) for queue in listeners]
    assert received == [["marked", "plain", '{"a": "x"}'], ["marked"], ['{"a": "x"}']]


async def test_a_policy_is_parsed_once_however_often_its_topic_is_used_and_changed(bench, topic, request):
    with mock.patch.object(conditions, "parse", wraps=conditions.parse) as parse:
        await listen(bench, topic, "a", FilterPolicy=json.dumps({"a": [request.node.name]}))
        for name in "bc":
            await publish(bench, topic, "one")
            await listen(bench, topic, name)
    assert parse.call_count == 1


async def test_a_refused_message_goes_to_the_dead_letter_queue_or_is_kept(bench, topic):
    pool, dead = await bench.create("pool", {"cqs:pool": "true"}), await bench.create("dead")
    await subscribe(bench, topic, "pool", dead_letters="dead")
    await subscribe(bench, topic, "gone", dead_letters="dead")
    await subscribe(bench, topic, "gone-alone")
    await subscribe(bench, topic, "gone-twice", dead_letters="gone")
    await subscribe(bench, topic, "gone-to-pool", dead_letters="pool")
    published = await publish(bench, topic, NOT_FOR_POOLS, "good")
    outcomes = [{copy.subscription.endpoint.split(":")[5]: copy.outcome for copy in one.copies} for one in published]
    gone = {"gone": CopyOutcome.DEAD_LETTERED, "gone-alone": CopyOutcome.KEPT, "gone-twice": CopyOutcome.KEPT}
    assert outcomes == [
        gone | {"pool": CopyOutcome.DEAD_LETTERED, "gone-to-pool": CopyOutcome.KEPT},
        gone | {"pool": CopyOutcome.DELIVERED, "gone-to-pool": CopyOutcome.DEAD_LETTERED},
    ]
    assert all(bool(copy.reason) == (copy.outcome is not CopyOutcome.DELIVERED) for copy in published[1].copies)
    assert sorted(await take_bodies(bench, dead)) == ["bad", "bad", "good"]
    assert [one.body for one in await bench.stored(pool)] == ["good", "good"]


async def test_a_dead_letter_queue_has_to_allow_the_topic_too(bench, topic):
    listeners = [await bench.create("dead"), await listen(bench, topic, "a", dead_letters="dead")]
    (published,) = await publish(bench, topic, "one", mode=Mode.ENFORCED)
    assert [copy.outcome for copy in published.copies] == [CopyOutcome.KEPT]
    assert [await bench.stored(queue) for queue in listeners] == [[], []]


async def test_a_queue_that_was_deleted_counts_as_gone(bench, topic):
    dead, queue = await bench.create("dead"), await listen(bench, topic, "a", dead_letters="dead")
    await queues.delete(bench.engine, queue)
    await publish(bench, topic, "one")
    assert await take_bodies(bench, dead) == ["one"]


@pytest.mark.parametrize(
    ("error", "is_done"), [(StoreUnavailable, False), (OutcomeUnknown, False), (OutcomeUnknown, True)]
)
@pytest.mark.parametrize("after", range(5))
async def test_a_failed_write_fails_the_publish_and_the_repeat_reaches_all(bench, topic, error, is_done, after):
    listeners = [await listen(bench, topic, kind, tags, dead_letters="unused") for kind, tags in KINDS.items()]
    unused = await bench.create("unused")
    listeners.append(await bench.create("dead"))
    await subscribe(bench, topic, "gone", dead_letters="dead")
    bench.store.fail("append", error("disk full"), after=after, is_done=is_done)
    with pytest.raises(error):
        await publish(bench, topic, "one")
    assert not bench.listener.publishes
    await publish(bench, topic, "one")
    assert [{one.body for one in await bench.stored(queue)} for queue in listeners] == [{"one"}] * 5
    assert not await bench.stored(unused)


async def test_one_failed_shard_fails_the_publish(bench, topic):
    await listen(bench, topic, "a", {"cqs:pool": "true", "cqs:shards": "4"}, dead_letters="dead")
    bench.store.fail("append", StoreUnavailable("disk full"))
    with pytest.raises(ServiceUnavailable):
        await publish(bench, topic, *[Notification(message="m", group=str(number)) for number in range(10)])


async def test_a_topic_has_a_limited_number_of_subscriptions(bench, topic, monkeypatch):
    monkeypatch.setattr(limits, "SUBSCRIPTIONS_MAX", 2)
    monkeypatch.setattr(limits, "FEW_SUBSCRIPTIONS_MAX", 1)
    few = [await create_topic(bench, "a.fifo"), await create_topic(bench, "large", MaximumMessageSize="262145")]
    await subscribe(bench, topic, "a")
    for one in (topic, *few):
        last = await subscribe(bench, one, "b")
        assert await subscribe(bench, one, "b") == last
        with pytest.raises(SubscriptionLimitExceeded):
            await subscribe(bench, one, "c")
    with pytest.raises(InvalidParameter, match="at most 1 subscriptions"):
        await topics.set_attributes(bench.engine, topic, {"MaximumMessageSize": "262145"})


async def test_the_copies_of_one_call_have_a_limited_size(bench, topic, monkeypatch):
    monkeypatch.setattr(limits, "FAN_OUT_BYTES_MAX", 200)
    queue = await listen(bench, topic, "a")
    await listen(bench, topic, "b")
    await listen(bench, topic, "unmatched", FilterPolicy='{"a": [1]}')
    with pytest.raises(InvalidParameter, match="202 bytes"):
        await publish(bench, topic, "x" * 50, "x" * 51)
    assert not await bench.stored(queue)
    await publish(bench, topic, "x" * 50, "x" * 50)
    await listen(bench, topic, "wrapped", is_raw=False)
    with pytest.raises(InvalidParameter, match="its copies would have"):
        await publish(bench, topic, "\x01" * 40)


async def test_a_longer_text_for_webhooks_does_not_hide_a_larger_one_for_queues(bench, topic, monkeypatch):
    monkeypatch.setattr(limits, "FAN_OUT_BYTES_MAX", 200)
    await listen(bench, topic, "a")
    texts = json.dumps({"default": "😀" * 51, "http": "x" * 52})

    with pytest.raises(InvalidParameter, match="204 bytes"):
        await publish(bench, topic, Notification(message=texts, structure="json"))


async def test_a_message_is_signed_once_for_all_envelopes_and_never_for_raw_copies(bench, topic):
    raw = await listen(bench, topic, "raw")
    wrapped = [await listen(bench, topic, name, is_raw=False, FilterPolicy='{"a": ["x"]}') for name in "ab"]
    await publish(bench, topic, "raw only")
    assert await bench.engine.signing_keys.find() is None

    text = 'a "text" é \x01 \uffff 😀'
    attributes = (Attribute("a", "String", b"x"), Attribute("b", "Binary", b"\xff"))
    notification = Notification(message=text, subject="s", attributes=attributes)
    bench.store.fail("keep_signing_key", OutcomeUnknown("timeout"), after=1, is_done=True)
    with pytest.raises(OutcomeUnknown):
        await publish(bench, topic, notification)
    with mock.patch.object(signing.SigningKey, "sign", autospec=True, side_effect=signing.SigningKey.sign) as sign:
        published, _ = await publish(bench, topic, notification, "raw too")
    assert [len(call.args[1]) for call in sign.call_args_list] == [1]
    assert sorted(await take_bodies(bench, raw)) == ["raw only", "raw too"]  # A queue refuses these characters.

    certificate = x509.load_pem_x509_certificate((await bench.engine.signing_keys.find()).certificate.encode())
    urls = set()
    for queue in wrapped:
        (message,) = await bench.stored(queue)
        assert message.md5 == md5(message.body.encode()).digest()
        envelope = json.loads(message.body)
        assert (envelope["Message"], envelope["MessageId"]) == (text, published.message_id)
        assert envelope["MessageAttributes"]["b"] == {"Type": "Binary", "Value": "/w=="}
        names = ("Message", "MessageId", "Subject", "Timestamp", "TopicArn", "Type")
        signed = "".join(f"{name}\n{envelope[name]}\n" for name in names).encode()
        certificate.public_key().verify(b64decode(envelope["Signature"]), signed, padding.PKCS1v15(), hashes.SHA1())
        urls.add(envelope["UnsubscribeURL"])
    assert len(urls) == 2


async def test_a_publish_to_twenty_queues_is_one_commit(tmp_path):
    clock = ManualClock()
    bench = await make_bench(store=SqliteStore(tmp_path, clock), clock=clock)
    try:
        topic = await create_topic(bench)
        listeners = [await listen(bench, topic, f"q{number}") for number in range(20)]
        commits = []
        bench.store.executors.commits.observers.append(lambda jobs, *_: commits.append(jobs))
        for count, text in enumerate(("to idle queues", "to active ones"), 1):
            await publish(bench, topic, text)
            assert len(commits) == count
        assert [len(await bench.stored(queue)) for queue in listeners] == [2] * 20
    finally:
        await bench.store.close()


async def test_copies_on_their_way_to_the_store_are_bounded_in_bytes_over_all_calls(bench):
    topic, held, most, stored = await create_topic(bench), 0, 0, 0
    for number in range(20):
        await listen(bench, topic, f"queue-{number}")
    append = bench.store.append

    async def append_slowly(queue, messages):
        nonlocal held, most, stored
        held += sum(one.size for one in messages)
        most, stored = max(most, held), stored + len(messages)
        for _ in range(50):
            await asyncio.sleep(0)
        held -= sum(one.size for one in messages)
        return await append(queue, messages)

    bench.store.append = append_slowly
    await asyncio.gather(*[publish(bench, topic, "x" * 250_000) for _ in range(40)])

    assert stored == 800
    assert most <= 32 << 20
