"""The doctor's checks of PostgreSQL: each host, durability, replication, vacuum, the schema, and the pair's servers.

They need no privilege, but only members of pg_monitor see when another user's transaction began.
"""

import asyncio
import ssl
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from cqs.errors import StoreUnavailable
from cqs.store.election import describe_differences
from cqs.store.interface import PairServer
from cqs.store.postgres import schema
from cqs.store.postgres.connection import Connection, ReadOnly, connect
from cqs.store.postgres.durability import read_durability
from cqs.store.postgres.election import decode_server
from cqs.store.postgres.replication import OR_DISK_REPLICATED, Replication
from cqs.store.postgres.url import Database, Host
from cqs.util.clock import Clock
from cqs.util.finding import Finding, check_clock, error, ok, warning
from cqs.util.plural import counted
from cqs.util.resolver import Unresolved

SNAPSHOT_AGE_MAX = 100_000
"""The age, in transactions, above which a snapshot is reported for blocking vacuum: a few minutes of a busy server."""
SNAPSHOT_S_MAX = 300
LOOKS_MAX, LOOK_S = 8, 0.25
"""How often it looks whether an open transaction holds up a write, which pauses between its attempts."""

_FACTS = """SELECT current_setting('server_version') AS version,
    current_setting('autovacuum') AS autovacuum, clock_timestamp() AS now,
    (SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND now() - query_start > '2s') AS waiting,
    coalesce(
        (SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = $1),
        has_database_privilege(current_database(), 'CREATE')
    ) AS may_create"""
_OLDEST = """SELECT * FROM (
    SELECT 'process ' || pid, greatest(age(backend_xmin), age(backend_xid)), extract(epoch FROM now() - xact_start)
    FROM pg_stat_activity WHERE (datname = current_database() OR datname IS NULL)
        AND usesysid IS NOT NULL -- not autovacuum
    UNION ALL SELECT 'the replication slot ' || slot_name, age(xmin), NULL FROM pg_replication_slots
    UNION ALL SELECT 'the prepared transaction ' || gid, age(transaction), extract(epoch FROM now() - prepared)
    FROM pg_prepared_xacts WHERE database = current_database()
) AS held (holder, age, seconds) WHERE age > $1 OR (age IS NOT NULL AND seconds > $2) ORDER BY age DESC LIMIT 1"""
_HELD = """WITH held AS (
    SELECT pid, relname, mode, granted FROM pg_locks JOIN pg_class c ON c.oid = relation
    JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_database d ON d.oid = database
    WHERE datname = current_database() AND nspname = $1 AND relkind = 'r' AND locktype = 'relation'
)"""
_LOCKS = f"""{_HELD} SELECT pid, relname, mode FROM held
    WHERE mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
    ORDER BY granted DESC LIMIT 1"""
_ROW_HOLDER = f"""{_HELD} SELECT pid, EXISTS (
        SELECT FROM pg_locks waiter WHERE locktype = 'transactionid' AND waitstart < now() - interval '0.25s'
            AND waiter.pid IN (SELECT pid FROM held) AND holder.pid = ANY (pg_blocking_pids(waiter.pid))
    ) AS is_blocking
    FROM held holder JOIN pg_stat_activity USING (pid)
    WHERE mode IN ('RowShareLock', 'RowExclusiveLock') AND backend_xid IS NOT NULL
        AND coalesce(xact_start < now() - interval '0.25s', true) AND wait_event IS DISTINCT FROM 'SyncRep'
    ORDER BY is_blocking DESC, cardinality(pg_blocking_pids(pid)) LIMIT 1"""
_SERVERS = """SELECT definition, id = (SELECT server FROM "{0}".owner) FROM "{0}".servers one
    WHERE seen > now() - (coalesce((to_jsonb(one) ->> 'lease_ms')::integer, 4000) + 1000) * interval '1 ms'
    ORDER BY name"""


