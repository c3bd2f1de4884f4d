"""Creates Cassandra's keyspace and tables for `cqs schema apply`, and checks them when a store opens.

A server never changes the schema by itself: two that did so at once would leave Cassandra with two versions of a table.
The cluster's secret is created here for the same reason: data centres that start at the same time can't agree on one.
"""

import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from enum import StrEnum
from importlib import resources

from cassandra import Unauthorized

from cqs.errors import StoreUnavailable
from cqs.model.features import SHARED_VERSIONS
from cqs.store.cassandra import durability
from cqs.store.cassandra.driver.connect import ClusterConnection
from cqs.store.cassandra.driver.lwt import decide
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.purging import read_purging
from cqs.store.cassandra.statements import READ_META, REPLACE_META, Write, qualified, whole
from cqs.store.risks import refuse

VERSION = 1
"""The schema version of a new keyspace. A feature may raise it (`cqs.model.features`)."""
TOPICS = "topics"
"""The one table that a node can start without."""
SECRET_NAME = "secret"
COPIES = 3
"""The usual replication factor. With three, one replica may be lost and the other two still form a quorum."""
VERSION_NAME = "schema_version"
_SECRET_BYTES = 32
_COMMENT = re.compile(r"--[^\n]*")
_TABLE_OF = re.compile(r"CREATE TABLE IF NOT EXISTS (\w+)")
_BEFORE_TABLE = re.compile(r"^(CREATE TABLE IF NOT EXISTS|ALTER TABLE) ")
_UNIFIED = re.compile(r"\{'class': 'UnifiedCompactionStrategy'[^}]*}")
_LEVELED = "{'class': 'LeveledCompactionStrategy'}"
"""The compaction strategy for a ring with a node of Cassandra 4, which has no unified compaction."""
_FIRST_META = "INSERT INTO meta (name, value) VALUES (%s, %s) IF NOT EXISTS"
_GRACES = "SELECT table_name, gc_grace_seconds FROM system_schema.tables WHERE keyspace_name = %s"
_SET_GRACE = "ALTER TABLE {} WITH gc_grace_seconds = {}"
_SPECULATIONS = "SELECT table_name, speculative_retry FROM system_schema.tables WHERE keyspace_name = %s"
_SPECULATION = "speculative_retry = '50ms'"
_CHANGED_GRACES = {
    "dirty_marks": (14_400, 60),
    "claims": (14_400, 600),
    "nodes": (14_400, 600),
    "move_tasks": (864_000, 14_400),
}
"""gc_grace_seconds that an earlier schema.cql gave to a table, and today's. Where an operator set another, it stays."""


class Outcome(StrEnum):
    """Says what `apply` did."""

    CREATED = "created"
    UPDATED = "updated"
    IN_PLACE = "already in place"


class WrongSchema(StoreUnavailable):
    """Raised when Cassandra answers, but the keyspace has no schema, or one that a node can't use. The text says what
    to do."""


def table_statements() -> list[str]:
    """Returns the statements of schema.cql, in order, each with the option that all tables share."""
    text = resources.files("cqs.store.cassandra").joinpath("schema.cql").read_text()
    found = [statement.strip() for statement in _COMMENT.sub("", text).split(";") if statement.strip()]
    return [f"{one} {'AND' if ') WITH ' in one else 'WITH'} {_SPECULATION}" for one in found]


def outstanding(graces: Mapping[str, int]) -> list[str]:
    """Returns the statements that bring an earlier version's keyspace up to date. `graces`: gc_grace_seconds of its
    tables, by name."""
    missing = [text for text in table_statements() if _table_of(text) not in graces]
    changed = [
        _SET_GRACE.format(table, now)
        for table, (earlier, now) in _CHANGED_GRACES.items()
        if graces.get(table) == earlier
    ]
    return missing + changed


async def outstanding_speculation(link: ClusterConnection, options: Options) -> list[str]:
    """Returns the statements for tables that still have Cassandra's default speculative_retry. Raises
    StoreUnavailable."""
    found = {table: policy for table, policy in await link.ask(_SPECULATIONS, (options.keyspace,))}
    tables = map(_table_of, table_statements())
    return [f"ALTER TABLE {table} WITH {_SPECULATION}" for table in tables if found.get(table) == "99p"]


