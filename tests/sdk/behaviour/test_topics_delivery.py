"""What a published message looks like in the subscribed queues, and which of them get it."""

import json
import re
from base64 import b64decode
from hashlib import md5, sha256
from unittest.mock import ANY
from urllib.request import urlopen

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15

from tests.sdk.behaviour.talk import arn, bodies, counts, receive_all, receive_one, refused

pytestmark = pytest.mark.slow

RAW = {"RawMessageDelivery": "true"}
TEXT = 'a "b" \\ <&>\r\n\u00fc \U0001f600'
ATTRIBUTES = {
    "text": {"DataType": "String.custom", "StringValue": TEXT[:-1]},
    "number": {"DataType": "Number", "StringValue": "99.12"},
    "list": {"DataType": "String.Array", "StringValue": '["a", 1]'},
    "bytes": {"DataType": "Binary", "BinaryValue": b"\2\3\4"},
}


def take(sqs, url, count):
    """The bodies in a queue that has exactly this many messages."""
    assert counts(sqs, url) == (count, 0, 0)
    return bodies(receive_all(sqs, url, count))


def verify(envelope, certificate):
    """As the developer guide says: names and values of these members in byte order, each followed by a newline."""
    names = sorted(envelope.keys() & {"Type", "MessageId", "TopicArn", "Subject", "Message", "Timestamp"})
    text = "".join(name + "\n" + envelope[name] + "\n" for name in names)
    algorithm = {"1": hashes.SHA1, "2": hashes.SHA256}[envelope["SignatureVersion"]]()
    certificate.public_key().verify(b64decode(envelope["Signature"]), text.encode(), PKCS1v15(), algorithm)


def test_one_publish_arrives_raw_and_in_the_envelope(sns, sqs, server, new_topic, subscribe):
    topic = new_topic()
    (raw_url, _), (url, subscription) = subscribe(topic, **RAW), subscribe(topic)

    answer = sns.publish(TopicArn=topic, Message=TEXT, Subject="\u00fc" * 100, MessageAttributes=ATTRIBUTES)

    raw, wrapped = receive_one(sqs, raw_url), receive_one(sqs, url)
    envelope = json.loads(wrapped["Body"])
    assert (raw["Body"], raw["MessageAttributes"]) == (TEXT, ATTRIBUTES)
    assert "MessageAttributes" not in wrapped and "SequenceNumber" not in answer
    assert all(one["MD5OfBody"] == md5(one["Body"].encode()).hexdigest() for one in (raw, wrapped))
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", envelope.pop("Timestamp"))
    assert envelope == {
        "Type": "Notification",
        "MessageId": answer["MessageId"],
        "TopicArn": topic,
        "Subject": "\u00fc" * 100,
        "Message": TEXT,
        "SignatureVersion": "1",
        "Signature": ANY,
        "SigningCertURL": ANY,
        "UnsubscribeURL": f"{server.url}/?Action=Unsubscribe&SubscriptionArn={subscription}",
        "MessageAttributes": {
            name: {"Type": one["DataType"], "Value": one.get("StringValue", "AgME")} for name, one in ATTRIBUTES.items()
        },
    }

    urlopen(envelope["UnsubscribeURL"], timeout=30).close()
    sns.publish(TargetArn=topic, Message="later")
    assert (counts(sqs, raw_url)[0], counts(sqs, url)[0]) == (1, 0)


def test_both_versions_of_the_signature_fit_the_served_certificate(sns, sqs, server, new_topic, subscribe):
    topic = new_topic()
    url, _ = subscribe(topic)
    entries = [{"Id": "a", "Message": TEXT}, {"Id": "b", "Message": "\0\ufffe", "Subject": "s"}]

    for version in "12":
        sns.set_topic_attributes(TopicArn=topic, AttributeName="SignatureVersion", AttributeValue=version)
        sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)
        envelopes = [json.loads(one["Body"]) for one in receive_all(sqs, url, 2)]

        assert {one["Message"] for one in envelopes} == {one["Message"] for one in entries}
        for envelope in envelopes:
            assert envelope["SignatureVersion"] == version
            assert re.fullmatch(rf"{server.url}/.*/SimpleNotificationService-\w+\.pem", envelope["SigningCertURL"])
            with urlopen(envelope["SigningCertURL"], timeout=30) as answer:
                pem = answer.read()
            assert b"PRIVATE" not in pem
            verify(envelope, x509.load_pem_x509_certificate(pem))
            with pytest.raises(InvalidSignature):
                verify(envelope | {"Message": "forged"}, x509.load_pem_x509_certificate(pem))


def test_message_structure_gives_queues_their_text_or_the_default(sns, sqs, new_topic, subscribe):
    topic = new_topic()
    url, _ = subscribe(topic, **RAW)
    texts = {
        "a": {"default": "no", "sqs": "own"},
        "b": {"default": "b", "http": "no"},
        "c": {"default": "c", "sqs": {}},
    }
    entries = [{"Id": id_, "Message": json.dumps(one), "MessageStructure": "json"} for id_, one in texts.items()]

    answer = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)

    assert ([one["Id"] for one in answer["Successful"]], answer["Failed"]) == (["a", "b", "c"], [])
    assert len({one["MessageId"] for one in answer["Successful"]}) == 3
    assert sorted(take(sqs, url, 3)) == ["b", "c", "own"]


