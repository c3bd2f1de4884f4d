"""What the readers of all stores know of a message's row (`cqs.store.rows`), and what they make of it."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import md5
from typing import TYPE_CHECKING, Any

from cqs.message import SEALED_BODY
from spark_jobs.common.errors import NoStore

if TYPE_CHECKING:
    import pyarrow as pa

ROW_SCHEMA = "address string, uid long, generation long, md5 string"
GENERATION_BITS = 15
"""Low bits of a queue's storage ID; its shard's uid is in the bits above."""
BODY_MD5 = f"nullif(md5(body), '{md5(SEALED_BODY.encode(), usedforsecurity=False).hexdigest()}')"
"""The digest that the journal has of a message: `body` is its text in UTF-8. NULL if it is encrypted. Valid in the SQL
of SQLite, PostgreSQL and Spark. A feature that stores bodies in another way changes this, and raises the store's
version."""


def to_batch(rows: list[dict[str, Any]]) -> pa.RecordBatch:
    """Converts the rows to an Arrow batch of ROW_SCHEMA, also if no row has a digest."""
    import pyarrow as pa

    schema = pa.schema({"address": pa.string(), "uid": pa.int64(), "generation": pa.int64(), "md5": pa.string()})
    return pa.RecordBatch.from_pylist(rows, schema)


def check_version(place: str, version: object, known: Sequence[int]) -> None:
    """Raises NoStore for a store whose rows may mean something else (`cqs.features`)."""
    if str(version) not in map(str, known):
        raise NoStore(f"{place} has version {version}, and this audit reads {known[-1]}: use that of the servers.")
