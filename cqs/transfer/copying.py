"""Copies messages between queues, on one server or two: PeekMessages there, ImportMessages here."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from cqs import limits
from cqs.client import Client
from cqs.shapes.extensions import ImportEntry, PeekedMessage, PeekMessagesResult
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


def to_import_entry(message: PeekedMessage) -> ImportEntry:
    """What ImportMessages needs to store the message again. One in flight becomes ready: its receiver's handle is of no
    use in another queue. Raises ValueError if a number in its attributes is invalid."""
    system = message.attributes
    entry = {
        "MessageBody": message.body,
        "MessageAttributes": message.message_attributes,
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
