"""Subscriptions by HTTP and e-mail, as boto3 and a receiver see them."""

import itertools
import json
from base64 import b64encode
from unittest.mock import ANY
from urllib.request import urlopen

import pytest

from cqs.client import Client
from tests.sdk.behaviour.signatures import verify
from tests.sdk.behaviour.talk import arn, bodies, receive_all, receive_one, refused
from tests.support.receiver import HANG, HANG_UP, Receiver
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

RAW = {"RawMessageDelivery": "true"}
TEXT = 'a "b" \\ <&>\r\n\u00fc \U0001f600 \x01'


def retrying(count):
    retries = {"numRetries": count, "numNoDelayRetries": count, "minDelayTarget": 1, "maxDelayTarget": 1}
    return {"DeliveryPolicy": json.dumps({"healthyRetryPolicy": retries})}


@pytest.fixture
def receiver():
    with Receiver() as running:
        yield running


@pytest.fixture
def new_topic(new_topic, sns, until_polls_wait):
    """Deletes the topics afterwards, since each webhook is a long poll, which other tests count."""
    made = []

    def create(*name, **attributes):
        made.append(new_topic(*name, **attributes))
        return made[-1]

    yield create
    for topic in made:
        sns.delete_topic(TopicArn=topic)
    until_polls_wait(0)


@pytest.fixture
def call(server):
    client = Client(server.url)
    yield client.call
    client.close()


def test_a_receiver_gets_only_what_is_published_after_it_has_confirmed(sns, new_topic, receiver):
    topic, receiver.is_confirming = new_topic(), False
    wanted = {"TopicArn": topic, "Protocol": "http", "Endpoint": f"{receiver.url}/hook?a=%2F&b"}

    assert sns.subscribe(**wanted)["SubscriptionArn"] == "pending confirmation"
    subscription = sns.subscribe(**wanted, ReturnSubscriptionArn=True)["SubscriptionArn"]
    sns.publish(TopicArn=topic, Message="too early")

    wait_until(lambda: len(receiver.confirmations) == 2)
    asked, members = receiver.confirmations[0], json.loads(receiver.confirmations[0].body)
    verify(members)
    assert (members["Type"], members["TopicArn"], asked.path) == ("SubscriptionConfirmation", topic, "/hook?a=%2F&b")
    assert asked.headers["x-amz-sns-message-id"] == members["MessageId"]
    assert "x-amz-sns-subscription-arn" not in asked.headers
    (listed,) = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    assert listed == wanted | {"SubscriptionArn": "PendingConfirmation", "Owner": ANY}
    counted = sns.get_topic_attributes(TopicArn=topic)["Attributes"]
    assert (counted["SubscriptionsPending"], counted["SubscriptionsConfirmed"]) == ("1", "0")
    for token in ("wrong", "\u00fc", members["Token"][:-1]):
        with refused("InvalidParameter", "Invalid parameter: Token"):
            sns.confirm_subscription(TopicArn=topic, Token=token)

    for _ in range(2):
        answer = sns.confirm_subscription(TopicArn=topic, Token=members["Token"], AuthenticateOnUnsubscribe="true")
        assert answer["SubscriptionArn"] == subscription
    sns.publish(TopicArn=topic, Message="in time")

    assert [one.text for one in receiver.wait_for(asked.path)] == ["in time"]
    told = sns.get_subscription_attributes(SubscriptionArn=subscription)["Attributes"]
    assert (told["Protocol"], told["PendingConfirmation"], told["ConfirmationWasAuthenticated"]) == (
        "http",
        "false",
        "true",
    )
    assert sns.subscribe(**wanted)["SubscriptionArn"] == subscription


