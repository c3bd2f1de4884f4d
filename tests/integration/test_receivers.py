"""What a webhook's receiver does with the URLs that it gets: confirm, check the signature, unsubscribe, restore."""

import json
import re
from base64 import b64decode
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding

from cqs.cli import cli
from tests.integration.calls import connect
from tests.integration.process import serving
from tests.integration.signed import KEYS, client, signed_server
from tests.support.receiver import Receiver
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
AWS = "https://sns.eu-south-2.amazonaws.com"


@pytest.fixture(scope="module")
def server():
    flags = "--public-url", "http://queues.example.test:9324", "--signing-cert-base-url", AWS
    with serving("--in-memory", *flags) as served:
        yield served


def visit(server, url):
    """Calls the server on loopback, with the URL's host in the Host header."""
    parts, connection = urlsplit(url), HTTPConnection(urlsplit(server.endpoint).netloc, timeout=60)
    connection.request("GET", f"{parts.path}?{parts.query}", headers={"Host": parts.netloc})
    with connection.getresponse() as response:
        answer = response.status, response.read()
    connection.close()
    return answer


@pytest.fixture
def hook(server, request):
    """A pending webhook: the client, the topic, the receiver, and the members of its request to confirm."""
    with Receiver(is_confirming=False) as receiver:
        sns = connect(server)
        topic = sns.create_topic(Name=request.node.name)["TopicArn"]
        sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=receiver.url + "/")
        wait_until(lambda: receiver.confirmations)
        yield sns, topic, receiver, json.loads(receiver.confirmations[0].body)


def list_arns(sns, topic):
    return [one["SubscriptionArn"] for one in sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]]


def verify(pem, members):
    names = "Message", "MessageId", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type"
    text = "".join(f"{name}\n{members[name]}\n" for name in names).encode()
    key = x509.load_pem_x509_certificate(pem).public_key()
    key.verify(b64decode(members["Signature"]), text, padding.PKCS1v15(), hashes.SHA1())


def test_subscribe_url_is_served_at_the_public_url_and_no_other_name(server, hook):
    sns, topic, _, asked = hook

    assert visit(server, asked["SubscribeURL"].replace("queues.", "other."))[0] == 403
    assert visit(server, asked["SubscribeURL"])[0] == 200
    assert list_arns(sns, topic)[0].startswith(topic)


def test_certificate_has_the_path_and_names_of_sns_and_keeps_its_former_path(server, hook):
    *_, asked = hook
    url = asked["SigningCertURL"]

    assert re.fullmatch(rf"{AWS}/SimpleNotificationService-[0-9a-f]{{32}}\.pem", url)
    for one in (url, url.replace(AWS, f"{AWS}/_aws/sns")):
        verify(visit(server, one)[1], asked)
    extensions = x509.load_pem_x509_certificate(visit(server, url)[1]).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
    assert {"sns.amazonaws.com", "sns-signing.eu-south-2.amazonaws.com"} <= set(names)
    assert visit(server, url.replace(".pem", "0.pem"))[0] == 404


def test_visit_to_the_unsubscribe_url_is_confirmed_and_can_be_undone(server, hook):
    sns, topic, receiver, asked = hook
    sns.confirm_subscription(TopicArn=topic, Token=asked["Token"])
    (arn,) = list_arns(sns, topic)
    sns.publish(TopicArn=topic, Message="before")

    assert visit(server, json.loads(receiver.wait_for("/")[0].body)["UnsubscribeURL"])[0] == 200

    call = receiver.wait_for("/", 2)[1]
    told = json.loads(call.body)
    assert call.headers["x-amz-sns-message-type"] == told["Type"] == "UnsubscribeConfirmation"
    assert call.headers["x-amz-sns-subscription-arn"] == arn and arn in told["Message"]
    verify(visit(server, told["SigningCertURL"])[1], told)
    counts = sns.get_topic_attributes(TopicArn=topic)["Attributes"]
    assert (list_arns(sns, topic), counts["SubscriptionsPending"], counts["SubscriptionsConfirmed"]) == ([], "0", "0")
    sns.publish(TopicArn=topic, Message="meanwhile")
    assert [visit(server, one["SubscribeURL"])[0] for one in (asked, told)] == [400, 200]
    sns.publish(TopicArn=topic, Message="after")
    assert (receiver.wait_for("/", 3)[2].text, list_arns(sns, topic)) == ("after", [arn])

    sns.unsubscribe(SubscriptionArn=arn)
    assert visit(server, told["SubscribeURL"])[0] == 400


def test_url_can_be_subscribed_anew_after_a_visit(server, hook):
    sns, topic, receiver, asked = hook
    arn = sns.confirm_subscription(TopicArn=topic, Token=asked["Token"])["SubscriptionArn"]
    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="RawMessageDelivery", AttributeValue="true")
    server.get(f"/?Action=Unsubscribe&SubscriptionArn={arn}")

    other = {"RawMessageDelivery": "false"}
    sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=receiver.url + "/", Attributes=other)

    wait_until(lambda: len(receiver.confirmations) > 1)
    assert list_arns(sns, topic) == ["PendingConfirmation"]


def test_authenticate_on_unsubscribe_refuses_a_visit(server, hook):
    sns, topic, _, asked = hook
    sns.confirm_subscription(TopicArn=topic, Token=asked["Token"], AuthenticateOnUnsubscribe="true")
    (arn,) = list_arns(sns, topic)

    assert server.get(f"/?Action=Unsubscribe&SubscriptionArn={arn}")[0] == 403
    assert list_arns(sns, topic) == [arn]


@pytest.mark.extended
def test_subscribe_tells_of_a_queue_that_refuses_the_topic_until_it_is_allowed(tmp_path):
    with signed_server(tmp_path, "enforced") as enforced:
        keys = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), KEYS["alice"], strict=True))
        sns, sqs = connect(enforced), client(enforced)
        topic, url = sns.create_topic(Name="news")["TopicArn"], sqs.create_queue(QueueName="orders")["QueueUrl"]
        words = ["topic", "subscribe", "news", "orders", "--raw", "--endpoint", enforced.endpoint]

        refusing, allowed = (CliRunner().invoke(cli, words + more, env=keys) for more in ([], ["--allow-topic"]))

        assert (refusing.exit_code, allowed.exit_code, allowed.stderr) == (0, 0, "")
        assert "--allow-topic" in refusing.stderr
        sns.publish(TopicArn=topic, Message="tea")
        assert sqs.receive_message(QueueUrl=url)["Messages"][0]["Body"] == "tea"