async def apply(options: Options, replicas: dict[str, int]) -> Outcome:
    """Creates the keyspace and any missing tables, and changes what an earlier version created differently. Idempotent.
    `replicas`: by data centre; {} = as `choose_copies` says. An existing keyspace always keeps its replication.
    The tables get the way of purging tombstones that fits it (purging.py).

    Raises CannotStart, before any change, for a ring on which no node would start. Raises StoreUnavailable when
    Cassandra is not reachable or has another version; and, where the schema is not in place, when the keyspace has
    other `replicas`, or more are requested than there are nodes."""
    link = ClusterConnection(options, reaches_all=True)
    await link.connect()
    try:
        existing = await _replication(link, options)
        wanted = replicas or choose_copies(host.datacenter for host in link.hosts())
        if not options.accepts_data_loss:
            holders = await datacenters(link, options) or wanted
            refuse(await durability.read_risks(link, options, holders))
        graces = await graces_of(link, options)
        found = await _version(link, options, graces)
        if found is not None:
            _check(found, options)
            speculation = await outstanding_speculation(link, options)
            return await _update(link, options, outstanding(graces) + speculation)
        await _check_copies(link, options, replicas)
        if not existing:  # IF NOT EXISTS also needs the right to create keyspaces.
            await _create_keyspace(link, options, wanted)
        await _update(link, options, table_statements())
        for name, value in ((SECRET_NAME, os.urandom(_SECRET_BYTES).hex()), (VERSION_NAME, str(VERSION))):
            await link.ask(qualified(_FIRST_META, options.keyspace), (name, value))
        return Outcome.CREATED
    finally:
        await link.close()


def choose_copies(datacenters: Iterable[str]) -> dict[str, int]:
    """Returns the default replication, given the data centre of each node: COPIES in each, or one on each node."""
    return {name: min(COPIES, nodes) for name, nodes in Counter(filter(None, datacenters)).items()}


async def read_version(options: Options) -> str | None:
    """Returns the keyspace's schema version, or None if it has no schema. Raises StoreUnavailable."""
    link = ClusterConnection(options)
    await link.connect()
    try:
        return await _version(link, options, await graces_of(link, options))
    finally:
        await link.close()


async def read_copies(options: Options) -> dict[str, int]:
    """Returns the keyspace's number of replicas by data centre. Raises StoreUnavailable."""
    link = ClusterConnection(options)
    await link.connect()
    try:
        return _parse_copies(await _replication(link, options))
    finally:
        await link.close()


def _parse_copies(replication: Mapping[str, str]) -> dict[str, int]:
    return {name: int(value) for name, value in replication.items() if value.isdigit()}


async def _update(link: ClusterConnection, options: Options, statements: list[str]) -> Outcome:
    """Runs the statements, and then sets how tombstones are purged, in the tables that they created too."""
    if any(host.version.startswith("4.") for host in link.hosts()):
        statements = [_UNIFIED.sub(_LEVELED, statement) for statement in statements]
    await _run(link, options, statements)
    changes = (await read_purging(link.ask, options.keyspace)).plan_changes()
    await _run(link, options, changes)
    return Outcome.UPDATED if statements or changes else Outcome.IN_PLACE


async def _run(link: ClusterConnection, options: Options, statements: list[str]) -> None:
    for statement in statements:
        await link.ask(_BEFORE_TABLE.sub(rf'\1 "{options.keyspace}".', statement))


async def graces_of(link: ClusterConnection, options: Options) -> dict[str, int]:
    """Returns gc_grace_seconds of the keyspace's tables, by name; {} if there is no keyspace. Raises
    StoreUnavailable."""
    return {name: grace for name, grace in await link.ask(_GRACES, (options.keyspace,))}


async def secret(link: ClusterConnection, options: Options) -> bytes:
    """Returns the cluster's secret. Raises StoreUnavailable."""
    rows = whole(await link.ask(f'SELECT value FROM "{options.keyspace}".meta WHERE name = %s', (SECRET_NAME,)))
    if not rows:
        raise StoreUnavailable(f"Keyspace {options.keyspace} at {options.place} has no secret: run `cqs schema apply`.")
    return bytes.fromhex(rows[0][0])


async def datacenters(link: ClusterConnection, options: Options) -> list[str]:
    """Returns the data centres that hold replicas of the keyspace. Raises StoreUnavailable."""
    found = await _replication(link, options)
    return sorted(key for key in found if key not in ("class", "replication_factor"))


async def _replication(link: ClusterConnection, options: Options) -> dict[str, str]:
    """Returns the keyspace's replication as Cassandra reports it; {} when there is no such keyspace."""
    rows = await link.ask(
        "SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = %s", (options.keyspace,)
    )
    return dict(rows[0][0]) if rows else {}


