"""Creates the topics, queues and subscriptions that a load needs, on any server that checks no signatures."""

import time
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlencode
from urllib.request import Request, urlopen
from xml.etree import ElementTree

_VERSIONS = {"sqs": "2012-11-05", "sns": "2010-03-31"}


class Queue(NamedTuple):
    url: str
    arn: str


def call(endpoint: str, service: str, action: str, wanted: str, parameters: Mapping[str, str]) -> str:
    """Returns the text of the response's element `wanted`. moto finds the service in the Authorization header."""
    form = urlencode({"Action": action, "Version": _VERSIONS[service], **parameters}).encode()
    scope = f"Credential=test/20260101/us-east-1/{service}/aws4_request, SignedHeaders=host, Signature=0"
    with urlopen(Request(endpoint, form, {"Authorization": f"AWS4-HMAC-SHA256 {scope}"}), timeout=60) as answer:
        return ElementTree.fromstring(answer.read()).findtext(f".//{{*}}{wanted}", "")


def create_topic(endpoint: str) -> str:
    """Creates a topic with a new name, and returns its ARN."""
    return call(endpoint, "sns", "CreateTopic", "TopicArn", {"Name": f"topic-{time.time_ns()}"})


def create_queue(endpoint: str, name: str) -> str:
    """Creates a queue, and returns its URL."""
    return call(endpoint, "sqs", "CreateQueue", "QueueUrl", {"QueueName": name})


def create_queues(endpoint: str, topic: str, count: int) -> list[Queue]:
    """Creates queues that are named after the topic."""
    arns = [f"{topic.replace(':sns:', ':sqs:')}-{number}" for number in range(count)]
    return [Queue(create_queue(endpoint, arn.rpartition(":")[2]), arn) for arn in arns]


def subscribe(endpoint: str, topic: str, queue: Queue, **attributes: str) -> None:
    parameters = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": queue.arn}
    for number, (name, value) in enumerate(attributes.items(), 1):
        parameters |= {f"Attributes.entry.{number}.key": name, f"Attributes.entry.{number}.value": value}
    call(endpoint, "sns", "Subscribe", "SubscriptionArn", parameters)
