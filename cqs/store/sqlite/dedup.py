"""Loads claims from SQLite at start, and deletes them when their deduplication windows end.

A claim reserves a deduplication id for one FIFO message, and has its sequence number. writer.py stores each claim with
its message. The functions here that write run inside one of its commits.
"""

import sqlite3
from collections.abc import Collection, Sequence

from cqs.model import ids
from cqs.model.queue import GENERATION_BITS
from cqs.store.dedup import Claims
from cqs.store.interface import Expired, Held
from cqs.store.sqlite import catalog, sql, topics


def read_owners(connection: sqlite3.Connection) -> set[int]:
    """Returns the storage ids of all existing queues and topics. Claims under any other id are obsolete."""
    return catalog.read_storage_ids(connection) | topics.read_storage_ids(connection)


def load(connection: sqlite3.Connection, living: Collection[int], claims: Claims) -> list[int]:
    """Fills `claims` from the file before the store serves. Returns the ids of the rows whose queue is gone."""
    gone: list[int] = []
    uids = {storage_id >> GENERATION_BITS for storage_id in living}
    for queue_uid, last in connection.execute("SELECT queue_uid, last FROM sequences"):
        if queue_uid in uids:
            claims.raise_sequence(queue_uid, last)
    for key, storage_id, tail, sequence, expires_ms, scope, dedup_id in connection.execute(
        "SELECT id, queue, tail, sequence, expires_ms, scope, dedup_id FROM claims ORDER BY id"
    ):
        if storage_id >> GENERATION_BITS in uids:
            claims.raise_sequence(storage_id >> GENERATION_BITS, sequence)
        if storage_id in living:
            claims.load((storage_id, scope, dedup_id), Held(ids.pack(key, tail), sequence, expires_ms))
        else:
            gone.append(key)
    return gone


def forget(expired: Expired, connection: sqlite3.Connection) -> None:
    """Deletes expired claims, and saves their queues' last sequence numbers, which must outlast them."""
    delete_claims([ids.key_of(address) for address in expired.addresses], connection)
    connection.executemany(
        "INSERT INTO sequences VALUES (?, ?) ON CONFLICT (queue_uid) DO UPDATE SET last = max(last, excluded.last)",
        list(expired.sequences.items()),
    )


def delete_claims(keys: Sequence[int], connection: sqlite3.Connection) -> None:
    """Deletes the claims with these ids."""
    sql.delete(connection, "DELETE FROM claims WHERE id IN", keys)


def delete_gone_sequences(connection: sqlite3.Connection) -> None:
    """Deletes the last sequence numbers of deleted queues and topics."""
    kept = {uid for (uid,) in connection.execute("SELECT queue_uid FROM sequences")}
    living = {storage_id >> GENERATION_BITS for storage_id in read_owners(connection)} if kept else kept
    connection.executemany("DELETE FROM sequences WHERE queue_uid = ?", [(uid,) for uid in kept - living])
