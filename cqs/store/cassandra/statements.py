"""All CQL used while serving, by name. It is prepared once, when the store opens. schema.cql explains the tables.

`queue_id` names one shard of a queue between two purges, and `row` one of its partitions. A message's id is split into
`at`, which orders by time, and either `row` and `incarnation`, or `tail`, which holds both.

Values are positional. UNSET leaves a column unwritten, where NULL would write a tombstone.

A SELECT of key columns alone makes Cassandra load all others, so those on `messages` name a small column too. Read
repair copies only the columns named: only READ_MESSAGES brings a partly written message to a quorum.

A condition on a static column alone makes Cassandra look for the partition's first live row, past all tombstones and
expired rows. So each has a second condition, on a row that is never written: then only that row is read.

Statements stay within the guardrails that operators commonly set: none filters, no timestamp is more than a minute
ahead, the list of an IN comes from `split_keys`, and a batch has one partition key.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

import msgspec
from cassandra.query import UNSET_VALUE

UNSET: object = UNSET_VALUE
PARTITION_KEYS_MAX, CLUSTERING_KEYS_MAX = 20, 25
"""The most keys in one statement. These are the usual values of the guardrails partition_keys_in_select and
in_select_cartesian_product."""
PAGE_ROWS = 1_000
"""The most rows in one page, which the guardrail page_size must allow."""
VALUE_BYTES_MAX = 2 << 20
"""The largest value, which the guardrail column_value_size must allow. Only a notification may be larger, if its topic
has a raised size limit."""
_TABLE = re.compile(r"\b(FROM|INTO|UPDATE) (\w+)\b(?!\.)")


class Kind(Enum):
    """Says what a statement does, and so whether it can be retried. READ and WRITE may be repeated freely; DECIDE is a
    conditional write, which may not."""

    READ = "read"
    WRITE = "write"
    DECIDE = "decide"


@dataclass(frozen=True, slots=True, eq=False)
class Statement:
    """Holds a CQL text and its kind. Statements are compared by identity: two with the same text may belong to
    different sets below."""

    cql: str
    kind: Kind
    page_rows: int = 0
    """The size of a page, if the result is read in pages. 0 means the session's default."""


def _read(cql: str, page_rows: int = 0) -> Statement:
    return Statement(cql, Kind.READ, page_rows)


def _write(cql: str) -> Statement:
    return Statement(cql, Kind.WRITE)


def _decide(cql: str) -> Statement:
    return Statement(cql, Kind.DECIDE)


INSERT_MESSAGE = _write(
    "INSERT INTO messages (queue_id, row, at, incarnation, sent_ms, visible_ms, message_group, sequence, checksum,"
    " meta, body) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) USING TIMESTAMP ? AND TTL ?"
)
DELETE_MESSAGE = _write(
    "DELETE FROM messages USING TIMESTAMP ? WHERE queue_id = ? AND row = ? AND at IN ? AND incarnation = ?"
)
READ_MESSAGES = _read(
    "SELECT at, incarnation, sent_ms, visible_ms, message_group, sequence, checksum, meta, body FROM messages"
    " WHERE queue_id = ? AND row = ? AND (at, incarnation) IN ?"
)
FIND_STORED = _read(
    "SELECT at, incarnation, sent_ms, visible_ms, message_group, sequence FROM messages"
    " WHERE queue_id = ? AND row = ? AND (at, incarnation) IN ?"
)
FIND_STORED_AT = _read(
    "SELECT at, incarnation, sent_ms, visible_ms, message_group, sequence FROM messages"
    " WHERE queue_id = ? AND row = ? AND at IN ?"
)
SCAN_MESSAGES = _read(
    "SELECT at, incarnation, sent_ms, visible_ms, message_group, sequence FROM messages"
    " WHERE queue_id = ? AND row = ? AND (at, incarnation) > (?, ?) AND (at) < (?) LIMIT ?"
)
OCCUPIED_PARTITIONS = _read(
    "SELECT row, at, sequence FROM messages"
    " WHERE queue_id = ? AND row IN ? AND at >= ? AND at < ? PER PARTITION LIMIT 1"
)
"""Finds the first message of each of several partitions, within a range of time."""
DROP_MESSAGES = _write("DELETE FROM messages USING TIMESTAMP ? WHERE queue_id = ? AND row = ?")

