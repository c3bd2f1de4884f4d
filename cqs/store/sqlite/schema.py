"""Defines SQLite's tables, and opens connections. A message's row is keyed by the upper part of its address.

    messages   id = key_of(address): 42 bits of ms, 20 of counter. One B-tree in order of time, so that a commit's
               bodies share their pages. An index by queue holds all that a scan needs (scans.py).
    leases     same id: what was received, until when it is hidden, how often
    claims     same id: deduplication ids of FIFO sends, for their window
    sends      the log by which retries are recognized (cqs.store.recent_sends)
    sequences  the last FIFO sequence of a queue whose claims have expired
    queues, topics, dropped, move_tasks, meta     the catalogue

Pages are 8 KiB (seven 1 KiB messages a page). auto_vacuum is INCREMENTAL: it costs about 5 % of an insert and lets a
file grown by a backlog shrink in small steps (maintenance.py), where VACUUM would stop everything. Setting it is a
commit even if it is set already, so it is set only once. secure_delete is on in some builds and would overwrite every
deleted message with zeros: off. wal_autocheckpoint is 0: maintenance.py checkpoints the WAL, not some unlucky caller's
commit.
"""

import os
import sqlite3
from pathlib import Path

from cqs.errors import StoreUnavailable
from cqs.model.features import FILE_VERSIONS
from cqs.util import files

SCHEMA_VERSION = 1
"""The version of a new file. A file's version rises to the highest format that the file ever held
(`cqs.model.features`). An older program must refuse it: it would take the messages of a queue that it can't read for
garbage."""
FILE_NAME = "messages.db"
PAGE_BYTES = 8_192
CACHE_KIB = 4_096
WAL_KEPT_BYTES = 64 << 20
WAL_QUIET_BYTES = 1 << 20
"""The size to which the WAL of a quiet server is cut."""
BUSY_MS = 10_000

TABLES = """
CREATE TABLE meta (name TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
CREATE TABLE messages (
    id INTEGER PRIMARY KEY,
    queue INTEGER NOT NULL,        -- storage id: uid << 15 | generation
    tail INTEGER NOT NULL,         -- tail_of(address)
    sequence INTEGER NOT NULL,
    sent_ms INTEGER,               -- NULL = the address's own ms
    visible_ms INTEGER NOT NULL,
    grp TEXT,
    checksum INTEGER NOT NULL,     -- rows.py
    meta BLOB,                     -- msgpack of the rare fields
    body BLOB NOT NULL             -- UTF-8
);
CREATE TABLE leases (
    id INTEGER PRIMARY KEY,
    hidden_until_ms INTEGER NOT NULL,
    receive_count INTEGER NOT NULL,
    first_receive_ms INTEGER NOT NULL,
    receive_number INTEGER NOT NULL
);
CREATE TABLE claims (
    id INTEGER PRIMARY KEY,
    queue INTEGER NOT NULL,
    tail INTEGER NOT NULL,
    sequence INTEGER NOT NULL,
    expires_ms INTEGER NOT NULL,
    scope TEXT NOT NULL,
    dedup_id TEXT NOT NULL
);
CREATE TABLE sequences (queue_uid INTEGER PRIMARY KEY, last INTEGER NOT NULL);
CREATE TABLE queues (
    account TEXT NOT NULL,
    name TEXT NOT NULL,
    uid INTEGER NOT NULL,
    generation INTEGER NOT NULL,
    version INTEGER NOT NULL,
    definition TEXT NOT NULL,      -- JSON of cqs.queue.Queue
    PRIMARY KEY (account, name)
) WITHOUT ROWID;
CREATE TABLE dropped (
    account TEXT NOT NULL, name TEXT NOT NULL, dropped_ms INTEGER NOT NULL, PRIMARY KEY (account, name)
) WITHOUT ROWID;
CREATE TABLE move_tasks (
    handle TEXT PRIMARY KEY,
    account TEXT NOT NULL,
    name TEXT NOT NULL,
    started_ms INTEGER NOT NULL,
    definition TEXT NOT NULL       -- JSON of cqs.store.interface.MoveTask
);
"""

ADDITIONS = """
CREATE INDEX IF NOT EXISTS dropped_by_time ON dropped (dropped_ms);
CREATE TABLE IF NOT EXISTS sends (position INTEGER PRIMARY KEY, at_ms INTEGER NOT NULL, records BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS topics (
    account TEXT NOT NULL,
    name TEXT NOT NULL,
    subscription TEXT NOT NULL,    -- '' = the topic itself
    version INTEGER,
    definition TEXT NOT NULL,      -- JSON of cqs.topic.Topic or Subscription
    PRIMARY KEY (account, name, subscription)
) WITHOUT ROWID;
"""
"""The tables and indexes that an older file may lack, and that each start creates. An older program ignores them."""
INDEX = "CREATE INDEX IF NOT EXISTS messages_by_queue ON messages (queue, id, tail, sequence, sent_ms, visible_ms, grp)"
"""The index of messages by queue. An older program keeps it up to date without knowing it."""
_INDEXING_BYTES = 200
"""The disk space that building the index needs for each message: its entry in the sort, in the WAL and in the file."""


