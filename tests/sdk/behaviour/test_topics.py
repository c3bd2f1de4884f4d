"""Topics and subscriptions: their attributes, tags, permissions and lists."""

import json
from unittest.mock import ANY

import pytest

from tests.sdk.behaviour.talk import ACCOUNT, arn, counts, refused

pytestmark = pytest.mark.slow


def read_topic(sns, topic):
    return sns.get_topic_attributes(TopicArn=topic)["Attributes"]


def read_subscription(sns, subscription):
    return sns.get_subscription_attributes(SubscriptionArn=subscription)["Attributes"]


def test_new_topic_has_the_attributes_of_aws(sns, new_topic):
    topic = new_topic()
    told, fifo = read_topic(sns, topic), read_topic(sns, new_topic("topic.fifo", FifoTopic="true"))
    actions = "GetTopicAttributes SetTopicAttributes AddPermission RemovePermission DeleteTopic Subscribe"
    statement = {
        "Sid": "__default_statement_ID",
        "Effect": "Allow",
        "Principal": {"AWS": "*"},
        "Action": [f"SNS:{action}" for action in (*actions.split(), "ListSubscriptionsByTopic", "Publish")],
        "Resource": topic,
        "Condition": {"StringEquals": {"AWS:SourceOwner": ACCOUNT}},
    }

    assert topic.startswith(f"arn:aws:sns:us-east-1:{ACCOUNT}:topic-")
    assert told == {
        **{"TopicArn": topic, "Owner": ACCOUNT, "DisplayName": "", "Policy": ANY, "EffectiveDeliveryPolicy": ANY},
        **{f"Subscriptions{state}": "0" for state in ("Confirmed", "Pending", "Deleted")},
    }
    assert json.loads(told["Policy"]) == {
        "Version": "2008-10-17",
        "Id": "__default_policy_ID",
        "Statement": [statement],
    }
    assert {name: fifo[name] for name in fifo.keys() - told.keys()} == {
        "FifoTopic": "true",
        "ContentBasedDeduplication": "false",
    }


def test_topic_attributes_are_set_and_removed(sns, new_topic):
    topic = new_topic(DisplayName="<a & \u00fc>")
    before = read_topic(sns, topic)
    own = {"defaultRequestPolicy": {"headerContentType": "application/json"}}
    changes = {"SignatureVersion": "2", "KmsMasterKeyId": "alias/k", "DeliveryPolicy": json.dumps({"http": own})}

    for name, value in changes.items():
        sns.set_topic_attributes(TopicArn=topic, AttributeName=name, AttributeValue=value)
    told = read_topic(sns, topic)
    for name in changes:
        sns.set_topic_attributes(TopicArn=topic, AttributeName=name)

    policies = {"DeliveryPolicy": ANY, "EffectiveDeliveryPolicy": ANY}
    assert told == before | changes | {"DisplayName": "<a & \u00fc>"} | policies
    assert json.loads(told["DeliveryPolicy"]) == {"http": own | {"disableSubscriptionOverrides": False}}
    default, effective = (json.loads(one["EffectiveDeliveryPolicy"])["http"] for one in (before, told))
    assert default["defaultHealthyRetryPolicy"]["numRetries"] == 3
    assert effective == default | own
    assert read_topic(sns, topic) == before


def test_calls_may_be_repeated_and_a_deleted_topic_takes_its_subscriptions_along(sns, sqs, new_topic, subscribe):
    topic = new_topic(DisplayName="a")
    name = topic.rpartition(":")[2]
    url, first = subscribe(topic, FilterPolicy='{"a": [1]}')

    for attributes in ({}, {"DisplayName": "a", "SignatureVersion": "1"}):
        assert sns.create_topic(Name=name, Attributes=attributes)["TopicArn"] == topic
    for attributes in ({}, {"FilterPolicy": '{"a":[1]}', "RawMessageDelivery": "false"}):
        assert subscribe(topic, url, **attributes) == (url, first)
    for _ in range(2):
        sns.unsubscribe(SubscriptionArn=first)
    _, second = subscribe(topic, url)
    assert second != first
    assert read_topic(sns, topic)["SubscriptionsConfirmed"] == "1"
    for _ in range(2):
        sns.delete_topic(TopicArn=topic)
    with refused("NotFound", "Topic does not exist", "NotFoundException", 404):
        read_topic(sns, topic)

    sns.create_topic(Name=name)
    sns.publish(TopicArn=topic, Message="for nobody")

    assert counts(sqs, url) == (0, 0, 0)
    with refused("NotFound", "Subscription does not exist", "NotFoundException", 404):
        read_subscription(sns, second)


