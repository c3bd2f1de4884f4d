"""The SQS client of a replay: `cqs.client`, with calls that are dropped on purpose and bodies that check themselves.

A body describes itself, so that a receiver can check it without knowing the sender:

    run sender index md5-of-padding padding
"""

from __future__ import annotations

import hashlib
import random
from dataclasses import dataclass
from typing import Any

from cqs.client import CallFailed, Client, Keys
from cqs.errors import ConfigError
from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE

_EXTRA_WAIT_S = 30
"""Added to the client's timeout: it covers the longest long poll, and a server under overload."""
_TEXT = "String"


class CallRejected(Exception):
    """The server refused the call: it had no effect."""


class OutcomeUnknown(Exception):
    """No response: the call may have taken effect."""

    outcome = "unknown"


class Dropped(OutcomeUnknown):
    """No response, on purpose."""

    outcome = "dropped"


@dataclass(frozen=True, slots=True)
class Content:
    """What a body says about itself."""

    run: str
    sender: str
    index: int
    is_intact: bool


def build_body(run: str, sender: str, index: int, size: int, rng: random.Random) -> str:
    """A body of about `size` bytes, but at least its head."""
    head = f"{run} {sender} {index} "
    padding = rng.randbytes(max(1, (size - len(head) - 33) // 2 + 1)).hex()[: max(1, size - len(head) - 33)]
    return f"{head}{hashlib.md5(padding.encode(), usedforsecurity=False).hexdigest()} {padding}"


def parse_body(body: str) -> Content | None:
    """What the body says; None when no client wrote it."""
    parts = body.split(" ", 4)
    if len(parts) != 5 or not parts[2].isdigit():
        return None
    digest = hashlib.md5(parts[4].encode(), usedforsecurity=False).hexdigest()
    return Content(parts[0], parts[1], int(parts[2]), digest == parts[3])


def build_attributes(content: Content) -> dict[str, str]:
    """The message attributes, texts by name, that carry the same information outside the body."""
    return {RUN_ATTRIBUTE: content.run, SENDER_ATTRIBUTE: content.sender, INDEX_ATTRIBUTE: str(content.index)}


def attribute_bytes(content: Content) -> int:
    """What they add to a message's size as SQS counts it: names, types and values."""
    return sum(len(name) + len(_TEXT) + len(text) for name, text in build_attributes(content).items())


class LossyClient:
    """Not thread-safe. `name` is its access key ID. `drop_probability`: half of the dropped calls lose the request,
    half the response."""

    def __init__(self, endpoint: str, name: str, rng: random.Random, drop_probability: float = 0.0) -> None:
        """Raises CallRejected for an invalid endpoint."""
        try:
            self._client = Client(
                endpoint, keys=Keys(name, "unchecked"), attempts=1, auto_create=False, zero_hop=False, environ={}
            )
        except ConfigError as error:
            raise CallRejected(str(error)) from error
        self._rng = rng
        self.drop_probability = drop_probability

    def create_queue(self, name: str, visibility_s: int) -> str:
        """Its URL."""
        attributes = {"VisibilityTimeout": str(visibility_s)}
        if name.endswith(".fifo"):
            attributes["FifoQueue"] = "true"
        request = {"QueueName": name, "Attributes": attributes}
        return str(self.call("CreateQueue", request, "QueueUrl")["QueueUrl"])

    def send(self, url: str, body: str, content: Content, group: str = "", dedup_id: str = "", delay_s: int = 0) -> str:
        """The message id. Raises CallFailed, OutcomeUnknown."""
        says = build_attributes(content)
        request: dict[str, Any] = {
            "QueueUrl": url,
            "MessageBody": body,
            "MessageAttributes": {name: {"DataType": _TEXT, "StringValue": text} for name, text in says.items()},
        }
        if delay_s:
            request["DelaySeconds"] = delay_s
        if group:
            request["MessageGroupId"] = group
        if dedup_id:
            request["MessageDeduplicationId"] = dedup_id
        return str(self.call("SendMessage", request, "MessageId")["MessageId"])

    def receive(self, url: str, count_max: int, wait_s: int) -> list[dict[str, Any]]:
        """Messages as SQS returns them. Raises as `send`."""
        request = {"QueueUrl": url, "MaxNumberOfMessages": count_max, "WaitTimeSeconds": wait_s}
        return list(self.call("ReceiveMessage", request).get("Messages") or [])

    def delete(self, url: str, receipt: str) -> None:
        """Raises as `send`."""
        self.call("DeleteMessage", {"QueueUrl": url, "ReceiptHandle": receipt})

    def close(self) -> None:
        self._client.close()

    def call(self, action: str, request: dict[str, Any], *members: str) -> dict[str, Any]:
        """The response, which has these members. Raises CallRejected, OutcomeUnknown."""
        try:
            if self._rng.random() < self.drop_probability:
                if self._rng.random() < 0.5:
                    raise Dropped("request dropped")
                self._client.call_and_disconnect(action, **request)
                raise Dropped("response dropped")
            response = self._client.call(action, wait_s=_EXTRA_WAIT_S, **request)
        except CallFailed as error:
            if not error.status:
                raise OutcomeUnknown(str(error.__cause__)) from error
            kind = OutcomeUnknown if error.status >= 500 else CallRejected
            raise kind(f"{error.status} {error.code}".rstrip() + f": {error}") from error
        if any(name not in response for name in members):
            raise CallRejected(f"it does not speak SQS's JSON protocol: {str(response)[:200]}")
        return response