INSERT_CONFIRMATION = _write(
    "INSERT INTO confirmations (queue_id, row, at, incarnation) VALUES (?, ?, ?, ?) USING TIMESTAMP ? AND TTL ?"
)
"""Records that a FIFO message was stored. The record outlasts the message's deletion."""
DELETE_CONFIRMATION = _write(
    "DELETE FROM confirmations USING TIMESTAMP ? WHERE queue_id = ? AND row = ? AND at = ? AND incarnation = ?"
)
FIND_CONFIRMATIONS = _read(
    "SELECT at, incarnation FROM confirmations WHERE queue_id = ? AND row = ? AND (at, incarnation) IN ?"
)

_NO_CLAIM = "generation = -1 AND scope = '' AND dedup_id = '' IF at = NULL"
_SET_SEQUENCE = f"UPDATE claims SET last_sequence = ? WHERE queue_uid = ? AND {_NO_CLAIM}"
FIRST_SEQUENCE = _decide(f"{_SET_SEQUENCE} AND last_sequence = NULL")
RAISE_SEQUENCE = _decide(f"{_SET_SEQUENCE} AND last_sequence < ?")
TAKE_CLAIM = _decide(
    "INSERT INTO claims (queue_uid, generation, scope, dedup_id, at, tail, sequence, claimed_ms, expires_ms)"
    " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) IF NOT EXISTS USING TTL ?"
)
"""Reserves a deduplication id for one message."""
TAKE_OVER_CLAIM = _decide(
    "UPDATE claims USING TTL ? SET at = ?, tail = ?, sequence = ?, claimed_ms = ?, expires_ms = ?"
    " WHERE queue_uid = ? AND generation = ? AND scope = ? AND dedup_id = ? IF at = ? AND tail = ?"
)
GIVE_UP_CLAIM = _decide(
    "DELETE FROM claims WHERE queue_uid = ? AND generation = ? AND scope = ? AND dedup_id = ? IF at = ? AND tail = ?"
)
DROP_SEQUENCE = _decide(f"DELETE last_sequence FROM claims WHERE queue_uid = ? AND {_NO_CLAIM} AND last_sequence > 0")
READ_CLAIMS = _read(
    "SELECT scope, dedup_id, at, tail, sequence, claimed_ms, expires_ms FROM claims"
    " WHERE queue_uid = ? AND generation = ? AND (scope, dedup_id) IN ?"
)

CLAIMS_IN_SCOPE = _read("SELECT dedup_id FROM claims WHERE queue_uid = ? AND generation = ? AND scope = ?")

INSERT_LEASE = _write(
    "INSERT INTO leases (queue_id, minute, at, tail, number, hidden_until_ms, receive_count, first_receive_ms)"
    " VALUES (?, ?, ?, ?, ?, ?, ?, ?) USING TTL ? AND TIMESTAMP ?"
)
INSERT_LEASE_MINUTE = _write("INSERT INTO lease_minutes (queue_id, minute) VALUES (?, ?) USING TTL ?")
LEASE_MINUTES = _read("SELECT minute FROM lease_minutes WHERE queue_id = ? AND minute >= ?")
READ_LEASES = _read(
    "SELECT at, tail, number, hidden_until_ms, receive_count, first_receive_ms, WRITETIME(hidden_until_ms) FROM leases"
    " WHERE queue_id = ? AND minute = ? AND (at, tail, number) > (?, ?, ?) LIMIT ?"
)
FIND_LEASES = _read(
    "SELECT at, tail, number, hidden_until_ms, receive_count, first_receive_ms, WRITETIME(hidden_until_ms) FROM leases"
    " WHERE queue_id = ? AND minute IN ? AND (at, tail) IN ?"
)
INSERT_RECEIVE = _write(
    "INSERT INTO receives (queue_id, row, at, incarnation, number, hidden_until_ms, receive_count, first_receive_ms)"
    " VALUES (?, ?, ?, ?, ?, ?, ?, ?) USING TTL ? AND TIMESTAMP ?"
)
PRUNE_RECEIVES = _write(
    "DELETE FROM receives WHERE queue_id = ? AND row = ? AND at = ? AND incarnation = ? AND number < ?"
)
SCAN_RECEIVES = _read(
    "SELECT at, incarnation, number, hidden_until_ms, receive_count, first_receive_ms, WRITETIME(hidden_until_ms)"
    " FROM receives WHERE queue_id = ? AND row = ? AND (at, incarnation, number) > (?, ?, ?) LIMIT ?"
)
FIND_RECEIVES = _read(
    "SELECT at, incarnation, number, hidden_until_ms, receive_count, first_receive_ms, WRITETIME(hidden_until_ms)"
    " FROM receives WHERE queue_id = ? AND row = ? AND (at, incarnation) IN ?"
)
DROP_RECEIVES = _write("DELETE FROM receives USING TIMESTAMP ? WHERE queue_id = ? AND row = ?")

