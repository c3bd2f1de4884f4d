"""Defines the row that the audit reads for each stored message (`cqs.store.rows`), whatever the store. It has the
message's `address` (its id), its queue's `uid` and `generation` (the number of purges), and the `md5` of its body."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import md5
from typing import TYPE_CHECKING, Any

from cqs.model.message import SEALED_BODY
from spark_jobs.common.errors import NoStore

if TYPE_CHECKING:
    import pyarrow as pa

ROW_SCHEMA = "address string, uid long, generation long, md5 string"
GENERATION_BITS = 15
"""Messages are stored under an id that has the generation in this many low bits, and the shard's uid above them."""
BODY_MD5 = f"nullif(md5(body), '{md5(SEALED_BODY.encode(), usedforsecurity=False).hexdigest()}')"
"""The SQL for the digest that the journal has of a message: `body` is its text in UTF-8. NULL if it is encrypted. Valid
in the SQL of SQLite, PostgreSQL and Spark. A feature that stores bodies in another way changes this, and raises the
store's version."""


def to_batch(rows: list[dict[str, Any]]) -> pa.RecordBatch:
    """Converts the rows to an Arrow batch of ROW_SCHEMA, also if no row has a digest."""
    import pyarrow as pa

    schema = pa.schema({"address": pa.string(), "uid": pa.int64(), "generation": pa.int64(), "md5": pa.string()})
    return pa.RecordBatch.from_pylist(rows, schema)


def check_version(place: str, version: object, known: Sequence[int]) -> None:
    """Raises NoStore for a store whose rows may mean something else (`cqs.model.features`)."""
    if str(version) not in map(str, known):
        raise NoStore(f"{place} has version {version}, and this audit reads {known[-1]}: use that of the servers.")
