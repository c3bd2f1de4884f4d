"""Bad input to SNS: its code and the start of its text, and that nothing is delivered or changed."""

import json

import pytest
from botocore.exceptions import ClientError

from tests.sdk.behaviour.talk import ACCOUNT, arn, counts

pytestmark = pytest.mark.slow

QUEUE = f"arn:aws:sqs:us-east-1:{ACCOUNT}:any"
VIOLATED = "ValidationError: 1 validation error detected: Value "
GOOD = {"Id": "good", "Message": "x"}


def invalid(text):
    return f"InvalidParameter: Invalid parameter: {text}"


def to_tags(*keys):
    return [{"Key": key, "Value": "v"} for key in keys]


def list_bad_topics(topic, fifo):
    name, reason = topic.rpartition(":")[2], "Attributes Reason: "
    for given, text in [
        *(({"Name": bad}, "Topic Name") for bad in ("", "a b", "a.b", "x" * 257, "plain.fifo")),
        ({"Attributes": {"FifoTopic": "true"}}, "Topic Name"),
        ({"Name": "a.fifo", "Attributes": {"FifoTopic": "1"}}, reason + "FifoTopic: Invalid value [1]"),
        ({"Attributes": {"Policy": "{"}}, "Policy Error: null"),
        ({"Attributes": {"Colour": "red"}}, reason + "Unknown attribute Colour"),
        ({"Attributes": {"DisplayName": "x" * 101}}, reason + "DisplayName"),
        ({"Name": name, "Attributes": {"DisplayName": "x"}}, reason + "Topic already exists with different attributes"),
        ({"Name": name, "Tags": to_tags("k")}, "Tags Reason: Topic already exists with different tags"),
    ]:
        yield "create_topic", {"Name": "never"} | given, invalid(text)
    for target, attribute, value, text in [
        (topic, "Owner", "1", "AttributeName"),
        (topic, "FifoTopic", "true", "AttributeName"),
        (fifo, "FifoTopic", "false", "FifoTopic: Modifying topic type is not supported"),
        (topic, "Policy", " " * 30_721, "Policy is too large"),
        (topic, "ContentBasedDeduplication", "true", "AttributeName"),
        (topic, "SignatureVersion", "3", "SignatureVersion"),
        *((topic, "MaximumMessageSize", bad, "MaximumMessageSize") for bad in ("1023", "1048577", "x")),
        *((topic, "Policy", bad, "Policy Error: ") for bad in ("{", "[]", '{"Statement": [{"Effect": "Maybe"}]}')),
        (fifo, "ArchivePolicy", '{"Period": 1}', "ArchivePolicy: JSON contains invalid field"),
    ]:
        given = {"TopicArn": target, "AttributeName": attribute, "AttributeValue": value}
        yield "set_topic_attributes", given, invalid(text)
    for given, answer in [
        ({"TopicArn": "a:b"}, invalid("TopicArn Reason: An ARN must have at least 6 elements, not 2")),
        ({"TopicArn": QUEUE}, invalid("TopicArn")),
        ({}, invalid("TopicArn Reason: no value for required parameter")),
        ({"TopicArn": topic + "-gone"}, "NotFound: Topic does not exist"),
    ]:
        yield "get_topic_attributes", given, answer
    for tags, answer in [
        (to_tags("k", "k"), invalid("Duplicated keys are not allowed.")),
        *((to_tags("good", bad), f"{VIOLATED}'{bad}' at 'tags.2.member.key' failed") for bad in ("", "x" * 129)),
        ([{"Key": "k", "Value": "x" * 257}], f"{VIOLATED}'{'x' * 257}' at 'tags.1.member.value' failed"),
        (to_tags("good", "aws:k"), invalid("Tags Reason: Caller is an end user")),
        (to_tags(*map(str, range(51))), "TagLimitExceeded: Could not complete request: tag quota"),
    ]:
        yield "tag_resource", {"ResourceArn": topic, "Tags": tags}, answer
    yield "list_tags_for_resource", {"ResourceArn": topic + "-gone"}, "ResourceNotFound: Resource does not exist"
    yield "list_tags_for_resource", {"ResourceArn": "x" * 1_012}, f"{VIOLATED}'{'x' * 1_012}' at 'resourceArn' failed"
    yield "untag_resource", {"ResourceArn": topic, "TagKeys": ["a", ""]}, f"{VIOLATED}'[a, ]' at 'tagKeys' failed"
    yield "list_topics", {"NextToken": "nonsense"}, invalid("NextToken")
    permission = {"TopicArn": topic, "Label": "l", "AWSAccountId": [ACCOUNT], "ActionName": ["Publish"]}
    for given, text in [
        ({"Label": "__default_statement_ID"}, "Statement already exists"),
        ({"AWSAccountId": ["nobody"]}, "A provided account ID is not valid"),
        ({"ActionName": ["Dance"]}, "Policy statement action out of service scope!"),
    ]:
        yield "add_permission", permission | given, invalid(text)