SAVE_SAMPLE = _write(
    "UPDATE receives USING TTL ? AND TIMESTAMP ? SET receive_count = 0"
    " WHERE queue_id = ? AND row = -1 AND at = ? AND incarnation = ? AND number = 0"
)
"""Records one of the deleted messages by which the number of tombstones is estimated."""
READ_SAMPLES = _read("SELECT at FROM receives WHERE queue_id = ? AND row = -1 AND at > ? LIMIT ?")
READ_GRACES = _read(
    "SELECT gc_grace_seconds FROM system_schema.tables"
    " WHERE keyspace_name = ? AND table_name IN ('messages', 'receives')"
)

SAVE_MARK = _write("INSERT INTO low_water_marks (datacenter, queue_id, row, mark_at) VALUES (?, ?, ?, ?) USING TTL ?")
"""Stores a partition's low-water mark, the `at` from which scans begin."""
READ_MARKS = _read("SELECT row, mark_at FROM low_water_marks WHERE datacenter = ? AND queue_id = ?")
DROP_MARKS = _write("DELETE FROM low_water_marks WHERE datacenter = ? AND queue_id = ?")
SAVE_GAP_LIST = _write("INSERT INTO nodes (datacenter, node, definition) VALUES (?, ?, ?) USING TTL ?")
"""Stores the ranges above a partition's mark that hold no message."""
READ_GAP_LISTS = _read("SELECT node, definition FROM nodes WHERE datacenter = ?")
DROP_GAP_LISTS = _write("DELETE FROM nodes WHERE datacenter = ?")
INSERT_LATE = _write("INSERT INTO late_arrivals (queue_id, row, at, incarnation) VALUES (?, ?, ?, ?) USING TIMESTAMP ?")
"""Records a message that is stored so late that it may lie in a range that scans skip."""
DELETE_LATE = _write("DELETE FROM late_arrivals USING TIMESTAMP ? WHERE queue_id = ? AND row = ? AND at > ? AND at < ?")
READ_LATE = _read("SELECT row, at, incarnation FROM late_arrivals WHERE queue_id = ?")
DROP_LATE = _write("DELETE FROM late_arrivals WHERE queue_id = ?")

ALL_QUEUES = _read("SELECT account, name, definition FROM queues")
ALL_STORAGE_IDS = _read("SELECT uid, generation, definition FROM queues")
FIND_QUEUE = _read("SELECT definition FROM queues WHERE account = ? AND name = ?")
PROBE = _read("SELECT account FROM queues WHERE account = ? AND name = ?")
"""Tests whether a quorum answers."""
CREATE_QUEUE = _decide(
    "INSERT INTO queues (account, name, uid, version, generation, definition) VALUES (?, ?, ?, ?, ?, ?) IF NOT EXISTS"
)
QUEUE_ROW = _read("SELECT definition, uid, version, generation FROM queues WHERE account = ? AND name = ?")
_SET_QUEUE = "UPDATE queues SET uid = ?, version = ?, generation = ?, definition = ? WHERE account = ? AND name = ?"
"""Sets all columns of a queue. Otherwise a network partition could leave a row with columns of two queues."""
SAVE_QUEUE = _decide(f"{_SET_QUEUE} IF uid = ? AND version = ?")
REPLACE_QUEUE = _decide(f"{_SET_QUEUE} IF definition = ?")
DROP_QUEUE = _decide("DELETE FROM queues WHERE account = ? AND name = ? IF uid = ? AND version = ?")
SETTLE_QUEUE = _decide("UPDATE queues SET version = 0 WHERE account = ? AND name = ? IF uid < 0")
"""Never applied; its Paxos round completes an unfinished write of the queue, or rules it out."""
NOTE_DROPPED = _write("INSERT INTO dropped_queues (account, name, dropped_ms) VALUES (?, ?, ?)")
DROPPED_MS = _read("SELECT dropped_ms FROM dropped_queues WHERE account = ? AND name = ?")
ALL_MOVE_TASKS = _read("SELECT account, name, handle, definition FROM move_tasks PER PARTITION LIMIT ?")
MOVE_TASKS_OF = _read("SELECT started_ms, handle FROM move_tasks WHERE account = ? AND name = ? LIMIT ?")
SAVE_MOVE_TASK = _write(
    "INSERT INTO move_tasks (account, name, started_ms, handle, definition) VALUES (?, ?, ?, ?, ?) USING TTL ?"
)
FORGET_MOVE_TASKS = _write("DELETE FROM move_tasks WHERE account = ? AND name = ? AND (started_ms, handle) < (?, ?)")
NOTE_GARBAGE = _write("INSERT INTO garbage (queue_id, since_ms) VALUES (?, ?)")
ALL_GARBAGE = _read("SELECT queue_id, since_ms FROM garbage")
FORGET_GARBAGE = _write("DELETE FROM garbage WHERE queue_id = ?")