def test_copies_are_signed_or_raw_and_filtered_and_have_the_headers_of_sns(sns, server, new_topic, receiver):
    topic = new_topic(DeliveryPolicy='{"http": {"defaultRequestPolicy": {"headerContentType": "application/json"}}}')
    signed = receiver.subscribe(sns, topic, "/signed")
    own = {"DeliveryPolicy": '{"requestPolicy": {"headerContentType": "text/csv"}}', "FilterPolicy": '{"kind": ["a"]}'}
    raw = receiver.subscribe(sns, topic, "/raw", **RAW, **own)

    first = sns.publish(TopicArn=topic, Message=TEXT, Subject="tea")["MessageId"]
    (wrapped,) = receiver.wait_for("/signed")
    kind = {"kind": {"DataType": "String", "StringValue": "a"}}
    second = sns.publish(TopicArn=topic, Message=TEXT, MessageAttributes=kind, MessageGroupId="tenant")["MessageId"]
    (plain,) = receiver.wait_for("/raw")

    members = json.loads(wrapped.body)
    verify(members)
    assert (members["Type"], members["MessageId"], members["Subject"], wrapped.text) == (
        "Notification",
        first,
        "tea",
        TEXT,
    )
    assert members["UnsubscribeURL"] == f"{server.url}/?Action=Unsubscribe&SubscriptionArn={signed}"
    assert plain.body == TEXT
    names = "message-type", "message-id", "topic-arn", "subscription-arn", "rawdelivery"
    assert [[one.headers[f"x-amz-sns-{name}"] for name in names] for one in (wrapped, plain)] == [
        ["Notification", first, topic, signed, None],
        ["Notification", second, topic, raw, "true"],
    ]
    assert [one.headers["Content-Type"] for one in (wrapped, plain)] == ["application/json", "text/csv"]
    assert wrapped.headers["User-Agent"] == "Amazon Simple Notification Service Agent"


def test_each_protocol_gets_its_own_text(sns, sqs, new_topic, subscribe, receiver):
    topic = new_topic()
    url, _ = subscribe(topic, **RAW)
    receiver.subscribe(sns, topic, "/")

    for texts in ({"default": "all", "http": "web"}, {"default": "all", "sqs": "queue"}):
        sns.publish(TopicArn=topic, Message=json.dumps(texts), MessageStructure="json")

    calls = receiver.wait_for("/", 2)
    assert (sorted(one.text for one in calls), sorted(bodies(receive_all(sqs, url, 2)))) == (
        ["all", "web"],
        ["all", "queue"],
    )
    for one in calls:
        verify(json.loads(one.body))


def test_the_largest_message_arrives_though_its_envelope_is_six_times_as_large(sns, new_topic, receiver, request):
    """The shared ring's guardrail allows 5 MiB. test_foreign_ring.py sends the full size to Cassandra."""
    size = 850 << 10 if request.node.callspec.params["server"] == "cassandra_ring" else 1 << 20
    topic, text = new_topic(MaximumMessageSize=str(size)), "\x01" * size
    receiver.subscribe(sns, topic, "/")

    sns.publish(TopicArn=topic, Message=text)

    assert receiver.wait_for("/")[0].text == text


def test_failed_calls_are_repeated_with_the_same_request(sns, new_topic, receiver):
    topic, answers = new_topic(), itertools.chain([500, 429, HANG_UP], itertools.repeat(204))
    receiver.subscribe(sns, topic, "/", **retrying(3))
    receiver.answer = lambda path: next(answers)

    sns.publish(TopicArn=topic, Message="tea")

    calls = receiver.wait_for("/", 4)
    assert len({(one.body, one.headers["x-amz-sns-message-id"]) for one in calls}) == 1


def test_a_204_with_a_body_confirms_and_delivers_once(sns, new_topic, receiver):
    topic = new_topic()
    receiver.answer, receiver.confirmation_status, receiver.body = lambda path: 204, 204, b"{}"
    receiver.subscribe(sns, topic, "/", **retrying(1))

    for number in range(20):
        sns.publish(TopicArn=topic, Message=str(number))
        receiver.wait_for("/", number + 1)

    assert [one.text for one in receiver.calls] == [str(number) for number in range(20)]
    assert len(receiver.confirmations) == 1


