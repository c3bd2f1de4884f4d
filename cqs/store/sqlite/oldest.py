"""Finds the oldest message of many queues in one walk along the table, which has no index on the queue.

    table    · · a · · · · · · · · · · b · · · · · · · · · · · · · · c · ·
    starts   A───┘             B───────┘                         C───┘ D──── the end

It reads only where a queue has started and has not been found. Most queues with a backlog still have the message at
their start, so these are looked up first.
"""

from __future__ import annotations

import sqlite3
from collections.abc import AsyncIterator, Sequence
from functools import partial

from cqs import ids
from cqs.queue import Queue
from cqs.store.sqlite import sql
from cqs.store.sqlite.executors import Executors
from cqs.store.sqlite.reader import end_of_step

LOOKED_UP_AT_ONCE = 500
_Rows = list[tuple[int, int, int]]
"""Storage id, key and tail of messages."""


async def scan_oldest(executors: Executors, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
    """As the store's."""
    uids = {shard.storage_id: queue.uid for queue, _ in starts for shard in queue.list_shards()}
    wanted = {queue.uid: ids.key_of(start) for queue, start in sorted(starts, key=lambda pair: pair[1])}
    keys = list(dict.fromkeys(wanted.values()))
    for first in range(0, len(keys), LOOKED_UP_AT_ONCE):
        for storage_id, key, tail in await executors.read(partial(_look_up, keys[first : first + LOOKED_UP_AT_ONCE])):
            if storage_id in uids and wanted.get(uid := uids[storage_id]) == key:
                del wanted[uid]
                yield uid, ids.pack(key, tail)
    after: int | None = -1
    while wanted and after is not None:
        found, after = await executors.read(partial(_read_step, max(after, next(iter(wanted.values())) - 1)))
        for storage_id, key, tail in found:
            if storage_id in uids and wanted.pop(uid := uids[storage_id], None) is not None:
                yield uid, ids.pack(key, tail)


def _look_up(keys: Sequence[int], connection: sqlite3.Connection) -> _Rows:
    cursors = sql.over_ids(connection, "SELECT queue, id, tail FROM messages WHERE id IN", keys)
    return [row for cursor in cursors for row in cursor]


def _read_step(after: int, connection: sqlite3.Connection) -> tuple[_Rows, int | None]:
    """The first message of each shard in the next step, oldest first, and the step's end; None = the table's."""
    end = end_of_step(connection, after)
    select = "SELECT queue, min(id), tail FROM messages WHERE id > ? AND id <= ? GROUP BY queue ORDER BY 2"
    return connection.execute(select, (after, end)).fetchall(), end