READ_NOW = _read("SELECT toTimestamp(now()) FROM system.local")
BEAT = _write("INSERT INTO nodes (datacenter, node, definition) VALUES (?, ?, ?) USING TTL ?")
READ_NODES = _read("SELECT node, definition FROM nodes WHERE datacenter = ?")
SAVE_DIGEST = _write("INSERT INTO nodes (datacenter, node, definition) VALUES (?, '', ?) USING TIMESTAMP ? AND TTL ?")
READ_DIGEST = _read("SELECT definition FROM nodes WHERE datacenter = ? AND node = ''")
READ_LEAD = _read("SELECT holder FROM leaderships WHERE name = ?")
TAKE_LEAD = _decide("INSERT INTO leaderships (name, holder) VALUES (?, ?) IF NOT EXISTS USING TTL ?")
RENEW_LEAD = _decide("UPDATE leaderships USING TTL ? SET holder = ? WHERE name = ? IF holder = ?")
RESIGN_LEAD = _decide("DELETE FROM leaderships WHERE name = ? IF holder = ?")
READ_META = _read("SELECT value FROM meta WHERE name = ?")
READ_TWO_META = _read("SELECT name, value FROM meta WHERE name IN (?, ?)")
FIRST_META = _decide("INSERT INTO meta (name, value) VALUES (?, ?) IF NOT EXISTS")
REPLACE_META = _decide("UPDATE meta SET value = ? WHERE name = ? IF value = ?")
DROP_META = _decide("DELETE FROM meta WHERE name = ? IF value = ?")
READ_HOME = _read("SELECT datacenter, epoch, WRITETIME(epoch) FROM homes WHERE queue_uid = ? AND shard = ?")
"""Reads which data centre serves a shard."""
FIRST_HOME = _decide("INSERT INTO homes (queue_uid, shard, datacenter, epoch) VALUES (?, ?, ?, ?) IF NOT EXISTS")
MOVE_HOME = _decide(
    "UPDATE homes SET datacenter = ?, epoch = ? WHERE queue_uid = ? AND shard = ? IF datacenter = ? AND epoch = ?"
)
HOMES_OF = _read("SELECT shard FROM homes WHERE queue_uid = ?")
DROP_HOME = _decide("DELETE FROM homes WHERE queue_uid = ? AND shard = ? IF EXISTS")
MARK_DIRTY = _write(
    "INSERT INTO dirty_marks (datacenter, queue_id, shard, node, since_ms, low_at, low_tail, high_at, high_tail)"
    " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)"
)
"""Records a range of messages about which the cache may be wrong."""
READ_DIRTY = _read(
    "SELECT queue_id, shard, node, since_ms, low_at, low_tail, high_at, high_tail, WRITETIME(high_at)"
    " FROM dirty_marks WHERE datacenter = ?"
)
CLEAN = _write(
    "DELETE FROM dirty_marks USING TIMESTAMP ?"
    " WHERE datacenter = ? AND queue_id = ? AND shard = ? AND node = ? AND since_ms = ?"
)
"""Removes a dirty mark, once the cache is repaired."""
MARK_ACTIVE = _write(
    "INSERT INTO dirty_marks (datacenter, queue_id, shard, node, since_ms) VALUES (?, ?, 0, '', 0) USING TTL ?"
)
"""Records that a queue gets messages in a period of time."""
READ_ACTIVE = _read("SELECT queue_id FROM dirty_marks WHERE datacenter = ?")
ANNOUNCE = _write("INSERT INTO news (minute, stamp, kind, subject) VALUES (?, now(), ?, ?)")
NEWS_STAMPS = _read("SELECT minute, stamp FROM news WHERE minute IN ?")
READ_NEWS = _read("SELECT stamp, kind, subject FROM news WHERE minute = ? AND stamp IN ?")
ADD_CHANGE = _write("INSERT INTO news (minute, stamp, subject) VALUES (?, ?, ?) USING TTL 0 AND TIMESTAMP ?")
REMOVE_CHANGE = _write("DELETE FROM news USING TIMESTAMP ? WHERE minute = ? AND stamp = ?")
READ_CHANGES = _read("SELECT stamp, subject FROM news WHERE minute = ?")

