"""The backend of a pair, which is an active server and its standby. Both use one schema in PostgreSQL. An election
decides which server is active, and the time for which it stays so is a term."""

import asyncio
import copy
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.errors import ConfigError, CqsError, StoreUnavailable
from cqs.model.identity import Identities
from cqs.store.backend import Backend, Catalogued, Gauges, Health
from cqs.store.identity import IdentityStore
from cqs.store.interface import Backups, ChangeTable, PairServer, StoreReport
from cqs.store.postgres import checks, schema, url
from cqs.store.postgres.catalog import PostgresCatalog
from cqs.store.postgres.changes import PostgresChanges
from cqs.store.postgres.connection import Connection
from cqs.store.postgres.durability import read_durability
from cqs.store.postgres.election import PostgresElection
from cqs.store.postgres.identity import PostgresIdentities
from cqs.store.postgres.records import Records
from cqs.store.postgres.store import PostgresStore
from cqs.store.postgres.term import Term
from cqs.store.risks import Risk
from cqs.store.scans import StoreScans
from cqs.store.served import ServedMark
from cqs.store.sqlite.schema import FILE_NAME
from cqs.util.clock import Clock, SystemClock
from cqs.util.finding import Finding, warning


class PostgresBackend(Backend):
    """Provides a pair's election, and a new store for each term that this server wins."""

    name, title = "postgres", "PostgreSQL"
    is_shared = True
    store: PostgresStore
    election: PostgresElection
    mark: ServedMark

    def __init__(self, config: Config, clock: Clock) -> None:
        super().__init__(config, clock)
        if config.backends.redis:
            raise ConfigError("redis: with postgres the active server has its cache in memory; leave redis out")
        database = self._database = url.parse(
            config.backends.postgres,
            config.backends.postgres_schema,
            os.environ,
            password_file=config.backends.postgres_password_file,
            password_command=config.backends.postgres_password_command,
        )
        self.location = f"PostgreSQL at {database.place}, schema {database.schema}"
        name = database.arguments["database"] or database.arguments["user"]
        place = f"PostgreSQL at {database.place}, database {name or 'by default'}, schema {database.schema}"
        self.mark = ServedMark(resolve_data_dir(config.storage), place, config.storage.mark_config_map)
        self.election = PostgresElection(database, SystemClock(), config.pairing.pair_lease_ms / 1_000)
        self.shared_clock = self._clock = self.election.clock
        self.store = PostgresStore(database, self.election.term, self._clock)

    def begin_term(self) -> PostgresBackend:
        backend = copy.copy(self)
        backend.store = PostgresStore(self._database, self.election.term, self._clock)
        return backend

    async def rehearse_term(self) -> Identities:
        async with self._connect() as connection:
            if not await schema.has_tables(connection, self._database.schema):
                raise StoreUnavailable(f"The tables of {self.location} are gone.")
        async with self.borrow_store() as store:
            return await PostgresIdentities(store.pool).identities()

    @asynccontextmanager
    async def borrow_store(self) -> AsyncIterator[PostgresStore]:
        store = PostgresStore(self._database, Term(0), self._clock)
        try:
            await store.rehearse()
            await asyncio.to_thread(self.mark.confirm, await store.secret())
            yield store
        finally:
            await store.close()

    async def open_identities(self) -> IdentityStore:
        return PostgresIdentities(self.store.pool)

    async def _read_risks(self) -> list[Risk]:
        read = partial(read_durability, is_disk_replicated=self._config.pairing.is_disk_replicated)
        if not self.election.term.reason:
            return (await read(self.store.pool)).risks
        async with self._connect() as connection:
            return (await read(connection)).risks

    def find_changes(self) -> ChangeTable:
        return PostgresChanges(self.store.pool)

    def build_scans(self) -> StoreScans:
        return StoreScans(scan_in_flight=self.store.scan_in_flight)

    def report(self) -> StoreReport:
        is_safe = self.election.is_replicated or self._config.pairing.is_disk_replicated
        return StoreReport(servers=tuple(self.election.servers), is_unreplicated=not is_safe)

    def check_health(self) -> Health:
        failing = self.store.writer.failing
        return Health(f"The last send failed. {failing}" if failing else self.store.trouble or self.election.trouble)

    def poll_failure(self) -> bool:
        return not self.election.is_store_reached

    def build_gauges(self, observe_commit: Callable[[int, int, int], None]) -> Gauges:
        self.store.commits.observers.append(observe_commit)
        return Gauges(
            size_bytes=lambda: self.store.maintenance.size_bytes,
            database_bytes=lambda: self.store.database_bytes,
            database_capacity_bytes=lambda: self._config.pairing.database_capacity,
        )

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[Connection]:
        connection = Connection(self._database)
        try:
            yield connection
        finally:
            await connection.close()

    @asynccontextmanager
    async def borrow_identities(self) -> AsyncIterator[IdentityStore]:
        async with self._connect() as connection:
            if not await schema.has_tables(connection, self._database.schema):
                self.mark.check(None)
            await schema.prepare(connection, self._database.schema)
            yield PostgresIdentities(connection)

    @asynccontextmanager
    async def borrow_changes(self) -> AsyncIterator[ChangeTable]:
        async with self._connect() as connection:
            yield PostgresChanges(connection)

    async def read_key_samples(self) -> dict[str, bytes]:
        return {one.name: one.key_sample for one in await self._read_servers()}

    async def _read_servers(self) -> list[PairServer]:
        async with self._connect() as connection:
            if not await schema.has_tables(connection, self._database.schema):
                return []
            return await checks.read_servers(connection, self._database.schema)

    async def _raise_version(self, version: int) -> None:
        async with self._connect() as connection:
            await schema.raise_version(connection, self._database.schema, version)

    def open_backups(self) -> Backups:
        raise CqsError(
            f"PostgreSQL is backed up by its own tools, such as `pg_dump --schema {self._database.schema}`: see "
            "docs/guides/pair.md. `cqs export` and `cqs import` copy the queues of one account."
        )

    async def read_catalog(self) -> Catalogued:
        async with self._connect() as connection:
            if not await schema.has_tables(connection, self._database.schema):
                self.mark.check(None)
                return Catalogued([], Identities(version=0))
            catalog = PostgresCatalog(Records(connection.call, connection.call), self._clock)
            self.mark.check(await catalog.secret())
            identities = await PostgresIdentities(connection).identities()
            return Catalogued(await catalog.queues(), identities, await catalog.list_topics())

    def check_files(self) -> list[Finding]:
        file = resolve_data_dir(self._config.storage) / FILE_NAME
        text = "it belongs to a server on SQLite, and its queues, messages and users are not served"
        to_do = "move them as docs/guides/setups.md says, then delete it; or name another data_dir"
        return [warning(f"database {file}", text, to_do)] if os.path.exists(file) else []

    async def check_servers(self) -> list[Finding]:
        is_disk_replicated, is_accepted = self._config.pairing.is_disk_replicated, self._config.storage.accept_data_loss
        return await checks.check_postgres(self._database, SystemClock(), is_disk_replicated, is_accepted)