async def check_postgres(
    database: Database, clock: Clock, is_disk_replicated: bool = False, is_loss_accepted: bool = False
) -> list[Finding]:
    """Returns the doctor's findings for each host, the primary and the pair. A host that does not answer is only a
    warning while another is the primary."""
    primaries: list[Host] = []
    problems: dict[Host, StoreUnavailable] = {}
    for host in database.hosts:
        try:
            (await connect(database, host))[0].terminate()
            primaries.append(host)
        except StoreUnavailable as failure:
            problems[host] = failure
    if not primaries:
        return [error(*_describe(host, failure)) for host, failure in problems.items()]
    found = [
        ok(f"postgres {host}", "a replica") if isinstance(one, ReadOnly) else warning(*_describe(host, one))
        for host, one in problems.items()
    ]
    part, connection = f"postgres {primaries[0]}", Connection(replace(database, hosts=primaries[:1]))
    try:
        found += await _check_primary(part, connection, database.schema, clock, is_disk_replicated, is_loss_accepted)
        found += await _check_single_primary(database, primaries)
    except StoreUnavailable as failure:
        found.append(error(part, str(failure), "correct it: no server starts on this database"))
    finally:
        await connection.close()
    return found


def _describe(host: Host, failure: StoreUnavailable) -> tuple[str, str, str]:
    """Returns the part, the text and what to do. A host that has answered does not need to be started."""
    if isinstance(failure.__cause__, Unresolved):
        return f"postgres {host}", failure.__cause__.reason, failure.__cause__.remedy
    is_silent = isinstance(failure.__cause__, OSError) and not isinstance(failure.__cause__, ssl.SSLError)
    text = str(failure).removeprefix(f"PostgreSQL at {host}").lstrip(": ")
    return f"postgres {host}", text, "start it, or correct the setting postgres" if is_silent else ""


async def _check_single_primary(database: Database, primaries: list[Host]) -> list[Finding]:
    """Reports an error if different databases take writes. Several names, or poolers, may lead to one server."""
    started = set()
    for host in primaries if len(primaries) > 1 else ():
        connection = Connection(replace(database, hosts=[host]))
        try:
            started.add((await connection.query("SELECT pg_postmaster_start_time()"))[0][0])
        finally:
            await connection.close()
    told = "these are different databases that all take writes, so each could have an active server"
    to_do = "stop the former primary, or make it a replica"
    return [error(f"postgres {', '.join(map(str, primaries))}", told, to_do)] if len(started) > 1 else []


async def _check_primary(
    part: str, connection: Connection, name: str, clock: Clock, is_disk_replicated: bool, is_loss_accepted: bool
) -> list[Finding]:
    for pid, table, mode in await connection.query(_LOCKS, name):  # First, since the other queries may wait for it.
        told = f"process {pid} holds or awaits {mode} on {name}.{table}, which stops all writes to it"
        return [error(part, told, "wait for that process, or end it with pg_terminate_backend")]
    has_tables = await schema.has_tables(connection, name)
    (facts,) = await connection.query(_FACTS, name)
    wrong = [*check_clock(part, facts["now"].timestamp() * 1_000 - clock.now_ms())]
    wrong += _check_settings(part, facts)
    risks, replication = await read_durability(connection, is_disk_replicated=is_disk_replicated)
    wrong += [risk.assess(part, is_accepted=is_loss_accepted) for risk in risks]
    if replication:
        wrong += _check_replication(part, replication, bool(facts["waiting"]), is_disk_replicated)
    if holder_pid := await _find_row_holder(connection, name):
        told = f"process {holder_pid} has locked rows in schema {name}, and writes wait for it"
        wrong.append(warning(part, told, "wait for that process, or end it with pg_terminate_backend"))
    if connection.trouble:
        wrong.append(warning(part, connection.trouble, ""))
    if not has_tables and not facts["may_create"]:
        to_do = f"run CREATE SCHEMA {name} AUTHORIZATION <user>, or GRANT CREATE ON DATABASE to the user"
        wrong.append(error(part, f"the user may not create the tables in schema {name}", to_do))
    if has_tables and await schema.count_migrations(connection, name) < schema.MIGRATIONS:
        told = f"schema {name} is not migrated for this version, so {schema.NOT_MIGRATED}"
        wrong.append(warning(part, told, schema.HOW_TO_MIGRATE))
    for holder, age, seconds in await connection.query(_OLDEST, SNAPSHOT_AGE_MAX, SNAPSHOT_S_MAX):
        since = f"{seconds:.0f} s" if seconds else counted(age, "transaction")
        told = f"{holder} has held a snapshot for {since}: deleted messages can't be vacuumed, and the tables grow"
        wrong.append(warning(part, told, "end it; long transactions of an application belong in another database"))
    state = "in order" if has_tables else "will be created"
    copy = "a synchronous replica" if replication and replication.standby_names else "a replicated disk"
    found = wrong or [ok(part, f"PostgreSQL {facts['version']} with {copy}, schema {name} {state}")]
    return [*found, *_check_servers(await read_servers(connection, name))] if has_tables else found


