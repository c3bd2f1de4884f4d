"""A topic's history and its replay, as boto3, a webhook and the commands see them."""

import json
import subprocess
import sys

import pytest

from cqs.client import Client
from tests.sdk.behaviour.signatures import verify
from tests.sdk.behaviour.talk import arn, bodies, receive_all, refused
from tests.support.receiver import Receiver
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

RAW = {"RawMessageDelivery": "true"}
RED = {"colour": {"DataType": "String", "StringValue": "red"}}


def replaying(**more):
    return {"ReplayPolicy": json.dumps({"PointType": "Timestamp", "StartingPoint": "2000-01-01T00:00:00Z"} | more)}


@pytest.fixture
def topic(sns, new_topic, until_polls_wait):
    """A standard topic with a history. It is deleted, since each webhook is a long poll, which other tests count."""
    topic = new_topic()
    sns.tag_resource(ResourceArn=topic, Tags=[{"Key": "cqs:history", "Value": "1h"}])
    yield topic
    sns.untag_resource(ResourceArn=topic, TagKeys=["cqs:history"])
    sns.delete_topic(TopicArn=topic)
    until_polls_wait(0)


def read_status(sns, subscription):
    return sns.get_subscription_attributes(SubscriptionArn=subscription)["Attributes"]["ReplayStatus"]


def test_fifo_subscriber_gets_the_archive_and_then_new_messages(sns, sqs, new_topic, new_fifo, subscribe):
    archive = {"ArchivePolicy": '{"MessageRetentionPeriod": 1}', "ContentBasedDeduplication": "true"}
    topic = sns.create_topic(Name=new_topic().rpartition(":")[2] + ".fifo", Attributes={"FifoTopic": "true"} | archive)
    own = {"TopicArn": topic["TopicArn"], "MessageGroupId": "g"}
    sent = [sns.publish(**own, Message=text)["MessageId"] for text in "ab"]

    url, subscription = subscribe(topic["TopicArn"], new_fifo(), **replaying())
    wait_until(lambda: read_status(sns, subscription) == "Completed")
    sent.append(sns.publish(**own, Message="c")["MessageId"])

    got = list(map(json.loads, bodies(receive_all(sqs, url, 3))))
    assert [(one["MessageId"], one.get("Replayed")) for one in got] == [*zip(sent, ["true", "true", None], strict=True)]
    with refused("InvalidState"):
        sns.delete_topic(TopicArn=topic["TopicArn"])


@pytest.mark.parametrize(
    ("more", "reason"),
    [
        ({"StartingPoint": "2999-01-01T00:00:00Z"}, "Invalid StartingPoint value"),
        ({"MaxNumberOfMessagesPerSecond": 5}, "JSON contains invalid field"),
    ],
)
def test_bad_replay_policy_is_refused_in_the_words_of_subscribe(topic, subscribe, more, reason):
    with refused("InvalidParameter", f"Attributes Reason: ReplayPolicy: {reason}"):
        subscribe(topic, **replaying(**more))


def test_ending_point_pauses_a_subscription_which_can_still_get_a_replay(sns, sqs, server, topic, subscribe):
    url, subscription = subscribe(topic, **RAW, **replaying(EndingPoint="2001-01-01T00:00:00Z"))
    wait_until(lambda: read_status(sns, subscription) == "Completed")
    sns.publish(TopicArn=topic, Message="missed")

    with Client(server.url) as client:
        assert "is paused" in client.peek_kept_copies(subscription_arn=subscription).problem
        assert client.replay_history(subscription_arn=subscription, since=0).task_handle
    (copy,) = receive_all(sqs, url, 1, MessageAttributeNames=["All"])
    assert (copy["Body"], copy["MessageAttributes"]["Replayed"]["StringValue"]) == ("missed", "true")


def test_webhook_catches_up_once_it_is_confirmed(sns, topic):
    sent = sns.publish(TopicArn=topic, Message="old", Subject="tea")["MessageId"]
    with Receiver() as receiver:
        receiver.subscribe(sns, topic, "/raw", **RAW, **replaying())
        (plain,) = receiver.wait_for("/raw")
        receiver.is_confirming = False
        hook = {"Protocol": "http", "Endpoint": f"{receiver.url}/signed", "Attributes": replaying()}
        subscription = sns.subscribe(TopicArn=topic, ReturnSubscriptionArn=True, **hook)["SubscriptionArn"]
        wait_until(lambda: len(receiver.confirmations) == 2)
        assert (read_status(sns, subscription), receiver.list_calls("/signed")) == ("Pending", [])

        sns.confirm_subscription(TopicArn=topic, Token=json.loads(receiver.confirmations[1].body)["Token"])
        members = json.loads(receiver.wait_for("/signed")[0].body)

    assert (plain.body, plain.headers["x-amz-sns-message-id"], plain.headers["X-CQS-Replayed"]) == ("old", sent, "true")
    assert (members.pop("Replayed"), members["MessageId"], members["Subject"]) == ("true", sent, "tea")
    verify(members)


def test_pool_catches_up(sns, sqs, unique, topic, subscribe):
    url = sqs.create_queue(QueueName=unique("pool"), tags={"cqs:pool": "true"})["QueueUrl"]
    for group in ("acme/a", "other/b"):
        sns.publish(TopicArn=topic, Message=group, MessageGroupId=group)

    subscribe(topic, url, **RAW, **replaying())

    got = receive_all(sqs, url, 2, MessageSystemAttributeNames=["All"])
    assert sorted(one["Attributes"]["MessageGroupId"] for one in got) == sorted(bodies(got)) == ["acme/a", "other/b"]


def test_commands_subscribe_with_the_last_hour_and_follow_a_replay(sns, sqs, server, topic, new_queue):
    def run(*words):
        command = [
            sys.executable,
            "-m",
            "cqs",
            "topic",
            *words,
            "--since",
            "1h",
            "-o",
            "json",
            "--endpoint",
            server.url,
        ]
        return json.loads(subprocess.run(command, capture_output=True, check=True, timeout=30).stdout)

    sns.publish(TopicArn=topic, Message="plain")
    sns.publish(TopicArn=topic, Message="red", MessageAttributes=RED)
    queue = arn(sqs, url := new_queue())

    caught_up = run("subscribe", topic, queue, "--raw", "--filter", '{"colour": ["red"]}', "--rate", "100")
    wait_until(lambda: read_status(sns, caught_up["SubscriptionArn"]) == "Completed")
    (task,) = run("replay", topic, queue, "--wait")

    assert (task["Status"], task["ApproximateNumberOfMessagesMoved"]) == ("COMPLETED", 1)
    assert bodies(receive_all(sqs, url, 2)) == ["red", "red"]
