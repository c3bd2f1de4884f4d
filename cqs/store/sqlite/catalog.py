"""Reads and writes SQLite's rows of queues, recently deleted queue names, move tasks, checkpoints and the clock. The
store runs these functions off the event loop, and those that write inside a commit.

A queue's row holds its definition as JSON, for people and for Spark; the other columns are those used in conditions.
"""

import sqlite3

import msgspec

from cqs.model.queue import GENERATION_BITS, Queue, QueueName
from cqs.model.topic import HISTORY_ACCOUNT
from cqs.store.definitions import Definitions, choose_format, decode_queue, encode_queue, list_storage_ids
from cqs.store.interface import DROPPED_KEPT_MS, MOVE_TASKS_KEPT, REPLAY_KEPT_MS, ClockState, MoveTask
from cqs.store.sqlite import schema

_encode = msgspec.json.Encoder().encode
_queues = Definitions(Queue, decode_queue)
_tasks = Definitions(MoveTask)

_CLOCK_NAMES = "time_ms", "ahead_ms", "jumped_ms"


def queues(connection: sqlite3.Connection) -> list[Queue]:
    return _queues.all(connection.execute("SELECT account, name, definition FROM queues ORDER BY account, name"))


def list_names(connection: sqlite3.Connection) -> list[QueueName]:
    return [QueueName(*row) for row in connection.execute("SELECT account, name FROM queues")]


def read_storage_ids(connection: sqlite3.Connection) -> set[int]:
    """Returns the storage ids of all queues, also those whose definitions can't be read: their messages are no
    garbage."""
    return list_storage_ids(connection.execute("SELECT uid, generation, definition FROM queues"))


def list_history_ids(connection: sqlite3.Connection) -> set[int]:
    """Returns the storage ids of the histories of topics."""
    found = connection.execute("SELECT uid FROM queues WHERE account = ?", (HISTORY_ACCOUNT,))
    return {uid << GENERATION_BITS for (uid,) in found}


def find(connection: sqlite3.Connection, key: QueueName) -> Queue | None:
    row = connection.execute(
        "SELECT definition FROM queues WHERE account = ? AND name = ?", (key.account, key.name)
    ).fetchone()
    return None if row is None else _queues.one(row[0], key.account, key.name)


def has_storage_id(connection: sqlite3.Connection, key: QueueName, storage_id: int) -> bool:
    """Returns whether the queue of that name still stores messages under this id, which a purge or a deletion ends."""
    select = "SELECT uid, generation, definition FROM queues WHERE account = ? AND name = ?"
    return storage_id in list_storage_ids(connection.execute(select, (key.account, key.name)))


def create(connection: sqlite3.Connection, queue: Queue) -> Queue:
    """Creates the queue unless its name is taken, and returns the queue that has the name."""
    connection.execute(
        "INSERT OR IGNORE INTO queues VALUES (?, ?, ?, ?, ?, ?)",
        (queue.account, queue.name, queue.uid, queue.generation, queue.version, encode_queue(queue)),
    )
    found = find(connection, queue.key)
    assert found is not None
    schema.raise_version(connection, choose_format(found))
    return found


def save(connection: sqlite3.Connection, queue: Queue) -> int | None:
    """Stores the queue's next version. Returns the generation that was replaced, possibly the same; None when the
    condition did not hold."""
    row = connection.execute(
        "SELECT generation FROM queues WHERE account = ? AND name = ? AND uid = ? AND version = ?",
        (queue.account, queue.name, queue.uid, queue.version - 1),
    ).fetchone()
    if row is None:
        return None
    schema.raise_version(connection, choose_format(queue))
    connection.execute(
        "UPDATE queues SET generation = ?, version = ?, definition = ? WHERE account = ? AND name = ?",
        (queue.generation, queue.version, encode_queue(queue), queue.account, queue.name),
    )
    return int(row[0])