def list_bad_subscriptions(topic, endpoint, subscription, fifo_subscription):
    new = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": QUEUE}
    function = {"Protocol": "Lambda", "Endpoint": f"arn:aws:lambda:us-east-1:{ACCOUNT}:function:f"}
    different = "Attributes Reason: Subscription already exists with different attributes"
    for given, text in [
        ({"Protocol": "pigeon"}, "Amazon SNS does not support this protocol string: pigeon"),
        ({"Protocol": "lambda"}, "Lambda endpoint ARN"),
        (function, "Protocol Reason: This server delivers to sqs, http and https only"),
        (function | {"Attributes": {"RawMessageDelivery": "true"}}, "Attributes Reason: Delivery protocol [lambda]"),
        ({"Endpoint": ""}, "Endpoint"),
        ({"Endpoint": f"/{ACCOUNT}/any"}, "SQS endpoint ARN"),
        ({"Endpoint": QUEUE + ".fifo"}, "Invalid parameter: Endpoint Reason: FIFO SQS Queues can not be subscribed"),
        ({"Endpoint": endpoint, "Attributes": {"RawMessageDelivery": "true"}}, different),
    ]:
        yield "subscribe", new | given, invalid(text)
    for name, value, text in [
        ("RawMessageDelivery", "yes", "RawMessageDelivery: Invalid value [yes]. Must be true or false."),
        ("RawMessageDelivery", "", "RawMessageDelivery: Invalid value []. Must be true or false."),
        ("RedrivePolicy", '{"deadLetterTargetArn": "x"}', "RedrivePolicy: deadLetterTargetArn is an invalid arn"),
        ("RedrivePolicy", '{"a": 1}', "RedrivePolicy: Missing deadLetterTargetArn attribute"),
        ("RedrivePolicy", "{x}", "RedrivePolicy: failed to parse JSON"),
        ("FilterPolicy", "{x}", "FilterPolicy: failed to parse JSON"),
        ("FilterPolicy", '{"a": "b"}', 'FilterPolicy: "a" must be an object or an array'),
        ("FilterPolicy", '{"a": {"b": [1]}}', "Filter policy scope MessageAttributes does not support nested"),
        ("FilterPolicyScope", "Both", "FilterPolicyScope: Invalid value [Both]. Please use either MessageBody or"),
    ]:
        yield "subscribe", new | {"Attributes": {name: value}}, invalid(f"Attributes Reason: {text}")
        given = {"SubscriptionArn": subscription, "AttributeName": name, "AttributeValue": value}
        yield "set_subscription_attributes", given, invalid(text)
    for name, text in [("Endpoint", "AttributeName"), ("RedrivePolicy", "RedrivePolicy: must use a FIFO queue as DLQ")]:
        given = {"AttributeName": name, "AttributeValue": json.dumps({"deadLetterTargetArn": QUEUE})}
        yield "set_subscription_attributes", given | {"SubscriptionArn": fifo_subscription}, invalid(text)
    yield "subscribe", new | {"Protocol": "sms", "Endpoint": "home"}, "InvalidParameter: Invalid SMS endpoint: home"
    yield "list_tags_for_resource", {"ResourceArn": subscription}, invalid("The given ARN is not supported by tagging")
    yield "unsubscribe", {"SubscriptionArn": "x"}, invalid("SubscriptionArn Reason: An ARN must have at least 6")
    yield "unsubscribe", {"SubscriptionArn": topic}, invalid("SubscriptionId")