async def _find_row_holder(connection: Connection, name: str) -> int | None:
    """Returns the process whose row locks hold up others; of a chain, the first. A commit that waits for a replica does
    not count. Returns at once if no transaction that has written is open."""
    for _ in range(LOOKS_MAX):
        if not (found := await connection.query(_ROW_HOLDER, name)):
            break
        if found[0]["is_blocking"]:
            return int(found[0]["pid"])
        await asyncio.sleep(LOOK_S)
    return None


async def read_servers(connection: Connection, name: str) -> list[PairServer]:
    """Returns the live servers of this schema, whether or not it has been migrated. Raises StoreUnavailable."""
    return [
        decode_server(text, is_active=is_active) for text, is_active in await connection.query(_SERVERS.format(name))
    ]


def _check_settings(part: str, facts: Any) -> Iterator[Finding]:
    if facts["autovacuum"] == "off":
        yield warning(part, "autovacuum is off: the space of deleted messages is never used again", "turn it on")


def _check_replication(part: str, found: Replication, is_waiting: bool, is_disk_replicated: bool) -> Iterator[Finding]:
    if found.is_stalled or (found.standby_names and is_waiting):
        told = "commits wait for a synchronous replica that does not answer: nothing is served"
        yield error(part, told, "start the replica, or go on without it by emptying synchronous_standby_names")
    elif not (found.standby_names or is_disk_replicated or found.find_risk()):
        told = "there is no replica: its disk holds the only copy of the messages"
        if slots := ", ".join(one.name for one in found.idle_slots):
            told += f", and a replica that returns to an unused slot ({slots}) would be asynchronous"
        yield warning(part, told, f"add a synchronous replica; {OR_DISK_REPLICATED}")


def _check_servers(servers: Sequence[PairServer]) -> Iterator[Finding]:
    yield _check_roles(servers)
    for one in servers:
        if one.trouble:
            say, what = (
                (warning, "") if one.is_fit else (error, f"it can't {'serve' if one.is_active else 'take over'}. ")
            )
            yield say(f"server {one.name}", what + one.trouble, "see its /ready and its log")
    if differences := describe_differences(servers):
        yield warning("pair", differences, "restart the server that has the outdated settings")


def _check_roles(servers: Sequence[PairServer]) -> Finding:
    active = [one.name for one in servers if one.is_active]
    standbys = [one.name for one in servers if not one.is_active]
    if not servers:
        return warning("pair", "no server is running", "start two")
    if not active:
        return error("pair", f"no server is active; standing by: {', '.join(standbys)}", "see their /ready and logs")
    if not standbys:
        return warning("pair", f"{active[0]} is active, and no server stands by", "start a standby on another machine")
    if len({one.name for one in servers}) < len(servers):
        return warning("pair", f"{active[0]} is active, and two servers have the same name", "set node_name on each")
    return ok("pair", f"{active[0]} is active; standing by: {', '.join(standbys)}")
