"""Valid and hostile members of requests, and the check of the responses to them."""

import json
from typing import Any
from xml.etree import ElementTree

import msgspec

from cqs.api import operations
from cqs.api.request import Reply
from tests.protocol.case import Meaning
from tests.protocol.world import FIFO, STANDARD

STATUSES = {200, 204, 400, 403, 404, 405}
ARN = "arn:aws:sqs:us-east-1:000000000000:orders"
TEXT = {"DataType": "String", "StringValue": "v"}
MEMBERS: dict[str, Any] = {
    "QueueUrl": STANDARD,
    "QueueName": "orders",
    "MessageBody": "x",
    "ReceiptHandle": "h",
    "VisibilityTimeout": 1,
    "DelaySeconds": 0,
    "MaxNumberOfMessages": 10,
    "MessageAttributes": {"a": TEXT, "b": {"DataType": "Binary", "BinaryValue": "YQ=="}},
    "MessageSystemAttributes": {"AWSTraceHeader": TEXT},
    "AttributeNames": ["All"],
    "MessageAttributeNames": ["All", "a.*"],
    "Attributes": {
        "VisibilityTimeout": "10",
        "RedrivePolicy": f'{{"deadLetterTargetArn":"{ARN}","maxReceiveCount":3}}',
    },
    "tags": {"k": "v"},
    "Tags": {"k": "v"},
    "TagKeys": ["k"],
    "Label": "l",
    "AWSAccountIds": ["111111111111"],
    "Actions": ["SendMessage"],
    "SourceArn": ARN,
    "TaskHandle": "t",
    "Entries": [{"Id": "a", "MessageBody": "x", "ReceiptHandle": "h", "VisibilityTimeout": 1}],
}
HOSTILE: list[Any] = [
    None, True, 0, -1, 5.5, 2**31, 2**63, 10**400, 1e300, "", " ", "\0", "\ufffe", "\u202e", "\U0001f600", "'\"<&>]]>",
    "a" * 300, "../..", "%00", "All", ".*", "true", "-1", "1e400", FIFO, ARN, "http://[", "{}", "[" * 200, [], [[]],
    [None], {}, {"a": {}}, {"": ""}, {"DataType": "Number", "StringValue": "1e9999999999"}, [{"Id": "a"}] * 11,
]  # fmt: skip
INSERTED = [
    b"\0",
    b"\xff",
    b"\r\n",
    b"%",
    b"&",
    b"=",
    b".",
    b"..",
    b'"',
    b"\\u0000",
    b"[" * 500,
    b"{",
    b"9" * 400,
    b"-",
    b"e9",
]


def good(operation: operations.Operation) -> Meaning:
    fields = [field.encode_name for field in msgspec.structs.fields(operation.input)]
    return Meaning(operation.name, operation.name, {name: MEMBERS[name] for name in fields if name in MEMBERS})


def check(reply: Reply) -> None:
    """Fails if the response is a server error, or not readable by clients."""
    assert reply.status in STATUSES, reply
    headers = {name.lower(): value for name, value in reply.headers}
    assert headers[b"x-amzn-requestid"]
    content_type = headers.get(b"content-type", b"")
    if b"json" in content_type:
        assert not reply.body or isinstance(json.loads(reply.body), dict)
    elif content_type == b"text/xml":
        ElementTree.fromstring(reply.body)
    else:
        assert reply.status == 204
