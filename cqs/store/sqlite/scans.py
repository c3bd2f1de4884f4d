"""Reads a queue's messages from SQLite in order, without their bodies.

The index `messages_by_queue` sorts them by storage id (one shard of a queue) and by address. So a scan of one queue
touches neither the table of messages nor the entries of other queues.
"""

import sqlite3
from collections.abc import Collection, Sequence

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
        raise _build_mismatch()
    return {storage_id: sequence for storage_id, sequence, _ in found}


def seek_last_sequences(history_ids: Collection[int], connection: sqlite3.Connection) -> dict[int, int]:
    """Returns what `read_last_sequences` does, but reads only the index, and only the last entry of each history. A
    topic's last sequence number is stored with its claims. `check_page` makes up for the check."""
    sequences: dict[int, int] = {}
    following, storage_id = "SELECT min(queue) FROM messages WHERE queue > ?", -1
    last = "SELECT sequence FROM messages WHERE queue = ? ORDER BY id DESC LIMIT 1"
    while (storage_id := connection.execute(following, (storage_id,)).fetchone()[0]) is not None:
        select = last if storage_id in history_ids else "SELECT max(sequence) FROM messages WHERE queue = ?"
        (sequences[storage_id],) = connection.execute(select, (storage_id,)).fetchone()
    return sequences


def check_page(after: int, connection: sqlite3.Connection) -> int | None:
    """Checks that the index has the next PAGE messages of the table after this id. Returns the last id, or None at the
    end. Raises sqlite3.Error."""
    last, missing = connection.execute(
        "SELECT max(id), sum(NOT EXISTS"
        " (SELECT 1 FROM messages INDEXED BY messages_by_queue WHERE queue = page.queue AND id = page.id))"
        " FROM (SELECT id, queue FROM messages NOT INDEXED WHERE id > ? ORDER BY id LIMIT ?) page",
        (after, PAGE),
    ).fetchone()
    if missing:
        raise _build_mismatch()
    return None if last is None else int(last)


def _build_mismatch() -> sqlite3.DatabaseError:
    error = sqlite3.DatabaseError("its messages and their index differ")
    error.sqlite_errorcode = sqlite3.SQLITE_CORRUPT
    return error


def find_garbage(storage_ids: Sequence[int], limit: int, connection: sqlite3.Connection) -> list[int]:
    """Returns the ids of up to `limit` messages of these storage ids."""
    select = f"SELECT id FROM messages WHERE queue IN ({','.join('?' * len(storage_ids))}) LIMIT ?"
    return [key for (key,) in connection.execute(select, (*storage_ids, limit))]
