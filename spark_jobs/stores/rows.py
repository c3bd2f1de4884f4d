"""What the readers of all stores know of a message's row (`cqs.store.rows`), and what they make of it."""

from __future__ import annotations

from collections.abc import Sequence

from spark_jobs.common.errors import NoStore

ROW_SCHEMA = "address string, uid long, generation long, md5 string"
GENERATION_BITS = 15
"""Low bits of a queue's storage ID; its shard's uid is in the bits above."""
BODY_MD5 = "md5(body)"
"""The digest that the journal has of a message: `body` is its text in UTF-8. Valid in the SQL of SQLite, PostgreSQL
and Spark. A feature that stores bodies in another way changes this, and raises the store's version."""


def check_version(place: str, version: object, known: Sequence[int]) -> None:
    """Raises NoStore for a store whose rows may mean something else (`cqs.features`)."""
    if str(version) not in map(str, known):
        raise NoStore(f"{place} has version {version}, and this audit reads {known[-1]}: use that of the servers.")
