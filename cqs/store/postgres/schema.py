"""Creates the tables and functions of schema.sql, and checks their version."""

from __future__ import annotations

import os
from importlib.resources import files

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.postgres.connection import Connection

VERSION = 1
_FIND = """SELECT EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid AND relname = 'schema_version'),
    (SELECT min(relname::text) FROM pg_class WHERE relnamespace = n.oid) FROM pg_namespace n WHERE nspname = $1"""

_FIND_DENIED = """SELECT min(relname::text)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace,
        unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS needed
    WHERE nspname = $1 AND relname IN ('owner', 'servers', 'messages', 'claims', 'records')
        AND NOT has_table_privilege(c.oid, needed)"""


async def has_tables(connection: Connection, schema: str) -> bool:
    """Raises StoreUnavailable, also if they are another program's, have another version, or are closed to this user."""
    found = await connection.query(_FIND, schema)
    is_versioned, any_table = found[0] if found else (False, None)
    place = f"The schema {schema} of PostgreSQL at {connection.host}"
    if not is_versioned:
        if any_table:
            raise StoreUnavailable(f"{place} has {any_table} of another program: choose another postgres_schema.")
        return False
    ((version,),) = await connection.query(f'SELECT max(version) FROM "{schema}".schema_version')
    if version != VERSION:
        raise StoreUnavailable(
            f"{place} has version {version}, and this cqs-server reads {VERSION}: use the version that wrote it."
        )
    if (denied := (await connection.query(_FIND_DENIED, schema))[0][0]) is not None:
        raise StoreUnavailable(f"{place}: this user may not read and write {denied}. Use the schema's owner.")
    return True


async def create_or_check(connection: Connection, schema: str) -> None:
    """Of two servers that create it at once, one fails and finds the other's. Raises StoreUnavailable."""
    if await has_tables(connection, schema):
        return
    # Even with IF NOT EXISTS, creating needs a right on the database, which the owner of a schema may lack.
    create = "" if await connection.query(_FIND, schema) else f'CREATE SCHEMA "{schema}";'
    tables = files(__package__).joinpath("schema.sql").read_text()
    secret = f"INSERT INTO records VALUES ('meta', 'secret', '', '{os.urandom(32).hex()}')"
    try:
        await connection.run_script(f'{create} SET LOCAL search_path = "{schema}", pg_temp; {tables} {secret}')
    except (StoreUnavailable, OutcomeUnknown) as error:
        if not await has_tables(connection, schema):
            raise StoreUnavailable(f"The schema {schema} was not created. {error}") from error