@pytest.mark.parametrize("size", [1_024, 262_144, 1_048_576])
def test_message_may_have_the_topics_size_with_its_attributes(sns, sqs, new_topic, subscribe, size):
    topic = new_topic(**({} if size == 262_144 else {"MaximumMessageSize": str(size)}))
    url, _ = subscribe(topic, **RAW)
    attribute, text = {"a": {"DataType": "String", "StringValue": "b"}}, "x" * (size - len("aStringb"))

    sns.publish(TopicArn=topic, Message=text, MessageAttributes=attribute)
    with refused("InvalidParameter", "Invalid parameter: Message too long", "InvalidParameterException"):
        sns.publish(TopicArn=topic, Message=text[1:] + "\u00fc", MessageAttributes=attribute)

    assert take(sqs, url, 1) == [text]


def test_filters_choose_by_attributes_and_by_body(sns, sqs, new_topic, subscribe):
    topic = new_topic()
    by_attribute, _ = subscribe(topic, FilterPolicy='{"n": [{"numeric": [">", 1]}]}', **RAW)
    by_body, _ = subscribe(
        topic, FilterPolicy='{"a": {"b": [{"prefix": "x"}]}}', FilterPolicyScope="MessageBody", **RAW
    )

    for number, text in enumerate(['{"a": {"b": "xy"}}', '{"a": {"b": "y"}, "n": 2}', "no JSON"]):
        attributes = {"n": {"DataType": "Number", "StringValue": str(number)}}
        sns.publish(TopicArn=topic, Message=text, MessageAttributes=attributes)

    assert take(sqs, by_attribute, 1) == ["no JSON"]
    assert take(sqs, by_body, 1) == ['{"a": {"b": "xy"}}']


def test_fifo_topic_keeps_order_and_delivers_a_repeat_to_no_kind_of_queue(sns, sqs, new_topic, new_fifo, subscribe):
    topic = new_topic("topic.fifo", FifoTopic="true", ContentBasedDeduplication="true")
    (fifo, _), (standard, _) = subscribe(topic, new_fifo()), subscribe(topic, **RAW)
    entries = [{"Id": text, "Message": text, "MessageGroupId": "g"} for text in "cab"]

    first, again = (sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)["Successful"] for _ in "12")
    last = sns.publish(TopicArn=topic, Message="c", MessageGroupId="g", MessageDeduplicationId="own")

    assert first == again
    assert sorted(take(sqs, standard, 4)) == list("abcc")
    assert counts(sqs, fifo) == (4, 0, 0)
    messages = receive_all(sqs, fifo, 4, AttributeNames=["All"])
    envelopes = [json.loads(one["Body"]) for one in messages]
    assert [one["Message"] for one in envelopes] == list("cabc")
    numbers = [one["SequenceNumber"] for one in (*first, last)]
    assert [one["SequenceNumber"] for one in envelopes] == numbers == sorted(set(numbers), key=int)
    assert " ".join(envelopes[0]) == "Type MessageId SequenceNumber TopicArn Message Timestamp UnsubscribeURL"
    told = [(one["Attributes"]["MessageGroupId"], one["Attributes"]["MessageDeduplicationId"]) for one in messages]
    assert told[2:] == [("g", sha256(b"b").hexdigest()), ("g", "own")]


def test_dead_letter_queue_gets_what_a_queue_refuses_or_misses(sns, sqs, new_topic, new_queue, subscribe, unique):
    topic, dead = new_topic(), new_queue()
    redrive = json.dumps({"deadLetterTargetArn": arn(sqs, dead)})
    pool = sqs.create_queue(QueueName=unique("pool"), tags={"cqs:pool": "true"})["QueueUrl"]
    subscribe(topic, pool, RedrivePolicy=redrive, **RAW)
    other, _ = subscribe(topic, **RAW)

    sns.publish(TopicArn=topic, Message="good")
    sns.publish(TopicArn=topic, Message="refused", MessageAttributes={"cqs.deliver-at": ATTRIBUTES["text"]})
    assert take(sqs, pool, 1) == ["good"]
    sqs.delete_queue(QueueUrl=pool)
    sns.publish(TopicArn=topic, Message="late")

    assert sorted(take(sqs, dead, 2)) == ["late", "refused"]
    assert counts(sqs, other) == (3, 0, 0)


def test_an_invalid_entry_of_a_batch_fails_alone_on_a_standard_topic(sns, sqs, new_topic, subscribe):
    topic = new_topic()
    url, _ = subscribe(topic, **RAW)
    faults = {"Message": "", "Subject": " ", "MessageStructure": "json", "MessageGroupId": " "}
    entries = [{"Id": name, "Message": "bad", name: value} for name, value in faults.items()]
    entries += [{"Id": "good", "Message": "good"}, {"Id": "last", "Message": "bad", "MessageDeduplicationId": "d"}]

    answer = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)

    assert [one["Id"] for one in answer["Successful"]] == take(sqs, url, 1) == ["good"]
    failure = {"Code": "InvalidParameter", "Message": ANY, "SenderFault": True}
    assert answer["Failed"] == [failure | {"Id": name} for name in (*faults, "last")]
    assert answer["Failed"][1]["Message"] == "Invalid parameter: Subject"


def test_an_envelope_of_nearly_two_million_bytes_arrives_in_any_queue(sns, sqs, new_topic, new_queue, subscribe):
    topic, text = new_topic(MaximumMessageSize="1048576"), '"' * 999_000
    url, _ = subscribe(topic, new_queue(MaximumMessageSize=1_024))

    sns.publish(TopicArn=topic, Message=text)

    assert [json.loads(one)["Message"] == text for one in take(sqs, url, 1)] == [True]