IDENTITIES_VERSION = _read("SELECT version FROM identities WHERE realm = ? LIMIT 1")
READ_IDENTITIES = _read(
    "SELECT name, owner, definition FROM identities WHERE realm = ? AND kind = ? AND name >= ? AND name < ?"
)
FIND_IDENTITY = _read("SELECT definition FROM identities WHERE realm = ? AND kind = ? AND name = ?")
COUNT_IDENTITIES = _decide(
    "UPDATE identities SET version = ? WHERE realm = ? AND kind = '' AND name = '' IF owner = NULL AND version = ?"
)
"""Raises the version of all accounts, users and keys, if it is still the one that was read. It is the condition of each
batch that changes them."""
SAVE_IDENTITY = _decide("INSERT INTO identities (realm, kind, name, owner, definition) VALUES (?, ?, ?, ?, ?)")
CHANGE_IDENTITY = _decide("INSERT INTO identities (realm, kind, name, definition) VALUES (?, ?, ?, ?)")
DROP_IDENTITY = _decide("DELETE FROM identities WHERE realm = ? AND kind = ? AND name = ?")
DROP_IDENTITIES = _decide("DELETE FROM identities WHERE realm = ? AND kind = ?")
SAVE_KEY_USAGE = _write("INSERT INTO identities (realm, kind, name, definition) VALUES (?, ?, ?, ?)")
DROP_KEY_USAGE = _write("DELETE FROM identities WHERE realm = ? AND kind = ? AND name = ?")

_TOPIC = "account = ? AND name = ?"
_TOPIC_PAGE_ROWS = 400
"""A row may be followed by two tombstones, and Cassandra warns of a page with more than 1,000."""
ALL_TOPICS = _read("SELECT account, name, subscription, definition FROM topics", _TOPIC_PAGE_ROWS)
TOPIC_NAMES = _read(
    "SELECT DISTINCT account, name FROM topics WHERE token(account, name) > ? AND token(account, name) <= ?"
)
_IDS = f"{_TOPIC} AND subscription >= ? AND subscription < ?"
READ_TOPIC = _read(f"SELECT account, name, subscription, definition FROM topics WHERE {_IDS}", _TOPIC_PAGE_ROWS)
SUBSCRIPTION_IDS = _read(f"SELECT subscription FROM topics WHERE {_IDS}")
TOPIC_VERSION = _read(f"SELECT version FROM topics WHERE {_TOPIC} AND subscription = ''")
SAVE_TOPIC = _decide(
    f"UPDATE topics SET version = ?, definition = ? WHERE {_TOPIC} AND subscription = '' IF version = ?"
)
DROP_TOPIC = _decide(f"DELETE FROM topics WHERE {_TOPIC}")
"""Deletes a topic's partition. It can have no condition, so it goes into a batch with a SAVE_TOPIC that sets
nothing."""
SAVE_SUBSCRIPTION = _decide("INSERT INTO topics (account, name, subscription, definition) VALUES (?, ?, ?, ?)")
DROP_SUBSCRIPTION = _decide(f"DELETE FROM topics WHERE {_TOPIC} AND subscription = ?")
DROP_SUBSCRIPTIONS = _decide(f"DELETE FROM topics WHERE {_TOPIC} AND subscription > ? AND subscription < ?")
REPLACE_KEPT_META = _decide("UPDATE meta SET value = ? WHERE name = ? IF value = ?")
KEEP_META = _decide("INSERT INTO meta (name, value) VALUES (?, ?) IF NOT EXISTS")
"""Stores a value unless it exists. Unlike FIRST_META, it is decided by all data centres."""

