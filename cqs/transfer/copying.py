"""Copies messages between queues, on one server or two: PeekMessages there, ImportMessages here."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from cqs import limits
from cqs.client import Client
from cqs.job_id import JOB_ID, needs_job_id
from cqs.shapes.extensions import ImportEntry, PeekedMessage, PeekMessagesResult
from cqs.shapes.messages import MessageAttributeValue
from cqs.shapes.transfer import EXPIRED

PAGE = 100
BATCH_BYTES = limits.BATCH_SIZE_MAX // 2


def peek_pages(client: Client, url: str, state: str, tenant: str | None = None) -> Iterator[list[PeekedMessage]]:
    """Yields the messages in that state, of the queue or of one tenant of a pool; a page may be empty."""
    token = None
    while token != "":
        answer = client.call("PeekMessages", QueueUrl=url, State=state, Tenant=tenant, MaxResults=PAGE, NextToken=token)
        page = msgspec.convert(answer, PeekMessagesResult)
        yield page.messages
        token = page.next_token


def to_import_entry(message: PeekedMessage, *, is_pool: bool = False) -> ImportEntry:
    """What ImportMessages needs to store the message again. One in flight becomes ready: its receiver's handle is of no
    use in another queue. A job keeps its id if it comes from a pool or is a dead letter. Raises ValueError if a number
    in its attributes is invalid."""
    system, attributes = message.attributes, message.message_attributes
    if (is_pool or "DeadLetterQueueSourceArn" in system) and needs_job_id(message.body, attributes):
        attributes = attributes | {JOB_ID: MessageAttributeValue(data_type="String", string_value=message.message_id)}
    entry = {
        "MessageBody": message.body,
        "MessageAttributes": attributes,
        "MessageGroupId": system.get("MessageGroupId"),
        "MessageDeduplicationId": system.get("MessageDeduplicationId"),
        "TraceHeader": system.get("AWSTraceHeader"),
        "VisibleAt": message.visible_at if message.state == "delayed" else 0,
        "ReceiveCount": system.get("ApproximateReceiveCount", 0),
        "FirstReceiveTimestamp": system.get("ApproximateFirstReceiveTimestamp", 0),
        "DeadLetterQueueSourceArn": system.get("DeadLetterQueueSourceArn"),
        "Expired": message.state == EXPIRED,
    }
    return msgspec.convert(entry, ImportEntry, strict=False)
