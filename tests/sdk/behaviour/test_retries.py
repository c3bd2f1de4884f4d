"""The answer to a call is lost, and boto3 retries it."""

import json

import boto3
import botocore.endpoint
import pytest

from tests.sdk.behaviour.talk import arn, counts, delete, receive_all, receive_one, send
from tests.sdk.lossy_proxy import LossyProxy
from tests.support.patching import replace_in

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("new_topic")]  # It leaves out the Query protocol of SQS.


@pytest.fixture
def retry(server, monkeypatch):
    """Makes a call whose first answer is lost, and returns the second. `meanwhile` runs between the attempts.
    `rewrite` changes each attempt's headers."""
    replace_in(monkeypatch, botocore.endpoint, "time.sleep", lambda _: None)

    def call(method, meanwhile=lambda: None, rewrite=lambda _: None, **members):
        def should_lose(number):
            if number == 1:
                meanwhile()
            return number == 1

        with LossyProxy([server.port], should_lose) as proxy:
            keys = {"aws_access_key_id": "test", "aws_secret_access_key": "secret"}
            client = boto3.client(
                "sns" if "TopicArn" in members else "sqs", "us-east-1", endpoint_url=proxy.url, **keys
            )
            client.meta.events.register("before-send", lambda request, **_: rewrite(request.headers))
            answer = getattr(client, method)(**members)
            client.close()
        assert answer["ResponseMetadata"]["RetryAttempts"] == 1
        return answer

    return call


def list_ids(messages):
    return sorted(one["MessageId"] for one in messages)


def take_exactly(sqs, url, count):
    messages = receive_all(sqs, url, count)
    assert counts(sqs, url) == (0, count, 0)
    return messages


def test_two_retried_sends_of_one_body_make_two_messages(sqs, new_queue, retry):
    url = new_queue()

    answers = [retry("send_message", QueueUrl=url, MessageBody="tea") for _ in range(2)]

    assert list_ids(take_exactly(sqs, url, 2)) == list_ids(answers)


def test_each_of_the_equal_entries_of_a_batch_is_stored_once(sqs, new_queue, retry):
    url, entries = new_queue(), [{"Id": name, "MessageBody": "tea"} for name in "abcdefghij"]

    answer = retry("send_message_batch", QueueUrl=url, Entries=entries)

    assert list_ids(take_exactly(sqs, url, 10)) == list_ids(answer["Successful"])


def test_a_message_that_is_handled_before_the_retry_does_not_come_again(sqs, new_queue, retry):
    url, handled = new_queue(), []

    def handle():
        handled.append(receive_one(sqs, url))
        delete(sqs, url, handled[0])

    answer = retry("send_message", handle, QueueUrl=url, MessageBody="tea")

    assert (list_ids(handled), counts(sqs, url)) == ([answer["MessageId"]], (0, 0, 0))


def test_each_subscriber_gets_one_envelope_with_the_id_that_the_publisher_is_told(sqs, new_topic, subscribe, retry):
    topic = new_topic()
    urls = [subscribe(topic)[0] for _ in range(2)]

    answer = retry("publish", TopicArn=topic, Message="tea")

    envelopes = [json.loads(one["Body"]) for url in urls for one in take_exactly(sqs, url, 1)]
    assert list_ids(envelopes) == [answer["MessageId"]] * 2


def count_retries(headers):
    return int(b"attempt=2" in headers.pop("amz-sdk-request"))


def write_as_php(headers):
    headers["aws-sdk-invocation-id"] = headers.pop("amz-sdk-invocation-id")
    headers["aws-sdk-retry"] = f"{count_retries(headers)}/0"


def write_as_ruby(headers):
    headers["User-Agent"] = "aws-sdk-ruby3/3.211.0"
    headers["amz-sdk-request"] = f"attempt={count_retries(headers)}; max=3"


@pytest.mark.parametrize("rewrite", [write_as_php, write_as_ruby])
def test_a_publish_with_the_headers_of_another_sdk_is_delivered_once(sqs, new_topic, subscribe, retry, rewrite):
    topic = new_topic()
    url = subscribe(topic)[0]

    answer = retry("publish", rewrite=rewrite, TopicArn=topic, Message="tea")

    assert json.loads(take_exactly(sqs, url, 1)[0]["Body"])["MessageId"] == answer["MessageId"]


def test_a_retried_receive_does_not_stop_a_fifo_group(sqs, new_fifo, retry):
    url = new_fifo(VisibilityTimeout=3_600, ContentBasedDeduplication="true")
    first, second = (send(sqs, url, body, MessageGroupId="table") for body in ("tea", "cake"))

    (message,) = retry("receive_message", QueueUrl=url, WaitTimeSeconds=5)["Messages"]
    delete(sqs, url, message)

    assert (message["MessageId"], receive_one(sqs, url)["MessageId"]) == (first, second)


def test_a_retried_receive_gets_its_message_and_counts_once_towards_the_dead_letters(sqs, new_queue, retry):
    dead_letters = new_queue()
    policy = {"deadLetterTargetArn": arn(sqs, dead_letters), "maxReceiveCount": 1}
    url = new_queue(VisibilityTimeout=3_600, RedrivePolicy=json.dumps(policy))
    message_id = send(sqs, url)

    (message,) = retry("receive_message", QueueUrl=url, WaitTimeSeconds=5, AttributeNames=["All"])["Messages"]
    delete(sqs, url, message)

    assert (message["MessageId"], message["Attributes"]["ApproximateReceiveCount"]) == (message_id, "1")
    assert counts(sqs, url) == counts(sqs, dead_letters) == (0, 0, 0)
