"""Reads the messages of an SQLite store, so that the audit can compare them with the journal. Each row has a message's
`address` (its id), its queue's `uid` and `generation` (the number of purges), and the `md5` of its body.

Each Spark task opens the file read-only and reads its own range of IDs. A store in use by a server is refused, unless
the caller accounts for that (`spark_jobs.stores.live`).
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from pyspark.sql import DataFrame, SparkSession

from cqs.events import address_text
from cqs.model.features import FILE_VERSIONS
from spark_jobs.common.errors import NoStore, StoreInUse
from spark_jobs.common.staging import coalesce_if_small, local_frame
from spark_jobs.journal.files import is_locked
from spark_jobs.stores.rows import BODY_MD5, GENERATION_BITS, ROW_SCHEMA, check_version, to_batch
from spark_jobs.stores.shards import HISTORY, WRAPPED, assign_to_queues

if TYPE_CHECKING:
    import pyarrow as pa

FILE_NAME, LOCK_NAME = "messages.db", "lock"
_ROWS = f"SELECT id, queue, tail, {BODY_MD5} FROM messages WHERE id >= ? AND id < ? ORDER BY id LIMIT ?"
_BATCH_ROWS = 1_000
"""Rows per transaction, so that a running server can checkpoint its WAL in between."""


def read_sqlite(spark: SparkSession, data_dir: str, tasks: int = 8, *, is_running: bool = False) -> DataFrame:
    """Reads all messages of the database in the server's data directory, except those of purged or deleted queues,
    which are only waiting to be swept. `is_running`: a server may be using it. Raises NoStore, StoreInUse."""
    path = find_database(data_dir, is_running=is_running)
    try:
        with closing(_opened(str(path))) as connection:
            ((version,),) = connection.execute("SELECT max(value) FROM meta WHERE name = 'schema_version'")
            check_version(str(path), version, FILE_VERSIONS)
            low, high = connection.execute("SELECT min(id), max(id) FROM messages").fetchone()
            defined = connection.execute("SELECT uid, generation, definition FROM queues")
            living = [(*key, str(text).startswith(WRAPPED)) for *key, text in defined if HISTORY not in str(text)]
    except sqlite3.Error as error:
        raise NoStore(f"{path} can't be read: {error}.") from error
    queues = local_frame(spark, living, "uid long, generation long, is_wrapped boolean")
    low, high = low or 0, (high or 0) + 1
    edges = [low + (high - low) * part // tasks for part in range(tasks + 1)]
    parts = coalesce_if_small(spark.range(tasks, numPartitions=tasks))
    name = str(path.absolute())

    def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            for part in batch["id"].to_pylist():
                yield from _read(name, edges[part], edges[part + 1])

    return assign_to_queues(parts.mapInArrow(run, ROW_SCHEMA), queues)


def find_database(data_dir: str, *, is_running: bool = False) -> Path:
    """Finds the database in the server's data directory; a copy of one may have no lock file. Raises NoStore,
    StoreInUse."""
    path = Path(data_dir) / FILE_NAME
    if not path.is_file():
        raise NoStore(f"There is no {FILE_NAME} in {data_dir}: name the server's data_dir.")
    if not is_running and is_locked(path.parent / LOCK_NAME):
        raise StoreInUse(
            f"A server is using {data_dir}: stop it, then reconcile; or audit while it runs (--since 12h, or --until)."
        )
    return path


def _opened(path: str) -> sqlite3.Connection:
    return sqlite3.connect(f"{Path(path).absolute().as_uri()}?mode=ro", uri=True)


def _read(path: str, first: int, end: int) -> Iterator[pa.RecordBatch]:
    with closing(_opened(path)) as connection:
        connection.create_function("md5", 1, lambda body: hashlib.md5(body, usedforsecurity=False).hexdigest())
        while True:
            rows = []
            for row in connection.execute(_ROWS, (first, end, _BATCH_ROWS)):
                rows.append(_to_row(*row))
                first = row[0] + 1
            if not rows:
                return
            yield to_batch(rows)


def _to_row(key: int, queue: int, tail: int, md5: str) -> dict[str, object]:
    return {
        "address": address_text(key, tail),
        "uid": queue >> GENERATION_BITS,
        "generation": queue & ((1 << GENERATION_BITS) - 1),
        "md5": md5,
    }
