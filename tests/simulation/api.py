"""A node's API without HTTP: JSON requests go straight to its dispatcher."""

import json
import random
from collections import Counter
from typing import Any, NamedTuple

from cqs.api.auth.access import OpenAccess
from cqs.api.auth.cors import Origins
from cqs.api.dispatch import Dispatcher
from cqs.api.request import Head, Reply, Request, RequestIds
from cqs.api.urls import BaseUrls
from cqs.model.queue import QueueName
from cqs.model.receipt import Receipt
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.receive import ReceiveRequest


class Answered(NamedTuple):
    """A received message, with what its handle says."""

    body: str
    message_id: str
    group: str | None
    handle: str
    receipt: Receipt
    receive_count: int


def _reply_with_error(call, error, request_id):
    """Replies with the exception itself, since the wire would hide a bug behind ServiceUnavailable."""
    return type(error).__name__, Reply(500, b"", more=[(b"error", error)])


class Api:
    """Call it in the node's process. Calls raise the error that the client would be told of."""

    def __init__(self, engine: Engine, shared: Counter[str]) -> None:
        """`shared` counts by action the calls that were answered together with the one before."""
        self.engine = engine
        ids = RequestIds(random.Random(0))
        self._dispatcher = Dispatcher(engine, OpenAccess(), ids, origins=Origins(), base_urls=BaseUrls())
        replies, answer = self._dispatcher.replies, self._dispatcher.replies.answer
        replies.errors.build = _reply_with_error
        replies.errors.log_failure = lambda *_: None  # The cause of an empty answer is one that a receive may meet.

        def count_shared(calls, outcomes):
            count = answer(calls, outcomes)
            if count:
                shared[calls[0].action] += count - 1
            return count

        replies.answer = count_shared

    async def send(self, name: QueueName, inputs: list[MessageInput], producer: str, headers: Head) -> list[str | None]:
        """Returns the id of each message; None = it failed alone."""
        entries = [{"Id": one.body, **_to_members(one)} for one in inputs]
        output = await self._call("SendMessageBatch", name, {"Entries": entries}, headers, producer)
        message_ids = {one["Id"]: one["MessageId"] for one in output.get("Successful", ())}
        return [message_ids.get(one.body) for one in inputs]

    async def receive(self, name: QueueName, request: ReceiveRequest, headers: Head) -> list[Answered]:
        members = {
            "MaxNumberOfMessages": request.count_max,
            "VisibilityTimeout": request.visibility_ms // 1_000,
            "WaitTimeSeconds": request.wait_ms // 1_000,
            "ReceiveRequestAttemptId": request.attempt_id or None,
            "AttributeNames": ["MessageGroupId", "ApproximateReceiveCount"],
        }
        before = await self.engine.coherence.registry_sync.find(name)
        output = await self._call("ReceiveMessage", name, members, headers)
        uids = [queue.uid for queue in (before, self.engine.registry.get(name)) if queue]
        return [self._read_message(one, uids) for one in output.get("Messages", ())]

    async def delete(self, name: QueueName, handle: str, headers: Head) -> None:
        await self._call("DeleteMessage", name, {"ReceiptHandle": handle}, headers)

    def _read_message(self, message: dict[str, Any], uids: list[int]) -> Answered:
        handle, attributes = message["ReceiptHandle"], message["Attributes"]
        group, count = attributes.get("MessageGroupId"), int(attributes["ApproximateReceiveCount"])
        receipt = next(filter(None, (self.engine.receipts.read(handle, uid) for uid in uids)))
        return Answered(message["Body"], message["MessageId"], group, handle, receipt, count)

    async def _call(
        self, action: str, name: QueueName, members: dict[str, Any], headers: Head, producer: str = ""
    ) -> dict[str, Any]:
        head = {
            b"x-amz-target": f"AmazonSQS.{action}".encode(),
            b"content-type": b"application/x-amz-json-1.0",
            b"x-cqs-producer": producer.encode(),
            **headers,
        }
        body = json.dumps({"QueueUrl": f"http://localhost/{name.account}/{name.name}", **members}).encode()
        reply = await self._dispatcher.dispatch(Request(b"POST", b"/", [], body, head=head))
        if reply.status != 200:
            # The collector does not see into a reply, so one that kept the error and its frames would never be freed.
            raise reply.more.pop(0)[1]
        return json.loads(reply.body or b"{}")


def _to_members(message: MessageInput) -> dict[str, Any]:
    attributes = {one.name: {"DataType": "String", "StringValue": one.value.decode()} for one in message.attributes}
    return {
        "MessageBody": message.body,
        "MessageAttributes": attributes,
        "DelaySeconds": message.delay_ms and message.delay_ms // 1_000,
        "MessageGroupId": message.group,
        "MessageDeduplicationId": message.dedup_id,
    }
