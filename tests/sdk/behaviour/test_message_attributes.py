"""Message attributes: values, filters, digests, and invalid ones."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.sdk.behaviour.talk import receive, receive_one, refused, send
from tests.sdk.digests import digest

pytestmark = pytest.mark.slow

NewQueue = Callable[..., str]

SAMPLE: dict[str, dict[str, Any]] = {
    "text": {"DataType": "String", "StringValue": 'a "quoted" <value>\r\n'},
    "count": {"DataType": "Number", "StringValue": "-12.5"},
    "raw": {"DataType": "Binary", "BinaryValue": bytes(range(256))},
    "größe.1": {"DataType": "Number", "StringValue": "1"},
    "grund": {"DataType": "String", "StringValue": "sorted before größe"},
    "labelled": {"DataType": "String.json", "StringValue": "{}"},
    "picture": {"DataType": "Binary.png", "BinaryValue": b"\x89PNG"},
}


def string(value: str) -> dict[str, str]:
    return {"DataType": "String", "StringValue": value}


def test_attributes_come_back_as_sent_with_the_digest_clients_check(sqs: Any, new_queue: NewQueue) -> None:
    url = new_queue()
    sent = sqs.send_message(QueueUrl=url, MessageBody="x", MessageAttributes=SAMPLE)
    message = receive_one(sqs, url)
    assert message["MessageAttributes"] == SAMPLE
    assert sent["MD5OfMessageAttributes"] == message["MD5OfMessageAttributes"] == digest(SAMPLE)


@pytest.mark.parametrize(
    ("asked", "given"),
    [
        (["All"], {"a.x", "a.y", "b"}),
        ([".*"], {"a.x", "a.y", "b"}),
        (["*"], {"a.x", "a.y", "b"}),
        (["a.*"], {"a.x", "a.y"}),
        (["a.x.*", "c.*"], {"a.x"}),
        (["a.x", "b"], {"a.x", "b"}),
        (["a"], set()),
        (["missing"], set()),
    ],
)
def test_filter_chooses_attributes_and_digest(sqs: Any, new_queue: NewQueue, asked: list[str], given: set[str]) -> None:
    url = new_queue()
    sent = {name: string(name) for name in ("a.x", "a.y", "b")}
    send(sqs, url, MessageAttributes=sent)
    message = receive_one(sqs, url, MessageAttributeNames=asked)
    expected = {name: sent[name] for name in given}
    assert message.get("MessageAttributes", {}) == expected
    assert message.get("MD5OfMessageAttributes") == (digest(expected) if expected else None)


def test_nothing_asked_for_means_no_attributes(sqs: Any, new_queue: NewQueue) -> None:
    url = new_queue()
    send(sqs, url, MessageAttributes=SAMPLE)
    message = receive(sqs, url)[0]
    assert "MessageAttributes" not in message
    assert "MD5OfMessageAttributes" not in message


def test_ten_attributes_fit_and_eleven_do_not(sqs: Any, new_queue: NewQueue) -> None:
    url = new_queue()
    ten = {f"n{number}": string("x") for number in range(10)}
    send(sqs, url, MessageAttributes=ten)
    with refused("InvalidParameterValue"):
        send(sqs, url, MessageAttributes=ten | {"n10": string("x")})


@pytest.mark.parametrize("name", ["a", "A-b_c.9", "x" * 256, "AWSome", "amazonian", "größe.1", "大きさ"])
def test_good_name_is_taken(sqs: Any, new_queue: NewQueue, name: str) -> None:
    url = new_queue()
    send(sqs, url, MessageAttributes={name: string("x")})
    assert set(receive_one(sqs, url)["MessageAttributes"]) == {name}


@pytest.mark.parametrize(
    "name", ["x" * 257, "AWS.x", "aws.x", "Amazon.x", ".a", "a.", "a..b", "a b", "a/b", "§", "!", "("]
)
def test_bad_name_is_refused(sqs: Any, new_queue: NewQueue, name: str) -> None:
    url = new_queue()
    with refused("InvalidParameterValue"):
        send(sqs, url, MessageAttributes={name: string("x")})
    assert receive(sqs, url) == []


@pytest.mark.parametrize("data_type", ["String", "Number", "Binary"])
def test_empty_value_is_refused(sqs: Any, new_queue: NewQueue, data_type: str) -> None:
    value: dict[str, Any] = {"BinaryValue": b""} if data_type == "Binary" else {"StringValue": ""}
    text = f"Message (user) attribute 'note' must contain a non-empty value of type '{data_type}'."
    with refused("InvalidParameterValue", text):
        send(sqs, new_queue(), MessageAttributes={"note": {"DataType": data_type, **value}})


@pytest.mark.parametrize("data_type", ["", "string", "Text", "Stringy", "String" + "." + "x" * 250])
def test_bad_data_type_is_refused(sqs: Any, new_queue: NewQueue, data_type: str) -> None:
    with refused("InvalidParameterValue"):
        send(sqs, new_queue(), MessageAttributes={"a": {"DataType": data_type, "StringValue": "x"}})


@pytest.mark.parametrize(("number", "normal"), [("-0", "0"), ("1" * 38, "1" * 38), ("+01.50E-2", "0.015")])
def test_number_is_digested_as_sent_and_comes_back_normalized(
    sqs: Any, new_queue: NewQueue, number: str, normal: str
) -> None:
    url = new_queue()
    given, stored = ({"n": {"DataType": "Number.x", "StringValue": text}} for text in (number, normal))
    single = sqs.send_message(QueueUrl=url, MessageBody="x", MessageAttributes=given)
    batch = sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": "a", "MessageBody": "x", "MessageAttributes": given}])
    for sent in (single, *batch["Successful"]):
        message = receive_one(sqs, url)
        assert sent["MD5OfMessageAttributes"] == digest(given)
        assert (message["MessageAttributes"], message["MD5OfMessageAttributes"]) == (stored, digest(stored))


@pytest.mark.parametrize("number", ["abc", "1" * 39, "1e126", "1e400", "NaN", "Infinity", "0x10", "1,5", "\u0665"])
def test_bad_number_is_refused(sqs: Any, new_queue: NewQueue, number: str) -> None:
    with refused("InvalidParameterValue"):
        send(sqs, new_queue(), MessageAttributes={"n": {"DataType": "Number", "StringValue": number}})


def test_bad_character_in_a_value_is_refused(sqs: Any, new_queue: NewQueue) -> None:
    with refused(
        "InvalidParameterValue", "Message (user) attribute 'a' value contains invalid binary character '#x1'."
    ):
        send(sqs, new_queue(), MessageAttributes={"a": string("x\x01y")})
