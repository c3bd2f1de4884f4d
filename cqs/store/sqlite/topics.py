"""Reads and writes topics in SQLite: a row for each topic, and one for each subscription (`cqs.store.topic_rows`). The
store runs these functions off the event loop, and those that write inside a commit."""

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from cqs.model.features import HISTORIES
from cqs.model.topic import Topic, TopicName
from cqs.store import topic_rows
from cqs.store.sqlite import schema

_SELECT = f"SELECT {topic_rows.COLUMNS} FROM topics"
_OF_TOPIC = "WHERE account = ? AND name = ?"


def list_all(connection: sqlite3.Connection) -> list[Topic]:
    return topic_rows.decode_all(connection.execute(f"{_SELECT} ORDER BY account, name, subscription"))


def read_storage_ids(connection: sqlite3.Connection) -> set[int]:
    """Returns the storage ids of all topics, whose deduplication ids are no garbage."""
    rows = connection.execute(f"{_SELECT} WHERE subscription = ''")
    return {topic.storage_id for topic in topic_rows.decode_all(rows)}


def read(key: TopicName, connection: sqlite3.Connection) -> Topic | None:
    select = f"{_SELECT} {_OF_TOPIC} ORDER BY subscription"
    return topic_rows.decode(connection.execute(select, (key.account, key.name)).fetchall())


def read_version(key: TopicName, connection: sqlite3.Connection) -> int:
    select = f"SELECT version FROM topics {_OF_TOPIC} AND subscription = ''"
    row = connection.execute(select, (key.account, key.name)).fetchone()
    return int(row[0]) if row else 0


def plan_replacement(old: Topic | None, new: Topic | None) -> Callable[[sqlite3.Connection], bool]:
    """Returns the work that creates, changes or deletes a topic. The work holds only the rows that change, since it is
    copied to the writer's process."""
    topic = new or old
    assert topic is not None
    version = old.version if old else 0
    if new is None:
        return partial(_delete, topic.key, version)
    written, deleted = topic_rows.compare(old, new)
    rows = [("", new.version, topic_rows.encode(new)), *((id_, None, text) for id_, text in written)]
    return partial(_update, topic.key, version, rows, deleted)


def _delete(key: TopicName, version: int, connection: sqlite3.Connection) -> bool:
    if read_version(key, connection) != version:
        return False
    connection.execute(f"DELETE FROM topics {_OF_TOPIC}", (key.account, key.name))
    return True


def _update(
    key: TopicName, version: int, rows: Sequence[Sequence[object]], deleted: list[str], connection: sqlite3.Connection
) -> bool:
    if read_version(key, connection) != version:
        return False
    own = key.account, key.name
    if topic_rows.is_wrapped(str(rows[0][-1])):
        schema.raise_version(connection, HISTORIES.format)
    with _erasing(connection):
        connection.executemany("INSERT OR REPLACE INTO topics VALUES (?, ?, ?, ?, ?)", [(*own, *row) for row in rows])
    connection.executemany(f"DELETE FROM topics {_OF_TOPIC} AND subscription = ?", [(*own, id_) for id_ in deleted])
    return True


def keep_signing_key(offered: str, connection: sqlite3.Connection) -> str:
    """Stores the offered key for signing notifications, unless there is one or `offered` is "". Returns the stored key,
    or ""."""
    if offered:
        connection.execute("INSERT OR IGNORE INTO meta VALUES ('signing_key', ?)", (offered,))
    row = connection.execute("SELECT value FROM meta WHERE name = 'signing_key'").fetchone()
    return str(row[0]) if row else ""


def replace_signing_key(old: str, new: str, connection: sqlite3.Connection) -> bool:
    with _erasing(connection):
        update = "UPDATE meta SET value = ? WHERE name = 'signing_key' AND value = ?"
        return connection.execute(update, (new, old)).rowcount == 1


@contextmanager
def _erasing(connection: sqlite3.Connection) -> Iterator[None]:
    """Makes SQLite overwrite what the block deletes. What is replaced may be a secret in the clear, which would stay in
    the file's free space."""
    connection.execute("PRAGMA secure_delete=ON")
    try:
        yield
    finally:
        connection.execute("PRAGMA secure_delete=OFF")
