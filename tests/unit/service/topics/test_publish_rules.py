"""Which entries of a batch fail alone, and the exact form in which a published message arrives."""

import json

import pytest
from msgspec.structs import replace

from cqs.model import limits
from cqs.model.identity import Mode
from cqs.model.invocation import Invocation
from cqs.model.message import Attribute
from cqs.model.topic import Notification, Published
from cqs.service.topics import undelivered
from cqs.service.topics.publish import Origin, publish_all
from tests.support.engine import make_bench
from tests.unit.service.topics.publishing import BASE_URL, create_topic, listen, publish, subscribe, take_bodies

ATTRIBUTES = (Attribute("n", "Number.price", b"+07.50"), Attribute("b", "Binary", b"\xf0"))


@pytest.fixture
async def bench():
    return await make_bench()


async def publish_batch(bench, topic, texts, attempt=1):
    """Returns the id or the error's reason for each text."""
    bench.clock.advance_ms(10)
    origin = Origin(Mode.OPEN, BASE_URL, invocation=Invocation(bytes(16), attempt), is_batch=True)
    entries = [Notification(message=text) for text in texts]
    (results,) = await publish_all(bench.engine, await bench.engine.topics.find(topic.key), [(entries, origin)])
    return [one.message_id if isinstance(one, Published) else one.reason for one in results]


@pytest.mark.parametrize("texts", [["", "a", "", "", "a", "b", ""], ["", ""]])
@pytest.mark.parametrize("options", [{}, {"FilterPolicy": '{"a": ["b"]}'}])
async def test_the_retry_of_a_partly_refused_batch_has_the_same_answer_and_stores_nothing(bench, texts, options):
    topic = await create_topic(bench)
    queue = await listen(bench, topic, "a", is_raw=False)
    await listen(bench, topic, "b", **options)

    told = await publish_batch(bench, topic, texts)

    assert await publish_batch(bench, topic, texts, attempt=2) == told
    assert [one == "Empty message" for one in told] == [not text for text in texts]
    arrived = [(one["MessageId"], one["Message"]) for one in map(json.loads, await take_bodies(bench, queue))]
    assert sorted(arrived) == sorted((one, text) for one, text in zip(told, texts, strict=True) if text)


@pytest.mark.parametrize(
    ("structure", "message", "text"),
    [
        ("json", '{"default": "a", "sqs": 12}', "12"),
        ("json", '{"default": "a", "sqs": false}', "false"),
        ("json", '{"default": "a", "sqs": ""}', ""),
        ("json", '{"default": "a", "sqs": null}', "a"),
        ("json", '{"default": null, "sqs": []}', "null"),
        ("JSON", '{"default": "a"}', '{"default": "a"}'),
        ("text", "{", "{"),
    ],
)
async def test_the_structure_chooses_the_text(bench, structure, message, text):
    topic = await create_topic(bench)
    queue = await listen(bench, topic, "a", is_raw=False)

    await publish(bench, topic, Notification(message=message, structure=structure, subject=" a\tb "))

    (envelope,) = map(json.loads, await take_bodies(bench, queue))
    assert (envelope["Message"], envelope["Subject"]) == (text, " a\tb ")


async def test_attributes_end_the_envelope_as_they_were_spelled_and_are_normalized_in_a_raw_copy(bench):
    topic = await create_topic(bench)
    raw, wrapped = await listen(bench, topic, "raw"), await bench.create("wrapped")
    subscription = await subscribe(bench, topic, "wrapped", is_raw=False)

    await publish(bench, topic, Notification(message="a", attributes=ATTRIBUTES))

    (copy,), (envelope,) = await bench.stored(raw), await bench.stored(wrapped)
    assert {one.name: one.value for one in copy.attributes} == {"n": b"7.5", "b": b"\xf0"}
    assert envelope.body.splitlines()[-6:] == [
        f'  "UnsubscribeURL" : "{BASE_URL}/?Action=Unsubscribe&SubscriptionArn={topic.arn}:{subscription.id}",',
        '  "MessageAttributes" : {',
        '    "n" : {"Type":"Number.price","Value":"+07.50"},',
        '    "b" : {"Type":"Binary","Value":"8A=="}',
        "  }",
        "}",
    ]


async def test_a_dead_letter_names_its_subscription_however_long_its_attributes_are(bench):
    topic, dead = await create_topic(bench), await bench.create("dead")
    own = [await subscribe(bench, topic, name, is_raw=False, dead_letters="dead") for name in "ab"]
    subscribers = await undelivered.find_subscribers(bench.engine, map(topic.build_arn, own))

    await publish(bench, topic, Notification(message="a", attributes=(Attribute("a", "String", b"x" * 2_000),)))

    owners = [undelivered.find_owner(subscribers, dead, one) for one in await bench.stored(dead)]
    assert {one.subscription.id for one in owners} == {one.id for one in own}


async def test_the_envelope_of_the_largest_message_arrives_in_the_smallest_queue(bench):
    topic = await create_topic(bench, MaximumMessageSize=str(limits.MESSAGE_SIZE_MAX))
    queue, message = await bench.create("small", message_size_max=1_024), '"a' * (limits.MESSAGE_SIZE_MAX // 2)
    await subscribe(bench, topic, "small", is_raw=False)

    await publish(bench, topic, message)

    assert [json.loads(one)["Message"] == message for one in await take_bodies(bench, queue)] == [True]


async def test_a_kept_copy_with_a_number_that_only_an_earlier_release_took_can_be_sent_again(bench):
    topic, queue = await create_topic(bench), await bench.create("orders")
    subscriber = undelivered.Subscriber(topic, await subscribe(bench, topic, "orders"))
    await publish(bench, topic, "text")
    (received,) = await bench.receive(queue)
    held = replace(received.message, attributes=(Attribute("n", "Number", b"1e126"),))

    assert subscriber.restore(bench.engine, queue, held).attributes == held.attributes
