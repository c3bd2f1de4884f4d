"""SNS's answers, word for word."""

from __future__ import annotations

from urllib.parse import urlencode

import pytest

from tests.protocol.world import form_request, make_world
from tests.unit.api.sns_wire import build_form, parse_reply

TOPIC = "arn:aws:sns:us-east-1:000000000000:events"
QUEUE = "arn:aws:sqs:us-east-1:000000000000:orders"
ON_TOPIC = {"TopicArn": TOPIC}
TAGS = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]
BAD_ID = "The Id of a batch entry in the batch request "
NULL = "1 validation error detected: Value null at '{}' failed to satisfy constraint: Member must not be null"
UNTYPED = {"Message": "x", "MessageAttributes": {"Kind": {"StringValue": "x"}}}


async def call_sns(world, action, **given):
    request = form_request(urlencode(build_form(action, **given)).encode())
    return parse_reply(action, await world.dispatcher.dispatch(request))


def to_setting(name, value):
    return ON_TOPIC | {"AttributeName": name, "AttributeValue": value}


def to_batch(**second):
    return ON_TOPIC | {"PublishBatchRequestEntries": [{"Id": "a", "Message": "x"}, {"Message": "x"} | second]}


@pytest.fixture
async def world():
    world = await make_world()
    await call_sns(world, "CreateTopic", Name="events", Tags=TAGS)
    return world


@pytest.mark.parametrize(
    ("action", "given", "reason"),
    [
        ("CreateTopic", {"Name": "plain", "Attributes": {"FifoTopic": "true"}}, "Topic Name"),
        ("CreateTopic", {"Name": "a b.fifo", "Attributes": {"FifoTopic": "true"}}, "Topic Name"),
        ("CreateTopic", {"Name": "plain.fifo"}, "Topic Name"),
        (
            "CreateTopic",
            {"Name": "events", "Tags": [{"Key": "a", "Value": "2"}]},
            "Tags Reason: Topic already exists with different tags",
        ),
        ("SetTopicAttributes", to_setting("FifoTopic", "true"), "AttributeName"),
        ("SetTopicAttributes", to_setting("FifoTopic", "false"), "AttributeName"),
        ("SetTopicAttributes", to_setting("Colour", "red"), "AttributeName"),
        ("SetTopicAttributes", to_setting("TracingConfig", "On"), "Invalid tracing config value: On"),
        (
            "Subscribe",
            ON_TOPIC | {"Protocol": "sqs", "Endpoint": QUEUE, "Attributes": {"Colour": "red"}},
            "Attributes Reason: Unknown attribute Colour",
        ),
        (
            "Publish",
            ON_TOPIC | {"TargetArn": TOPIC, "Message": "x"},
            "TopicArn Reason: Both TopicArn and TargetArn specified. Use only one or the other.",
        ),
    ],
)
async def test_invalid_parameter_has_the_text_of_sns_and_no_detail(world, action, given, reason):
    wanted = {"Type": "Sender", "Code": "InvalidParameter", "Message": f"Invalid parameter: {reason}"}

    assert (await call_sns(world, action, **given))["Error"] == wanted


@pytest.mark.parametrize(
    ("action", "given", "text"),
    [
        ("PublishBatch", to_batch(Id="x" * 81), f"{BAD_ID}is too long: {'x' * 81}"),
        ("PublishBatch", to_batch(Id="." * 80), f"{BAD_ID}contains an impermissible character: {'.' * 80}"),
        ("Publish", ON_TOPIC | UNTYPED, NULL.format("messageAttributes.Kind.member.dataType")),
        (
            "PublishBatch",
            to_batch(Id="b", **UNTYPED),
            NULL.format("publishBatchRequestEntries.2.member.messageAttributes.Kind.member.dataType"),
        ),
    ],
)
async def test_error_names_the_part_of_the_request_that_is_wrong(world, action, given, text):
    assert (await call_sns(world, action, **given))["Error"]["Message"] == text


async def test_unknown_attribute_of_a_subscription_is_an_invalid_name(world):
    own = (await call_sns(world, "Subscribe", TopicArn=TOPIC, Protocol="sqs", Endpoint=QUEUE))["SubscriptionArn"]

    told = await call_sns(world, "SetSubscriptionAttributes", SubscriptionArn=own, AttributeName="Colour")

    assert told["Error"]["Message"] == "Invalid parameter: AttributeName"


@pytest.mark.parametrize("tags", [[], TAGS[:1], TAGS])
async def test_topic_is_created_again_with_some_of_its_tags_and_keeps_all(world, tags):
    assert (await call_sns(world, "CreateTopic", Name="events", Tags=tags))["TopicArn"] == TOPIC
    assert (await call_sns(world, "ListTagsForResource", ResourceArn=TOPIC))["Tags"] == TAGS
