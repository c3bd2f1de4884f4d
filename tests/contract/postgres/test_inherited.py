"""No setting that a role or a database can inherit changes what the store promises, with or without a pooler."""

import asyncio
from contextlib import ExitStack

import pytest

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.postgres.connection import Connection
from cqs.store.postgres.identity import PostgresIdentities
from cqs.store.postgres.records import Record
from deploy.pair.postgres import ReplicatedPostgres
from tests.contract.postgres.home import PostgresHome
from tests.contract.postgres.suite import rehearse
from tests.contract.store.home import WINDOW_MS, held, lease_of, moved, purged
from tests.support.needs import needs
from tests.support.pgbouncer import PROGRAM, PgBouncer
from tests.support.postgres_server import create_database
from tests.support.waiting import until

pytestmark = needs("pg_ctlcluster", PROGRAM)
ODD = {
    "client_min_messages": "error",
    "synchronous_commit": "off",
    "search_path": "nowhere",
    "lock_timeout": "1ms",
    "exit_on_error": "on",
    "datestyle": "German",
    "intervalstyle": "sql_standard",
    "timezone": "Pacific/Kiritimati",
    "bytea_output": "escape",
    "extra_float_digits": "-15",
    "client_encoding": "LATIN1",
    "standard_conforming_strings": "off",
    "array_nulls": "off",
    "transform_null_equals": "on",
    "quote_all_identifiers": "on",
    "row_security": "off",
    "check_function_bodies": "off",
    "default_transaction_deferrable": "on",
    "plpgsql.extra_errors": "all",
    "plan_cache_mode": "force_generic_plan",
    "temp_file_limit": "0",
    "jit_above_cost": "0",
    **dict.fromkeys(("enable_indexscan", "enable_indexonlyscan", "enable_bitmapscan", "enable_nestloop"), "off"),
}
TIMEOUTS = dict.fromkeys(("statement_timeout", "idle_session_timeout", "idle_in_transaction_session_timeout"), "900ms")


class OddHome(PostgresHome):
    """A database of its own, with these settings."""

    def __init__(self, host, clock, settings, through=None):
        super().__init__(host, clock)
        self.name = create_database(host)
        self.ask(";".join(f"ALTER DATABASE {self.name} SET {one} = '{value}'" for one, value in settings.items()))
        self._url = f"postgresql://postgres@/{self.name}?host={through or host}"

    def locate(self, address=None):
        return super().locate(self._url)


@pytest.fixture(params=["direct", "pooled"])
async def make_home(request, clock):
    homes = []
    with ExitStack() as stack:

        def make_home(host, settings):
            through = stack.enter_context(PgBouncer(host)).host if request.param == "pooled" else None
            homes.append(home := OddHome(host, clock, settings, through))
            home.is_pooled = bool(through)
            return home

        yield make_home
        for home in homes:
            await home.close()


async def test_the_store_works_whatever_is_inherited(make_home, postgres, make):
    home = make_home(postgres, ODD)
    store = await home.open()
    queue, fifo, messages = await store.create(make.queue()), await store.create(make.fifo()), make.messages(3)
    await store.append(queue, messages)
    await store.lease(queue, [lease := lease_of(messages[0])])
    await store.delete(queue, [messages[1].address])
    (copy,) = await store.move(queue, queue, [moved(make, messages[2])])
    (claim,) = await store.claim(fifo, [make.wanted("é\\")], WINDOW_MS)
    await store.append(fifo, [make.message(address=claim.address, sequence=claim.sequence)])
    await rehearse(home)

    store = await home.crash(store)

    assert await held(store, queue) == [messages[0].address, copy.address]
    assert await store.leases(queue, [lease.address]) == [lease]
    assert not (await store.claim(fifo, [make.wanted("é\\")], WINDOW_MS))[0].is_new
    assert await store.save(purged(queue))
    while await store.maintenance.step():
        pass
    assert await (await home.crash(store)).list_nonempty() == [fifo.storage_id]


async def test_no_function_is_compiled(make_home, postgres):
    home = make_home(postgres, ODD)
    connection = (await home.join())._connection
    body = "BEGIN RETURN current_setting('jit'); END"
    await connection.run_script(f"CREATE FUNCTION {home.schema}.show_jit() RETURNS text LANGUAGE plpgsql AS $${body}$$")

    assert [jit for (jit,) in await connection.call("show_jit")] == ["off"]


async def test_timeouts_are_lifted_or_else_reported(make_home, postgres):
    home = make_home(postgres, TIMEOUTS)
    joined = await home.join()

    ((timeout,),) = await joined._connection.query("SHOW statement_timeout")

    assert (timeout, "SET statement_timeout = 0" in joined.trouble) == (
        ("900ms", True) if home.is_pooled else ("0", False)
    )


@pytest.mark.extended
async def test_a_commit_whose_wait_for_the_replica_is_cancelled_is_never_acknowledged(make_home, make):
    with ReplicatedPostgres({"fsync": "off"}) as database:
        host = database.primary.folder
        (host / ".s.PGSQL.5432").symlink_to(f".s.PGSQL.{database.primary.port}")
        home = make_home(str(host), {"client_min_messages": "error", "synchronous_commit": "local"})
        store, successor = await home.open(), await home.join()
        queue, identities = await store.create(make.queue()), PostgresIdentities(store.pool)
        database.standby.kill()

        async def cancel(write):
            writing = asyncio.ensure_future(write)
            waiting = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            await until(lambda: writing.done() or home.ask(waiting))
            with pytest.raises(OutcomeUnknown, match="canceling wait for synchronous replication"):
                await writing

        await cancel(identities._records.write(Record("k", "k", "v")))
        await cancel(store.append(queue, make.messages(1)))
        await successor._send_heartbeat()
        await cancel(successor._take())


async def test_a_pooler_that_drops_warnings_is_refused(postgres, clock):
    async def copy(reader, writer, dropped):
        try:
            while head := await reader.read(1):
                head += await reader.readexactly(4)
                message = head + await reader.readexactly(int.from_bytes(head[1:]) - 4)
                if head[:1] != dropped:
                    writer.write(message)
        finally:
            writer.close()

    async def serve(reader, writer):
        far_reader, far_writer = await asyncio.open_unix_connection(f"{pooler.host}/.s.PGSQL.5432")
        size = await reader.readexactly(4)
        far_writer.write(size + await reader.readexactly(int.from_bytes(size) - 4))
        await asyncio.gather(copy(reader, far_writer, b""), copy(far_reader, writer, b"N"), return_exceptions=True)
        ended.set()

    ended = asyncio.Event()
    with PgBouncer(postgres) as pooler:
        async with await asyncio.start_server(serve, "127.0.0.1") as server:
            address = f"postgresql://postgres@127.0.0.1:{server.sockets[0].getsockname()[1]}/postgres?sslmode=disable"
            with pytest.raises(StoreUnavailable, match="drops PostgreSQL's warnings"):
                await Connection(PostgresHome(postgres, clock).locate(address)).open()
            await ended.wait()
