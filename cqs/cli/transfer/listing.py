"""Lists all messages of a queue, or all published messages that a subscription has not delivered, and reports when the
list may be incomplete. A message is identified by its address."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import msgspec

from cqs.cli.transfer import Notify
from cqs.client import Client
from cqs.errors import CqsError
from cqs.shapes.extensions import PeekedMessage
from cqs.shapes.transfer import ExportMessagesResult

DAMAGED = "is damaged"


@dataclass(frozen=True, slots=True)
class Lister:
    """Reads all stored messages of a queue or subscription, without receiving them. `lack` is told why messages may be
    missing, and may raise. With `is_local`, no other data centre is asked. Methods raise CallFailed."""

    client: Client
    lack: Notify
    is_local: bool = False

    def list_stored(self, **source: Any) -> Iterator[PeekedMessage]:
        """Yields the messages from all pages of ExportMessages, called with the members in `source`. Each message that
        stays there throughout comes once."""
        token = None
        while token != "":
            answer = self.client.call("ExportMessages", **source, LocalOnly=self.is_local, NextToken=token)
            page = msgspec.convert(answer, ExportMessagesResult)
            if page.partial and token is None:
                self.lack("messages that only another data centre has are left out")
            for address in page.damaged:
                self.lack(f"message {address} {DAMAGED}")
            yield from page.messages
            token = page.next_token

    def list_queue(self, url: str, *, is_pool: bool, tenant: str | None = None) -> Iterator[PeekedMessage]:
        """Yields each message of the queue, or of one tenant, once. Those of a FIFO queue or a pool come in the order
        of their groups, which addresses do not follow. Memory is bounded: the addresses seen, and such messages until
        all are found, are kept in a temporary file."""
        try:
            with closing(sqlite3.connect("")) as spool:
                spool.execute("CREATE TABLE seen (address TEXT PRIMARY KEY, place TEXT, message BLOB)")
                spool.execute("CREATE INDEX in_order ON seen (place, address) WHERE place IS NOT NULL")
                for message in self.list_stored(QueueUrl=url, Tenant=tenant):
                    place = _read_vesting(message) if is_pool else message.attributes.get("SequenceNumber")
                    row = message.address, place, msgspec.json.encode(message) if place else None
                    if spool.execute("INSERT OR IGNORE INTO seen VALUES (?, ?, ?)", row).rowcount and not place:
                        yield message
                for (kept,) in spool.execute(
                    "SELECT message FROM seen WHERE place IS NOT NULL ORDER BY place, address"
                ):
                    yield msgspec.json.decode(kept, type=PeekedMessage)
        except sqlite3.Error as error:
            raise CqsError(f"temporary file: {error}; TMPDIR names another folder") from error


def _read_vesting(message: PeekedMessage) -> str:
    """Returns when a pool's message became due or will, as a text that sorts like the time."""
    due_ms = 0 if message.state == "in_flight" else message.visible_at
    return f"{due_ms or int(message.attributes['SentTimestamp']):020d}"
