"""Copies messages between queues, on one server or two: PeekMessages there, ImportMessages here."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing

import msgspec

from cqs import limits
from cqs.client import Client
from cqs.errors import CqsError
from cqs.shapes.extensions import ImportEntry, PeekedMessage, PeekMessagesResult

PAGE = 100
BATCH_BYTES = limits.BATCH_SIZE_MAX // 2
_STATES = ("delayed", "in_flight", "ready", "in_flight")
"""In the order in which messages pass through them, so that none is missed because its delay or visibility timeout
ends, or because it is received, while they are listed."""


def peek_all(client: Client, url: str, on_found: Callable[[], None]) -> Iterator[PeekedMessage]:
    """Yields each message of the queue once, whatever its state; those of a FIFO queue in the order of their sequence
    numbers, which a peek does not follow. Memory is bounded: the addresses seen, and a FIFO queue's messages until all
    are found, are kept in a temporary file."""
    try:
        with closing(sqlite3.connect("")) as spool:
            spool.execute("CREATE TABLE seen (address TEXT PRIMARY KEY, sequence TEXT, message BLOB)")
            spool.execute("CREATE INDEX in_order ON seen (sequence) WHERE sequence IS NOT NULL")
            for message in _peek_states(client, url):
                sequence = message.attributes.get("SequenceNumber")
                row = message.address, sequence, msgspec.json.encode(message) if sequence else None
                if spool.execute("INSERT OR IGNORE INTO seen VALUES (?, ?, ?)", row).rowcount:
                    on_found()
                    if not sequence:
                        yield message
            for (kept,) in spool.execute("SELECT message FROM seen WHERE sequence IS NOT NULL ORDER BY sequence"):
                yield msgspec.json.decode(kept, type=PeekedMessage)
    except sqlite3.Error as error:
        raise CqsError(f"temporary file: {error}; TMPDIR names another folder") from error


def peek_pages(client: Client, url: str, state: str, tenant: str | None = None) -> Iterator[list[PeekedMessage]]:
    """Yields the messages in that state, of the queue or of one tenant of a pool; a page may be empty."""
    token = None
    while token != "":
        answer = client.call("PeekMessages", QueueUrl=url, State=state, Tenant=tenant, MaxResults=PAGE, NextToken=token)
        page = msgspec.convert(answer, PeekMessagesResult)
        yield page.messages
        token = page.next_token


def _peek_states(client: Client, url: str) -> Iterator[PeekedMessage]:
    for state in _STATES:
        for page in peek_pages(client, url, state):
            yield from page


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
    }
    return msgspec.convert(entry, ImportEntry, strict=False)