def drop(connection: sqlite3.Connection, queue: Queue, now_ms: int) -> set[int]:
    """Deletes the queue, and returns the storage ids whose messages are now garbage; none when the queue was gone
    already. Also deletes the move tasks of all deleted queues, and old replays: a task that runs now is saved once
    more."""
    key = (queue.account, queue.name)
    delete = "DELETE FROM queues WHERE account = ? AND name = ? AND uid = ? RETURNING uid, generation, definition"
    garbage = list_storage_ids(connection.execute(delete, (*key, queue.uid)))
    if not garbage:
        return garbage
    connection.executemany("DELETE FROM sequences WHERE queue_uid = ?", [(one >> GENERATION_BITS,) for one in garbage])
    connection.execute(
        "DELETE FROM move_tasks WHERE NOT EXISTS"
        " (SELECT 1 FROM queues WHERE account = move_tasks.account AND name = move_tasks.name)"
        " AND (account != ? OR started_ms < ?)",
        (HISTORY_ACCOUNT, now_ms - REPLAY_KEPT_MS),
    )
    connection.execute("DELETE FROM dropped WHERE dropped_ms <= ?", (now_ms - DROPPED_KEPT_MS,))
    connection.execute("INSERT OR REPLACE INTO dropped VALUES (?, ?, ?)", (*key, now_ms))
    return garbage


def dropped_ms(connection: sqlite3.Connection, key: QueueName, now_ms: int) -> int:
    """Returns when a queue of this name was deleted, or 0 if none was within DROPPED_KEPT_MS."""
    row = connection.execute(
        "SELECT dropped_ms FROM dropped WHERE account = ? AND name = ? AND dropped_ms > ?",
        (key.account, key.name, now_ms - DROPPED_KEPT_MS),
    ).fetchone()
    return 0 if row is None else int(row[0])


def move_tasks(connection: sqlite3.Connection) -> list[MoveTask]:
    return _tasks.all(
        connection.execute(
            "SELECT account, name, handle, definition FROM move_tasks ORDER BY started_ms DESC, handle DESC"
        )
    )


def save_move_task(connection: sqlite3.Connection, task: MoveTask) -> None:
    """Adds or replaces the task, and deletes the oldest ones of its source beyond MOVE_TASKS_KEPT."""
    source = (task.source.account, task.source.name)
    connection.execute(
        "INSERT OR REPLACE INTO move_tasks VALUES (?, ?, ?, ?, ?)",
        (task.handle, *source, task.started_ms, _encode(task).decode()),
    )
    connection.execute(
        "DELETE FROM move_tasks WHERE handle IN (SELECT handle FROM move_tasks WHERE account = ? AND name = ?"
        " ORDER BY started_ms DESC, handle DESC LIMIT -1 OFFSET ?)",
        (*source, MOVE_TASKS_KEPT),
    )


def read_clock(connection: sqlite3.Connection) -> ClockState:
    found = dict(connection.execute("SELECT name, value FROM meta WHERE name IN (?, ?, ?)", _CLOCK_NAMES))
    time_ms, ahead_ms, jumped_ms = (int(found.get(name, 0)) for name in _CLOCK_NAMES)
    return ClockState(time_ms + ahead_ms, ahead_ms, jumped_ms)


def save_clock(connection: sqlite3.Connection, state: ClockState) -> None:
    """Stores the clock's state. `time_ms` leaves out the jumps ahead that may be errors."""
    values = state.now_ms - state.ahead_ms, state.ahead_ms, state.jumped_ms
    connection.executemany("INSERT OR REPLACE INTO meta VALUES (?, ?)", zip(_CLOCK_NAMES, values, strict=True))


def read_checkpoint(connection: sqlite3.Connection, name: str) -> str:
    row = connection.execute("SELECT value FROM meta WHERE name = ?", (f"checkpoint {name}",)).fetchone()
    return str(row[0]) if row else ""


def replace_checkpoint(connection: sqlite3.Connection, name: str, old: str, new: str) -> bool:
    if read_checkpoint(connection, name) != old:
        return False
    if new:
        connection.execute("INSERT OR REPLACE INTO meta VALUES (?, ?)", (f"checkpoint {name}", new))
    else:
        connection.execute("DELETE FROM meta WHERE name = ?", (f"checkpoint {name}",))
    return True
