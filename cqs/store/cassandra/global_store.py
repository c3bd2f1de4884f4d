"""Reads and writes with a quorum in every data centre (EACH_QUORUM), to reconcile them after a network partition. A
read at that level repairs the replicas that it finds behind, so nothing here waits for hints or for a repair.

Changes of queues are logged without a TTL in `news`, the table that keeps announcements by minute. Their partitions
have negative numbers in place of minutes, and there are several, since each change leaves two tombstones.
"""

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from itertools import chain
from uuid import UUID
from zlib import crc32

import msgspec

from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.coordination import MINUTE_MS
from cqs.store.cassandra.driver.connect import EVERYWHERE, SERIAL_READ
from cqs.store.cassandra.identity import REALM
from cqs.store.cassandra.split_read import AFTER_NAMES
from cqs.store.cassandra.statements import Write, whole
from cqs.store.cassandra.store import CassandraStore
from cqs.store.coordination import Announcement
from cqs.store.definitions import Definitions, decode_queue, encode_queue
from cqs.store.global_store import QueueChange
from cqs.store.interface import Stored
from cqs.util.clock import Clock

PARTITIONS = range(-16, 0)


class CassandraGlobalStore:
    """Implements `GlobalStore` over the session of an open store."""

    def __init__(self, store: CassandraStore, clock: Clock) -> None:
        self._session, self._messages, self._clock = store.session, store.messages, clock
        self._scanner = replace(store.scanner, reader=replace(store.scanner.reader, profile=EVERYWHERE))
        self._changes, self._queues = Definitions(QueueChange), Definitions(Queue, decode_queue)

    async def add_change(self, change: QueueChange) -> None:
        values = (*_to_key(change), msgspec.json.encode(change).decode(), change.at_ms * 1_000)
        await self._session.write([Write(cql.ADD_CHANGE, values)])

    async def remove_change(self, change: QueueChange) -> None:
        """Deletes the change, also if it comes from a node whose clock is ahead."""
        stamp = max(self._clock.now_ms(), change.at_ms) * 1_000
        await self._session.write([Write(cql.REMOVE_CHANGE, (stamp, *_to_key(change)))])

    async def list_changes(self, key: QueueName | None = None) -> list[QueueChange]:
        """Reads one partition at a time. Until Cassandra notices that a data centre is lost, each such read holds one
        of its request threads for the whole timeout, and the surviving data centre needs those for its traffic."""
        wanted = PARTITIONS if key is None else [_to_partition(key)]
        found = [await self._session.all(cql.READ_CHANGES, (one,), EVERYWHERE) for one in wanted]
        return [one for one in self._changes.all(chain(*found)) if key in (None, one.key)]

    async def find(self, key: QueueName) -> Queue | None:
        return (await self._read_definition(key))[0]

    async def replace(self, old: Queue | None, new: Queue) -> bool:
        present, text = await self._read_definition(new.key)
        values = (new.uid, new.version, new.generation, encode_queue(new), new.account, new.name, text)
        return present == old and (await self._session.decide([Write(cql.REPLACE_QUEUE, values)])).is_applied

    async def _read_definition(self, key: QueueName) -> tuple[Queue | None, str | None]:
        """Returns the queue and its stored text, as all data centres have them. The serial read completes a conditional
        write that the partition interrupted, or rules it out."""
        values = key.account, key.name
        await self._session.read(cql.QUEUE_ROW, values, SERIAL_READ)
        rows = whole(row[:1] for row in await self._session.read(cql.QUEUE_ROW, values, EVERYWHERE))
        return (self._queues.one(rows[0][0], *values), rows[0][0]) if rows else (None, None)

    async def announce(self, news: Announcement) -> None:
        minute = self._clock.now_ms() // MINUTE_MS
        await self._session.write_everywhere(Write(cql.ANNOUNCE, (minute, news.kind, news.subject)))

    def scan(self, queue: Queue, start: int, end: int = ids.END) -> AsyncIterator[list[Stored]]:
        return self._scanner.scan_exhaustively(queue, start, end)

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        return await self._messages.read(queue.storage_id, addresses, EVERYWHERE)

    async def list_data_key_ids(self) -> set[str]:
        rows = await self._session.all(cql.READ_IDENTITIES, (REALM, "data key", "", AFTER_NAMES), EVERYWHERE)
        return {name for name, _, _ in rows}


def _to_key(change: QueueChange) -> tuple[int, UUID]:
    return _to_partition(change.key), UUID(int=change.id, version=1)


def _to_partition(key: QueueName) -> int:
    return PARTITIONS[crc32(key.name.encode()) % len(PARTITIONS)]