@pytest.mark.parametrize(("status", "count"), [(503, 3), (404, 1), (307, 1)])
def test_what_a_receiver_does_not_take_is_a_dead_letter_and_can_be_posted_again(
    sns, sqs, call, new_topic, new_queue, receiver, status, count
):
    topic, dead = new_topic(), new_queue()
    redrive = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": arn(sqs, dead)})}
    subscription = receiver.subscribe(sns, topic, "/", **retrying(2), **redrive)
    receiver.answer = lambda path: status

    sns.publish(TopicArn=topic, Message="tea")

    letter = receive_one(sqs, dead, VisibilityTimeout=0)
    assert [(one.path, one.body) for one in receiver.calls] == [("/", letter["Body"])] * count
    assert "MessageAttributes" not in letter
    receiver.answer = lambda path: 200
    wait_until(lambda: call("RedriveSubscription", SubscriptionArn=subscription, DeadLetters=True)["Sent"])
    first, *_, again = receiver.wait_for("/", count + 1)
    assert (again.body, again.headers.items()) == (first.body, first.headers.items())


def test_without_a_dead_letter_queue_the_copy_is_kept_and_the_failure_is_shown(sns, server, call, new_topic, receiver):
    topic = new_topic()
    own = {"SubscriptionArn": receiver.subscribe(sns, topic, "/", "tea:s3%2Fsame@", **RAW, **retrying(1))}
    receiver.answer = lambda path: 500

    sns.publish(TopicArn=topic, Message=TEXT)

    reason = "The receiver answered with status 500."
    wait_until(
        lambda: call("PeekKeptCopies", **own)["Kept"] and call("PeekKeptCopies", **own)["Problem"] == f"fails: {reason}"
    )
    assert [
        (one["Body"], one["Reason"], one.get("MessageAttributes", {}))
        for one in call("PeekKeptCopies", **own)["Copies"]
    ] == [(TEXT, reason, {})]
    receiver.answer = lambda path: 200
    assert call("RedriveSubscription", **own)["Sent"] == 1
    first, _, again = receiver.wait_for("/", 3)
    assert (again.body, again.headers.items()) == (TEXT, first.headers.items())
    assert again.headers["Authorization"] == f"Basic {b64encode(b'tea:s3/same').decode()}"
    listed = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"][0]["Endpoint"]
    assert listed == receiver.url.replace("//", "//tea:****@") + "/"
    assert sns.get_subscription_attributes(**own)["Attributes"]["Endpoint"] == listed.replace("****", "s3%2Fsame")
    assert "webhook_failing" in server.log and "s3%2F" not in server.log

    def count(outcome):
        with urlopen(f"{server.url}/metrics") as answer:
            labels = f'outcome="{outcome}",topic="{topic.rpartition(":")[2]}"}} '
            return float(answer.read().decode().partition(labels)[2].split()[0])

    wait_until(lambda: [count(one) for one in ("queued", "retried", "kept", "delivered")] == [1, 1, 1, 1])


def test_a_receiver_that_hangs_holds_up_neither_publishes_nor_another_receiver(sns, new_topic, receiver):
    topic = new_topic()
    receiver.answer = lambda path: HANG if path == "/hangs" else 200
    hanging = receiver.subscribe(sns, topic, "/hangs")
    receiver.subscribe(sns, topic, "/works")

    for first in range(0, 200, 10):
        entries = [{"Id": str(number), "Message": str(number)} for number in range(first, first + 10)]
        sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)

    assert sorted(int(one.text) for one in receiver.wait_for("/works", 200)) == list(range(200))
    assert 0 < len(receiver.wait_for("/hangs")) < 200
    sns.unsubscribe(SubscriptionArn=hanging)