def connect(path: Path, *, is_new: bool = False) -> sqlite3.Connection:
    """Opens a connection for use by one thread at a time, in explicit transactions. Writes nothing unless the file
    `is_new`, so that it works on a full disk. Raises sqlite3.Error."""
    connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False, cached_statements=256)
    try:
        for pragma in (
            f"busy_timeout={BUSY_MS}",
            f"page_size={PAGE_BYTES}",
            "fullfsync=ON",  # macOS's fsync leaves the data in the drive's cache; no effect elsewhere
            "checkpoint_fullfsync=ON",
            *(["auto_vacuum=INCREMENTAL"] if is_new else []),
            "journal_mode=WAL",
            "synchronous=FULL",
            "wal_autocheckpoint=0",
            f"journal_size_limit={WAL_KEPT_BYTES}",
            f"cache_size=-{CACHE_KIB}",
            "temp_store=MEMORY",
            "secure_delete=OFF",
        ):
            connection.execute(f"PRAGMA {pragma}")
    except BaseException:
        connection.close()
        raise
    return connection


def make_file(path: Path, mode: int) -> None:
    """Creates a database without tables at `path`, all at once or not at all. Raises OSError, sqlite3.Error."""
    new = path.with_name(f"{path.name}.new")
    for name in (new.name, f"{new.name}-wal", f"{new.name}-shm"):
        path.with_name(name).unlink(missing_ok=True)
    os.close(os.open(new, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode))
    connect(new, is_new=True).close()
    new.rename(path)
    files.sync(path.parent)


def create_or_check(connection: sqlite3.Connection, path: Path) -> None:
    """Creates the tables in an empty file, or what an older one lacks, all at once or not at all. Raises
    StoreUnavailable when the file has another schema version or belongs to another program; sqlite3.Error."""
    names = {name for (name,) in connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'")}
    if not names:
        connection.executescript(f"BEGIN IMMEDIATE; {TABLES} {ADDITIONS} {INDEX}")
        connection.execute("INSERT INTO meta VALUES ('schema_version', ?)", (SCHEMA_VERSION,))
        connection.execute("INSERT INTO meta VALUES ('secret', ?)", (os.urandom(32),))
        connection.execute("COMMIT")
        return
    row = (
        connection.execute("SELECT value FROM meta WHERE name = 'schema_version'").fetchone()
        if {"meta", "messages"} <= names
        else None
    )
    if row is None:
        raise StoreUnavailable(f"{path} is an SQLite file of another program: choose another data directory.")
    if row[0] not in FILE_VERSIONS:
        raise StoreUnavailable(
            f"{path} has schema version {row[0]}, this cqs-server reads versions up to {FILE_VERSIONS[-1]}: "
            "use the version of cqs-server that wrote it, or another data directory."
        )
    connection.executescript(ADDITIONS)


def has_index(connection: sqlite3.Connection) -> bool:
    return bool(connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'messages_by_queue'").fetchone())


def add_index(connection: sqlite3.Connection, path: Path) -> str:
    """Adds the index by queue to an older file that lacks it. Returns why it could not, or "". On a full disk the
    server must still start, and the index must not take the space that deletes need: without it, scans are right but
    read the table."""
    if has_index(connection):
        return ""
    (count,) = connection.execute("SELECT count(*) FROM messages").fetchone()
    disk, needed = os.statvfs(path), count * _INDEXING_BYTES + WAL_KEPT_BYTES
    if disk.f_bavail * disk.f_frsize < needed:
        return f"it takes {needed >> 20} MiB of free space"
    for place in ("FILE", "MEMORY"):  # A container may have no folder for temporary files.
        try:
            connection.executescript(f"PRAGMA temp_store={place}; {INDEX}; PRAGMA temp_store=MEMORY")
        except sqlite3.OperationalError as error:
            problem = str(error)
        else:
            return ""
    return problem


def raise_version(connection: sqlite3.Connection, version: int) -> None:
    """Sets the schema version, unless it is higher. Call it before the first row of this format is stored, or in the
    same transaction."""
    connection.execute("UPDATE meta SET value = ? WHERE name = 'schema_version' AND value < ?", (version, version))


def read_secret(connection: sqlite3.Connection) -> bytes:
    secret: bytes = connection.execute("SELECT value FROM meta WHERE name = 'secret'").fetchone()[0]
    return secret
