"""Reads the messages of a pair's PostgreSQL, so that the audit can compare them with the journal. Each row has a
message's `address` (its id), its queue's `uid` and `generation` (the number of purges), and the `md5` of its body.

One Spark task reads queues and messages in one snapshot of the primary, through a cursor. The database computes the
checksums, so no body leaves it.
"""

from __future__ import annotations

import json
import os
import re
import ssl
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from pyspark.sql import DataFrame, SparkSession

from cqs.events import address_text
from cqs.model.features import SHARED_VERSIONS
from cqs.model.layout import SHARDS_MAX, derive_uid
from cqs.util import conninfo
from spark_jobs.common.errors import NoStore, StoreInUse
from spark_jobs.stores.rows import BODY_MD5, GENERATION_BITS, ROW_SCHEMA, check_version, to_batch
from spark_jobs.stores.shards import HISTORY, WRAPPED

if TYPE_CHECKING:
    import psycopg
    import pyarrow as pa

_BATCH_ROWS = 10_000
_URL = re.compile(r"postgres(ql)?://([^/?@\s]*@)?[^@\s]*")
"""In any other URL, libpq could take a part of the password for a host or a port, and name it in an error."""
_SERVERS = "SELECT string_agg(name, ', ' ORDER BY name) FROM servers WHERE seen > now() - interval '5s'"


@dataclass(frozen=True, slots=True)
class Schema:
    """Says where a pair stores its messages. `url` is a URL or a key=value string of libpq."""

    url: str = field(repr=False)
    name: str = "cqs"

    def check(self, *, is_running: bool = False) -> None:
        """Checks that the schema can be read and, unless `is_running`, that no server is using it. Raises NoStore,
        StoreInUse."""
        with self.open_snapshot() as connection:
            ((servers,),) = connection.execute(_SERVERS)
        if servers and not is_running:
            raise StoreInUse(
                f"The schema {self.name} was used in the last five seconds by {servers}: stop both servers, then "
                "reconcile; or audit while they run (--since 12h, or --until)."
            )

    @contextmanager
    def open_snapshot(self) -> Iterator[psycopg.Connection[Any]]:
        """Yields a connection that reads one snapshot of the primary. Raises NoStore, also for a statement of the
        caller's that fails."""
        try:
            import psycopg
        except ImportError as error:
            raise NoStore("Reading PostgreSQL needs psycopg: pip install 'psycopg[binary]'.") from error
        _locate_authorities()
        try:
            with closing(psycopg.connect(**self._parse_url())) as connection:
                connection.isolation_level, connection.read_only = psycopg.IsolationLevel.REPEATABLE_READ, True
                connection.execute("SELECT set_config('search_path', quote_ident(%s), true)", [self.name])
                self._check_version(connection)
                yield connection
        except psycopg.Error as error:
            raise NoStore(f"PostgreSQL can't be read: {' '.join(str(error).split())}") from error

    def _parse_url(self) -> dict[str, Any]:
        """Returns the parameters of the connection. Only the primary will do: a replica that lags would show a loss
        where there is none."""
        import psycopg

        try:
            if not _URL.fullmatch(self.url):
                conninfo.split(self.url)
            given = psycopg.conninfo.conninfo_to_dict(self.url)
        except psycopg.Error, ValueError:  # Its text quotes the URL.
            raise NoStore(
                "--postgres: expected a URL such as postgresql://user:password@host1:5432,host2:5432/database, with "
                "libpq's parameters, in which any other @ : / ? % or space is percent-encoded; or pairs such as "
                '"host=db1,db2 user=cqs", with single quotes around a value that is empty or has spaces.'
            ) from None
        return {"connect_timeout": os.environ.get("PGCONNECT_TIMEOUT", 3), **given, "target_session_attrs": "primary"}

    def _check_version(self, connection: psycopg.Connection[Any]) -> None:
        place = f"The schema {self.name} of PostgreSQL at {connection.info.host}"
        if connection.execute("SELECT to_regclass('schema_version')").fetchall() == [(None,)]:
            raise NoStore(f"{place} has no CQS tables that this user may read: name it with --postgres-schema.")
        ((version,),) = connection.execute("SELECT max(version) FROM schema_version")
        check_version(place, version, SHARED_VERSIONS)


def _locate_authorities() -> None:
    """Tells OpenSSL where the system's CA certificates are, for sslrootcert=system. psycopg's binary package has an
    OpenSSL of its own, which knows of no system's files."""
    paths = ssl.get_default_verify_paths()
    for variable, path in (("SSL_CERT_FILE", paths.cafile), ("SSL_CERT_DIR", paths.capath)):
        if path:
            os.environ.setdefault(variable, path)


def read_postgres(spark: SparkSession, schema: Schema, *, is_running: bool = False) -> DataFrame:
    """Reads all messages of the schema, except those of purged or deleted queues, which are only waiting to be swept.
    Raises NoStore, and StoreInUse if a server is using the schema and `is_running` is not set."""
    schema.check(is_running=is_running)

    def run(_: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        return read_batches(schema)

    return spark.range(1, numPartitions=1).mapInArrow(run, ROW_SCHEMA)


def read_batches(schema: Schema) -> Iterator[pa.RecordBatch]:
    """Yields the messages of existing queues, as batches of ROW_SCHEMA. Raises NoStore."""
    with schema.open_snapshot() as connection, connection.cursor("messages") as cursor:
        living = dict(_list_shards(connection))
        cursor.execute(f"SELECT id, tail, queue, {BODY_MD5} FROM messages")
        while found := cursor.fetchmany(_BATCH_ROWS):
            rows = [
                {"address": address_text(key, tail), **living[queue], "md5": md5}
                for key, tail, queue, md5 in found
                if queue in living
            ]
            if rows:
                yield to_batch(rows)


def _list_shards(connection: psycopg.Connection[Any]) -> Iterator[tuple[int, dict[str, int]]]:
    """Yields each id under which a queue may store messages, with that queue's `uid` and `generation`. A queue that may
    have shards counts with all that it could have. Raises NoStore."""
    for name, text in connection.execute("SELECT key, value FROM records WHERE kind = 'queue'"):
        if HISTORY in text:
            continue
        is_wrapped = text.startswith(WRAPPED)
        try:
            queue = json.loads(text)["queue"] if is_wrapped else json.loads(text)
            columns = {"uid": queue["uid"], "generation": queue["generation"]}
        except (ValueError, LookupError, TypeError) as error:
            raise NoStore(f"The definition of the queue {name} can't be read, so its messages are unknown.") from error
        for shard in range(SHARDS_MAX if is_wrapped else 1):
            yield derive_uid(queue["uid"], shard) << GENERATION_BITS | queue["generation"], columns
