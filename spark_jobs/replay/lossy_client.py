"""The SQS client of a replay: a connection with calls that are dropped on purpose and bodies that check themselves.

A body describes itself, so that a receiver can check it without knowing the sender:

    run sender index md5-of-padding padding
"""

from __future__ import annotations

import hashlib
import random
import re
from dataclasses import dataclass
from typing import Any

from cqs.client import CallFailed
from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE
from spark_jobs.replay.connection import Access, Connection

_TEXT = "String"


class CallRejected(Exception):
    """The server refused the call: it had no effect."""

    outcome = "failed"


class Unavailable(CallRejected):
    """The server throttled the call."""


class QueueGone(CallRejected):
    """The server does not know the queue."""


class OutcomeUnknown(Exception):
    """No response that can be read: the call may have taken effect."""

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


def build_body(run: str, sender: str, index: int, size: int, rng: random.Random, script: str = "") -> str:
    """A body of about `size` bytes, but at least its head and the script, with which its padding begins."""
    head = f"{run} {sender} {index} "
    missing = max(1, size - len(head) - len(script) - 33)
    padding = script + rng.randbytes(missing // 2 + 1).hex()[:missing]
    return f"{head}{hashlib.md5(padding.encode(), usedforsecurity=False).hexdigest()} {padding}"


def parse_body(body: str) -> Content | None:
    """What the body says; None when no client wrote it."""
    parts = body.split(" ", 4)
    if len(parts) != 5 or not re.fullmatch("[0-9]{1,18}", parts[2]):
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
    """Not thread-safe. `name` is its access key ID, unless `access` has keys. `drop_probability`: half of the dropped
    calls lose the request, half the response."""

    def __init__(
        self, endpoint: str, name: str, rng: random.Random, drop_probability: float = 0.0, access: Access | None = None
    ) -> None:
        """Raises EndpointFailed for an invalid endpoint."""
        self._connection = Connection(endpoint, name, access or Access())
        self._rng = rng
        self.drop_probability = drop_probability

    @property
    def access(self) -> Access:
        """With the protocol in which the server has created a queue."""
        return self._connection.access

    def create_queue(self, name: str, visibility_s: int) -> str:
        """Its URL."""
        attributes = {"VisibilityTimeout": str(visibility_s)}
        if name.endswith(".fifo"):
            attributes["FifoQueue"] = "true"
        request = {"QueueName": name, "Attributes": attributes}
        try:
            return to_text(self._connection.negotiate("CreateQueue", request, "QueueUrl")["QueueUrl"])
        except CallFailed as error:
            raise _classify(error) from error

    def send(self, url: str, body: str, content: Content, group: str = "", dedup_id: str = "", delay_s: int = 0) -> str:
        """The message id; "" if `url` is the ARN of a topic. Raises CallRejected, OutcomeUnknown."""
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
        if url.startswith("arn:"):
            request |= {"TopicArn": request.pop("QueueUrl"), "Message": request.pop("MessageBody")}
            self.call("Publish", request, "MessageId")
            return ""
        return to_text(self.call("SendMessage", request, "MessageId")["MessageId"])

    def receive(self, url: str, count_max: int, wait_s: int) -> list[dict[str, Any]]:
        """Messages with their MessageId, Body and ReceiptHandle; "" for one that is missing. Raises as `send`."""
        request = {"QueueUrl": url, "MaxNumberOfMessages": count_max, "WaitTimeSeconds": wait_s}
        messages = get_list(self.call("ReceiveMessage", request), "Messages")
        return [{name: to_text(one.get(name)) for name in ("MessageId", "Body", "ReceiptHandle")} for one in messages]

    def delete(self, url: str, receipt: str) -> None:
        """Raises as `send`."""
        self.call("DeleteMessage", {"QueueUrl": url, "ReceiptHandle": receipt})

    def close(self) -> None:
        self._connection.close()

    def call(self, action: str, request: dict[str, Any], *members: str) -> dict[str, Any]:
        """The response, which has these members. Raises CallRejected, OutcomeUnknown."""
        try:
            if self._rng.random() < self.drop_probability:
                if self._rng.random() < 0.5:
                    raise Dropped("request dropped")
                self._connection.call_and_disconnect(action, request)
                raise Dropped("response dropped")
            return self._connection.call(action, request, *members)
        except CallFailed as error:
            raise _classify(error) from error


def _classify(error: CallFailed) -> CallRejected | OutcomeUnknown:
    reason = str(error if error.status else error.__cause__)
    if error.is_in_doubt or not error.status:
        return OutcomeUnknown(reason)
    if error.is_transient:
        return Unavailable(reason)
    return QueueGone(reason) if error.is_not_found else CallRejected(reason)


def get_list(answer: dict[str, Any], name: str) -> list[dict[str, Any]]:
    """A member that lists messages, and may be missing. Raises OutcomeUnknown."""
    found = answer.get(name) or []
    if not isinstance(found, list) or not all(isinstance(one, dict) for one in found):
        raise OutcomeUnknown(f"its {name} are no list of messages")
    return found


def to_text(value: object) -> str:
    """A text that Parquet can hold."""
    return value.encode(errors="replace").decode() if isinstance(value, str) else ""