def list_bad_messages(topic, fifo):
    def attribute(text, name="a", kind="String", **value):
        given = {name: {"DataType": kind, **(value or {"StringValue": "1"})}}
        return {"MessageAttributes": given}, f"ParameterValueInvalid: {text}"

    for given, answer in [
        ({"Message": ""}, invalid("Empty message")),
        *(({"Subject": bad}, invalid("Subject")) for bad in ("", " \t", "a\nb", "a\x7f", "x" * 101)),
        ({"MessageStructure": "json"}, invalid("Message Structure - JSON message body failed to parse")),
        ({"MessageStructure": "JSON"}, invalid("Message Structure - JSON message body failed to parse")),
        ({"MessageStructure": "json", "Message": '{"default": {}}'}, invalid("Message Structure - No default entry")),
        ({"MessageDeduplicationId": "d"}, invalid("MessageDeduplicationId Reason: The request includes")),
        ({"MessageGroupId": "a b"}, invalid("The MessageGroupId parameter can only include")),
        attribute("The message attribute 'a' must contain non-empty message attribute value", StringValue=""),
        attribute("The message attribute 'a' with type 'String' must use field 'String'.", BinaryValue=b"1"),
        attribute("The message attribute 'a' with type 'Binary' must use field 'Binary'.", kind="Binary"),
        attribute("The message attribute 'a' has an invalid message attribute type", kind="Stringy"),
        attribute("Could not cast message attribute 'a' value to number.", kind="Number", StringValue="x"),
        attribute(f"Message attribute 'a' number value [{'1' * 39}] must have", kind="Number", StringValue="1" * 39),
        attribute("Message attribute 'a' number value [1e126] scale must be", kind="Number", StringValue="1e126"),
        (attribute("", StringValue="\U00010000")[0], invalid("Invalid attribute value")),
        attribute("Message attribute names starting with 'AWS.' or 'Amazon.' are reserved", "amazon.a"),
        attribute("Length of message attribute name must be less than 256 bytes.", "a" * 257),
        attribute("Invalid non-alphanumeric character '#x5E' was found in the message attribute name.", "a^"),
        attribute("Invalid message attribute name starting with character '.' was found.", ".a"),
        attribute("Invalid message attribute name ending with character '.' was found.", "a."),
        attribute("Message attribute name can not have successive '.' character.", "a..b"),
    ]:
        yield "publish", {"TopicArn": topic, "Message": "x"} | given, answer
        entries = [GOOD, {"Id": "bad", "Message": "x"} | given]
        if "MessageAttributes" in given:
            yield "publish_batch", {"TopicArn": topic, "PublishBatchRequestEntries": entries}, answer
        elif "MessageDeduplicationId" not in given:
            entries = [{"MessageGroupId": "g", "MessageDeduplicationId": one["Id"]} | one for one in entries]
            yield "publish_batch", {"TopicArn": fifo, "PublishBatchRequestEntries": entries}, answer
    for given, text in [
        ({}, "TopicArn or TargetArn Reason: no value for required parameter"),
        ({"TopicArn": ""}, "TopicArn Reason: An ARN must have at least 6 elements, not 1"),
        ({"TopicArn": topic, "TargetArn": topic}, "TopicArn Reason: Both TopicArn and TargetArn specified."),
        ({"TopicArn": topic, "PhoneNumber": "+15550100"}, "TopicArn Reason: Both TopicArn and PhoneNumber specified."),
        ({"TargetArn": f"{topic}:a"}, f"TargetArn Reason: {topic}:a is not valid to publish to"),
        ({"PhoneNumber": "+15550100"}, "PhoneNumber Reason: This server sends no SMS"),
        ({"PhoneNumber": "home"}, "PhoneNumber Reason: home is not valid to publish to"),
        ({"TopicArn": fifo}, "The MessageGroupId parameter is required for FIFO topics"),
        ({"TopicArn": fifo, "MessageGroupId": "g"}, "The topic should either have ContentBasedDeduplication enabled"),
    ]:
        yield "publish", {"Message": "x"} | given, invalid(text)
    yield "publish", {"TopicArn": topic}, "ValidationError: 1 validation error detected: Value null at 'message'"
    for entries, answer in [
        ([], "EmptyBatchRequest: The batch request doesn't contain any entries."),
        ([GOOD] * 11, "TooManyEntriesInBatchRequest: The batch request contains more entries than permissible."),
        ([GOOD] * 2, "BatchEntryIdsNotDistinct: Two or more batch entries in the request have the same Id."),
        ([GOOD | {"Id": "a b"}], "InvalidBatchEntryId: The Id of a batch entry"),
        ([GOOD, {"Id": "big", "Message": "x" * 262_144}], "BatchRequestTooLong: The length of all the messages"),
    ]:
        yield "publish_batch", {"TopicArn": topic, "PublishBatchRequestEntries": entries}, answer


def test_bad_input_is_refused_and_nothing_is_delivered_or_changed(sns, sqs, new_topic, new_fifo, subscribe):
    topic, fifo = new_topic(), new_topic("topic.fifo", FifoTopic="true")
    (url, subscription), (fifo_url, fifo_subscription) = subscribe(topic), subscribe(fifo, new_fifo())

    def read_state():
        return [
            sns.get_paginator("list_topics").paginate().build_full_result(),
            sns.list_tags_for_resource(ResourceArn=topic)["Tags"],
            [sns.get_topic_attributes(TopicArn=one)["Attributes"] for one in (topic, fifo)],
            [
                sns.get_subscription_attributes(SubscriptionArn=one)["Attributes"]
                for one in (subscription, fifo_subscription)
            ],
            [counts(sqs, one) for one in (url, fifo_url)],
        ]

    def call(action, given):
        try:
            getattr(sns, action)(**given)
        except ClientError as error:
            return "{Code}: {Message}".format(**error.response["Error"])
        return "accepted"

    cases = [
        *list_bad_topics(topic, fifo),
        *list_bad_subscriptions(topic, arn(sqs, url), subscription, fifo_subscription),
        *list_bad_messages(topic, fifo),
    ]
    before = read_state()

    answers = [(action, wanted, call(action, given)) for action, given, wanted in cases]

    assert [(action, wanted, told) for action, wanted, told in answers if not told.startswith(wanted)] == []
    assert read_state() == before