def test_subscription_has_the_attributes_of_aws_and_a_scope_only_with_a_filter(sns, sqs, new_topic, subscribe):
    topic = new_topic()
    url, own = subscribe(topic)
    listed = {"SubscriptionArn": own, "TopicArn": topic, "Owner": ACCOUNT, "Protocol": "sqs", "Endpoint": arn(sqs, url)}
    plain = listed | {"PendingConfirmation": "false", "ConfirmationWasAuthenticated": "true"}
    plain |= {"RawMessageDelivery": "false", "SubscriptionPrincipal": ANY}

    def change(name, value):
        sns.set_subscription_attributes(SubscriptionArn=own, AttributeName=name, AttributeValue=value)
        return read_subscription(sns, own)

    assert sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"] == [listed]
    assert read_subscription(sns, own) == plain
    filtered = plain | {"FilterPolicy": '{"a": [1]}', "FilterPolicyScope": "MessageAttributes"}
    assert change("FilterPolicy", '{"a": [1]}') == filtered
    assert change("FilterPolicy", "{}") == plain
    assert change("RawMessageDelivery", "TrUe") == plain | {"RawMessageDelivery": "true"}


def test_tags_are_added_replaced_and_removed(sns, new_topic, unique):
    def to_tags(**values):
        return [{"Key": key, "Value": value} for key, value in values.items()]

    topic = sns.create_topic(Name=unique("tagged"), Tags=to_tags(a="1", b="2"))["TopicArn"]
    sns.tag_resource(ResourceArn=topic, Tags=to_tags(b="3", c=""))
    sns.untag_resource(ResourceArn=topic, TagKeys=["a", "missing"])

    assert sns.list_tags_for_resource(ResourceArn=topic)["Tags"] == to_tags(b="3", c="")
    assert sns.list_tags_for_resource(ResourceArn=new_topic())["Tags"] == []


def test_permission_is_a_statement_after_the_default_one(sns, new_topic):
    topic = new_topic()
    before = read_topic(sns, topic)["Policy"]

    sns.add_permission(TopicArn=topic, Label="l", AWSAccountId=["111122223333"], ActionName=["Publish", "Subscribe"])
    statements = json.loads(read_topic(sns, topic)["Policy"])["Statement"]
    sns.remove_permission(TopicArn=topic, Label="l")

    added = {"Sid": "l", "Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::111122223333:root"}, "Resource": topic}
    assert statements == [*json.loads(before)["Statement"], added | {"Action": ["SNS:Publish", "SNS:Subscribe"]}]
    assert read_topic(sns, topic)["Policy"] == before


@pytest.mark.extended
def test_lists_have_pages_of_a_hundred(sns, new_topic):
    topics = [new_topic() for _ in range(101)]
    endpoints = (f"arn:aws:sqs:us-east-1:{ACCOUNT}:paged-{number}" for number in range(101))
    made = [sns.subscribe(TopicArn=topics[0], Protocol="sqs", Endpoint=one)["SubscriptionArn"] for one in endpoints]

    for action, given, member, wanted in (
        ("list_topics", {}, "Topic", topics),
        ("list_subscriptions", {}, "Subscription", made),
        ("list_subscriptions_by_topic", {"TopicArn": topics[0]}, "Subscription", made),
    ):
        pages = [page[f"{member}s"] for page in sns.get_paginator(action).paginate(**given)]
        arns = [one[f"{member}Arn"] for page in pages for one in page]
        if action == "list_subscriptions":
            assert pages.pop() == []
        assert {len(page) for page in pages[:-1]} == {100}
        assert sorted(one for one in arns if one in wanted) == sorted(wanted)
