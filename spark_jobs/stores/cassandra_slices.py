"""Reads the messages of a keyspace with Python's driver, within the guardrails and tombstone limits of a stock ring.

Spark's connector adds ALLOW FILTERING to every query, and passes all tombstones between two messages in one read. Here
each partition of each existing queue is read whole, in slices that end at the servers' samples of deleted messages
(`cqs.store.cassandra.tombstones`). The slices cover everything whatever the samples say, and one that Cassandra aborts
is halved. Servers skip the ranges of each partition in which they believe all messages deleted. This reader does
not, since an audit must find a message that such a gap hides.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from hashlib import md5
from itertools import islice, pairwise
from typing import TYPE_CHECKING, Any

from pyspark.sql import DataFrame, SparkSession

from cqs.events import address_text
from cqs.model.features import SHARED_VERSIONS
from cqs.model.ids import INCARNATION_BITS
from cqs.model.layout import SHARDS_MAX, derive_uid
from cqs.model.message import SEALED_BODY
from spark_jobs.common.errors import NoStore
from spark_jobs.stores.cassandra import Keyspace
from spark_jobs.stores.rows import GENERATION_BITS, ROW_SCHEMA, check_version, to_batch
from spark_jobs.stores.shards import HISTORY, WRAPPED

if TYPE_CHECKING:
    import pyarrow as pa

PARTITIONS = 100
"""The number of Cassandra partitions over which a shard's messages are spread."""
SAMPLES_PER_SLICE = 40
PAGE_ROWS, PAGE_BODIES, BATCH_ROWS = 500, 32, 10_000
ANSWER_S = 60
_END_AT = 1 << 62
_SEALED = SEALED_BODY.encode()
_SAMPLES = 'SELECT at FROM "{}".receives WHERE queue_id = %s AND row = -1'
_SLICE = 'SELECT at, incarnation, body FROM "{}".messages WHERE queue_id = ? AND row = ? AND at >= ? AND at < ?'

Shards = dict[int, dict[str, int]]
"""Maps the id under which a shard's messages are stored to its queue's `uid` and `generation` (the number of
purges)."""


def read_in_slices(spark: SparkSession, keyspace: Keyspace) -> DataFrame:
    """Reads the keyspace's messages with Python's driver, as rows of `address`, `uid`, `generation` and `md5`. Each
    task reads some partitions of every shard. Raises NoStore."""
    if str(spark.conf.get("spark.cassandra.connection.ssl.enabled", "")).lower() == "true" and not keyspace.tls_ca:
        raise NoStore("--cassandra-reader driver does not use the connector's TLS options: give --cassandra-tls-ca.")
    password = keyspace.read_password()
    shards, tasks = list_shards(keyspace, password), min(PARTITIONS, spark.sparkContext.defaultParallelism)

    def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        found = read_messages(
            keyspace, password, shards, [partition for one in batches for partition in one["id"].to_pylist()]
        )
        while batch := list(islice(found, BATCH_ROWS)):
            yield to_batch(batch)

    return spark.range(PARTITIONS, numPartitions=tasks).mapInArrow(run, ROW_SCHEMA)


def list_shards(keyspace: Keyspace, password: str) -> Shards:
    """Lists the shards of existing queues in their present generation. Raises NoStore."""
    place = f"Keyspace {keyspace.name} at {keyspace.place}"
    with _connect(keyspace, password) as session:
        if "messages" not in getattr(session.cluster.metadata.keyspaces.get(keyspace.name), "tables", ()):
            raise NoStore(f"{place} has no CQS tables: was `cqs schema apply` run there?")
        for (version,) in session.execute(
            f'SELECT value FROM "{keyspace.name}".meta WHERE name = %s', ["schema_version"]
        ):
            check_version(place, version, SHARED_VERSIONS)
        queues = session.execute(f'SELECT uid, generation, definition FROM "{keyspace.name}".queues')
        return {
            derive_uid(uid, shard) << GENERATION_BITS | generation: {"uid": uid, "generation": generation}
            for uid, generation, definition in queues
            if None not in (uid, generation) and HISTORY not in (definition or "")
            for shard in range(_count_shards(definition or ""))
        }


