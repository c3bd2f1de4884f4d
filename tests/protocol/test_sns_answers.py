"""SNS's answers, word for word."""

import json

import pytest

from cqs.model import limits
from tests.protocol.sns_calls import QUEUE, TOPIC, call_sns
from tests.protocol.world import make_world

ON_TOPIC = {"TopicArn": TOPIC}
TAGS = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]
BAD_ID = "The Id of a batch entry in the batch request "
NULL = "1 validation error detected: Value null at '{}' failed to satisfy constraint: Member must not be null"
BAD_ORDERING_ID = (
    "The Message{}Id parameter can only include alphanumeric and punctuation characters. 1 to 128 in length"
)
UNTYPED = {"Message": "x", "MessageAttributes": {"Kind": {"StringValue": "x"}}}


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
        ("SetTopicAttributes", to_setting("ContentBasedDeduplication", "true"), "AttributeName"),
        (
            "CreateTopic",
            {"Name": "plain", "Attributes": {"ContentBasedDeduplication": "true"}},
            "Attributes Reason: Unknown attribute ContentBasedDeduplication",
        ),
        ("DeleteTopic", {"TopicArn": f"{TOPIC}:11111111-1111-4111-8111-111111111111"}, "Topic Name"),
        ("Publish", {"TopicArn": f"{TOPIC} x", "Message": "x"}, "Topic Name"),
        (
            "Publish",
            {"TargetArn": TOPIC.replace("events", "endpoint/APNS/app/1"), "Message": "x"},
            "TargetArn Reason: No endpoint found for the target arn specified",
        ),
        ("Publish", ON_TOPIC | {"Message": "x", "MessageGroupId": "a b"}, BAD_ORDERING_ID.format("Group")),
        (
            "Publish",
            ON_TOPIC | {"Message": "x", "MessageDeduplicationId": "x" * 129},
            BAD_ORDERING_ID.format("Deduplication"),
        ),
        (
            "AddPermission",
            ON_TOPIC | {"Label": "l", "AWSAccountId": ["1234"], "ActionName": ["Publish"]},
            "A provided account ID is not valid",
        ),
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


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("TracingConfig", "On", "Invalid tracing config value: On"),
        ("FifoThroughputScope", "{0}", "Invalid FifoThroughputScope: {0}"),
        ("SignatureVersion", "3", "SignatureVersion: Invalid value '[3]'. Must be 1 or 2."),
        ("MaximumMessageSize", "1023", "MaximumMessageSize: 1023 is not an integer between 1024 and 1048576 bytes"),
        (
            "SQSSuccessFeedbackSampleRate",
            "101",
            "SQSSuccessFeedbackSampleRate: 101 value provided is not an integer between 0-100",
        ),
    ],
)
async def test_wrong_value_of_a_topics_attribute_has_its_own_text(world, name, value, reason):
    fifo = await call_sns(world, "CreateTopic", Name="a.fifo", Attributes={"FifoTopic": "true"})

    changed = await call_sns(world, "SetTopicAttributes", **to_setting(name, value) | {"TopicArn": fifo["TopicArn"]})
    created = await call_sns(world, "CreateTopic", Name="b.fifo", Attributes={"FifoTopic": "true", name: value})

    assert changed["Error"]["Message"] == f"Invalid parameter: {reason}"
    assert created["Error"]["Message"] == f"Invalid parameter: Attributes Reason: {reason}"


@pytest.mark.parametrize(
    ("name", "target", "reason"),
    [
        ("Colour", QUEUE, "AttributeName"),
        ("RedrivePolicy", TOPIC, "RedrivePolicy: deadLetterTargetArn must be a SQS queue"),
        ("RedrivePolicy", f"{QUEUE} x", "RedrivePolicy: deadLetterTargetArn is an invalid arn"),
    ],
)
async def test_wrong_attribute_of_a_subscription_has_the_text_of_sns(world, name, target, reason):
    own = (await call_sns(world, "Subscribe", TopicArn=TOPIC, Protocol="sqs", Endpoint=QUEUE))["SubscriptionArn"]
    given = {"AttributeName": name, "AttributeValue": json.dumps({"deadLetterTargetArn": target})}

    told = await call_sns(world, "SetSubscriptionAttributes", SubscriptionArn=own, **given)

    assert told["Error"]["Message"] == f"Invalid parameter: {reason}"


@pytest.mark.parametrize(
    ("action", "given", "member"),
    [
        ("ListTopics", {}, "Topic"),
        ("ListSubscriptions", {}, "Subscription"),
        ("ListSubscriptionsByTopic", ON_TOPIC, "Subscription"),
    ],
)
async def test_list_ends_without_a_token(world, monkeypatch, action, given, member):
    monkeypatch.setattr(limits, "TOPIC_PAGE", 2)
    for name in ("a", "b", "c", "events"):
        await call_sns(world, "CreateTopic", Name=name)
        await call_sns(world, "Subscribe", TopicArn=TOPIC, Protocol="sqs", Endpoint=QUEUE + name)

    first = await call_sns(world, action, **given)
    last = await call_sns(world, action, NextToken=first["NextToken"], **given)

    assert len({one[f"{member}Arn"] for one in first[f"{member}s"] + last[f"{member}s"]}) == 4
    if action == "ListSubscriptions":
        last = await call_sns(world, action, NextToken=last["NextToken"])
        assert last["Subscriptions"] == []
    assert "NextToken" not in last


@pytest.mark.parametrize("tags", [[], TAGS[:1], TAGS])
async def test_topic_is_created_again_with_some_of_its_tags_and_keeps_all(world, tags):
    assert (await call_sns(world, "CreateTopic", Name="events", Tags=tags))["TopicArn"] == TOPIC
    assert (await call_sns(world, "ListTagsForResource", ResourceArn=TOPIC))["Tags"] == TAGS
