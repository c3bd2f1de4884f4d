"""Creates the tables and functions, and migrates them while servers of older versions use them.

The table `schema_version` has two numbers:

    version       what a server must know to use the tables (`cqs.model.features`). One that doesn't refuses to start.
    migrations    how many files of migrations/ have run after schema.sql. One that finds more works all the same.

So a migration only adds, or replaces a function by one that does as much. It must bear being run over its own objects,
which remain when an older dump is restored. Released files are never changed.

A server whose user does not own the schema can't migrate it. So a server must work without any migration after
MIGRATIONS_NEEDED, and a migration gives its new objects the grants of the old ones.
"""

import asyncio
import os
from importlib.resources import files

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.features import SHARED_VERSIONS, TRUSTS
from cqs.store.postgres.connection import Connection
from cqs.store.postgres.errors import Locked

MIGRATIONS, MIGRATIONS_NEEDED = 2, 1
SENDS_MIGRATION = 2
NOT_MIGRATED = "a send that an SDK retries across a takeover may be stored twice"
HOW_TO_MIGRATE = "start one server once as the schema's owner, while no backup runs, and then restart the other"
LOCKED_TRIES_MAX, RETRY_S = 5, 1.0
_FIND = """SELECT EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid AND relname = 'schema_version'),
    (SELECT min(relname::text) FROM pg_class WHERE relnamespace = n.oid) FROM pg_namespace n WHERE nspname = $1"""

_FIND_DENIED = """SELECT min(relname::text)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace,
        unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS needed
    WHERE nspname = $1 AND relname IN ('owner', 'servers', 'messages', 'claims', 'records', 'sends')
        AND NOT has_table_privilege(c.oid, needed)"""
_COUNT = """SELECT coalesce((to_jsonb(one) ->> 'migrations')::integer, 0) FROM "{}".schema_version one"""
_SETTINGS = """SET LOCAL search_path = "{}", pg_temp; SET LOCAL default_table_access_method = heap;
    SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = '1s';"""
_SHUT_OUT = """SET LOCAL lock_timeout = '300ms'; DO $$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = 'servers'::regclass AND conname = 'server_knows_{0}') THEN
        ALTER TABLE servers ADD CONSTRAINT "server_knows_{0}" CHECK (strpos(definition, '"{0}"') > 0) NOT VALID;
    END IF;
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN NULL; END $$;"""
"""Refuses the heartbeats of servers that lack a feature. It is skipped during a dump, or without owning the table."""


async def has_tables(connection: Connection, schema: str) -> bool:
    """Returns whether the schema has CQS's tables. Raises StoreUnavailable, also if they are another program's, have
    another version, or are closed to this user."""
    found = await connection.query(_FIND, schema)
    is_versioned, any_table = found[0] if found else (False, None)
    place = f"The schema {schema} of PostgreSQL at {connection.host}"
    if not is_versioned:
        if any_table:
            raise StoreUnavailable(f"{place} has {any_table} of another program: choose another postgres_schema.")
        return False
    await check_version(connection, schema)
    if (denied := (await connection.query(_FIND_DENIED, schema))[0][0]) is not None:
        raise StoreUnavailable(f"{place}: this user may not read and write {denied}. Use the schema's owner.")
    return True


async def check_version(connection: Connection, schema: str) -> None:
    """Raises StoreUnavailable unless this server knows the schema's version."""
    ((version,),) = await connection.query(f'SELECT max(version) FROM "{schema}".schema_version')
    if version not in SHARED_VERSIONS:
        raise StoreUnavailable(
            f"The schema {schema} of PostgreSQL at {connection.host} has version {version}, and this cqs-server reads "
            f"{SHARED_VERSIONS[-1]}: use the version that wrote it."
        )


async def prepare(connection: Connection, schema: str) -> str:
    """Creates the tables and runs the migrations that are missing. If two servers do a step at once, one fails, finds
    the step done, and goes on. Returns why a migration that is not needed has failed, or "". Raises
    StoreUnavailable."""
    if not await has_tables(connection, schema):
        await _create(connection, schema)
    for number in range(await count_migrations(connection, schema) + 1, MIGRATIONS + 1):
        try:
            await _migrate(connection, schema, number)
        except StoreUnavailable as error:
            if number <= MIGRATIONS_NEEDED:
                raise
            return str(error)
    return ""


async def raise_version(connection: Connection, schema: str, version: int) -> None:
    """Sets the schema's version, unless it is higher already. A server of 0.10 or older that was paused meanwhile
    would serve on without reading the version, so it loses its heartbeat. Raises StoreUnavailable, OutcomeUnknown."""
    shut_out = _SHUT_OUT.format(TRUSTS.name) if version >= TRUSTS.format else ""
    await connection.run_script(f"""{_SETTINGS.format(schema)} SELECT require_durability();
        UPDATE schema_version SET version = greatest(version, {version:d});
        DROP FUNCTION IF EXISTS heartbeat(bigint, text, text, bigint); {shut_out}""")


async def _create(connection: Connection, schema: str) -> None:
    # Even with IF NOT EXISTS, creating needs a right on the database, which the owner of a schema may lack.
    create = "" if await connection.query(_FIND, schema) else f'CREATE SCHEMA "{schema}";'
    secret = f"INSERT INTO records VALUES ('meta', 'secret', '', '{os.urandom(32).hex()}')"
    settings = _SETTINGS.format(schema) + "SET LOCAL lock_timeout = 0;"
    try:
        await connection.run_script(f"{settings} {create} {_read('schema.sql')} {secret}")
    except (StoreUnavailable, OutcomeUnknown) as error:
        if not await has_tables(connection, schema):
            raise StoreUnavailable(f"The schema {schema} was not created. {error}") from error


async def _migrate(connection: Connection, schema: str, number: int) -> None:
    """Runs one migration, unless another server has. The version's table is locked first, so that a running dump stops
    the migration before that stops the queues."""
    script = f"""{_SETTINGS.format(schema)} LOCK schema_version;
        DO $$ BEGIN IF ({_COUNT.format(schema)}) <> {number - 1} THEN RAISE 'it has been migrated'; END IF; END $$;
        {_read(f"migrations/{number}.sql")} UPDATE schema_version SET migrations = {number}"""
    for tries in range(1, LOCKED_TRIES_MAX + 1):
        try:
            return await connection.run_script(script)
        except (StoreUnavailable, OutcomeUnknown) as error:
            if await count_migrations(connection, schema) >= number:
                return
            if tries == LOCKED_TRIES_MAX or not isinstance(error, Locked):
                raise StoreUnavailable(f"The schema {schema} was not migrated for this version. {error}") from error
        await asyncio.sleep(RETRY_S)


async def count_migrations(connection: Connection, schema: str) -> int:
    """Returns how many migrations have run. Raises StoreUnavailable."""
    return int((await connection.query(_COUNT.format(schema)))[0][0])


def _read(name: str) -> str:
    return files(__package__).joinpath(name).read_text()