MESSAGES = frozenset([INSERT_MESSAGE, DELETE_MESSAGE, DROP_MESSAGES])
"""The writes of sends, deletes and purges, which may have to reach every data centre."""
FREQUENT = (INSERT_MESSAGE, DELETE_MESSAGE, INSERT_CONFIRMATION, INSERT_LEASE, INSERT_RECEIVE)
"""The writes that are made for each message or each receive. Each has a timestamp among its values."""
VITAL = frozenset(
    [READ_NOW, BEAT, READ_NODES, TAKE_LEAD, RENEW_LEAD, NEWS_STAMPS, READ_NEWS, ANNOUNCE, MARK_DIRTY, READ_DIRTY, CLEAN]
) | {READ_META, READ_LEAD, SAVE_DIGEST, READ_DIGEST}
"""The statements that are sent even when too many requests wait. Without heartbeats a node is taken for dead, and
without marks it can't trust its cache."""
_SEARCHES = (
    FIND_STORED,
    SCAN_MESSAGES,
    FIND_STORED_AT,
    OCCUPIED_PARTITIONS,
    FIND_CONFIRMATIONS,
    READ_LATE,
    READ_SAMPLES,
)
_OF_LEASES = (LEASE_MINUTES, READ_LEASES, FIND_LEASES, SCAN_RECEIVES, FIND_RECEIVES)
SCHEDULED = {
    **dict.fromkeys((*_SEARCHES, *_OF_LEASES, READ_CLAIMS, INSERT_LATE), 0),
    **dict.fromkeys((READ_MARKS, SAVE_MARK, SAVE_SAMPLE, DELETE_LATE, DROP_MESSAGES, MARK_ACTIVE), 1),
}
"""The statements for which the session waits for a turn, with the place of the value that names their queue. Batches,
bodies and claims wait before they reach the session, since they are formed when their turn comes. All others keep the
node in the cluster and its catalogue current, and never wait."""
EVEN_IN_SILENCE = frozenset([READ_NOW, BEAT, PROBE])
"""The statements that pass an open circuit breaker, since they find out whether Cassandra answers."""
CATALOGUE = frozenset(
    [
        CREATE_QUEUE,
        SAVE_QUEUE,
        REPLACE_QUEUE,
        DROP_QUEUE,
        SETTLE_QUEUE,
        SAVE_TOPIC,
        DROP_TOPIC,
        KEEP_META,
        REPLACE_KEPT_META,
    ]
)
"""The statements that decide what a name refers to; all data centres may have to take part in the decision."""

_EVERY = [value for value in globals().values() if isinstance(value, Statement)]
TOPICS = tuple(one for one in _EVERY if " topics" in one.cql)
"""The statements on topics. They are prepared at their first use, since a keyspace may lack their table."""
ALL = tuple(one for one in _EVERY if one not in TOPICS)
"""Every other statement of this file."""


def qualified(cql: str, keyspace: str) -> str:
    """Returns the CQL with the keyspace before each table that has none: Cassandra warns of prepared statements that
    depend on USE."""
    return _TABLE.sub(rf'\1 "{keyspace}".\2', cql)


def split_keys[Key](keys: Sequence[Key], count_max: int = CLUSTERING_KEYS_MAX) -> list[list[Key]]:
    """Returns the keys in order, in lists that each fit into one IN."""
    return [list(keys[start : start + count_max]) for start in range(0, len(keys), count_max)]


Row = tuple[Any, ...]
Named = dict[str, Any]


def whole(rows: Iterable[Row]) -> list[Row]:
    """Returns the rows without missing cells. A row's cells end one by one (by TTL, by writes with equal timestamps and
    unequal TTLs, or were never all there: an UPDATE after a DELETE), and its key may outlive them: such a row is
    gone."""
    return [row for row in rows if None not in row]


def count_partitions(statement: Statement, values: Sequence[Any]) -> int:
    """Returns how many of a queue's partitions a read covers."""
    return len(values[1]) if statement in (OCCUPIED_PARTITIONS, FIND_LEASES) else 1


def count_bytes(values: Iterable[object]) -> int:
    """Returns the size of the blobs among a row's or a statement's values."""
    return sum([len(value) for value in values if type(value) is bytes])


class Write(msgspec.Struct, frozen=True, gc=False):
    """Holds a statement and its values. `weight` is roughly how many bytes it has beyond the usual."""

    statement: Statement
    values: Sequence[object]
    weight: int = 0


class Decision(NamedTuple):
    """Holds the result of a conditional write. `found`: the rows that conflicted, by column."""

    is_applied: bool
    found: list[Named]
