"""Builds the bytes of signed requests as boto3 sends them, for each kind of queue."""

import itertools
import json
from datetime import UTC, datetime
from typing import Any, NamedTuple

from cqs.client.signer import Keys, sign_headers

URL = "http://127.0.0.1:9324/000000000000/hot"


class Kind(NamedTuple):
    """A kind of queue."""

    is_fifo: bool = False
    is_pool: bool = False

    def describe_queue(self, name: str, **attributes: str) -> dict[str, Any]:
        """The input of CreateQueue."""
        if self.is_fifo:
            return {"QueueName": f"{name}.fifo", "Attributes": attributes | {"FifoQueue": "true"}}
        return {"QueueName": name, "Attributes": attributes} | ({"tags": {"cqs:pool": "true"}} if self.is_pool else {})

    def describe_message(self, body: str, unique: str) -> dict[str, str]:
        """The members of a send. `unique` becomes its group and its deduplication id, where it needs them."""
        group = {"MessageGroupId": unique} if self.is_fifo or self.is_pool else {}
        return {"MessageBody": body} | group | ({"MessageDeduplicationId": unique} if self.is_fifo else {})


KINDS = {"standard": Kind(), "fifo": Kind(is_fifo=True), "pool": Kind(is_pool=True)}
_INVOCATION = "b3a1f2a0-0000-4000-8000-"
_invocations = itertools.count()


def build_request(action: str, keys: Keys, /, **members: object) -> bytes:
    """Returns the request as boto3 would send it."""
    body = json.dumps({"QueueUrl": URL} | members)
    head = {
        "Host": "127.0.0.1:9324",
        "Accept-Encoding": "identity",
        "X-Amz-Target": f"AmazonSQS.{action}",
        "x-amzn-query-mode": "true",
        "Content-Type": "application/x-amz-json-1.0",
        "User-Agent": "Boto3/1.43 md/Botocore#1.43 ua/2.1 os/linux lang/python#3.11",
        "X-Amz-Date": "20261128T000000Z",
        **({"X-Amz-Security-Token": ""} if keys.token else {}),
        "Authorization": "",
        "amz-sdk-invocation-id": f"{_INVOCATION}{next(_invocations):012}",
        "amz-sdk-request": "attempt=1",
        "Content-Length": str(len(body)),
    }
    signed = {name: head[name] for name in ("Host", "Content-Type", "X-Amz-Target", "x-amzn-query-mode")}
    head |= sign_headers(keys, "us-east-1", "/", signed, body.encode(), datetime.now(UTC))
    lines = "".join(f"{name}: {value}\r\n" for name, value in head.items())
    return f"POST / HTTP/1.1\r\n{lines}\r\n{body}".encode()