async def check(link: ClusterConnection, options: Options) -> None:
    """Raises WrongSchema unless the keyspace has the tables that a node needs, and no deleted row can come back in
    them; StoreUnavailable when that can't be read."""
    graces = await graces_of(link, options)
    found = await _version(link, options, graces)
    if found is None:
        raise WrongSchema(
            f"Cassandra at {options.place} has no schema in keyspace {options.keyspace}: run `cqs schema apply`."
        )
    _check(found, options)
    missing = " or ".join(table for table in map(_table_of, table_statements()) if table not in (*graces, TOPICS))
    if missing:
        raise WrongSchema(
            f"Keyspace {options.keyspace} at {options.place} has no table {missing}: run `cqs schema apply`."
        )
    if unsafe := (await read_purging(link.ask, options.keyspace)).list_unsafe():
        raise WrongSchema(
            f"Keyspace {options.keyspace} at {options.place} can forget a delete that a replica has missed, in "
            f"{', '.join(unsafe)}: run `cqs schema apply`."
        )


async def raise_version(session: Session, version: int) -> None:
    """Sets the keyspace's schema version, unless it is that high already. Raises StoreUnavailable, OutcomeUnknown."""

    async def read() -> int:
        return int(whole(await session.read(READ_META, (VERSION_NAME,)))[0][0])

    async def is_raised() -> bool:
        return await read() >= version

    if (found := await read()) < version:
        write = Write(REPLACE_META, (str(version), VERSION_NAME, str(found)))
        if not ((await decide(session, [write], is_raised))[0] or await is_raised()):
            raise StoreUnavailable("Another node has just changed the version of the keyspace. Try again.")


def _check(found: str, options: Options) -> None:
    if found not in map(str, SHARED_VERSIONS):
        raise WrongSchema(
            f"Keyspace {options.keyspace} at {options.place} has schema version {found}, this cqs-server needs version "
            f"{SHARED_VERSIONS[-1]}: use the version of cqs-server that made it, or another keyspace."
        )


async def _version(link: ClusterConnection, options: Options, graces: Mapping[str, int]) -> str | None:
    """Returns the schema version, or None if the keyspace or the table with the version does not exist."""
    if "meta" not in graces:
        return None
    rows = whole(await link.ask(f'SELECT value FROM "{options.keyspace}".meta WHERE name = %s', (VERSION_NAME,)))
    return str(rows[0][0]) if rows else None


def _table_of(statement: str) -> str:
    found = _TABLE_OF.match(statement)
    assert found is not None, statement
    return found[1]


async def _check_copies(link: ClusterConnection, options: Options, replicas: dict[str, int]) -> None:
    nodes = Counter(host.datacenter for host in link.hosts())
    for datacenter, count in replicas.items():
        if datacenter not in nodes:
            raise StoreUnavailable(f"There is no data centre {datacenter}, only {', '.join(sorted(nodes))}.")
        if count > nodes[datacenter]:
            raise StoreUnavailable(
                f"--replicas {datacenter}={count}: the data centre has {nodes[datacenter]} node(s). Add nodes, or ask "
                "for fewer copies."
            )
    found = await _replication(link, options)
    copies = _parse_copies(found)
    if replicas and found and copies != replicas:
        told = ", ".join(f"{name}={count}" for name, count in sorted(copies.items()))
        raise StoreUnavailable(
            f"Keyspace {options.keyspace} exists with a different replication ({told}): change that by ALTER KEYSPACE "
            "and nodetool repair --full, or drop it if it is empty."
        )


async def _create_keyspace(link: ClusterConnection, options: Options, replicas: dict[str, int]) -> None:
    counts = "".join(f", '{datacenter}': {int(count)}" for datacenter, count in replicas.items())
    statement = (
        f'CREATE KEYSPACE IF NOT EXISTS "{options.keyspace}"'
        f" WITH replication = {{'class': 'NetworkTopologyStrategy'{counts}}}"
    )
    try:
        await link.ask(statement)
    except StoreUnavailable as error:
        if not isinstance(error.__cause__, Unauthorized):
            raise
        raise StoreUnavailable(
            f"There is no keyspace {options.keyspace} at {options.place}, and {options.user} may not create it. Ask "
            f'the ring\'s operator for: {statement}; GRANT ALL PERMISSIONS ON KEYSPACE "{options.keyspace}" TO '
            f"'{options.user}'"
        ) from error
