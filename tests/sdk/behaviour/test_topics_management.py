"""What SNS's management calls accept, and how they show what was set."""

import json

import pytest

from tests.sdk.behaviour.talk import ACCOUNT

pytestmark = pytest.mark.slow

QUEUE = f"arn:aws:sqs:us-east-1:{ACCOUNT}:any"


def test_a_protocol_may_have_capitals(sns, new_topic):
    topic = new_topic()

    arns = {sns.subscribe(TopicArn=topic, Protocol=one, Endpoint=QUEUE)["SubscriptionArn"] for one in ("SQS", "sqs")}

    (listed,) = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    assert (arns, listed["Protocol"]) == ({listed["SubscriptionArn"]}, "sqs")


def test_adding_a_permission_again_and_removing_an_unknown_one_change_nothing(sns, new_topic):
    topic = new_topic()
    permission = {"TopicArn": topic, "Label": "a", "AWSAccountId": [ACCOUNT], "ActionName": ["Publish"]}
    sns.add_permission(**permission)
    before = sns.get_topic_attributes(TopicArn=topic)["Attributes"]

    sns.add_permission(**permission)
    sns.remove_permission(TopicArn=topic, Label="b")

    assert sns.get_topic_attributes(TopicArn=topic)["Attributes"] == before


def test_a_redrive_policy_is_removed_by_giving_no_value(sns, new_topic):
    attributes = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": QUEUE + "-dead"})}
    arn = sns.subscribe(TopicArn=new_topic(), Protocol="sqs", Endpoint=QUEUE, Attributes=attributes)["SubscriptionArn"]

    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="RedrivePolicy")

    assert "RedrivePolicy" not in sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]


def test_a_topic_shows_only_the_given_members_of_an_hour_of_retries(sns, new_topic):
    given = {"minDelayTarget": 1_800, "maxDelayTarget": 1_800, "numRetries": 2, "backoffFunction": "Linear"}
    topic = new_topic(DeliveryPolicy=json.dumps({"http": {"defaultHealthyRetryPolicy": given}}))

    shown = json.loads(sns.get_topic_attributes(TopicArn=topic)["Attributes"]["DeliveryPolicy"])

    assert shown["http"]["defaultHealthyRetryPolicy"] == given | {"backoffFunction": "linear"}


def test_the_list_of_all_subscriptions_ends_with_an_empty_page(sns, new_topic):
    sns.subscribe(TopicArn=new_topic(), Protocol="sqs", Endpoint=QUEUE)

    *full, last = (page["Subscriptions"] for page in sns.get_paginator("list_subscriptions").paginate())

    assert full and all(full) and not last