def read_messages(keyspace: Keyspace, password: str, shards: Shards, partitions: list[int]) -> Iterator[dict[str, Any]]:
    """Yields the messages in these partitions of each shard, with the columns of ROW_SCHEMA. Raises NoStore."""
    with _connect(keyspace, password) as session:
        query = session.prepare(_SLICE.format(keyspace.name))
        query.fetch_size = PAGE_BODIES
        for storage_id, queue in shards.items():
            samples = [at for (at,) in session.execute(_SAMPLES.format(keyspace.name), [storage_id])]
            bounds = sorted({0, *samples[SAMPLES_PER_SLICE::SAMPLES_PER_SLICE], _END_AT})
            for partition in partitions:
                for at, incarnation, body in _read_partition(session, query, (storage_id, partition), bounds):
                    digest = None if body in (None, _SEALED) else md5(body, usedforsecurity=False).hexdigest()
                    yield {
                        "address": address_text(at, partition << INCARNATION_BITS | incarnation),
                        **queue,
                        "md5": digest,
                    }


def _read_partition(session: Any, query: Any, key: tuple[int, int], bounds: list[int]) -> Iterator[Any]:
    from cassandra import ReadFailure

    pending, last = list(pairwise(bounds))[::-1], (-1, -1)
    while pending:
        low, high = pending.pop()
        try:
            for found in session.execute(query, (*key, low, high)):
                if found[:2] > last:
                    last = found[:2]
                    yield found
        except ReadFailure:
            low = max(low, last[0])
            if (middle := (low + high) // 2) == low:
                raise
            pending += [(middle, high), (low, middle)]


def _count_shards(definition: str) -> int:
    """Counts the shards in a queue's definition, including retired ones. A definition that can't be read counts with
    all that it could have."""
    if not definition.startswith(WRAPPED):
        return 1
    try:
        layout = json.loads(definition)["queue"].get("layout")
        return int(layout["extent"]) if layout else 1
    except ValueError, LookupError, TypeError, AttributeError:
        return SHARDS_MAX


@contextmanager
def _connect(keyspace: Keyspace, password: str) -> Iterator[Any]:
    """Yields a session at LOCAL_QUORUM. Raises NoStore, also for a statement of the caller's that fails."""
    try:
        from cassandra import ConsistencyLevel, DriverException
        from cassandra.auth import PlainTextAuthProvider
        from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
        from cassandra.policies import DCAwareRoundRobinPolicy, TokenAwarePolicy
        from cassandra.query import tuple_factory
    except ImportError as error:
        raise NoStore("--cassandra-reader driver needs that driver: pip install cassandra-driver.") from error
    hosts, port = keyspace.hosts_and_port
    profile = ExecutionProfile(
        load_balancing_policy=TokenAwarePolicy(DCAwareRoundRobinPolicy()),
        consistency_level=ConsistencyLevel.LOCAL_QUORUM,
        request_timeout=ANSWER_S,
        row_factory=tuple_factory,
    )
    try:
        with Cluster(
            list(hosts),
            port,
            auth_provider=PlainTextAuthProvider(keyspace.user, password) if keyspace.user else None,
            ssl_context=keyspace.build_tls_context(),
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            protocol_version=4,
            connect_timeout=ANSWER_S,
            control_connection_timeout=ANSWER_S,
        ) as cluster:
            session = cluster.connect()
            session.default_fetch_size = PAGE_ROWS
            yield session
    except (DriverException, NoHostAvailable) as error:
        raise NoStore(f"Cassandra at {keyspace.place} can't be read: {' '.join(str(error).split())[:300]}") from error