def test_an_e_mail_subscription_stays_pending(sns, new_topic):
    topic = new_topic()
    wanted = {"TopicArn": topic, "Protocol": "email", "Endpoint": "alerts@example.invalid"}

    assert sns.subscribe(**wanted)["SubscriptionArn"] == "pending confirmation"
    own = {"SubscriptionArn": sns.subscribe(**wanted, ReturnSubscriptionArn=True)["SubscriptionArn"]}
    sns.subscribe(**wanted, Attributes={"FilterPolicy": '{"kind": ["alert"]}'})
    sns.publish(TopicArn=topic, Message="tea")

    told = sns.get_subscription_attributes(**own)["Attributes"]
    assert (told["PendingConfirmation"], json.loads(told["FilterPolicy"])) == ("true", {"kind": ["alert"]})
    with refused("InvalidParameter", "Token"):
        sns.confirm_subscription(TopicArn=topic, Token="")
    with refused("InvalidParameter", "Cannot unsubscribe a subscription that is pending confirmation"):
        sns.unsubscribe(**own)
    assert len(sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]) == 1


@pytest.mark.parametrize(
    ("scheme", "endpoint", "text"),
    [
        ("https", "http://127.0.0.1:1/", "Endpoint must match the specified protocol"),
        ("http", "http://", "A URL needs a host"),
        ("http", "http://127.0.0.1:99999/", "A URL needs a host"),
        ("http", "http://127.0.0.1:1/a b", "without spaces"),
        ("http", "http://127.0.0.1:1/" + "a" * 2_048, "up to 2048"),
        ("email", "nobody", "Email address"),
        ("email", "me:password@localhost", "Email address"),
        ("sms", "+15550100", "delivers to sqs, http and https only"),
    ],
)
def test_bad_endpoints_are_refused(sns, new_topic, scheme, endpoint, text):
    with refused("InvalidParameter", text):
        sns.subscribe(TopicArn=new_topic(), Protocol=scheme, Endpoint=endpoint)


def test_a_fifo_topic_has_no_webhooks(sns, new_topic, receiver):
    with refused("InvalidParameter", "Invalid protocol type: http"):
        sns.subscribe(TopicArn=new_topic("topic.fifo", FifoTopic="true"), Protocol="http", Endpoint=receiver.url)


def test_a_delivery_policy_is_checked_and_returned_with_its_defaults(sns, new_topic, receiver):
    topic = new_topic(DeliveryPolicy='{"http": {"defaultThrottlePolicy": {"maxReceivesPerSecond": 5}}}')
    given = {"minDelayTarget": 2, "maxDelayTarget": 9, "numRetries": 4}
    own = {
        "SubscriptionArn": receiver.subscribe(sns, topic, "/", DeliveryPolicy=json.dumps({"healthyRetryPolicy": given}))
    }

    told = sns.get_subscription_attributes(**own)["Attributes"]

    phases, rest = (
        ("numMaxDelayRetries", "numNoDelayRetries", "numMinDelayRetries"),
        {"sicklyRetryPolicy": None, "guaranteed": False},
    )
    assert json.loads(told["DeliveryPolicy"]) == rest | {
        "healthyRetryPolicy": given | dict.fromkeys([*phases, "backoffFunction"]),
        "throttlePolicy": None,
        "requestPolicy": None,
    }
    assert json.loads(told["EffectiveDeliveryPolicy"]) == rest | {
        "healthyRetryPolicy": given | dict.fromkeys(phases, 0) | {"backoffFunction": "linear"},
        "throttlePolicy": {"maxReceivesPerSecond": 5},
        "requestPolicy": {"headerContentType": "text/plain; charset=UTF-8"},
    }
    returned = {"DeliveryPolicy": sns.get_topic_attributes(TopicArn=topic)["Attributes"]["DeliveryPolicy"]}
    assert sns.create_topic(Name=topic.rpartition(":")[2], Attributes=returned)["TopicArn"] == topic
    with refused("InvalidParameter", "healthyRetryPolicy.numRetries"):
        sns.set_subscription_attributes(
            **own, AttributeName="DeliveryPolicy", AttributeValue='{"healthyRetryPolicy": {"numRetries": 101}}'
        )
