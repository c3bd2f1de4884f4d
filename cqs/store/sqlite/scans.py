"""Reads a queue's messages from SQLite in order, without their bodies.

The index `messages_by_queue` sorts them by storage id (one shard of a queue) and by address. So a scan of one queue
touches neither the table of messages nor the entries of other queues.
"""

import sqlite3
from collections.abc import Sequence

from cqs.model import ids
from cqs.store import rows
from cqs.store.interface import Stored

PAGE = 1_000
"""The number of entries in one read of a scan. A receive that needs bodies waits for at most this many."""
_COLUMNS = "id, tail, sequence, sent_ms, visible_ms, grp"
_WITHOUT_LEASES = f"SELECT {_COLUMNS}, NULL FROM messages"
_WITH_LEASES = (
    f"SELECT {_COLUMNS}, hidden_until_ms, receive_count, first_receive_ms, receive_number"
    " FROM messages LEFT JOIN leases USING (id)"
)
_FROM_START = "WHERE queue = ?1 AND id BETWEEN ?2 AND ?4 AND (id > ?2 OR tail >= ?3) ORDER BY id LIMIT ?5"


def read_page(
    storage_id: int, start: int, limit: int, has_leases: bool, connection: sqlite3.Connection, end: int = ids.END
) -> list[Stored]:
    """Returns the first `limit` messages from the address `start` on, and below `end`."""
    select = f"{_WITH_LEASES if has_leases else _WITHOUT_LEASES} {_FROM_START}"
    found = connection.execute(select, (storage_id, ids.key_of(start), ids.tail_of(start), ids.key_of(end), limit))
    return [one for row in found if (one := rows.describe(*row)).address < end]


def find_oldest(starts: Sequence[tuple[int, Sequence[int], int]], connection: sqlite3.Connection) -> dict[int, int]:
    """Returns the address of each queue's oldest message, by uid. `starts` gives each queue's uid, its storage ids, and
    the address from which to look."""
    heads = {
        uid: [one.address for storage_id in storage_ids for one in read_page(storage_id, start, 1, False, connection)]
        for uid, storage_ids, start in starts
    }
    return {uid: min(addresses) for uid, addresses in heads.items() if addresses}


def read_last_sequences(connection: sqlite3.Connection) -> dict[int, int]:
    """Returns the highest sequence number for each storage id that has messages. For the start only: it also walks the
    table, to find a damaged page or a message that no scan would return. Raises sqlite3.Error."""
    found = connection.execute("SELECT queue, max(sequence), count(*) FROM messages GROUP BY queue").fetchall()
    (stored,) = connection.execute("SELECT count(*) FROM messages NOT INDEXED").fetchone()
    if stored != sum(count for _, _, count in found):
        error = sqlite3.DatabaseError("its messages and their index differ")
        error.sqlite_errorcode = sqlite3.SQLITE_CORRUPT
        raise error
    return {storage_id: sequence for storage_id, sequence, _ in found}


def find_garbage(storage_ids: Sequence[int], limit: int, connection: sqlite3.Connection) -> list[int]:
    """Returns the ids of up to `limit` messages of these storage ids."""
    select = f"SELECT id FROM messages WHERE queue IN ({','.join('?' * len(storage_ids))}) LIMIT ?"
    return [key for (key,) in connection.execute(select, (*storage_ids, limit))]
